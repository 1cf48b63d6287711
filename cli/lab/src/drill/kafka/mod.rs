//! As much of a Kafka client as a drill needs: an idempotent producer and a consumer for single
//! partitions of one topic.

mod connection;
mod consumer;
mod leaders;
mod producer;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use ottla_client::Client;
use ottla_kafka::{Message, Text};
use ottla_model::ErrorCode;
use tokio::sync::watch;
use tokio::task::JoinSet;

use connection::{Connection, Dialer};
pub use consumer::Consumer;
use leaders::Leaders;
pub use producer::Producer;

const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// A client of one topic. Follows its leaders until it is dropped.
pub struct Kafka {
    dialer: Arc<Dialer>,
    topic: Text,
    leaders: watch::Receiver<Leaders>,
    _pollers: JoinSet<()>,
}

impl Kafka {
    /// Logs in as `client` does, and asks each of these brokers for the leaders from now on.
    pub async fn connect(
        client: &Client,
        brokers: &[String],
        topic: &str,
    ) -> anyhow::Result<Kafka> {
        let first = brokers.first().context("the cluster has no broker")?;
        let dialer = Dialer::new(client, first).await;
        let dialer = dialer.with_context(|| format!("cannot use Kafka's protocol at {first}"))?;
        let (dialer, topic) = (Arc::new(dialer), Text::from(topic));
        let (leaders, pollers) = leaders::follow(&dialer, brokers, &topic);
        Ok(Kafka {
            dialer,
            topic,
            leaders,
            _pollers: pollers,
        })
    }

    pub fn producer(&self, partition: usize) -> Producer {
        Producer::start(self.link(partition))
    }

    pub fn consumer(&self, partition: usize) -> Consumer {
        Consumer::new(self.link(partition))
    }

    fn link(&self, partition: usize) -> Link {
        Link {
            dialer: Arc::clone(&self.dialer),
            topic: self.topic.clone(),
            partition: i32::try_from(partition).unwrap_or(i32::MAX),
            leaders: self.leaders.clone(),
            connection: None,
        }
    }
}

/// The connection to whoever leads one partition.
struct Link {
    dialer: Arc<Dialer>,
    topic: Text,
    partition: i32,
    leaders: watch::Receiver<Leaders>,
    connection: Option<(String, Connection)>,
}

impl Link {
    /// Calls the leader, and retries until one responds without a retriable error. `code` finds the
    /// error of a response.
    async fn call<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
        code: impl Fn(&R) -> i16,
    ) -> Result<R, ErrorCode> {
        loop {
            match self.attempt::<Q, R>(version, request).await {
                Ok(response) if code(&response) == 0 => return Ok(response),
                Ok(response) => {
                    let code = ErrorCode::from_number(code(&response));
                    let code = code.unwrap_or(ErrorCode::UnknownServerError);
                    if !code.is_retriable() {
                        return Err(code);
                    }
                }
                Err(error) => tracing::debug!(%error, self.partition, "a Kafka request failed"),
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Gives up on a leader as soon as there is another.
    async fn attempt<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> anyhow::Result<R> {
        let leader = |leaders: &Leaders| leaders.address(self.partition).map(str::to_owned);
        let address = leader(&self.leaders.borrow()).context("the partition has no leader")?;
        let kept = self.connection.take().filter(|(to, _)| *to == address);
        let calling = async {
            let mut connection = match kept {
                Some((_, connection)) => connection,
                None => self.dialer.open(&address).await?,
            };
            let response = connection.call(version, request).await?;
            anyhow::Ok((connection, response))
        };
        let has_moved = |leaders: &Leaders| leader(leaders).as_ref() != Some(&address);
        let (connection, response) = tokio::select! {
            called = calling => called?,
            _ = self.leaders.wait_for(has_moved) => anyhow::bail!("the leader has changed"),
        };
        self.connection = Some((address, connection));
        Ok(response)
    }
}
