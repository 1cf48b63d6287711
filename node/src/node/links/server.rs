//! Admits nodes to the internal port, and closes the links of those that lose ClusterAction.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use futures::future::BoxFuture;
use ottla_access::{Asker, Operation, Principal};
use ottla_auth::{Decoys, ITERATIONS_DEFAULT, Realm, SaslMechanism, Server, Step, fingerprint};
use ottla_shell::env::{self, Socket};
use ottla_shell::link::{Door, Link, LinkServer, OnOpen};
use ottla_shell::transport::Transport;
use ottla_shell::{Connection, WeakConnection};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::service::Routes;

use super::{Links, access, wire};
use crate::config::Protocol;
use crate::node::quorum::QuorumClient;

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// As Kafka's `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const WRONG_LOGIN: &str = "SASL authentication failed: wrong username or password";

/// The entrance of the internal port.
pub struct Gate {
    pub(super) links: Arc<Links>,
    pub(super) quorum: Arc<QuorumClient>,
    open: Arc<Mutex<Vec<(WeakConnection, Link, Principal)>>>,
    /// Passwords are checked one at a time, so that strangers cannot take all cores.
    password_checks: Semaphore,
}

/// A SASL exchange with a peer.
pub(super) struct Exchange {
    link: Link,
    mechanism: SaslMechanism,
    server: Server,
}

/// Refuses each call that the link of its connection does not carry.
pub fn restricted(routes: Routes, is_broker: bool) -> Routes {
    let check = move |request: Request, next: Next| async move {
        match request.extensions().get().and_then(Connection::link) {
            Some(link) if !access::carries(link, is_broker, request.uri().path()) => {
                let message = format!("the {} listener does not carry this call", wire::name(link));
                Status::permission_denied(message).into_http()
            }
            _ => next.run(request).await,
        }
    };
    routes.into_axum_router().layer(from_fn(check)).into()
}

impl LinkServer for Gate {
    fn accept(
        &self,
        stream: Box<dyn Socket>,
        door: Door,
    ) -> BoxFuture<'_, Option<(Transport, OnOpen)>> {
        Box::pin(async move {
            let peer = stream.peer_addr().ok()?.ip().to_canonical();
            let admitted = match door {
                Door::Grpc | Door::Replication => self.without_handshake(stream, peer).map(Some),
                Door::Kafka | Door::Tls => self.serve_tool(stream, door, peer).await.map(|()| None),
                Door::Http1 | Door::Unknown => {
                    timeout(HANDSHAKE_TIMEOUT, self.handshake(stream, peer))
                        .await
                        .ok()?
                        .map(Some)
                }
            };
            if let Err(error) = &admitted
                && wire::is_refusal(error)
            {
                self.links
                    .warn(format!("refused {peer} at the internal port: {error}"));
            }
            admitted.ok()?
        })
    }
}

impl Gate {
    pub fn new(links: Arc<Links>, quorum: Arc<QuorumClient>) -> Gate {
        Gate {
            links,
            quorum,
            open: Arc::default(),
            password_checks: Semaphore::new(1),
        }
    }

    /// Closes the links of principals that have lost ClusterAction. Never returns.
    pub async fn review(self: Arc<Self>) {
        loop {
            sleep(REVIEW_INTERVAL).await;
            self.open.lock().retain(|(connection, link, who)| {
                let Some(connection) = connection.upgrade() else {
                    return false;
                };
                self.permit_link(*link, who, connection.peer())
                    .inspect_err(|_| connection.close())
                    .is_ok()
            });
        }
    }

    pub(super) fn permit(
        &self,
        principal: &Principal,
        address: Option<IpAddr>,
        operation: Operation,
    ) -> Result<(), String> {
        let image = self.links.image();
        let stored = image.as_ref().map(|it| &*it.access);
        access::permit(
            &self.links.policy,
            stored,
            Asker { principal, address },
            operation,
        )
    }

    /// Kafka's controllers never call brokers, so a broker's ACLs need not name them. Their link
    /// carries only probes there.
    fn permit_link(
        &self,
        link: Link,
        who: &Principal,
        address: Option<IpAddr>,
    ) -> Result<(), String> {
        match self.links.serves(link) {
            true => self.permit(who, address, Operation::ClusterAction),
            false => Ok(()),
        }
    }

    fn admit(&self, link: Link, who: Principal, peer: IpAddr) -> Result<OnOpen, String> {
        self.permit_link(link, &who, Some(peer))?;
        let open = Arc::clone(&self.open);
        Ok(Box::new(move |connection| {
            connection.restrict_to(link);
            open.lock().push((connection.downgrade(), link, who));
        }))
    }

    pub(super) fn check_protocol(&self, link: Link, theirs: &str) -> Result<(), String> {
        let ours = self.links.end(link).settings.protocol().name();
        match ours == theirs {
            true => Ok(()),
            false => Err(format!(
                "the {} listener of node {} has the protocol {ours}, not {theirs:.20}",
                wire::name(link),
                self.links.me
            )),
        }
    }

    fn without_handshake(
        &self,
        stream: Box<dyn Socket>,
        peer: IpAddr,
    ) -> io::Result<(Transport, OnOpen)> {
        if !self.links.is_secured {
            return Ok((Transport::Plain(stream), Box::new(|_| {})));
        }
        self.check_protocol(Link::Controller, Protocol::Plaintext.name())
            .map_err(wire::refusal)?;
        let on_open = self.admit(Link::Controller, Principal::anonymous(), peer);
        Ok((Transport::Plain(stream), on_open.map_err(wire::refusal)?))
    }

