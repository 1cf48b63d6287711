//! Connects to another node, and logs in there.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_auth::{Client, Login};
use ottla_model::NodeId;
use ottla_shell::env::{self, Socket};
use ottla_shell::link::{Link, LinkClient};
use ottla_shell::transport::Transport;
use ottla_tls::Identity;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::{Links, wire};
use crate::config::{LinkSasl, Protocol};

/// The most round trips of a handshake: TCP, the first frame, TLS, and two of SCRAM.
const ROUND_TRIPS: u32 = 5;

impl LinkClient for Links {
    fn connect<'a>(
        &'a self,
        link: Link,
        node: NodeId,
        (host, port): (&'a str, u16),
        limit: Duration,
    ) -> BoxFuture<'a, io::Result<Transport>> {
        Box::pin(async move {
            if node == self.me {
                return timeout(limit, self.connect_to_itself()).await?;
            }
            let stream = timeout(limit, env::connect(host, port)).await??;
            let is_plaintext = self.end(link).settings.protocol() == Protocol::Plaintext;
            // A controller without a broker knows nothing of the other link.
            if is_plaintext && (link == Link::Controller || !self.is_secured) {
                return Ok(Transport::Plain(stream));
            }
            let opened =
                timeout(limit * ROUND_TRIPS / 2, self.open(stream, link, node, host)).await?;
            if let Err(error) = &opened
                && wire::is_refusal(error)
            {
                self.warn(format!(
                    "cannot connect to {host}:{port} ({} listener): {error}",
                    wire::name(link)
                ));
            }
            opened
        })
    }
}

impl Links {
    async fn connect_to_itself(&self) -> io::Result<Transport> {
        let mut stream =
            env::connect(&self.own_port.ip().to_string(), self.own_port.port()).await?;
        if self.is_secured {
            greet(&mut stream, &format!("{} {}", wire::ITSELF, self.own_token)).await?;
        }
        Ok(Transport::Plain(stream))
    }

    async fn open(
        &self,
        mut stream: Box<dyn Socket>,
        link: Link,
        node: NodeId,
        host: &str,
    ) -> io::Result<Transport> {
        let end = self.end(link);
        let mechanism = end
            .settings
            .sasl
            .as_ref()
            .map_or("", |it| it.mechanism.name());
        let protocol = end.settings.protocol().name();
        greet(
            &mut stream,
            &format!("{} {protocol} {mechanism}", wire::name(link)),
        )
        .await?;
        let mut stream = match &end.client_tls {
            Some(tls) => {
                // A broker's certificate has the host of its listener between brokers.
                let image = self.image().filter(|_| link == Link::Broker);
                let broker = image.as_ref().and_then(|it| it.broker(node));
                let host = broker.map_or(host, |it| &it.client_endpoint.host);
                Transport::connect(
                    stream,
                    tls.config(),
                    host,
                    Identity::default(),
                    &self.revoked,
                )
                .await?
            }
            None => Transport::Plain(stream),
        };
        if let Some(sasl) = &end.settings.sasl {
            log_in(&mut stream, sasl).await?;
        }
        wire::receive(&mut stream).await?;
        Ok(stream)
    }
}

async fn greet(stream: &mut Box<dyn Socket>, greeting: &str) -> io::Result<()> {
    stream.write_all(wire::MAGIC).await?;
    wire::send(stream, greeting.as_bytes()).await?;
    wire::receive(stream).await.map(drop)
}

async fn log_in(stream: &mut Transport, sasl: &LinkSasl) -> io::Result<()> {
    let login = Login::with_password(
        sasl.mechanism.name(),
        sasl.user.clone(),
        sasl.password.clone(),
    );
    let (mut client, first) = Client::begin(login, env::random()).map_err(wire::refusal)?;
    let mut next = Ok(Some(first));
    while let Some(message) = next.map_err(wire::refusal)? {
        wire::send(stream, &message).await?;
        let answer = wire::receive(stream).await?;
        // Salting a password takes milliseconds.
        let stepped = env::spawn_compute(move || (client.step(&answer), client));
        (next, client) = stepped.await.map_err(io::Error::other)?;
    }
    Ok(())
}
