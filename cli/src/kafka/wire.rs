//! Calls in Kafka's protocol, for tools that ask a controller, or ask what gRPC has no call for.

use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use ottla_client::{Client, ClientError};
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use ottla_kafka::{Message, Text};
use ottla_kafka_client::{Connection, Socket};
use ottla_model::ErrorCode;
use ottla_node::config::Endpoint;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::connection::Target;

const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A connection that has logged in.
pub struct Node(Connection);

impl Node {
    /// The first bootstrap address that answers.
    pub async fn any(target: &Target) -> anyhow::Result<Node> {
        let mut last = Err(anyhow!("there is no bootstrap address"));
        for address in target.client.bootstrap.iter().flat_map(|it| it.split(',')) {
            last = Node::at(
                target,
                address.trim().rsplit("://").next().unwrap_or_default(),
            )
            .await;
            if last.is_ok() {
                break;
            }
        }
        last
    }

    pub async fn at(target: &Target, address: &str) -> anyhow::Result<Node> {
        let opened = timeout(target.client.request_timeout, Node::open(target, address)).await;
        opened
            .unwrap_or_else(|_| bail!("the connection timed out"))
            .with_context(|| format!("cannot connect to {address}"))
    }

    async fn open(target: &Target, address: &str) -> anyhow::Result<Node> {
        let address: Endpoint = address.parse()?;
        let stream = TcpStream::connect((address.host(), address.port())).await?;
        let socket: Box<dyn Socket> = match target.client.security.tls.clone() {
            None => Box::new(stream),
            Some(mut files) => {
                files.authorities = files.authorities.or_else(ottla_tls::public_authorities);
                let tls = Arc::new(ottla_tls::kafka_client(&files, target.host_names)?);
                Box::new(
                    TlsConnector::from(tls)
                        .connect(address.host().to_owned().try_into()?, stream)
                        .await?,
                )
            }
        };
        let mut connection = Connection::open(socket, &target.client.client_id, RESPONSE_BYTES_MAX)
            .await
            .map_err(hinted)?;
        if let Some(login) = target.login.clone() {
            connection
                .log_in(login, rand::random())
                .await
                .map_err(|it| anyhow!("{it}"))?;
        }
        Ok(Node(connection))
    }

    pub async fn call<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> anyhow::Result<R> {
        self.0.version::<Q>(version..=version).map_err(|_| {
            anyhow!("this port does not serve that; name brokers with --bootstrap-server")
        })?;
        self.0.call(version, request).await.map_err(hinted)
    }
}

/// Connects to write to a topic. As with Kafka's producers, a cluster with
/// `auto.create.topics.enable` creates a missing topic.
pub async fn connect_for_topic(target: &Target, topic: &str) -> Result<Client, ClientError> {
    let client = target.connect().await?;
    if client.cluster().topic(topic).is_some() {
        return Ok(client);
    }
    let wanted = MetadataRequestTopic {
        name: Some(topic.into()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![wanted]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let asked = async {
        Node::any(target)
            .await?
            .call::<_, MetadataResponse>(8, &request)
            .await
    };
    // Otherwise the producer reports the missing topic.
    if asked
        .await
        .is_ok_and(|it| it.topics.iter().any(|it| it.error_code == 0))
    {
        client
            .wait_for(
                |it| it.topic(topic).is_some(),
                target.client.request_timeout,
            )
            .await?;
    }
    Ok(client)
}

fn hinted(error: ottla_kafka_client::CallError) -> anyhow::Error {
    anyhow!("{error}; check security.protocol and the credentials in --command-config")
}

/// Fails for the error code of a response.
pub fn check(code: i16, message: Option<&Text>) -> anyhow::Result<()> {
    match (code, message, ErrorCode::from_number(code)) {
        (0, ..) => Ok(()),
        (_, Some(message), _) => bail!("{message}"),
        (_, None, Some(known)) => bail!("{}", known.name()),
        (_, None, None) => bail!("Kafka's error {code}"),
    }
}