    async fn handshake(
        &self,
        mut stream: Box<dyn Socket>,
        peer: IpAddr,
    ) -> io::Result<(Transport, OnOpen)> {
        if stream.read_u32().await?.to_be_bytes() != *wire::MAGIC {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let greeting = wire::receive(&mut stream).await?;
        let chosen = match self.choose(&String::from_utf8_lossy(&greeting)) {
            Ok(chosen) => chosen,
            Err(reason) => return Err(wire::refuse(&mut stream, &reason).await),
        };
        wire::send(&mut stream, &[]).await?;
        let Some((link, mut exchange)) = chosen else {
            return Ok((Transport::Plain(stream), Box::new(|_| {})));
        };
        let (mut stream, mut who) = self.encrypt(stream, link).await?;
        while let Some(current) = exchange.take() {
            match self.step(current, wire::receive(&mut stream).await?).await {
                Ok((answer, next)) => {
                    wire::send(&mut stream, &answer).await?;
                    match next {
                        Ok(principal) => who = principal,
                        Err(next) => exchange = Some(next),
                    }
                }
                Err(error) => {
                    wire::refuse(&mut stream, WRONG_LOGIN).await;
                    return Err(error);
                }
            }
        }
        match self.admit(link, who, peer) {
            Ok(on_open) => wire::send(&mut stream, &[])
                .await
                .map(|()| (stream, on_open)),
            Err(reason) => Err(wire::refuse(&mut stream, &reason).await),
        }
    }

    /// The link that a greeting asks for, and its SASL exchange. `None` for this process itself.
    fn choose(&self, greeting: &str) -> Result<Option<(Link, Option<Exchange>)>, String> {
        let print = |token| fingerprint(&self.links.decoy_secret, token);
        let (link, protocol, mechanism) = match Vec::from_iter(greeting.splitn(3, ' '))[..] {
            [wire::ITSELF, token] if print(token) == print(&self.links.own_token) => {
                return Ok(None);
            }
            [name, protocol, mechanism] if name == wire::name(Link::Controller) => {
                (Link::Controller, protocol, mechanism)
            }
            [name, protocol, mechanism]
                if name == wire::name(Link::Broker) && self.links.roles.broker =>
            {
                (Link::Broker, protocol, mechanism)
            }
            _ => return Err(format!("node {} has no such listener", self.links.me)),
        };
        self.check_protocol(link, protocol)?;
        let has_sasl = self.links.end(link).settings.sasl.is_some();
        Ok(Some((
            link,
            has_sasl.then(|| self.begin(link, mechanism)).transpose()?,
        )))
    }

    /// Adds the link's TLS, if it has any. Returns whom the peer's certificate stands for.
    pub(super) async fn encrypt(
        &self,
        stream: Box<dyn Socket>,
        link: Link,
    ) -> io::Result<(Transport, Principal)> {
        let end = self.links.end(link);
        let stream = match (&end.settings.tls, &end.server_tls) {
            (None, _) => Transport::Plain(stream),
            (Some(_), Some(tls)) => Transport::encrypt(stream, tls).await?,
            (Some(_), None) => {
                return Err(wire::refusal(
                    "this broker has no keystore for the probes of controllers",
                ));
            }
        };
        let user = stream.identity().and_then(|it| it.user);
        Ok((
            stream,
            user.map_or_else(Principal::anonymous, |it| Principal::user(&it)),
        ))
    }

    pub(super) fn mechanisms(&self, link: Link) -> &[SaslMechanism] {
        self.links
            .end(link)
            .settings
            .sasl
            .as_ref()
            .map_or(&[], |it| &it.mechanisms)
    }

    pub(super) fn begin(&self, link: Link, name: &str) -> Result<Exchange, String> {
        let mechanism =
            SaslMechanism::from_name(name).filter(|it| self.mechanisms(link).contains(it));
        let mechanism = mechanism.ok_or_else(|| {
            format!(
                "sasl.enabled.mechanisms of node {} lacks {name:.20}",
                self.links.me
            )
        })?;
        Ok(Exchange {
            link,
            mechanism,
            server: Server::begin(mechanism, env::random()),
        })
    }

    /// The answer to a SASL message, with the user who has logged in, or else the exchange that
    /// continues. The error is for the log only.
    pub(super) async fn step(
        &self,
        mut exchange: Exchange,
        message: Vec<u8>,
    ) -> io::Result<(Vec<u8>, Result<Principal, Exchange>)> {
        let (links, is_current) = (Arc::clone(&self.links), self.quorum.has_current_metadata());
        let turn = self.password_checks.acquire().await;
        let stepped = env::spawn_compute(move || {
            let (image, chosen) = (links.image(), exchange.mechanism);
            let stored = image.as_ref().map_or(&links.initial_users, |it| &it.access);
            let sasl = links.end(exchange.link).settings.sasl.as_ref();
            let realm = Realm {
                credentials: &|user, mechanism| {
                    access::credential(sasl?, chosen, stored, is_current, user, mechanism)
                },
                decoys: Decoys {
                    secret: &links.decoy_secret,
                    iterations: ITERATIONS_DEFAULT,
                },
                tokens: None,
                now_ms: 0,
            };
            (exchange.server.step(&message, &realm), exchange)
        });
        let (step, exchange) = stepped.await.map_err(io::Error::other)?;
        drop(turn);
        match step {
            Step::Continue(answer) => Ok((answer, Err(exchange))),
            Step::Done(identity, answer) => Ok((answer, Ok(identity.principal))),
            Step::Failed(failure) => {
                sleep(FAILURE_DELAY).await;
                let user = failure.user.unwrap_or_default();
                Err(wire::refusal(format!(
                    "the login of User:{user:.100} failed: {}",
                    failure.reason
                )))
            }
        }
    }
}
