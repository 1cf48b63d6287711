//! Asks all brokers the same, at the same time. Fenced ones serve nobody, so they are not asked.

use std::future::Future;
use std::time::Duration;

use futures::future::join_all;
use ottla_client::{BrokerTarget, Client, ClientError};
use serde::Serialize;
use tokio::time::timeout;

/// A broker whose part is missing, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Silent {
    pub broker: i32,
    pub reason: String,
}

/// The answers by broker, and the brokers that gave none within `patience`.
pub async fn ask<T, F, Fut>(
    client: &Client,
    patience: Duration,
    ask: F,
) -> (Vec<(i32, T)>, Vec<Silent>)
where
    F: Fn(BrokerTarget) -> Fut,
    Fut: Future<Output = Result<T, ClientError>>,
{
    let cluster = client.cluster();
    let serving = cluster.brokers.values().filter(|broker| !broker.fenced);
    let asked = serving.map(|broker| {
        let answer = timeout(patience, ask(BrokerTarget::Node(broker.node_id)));
        async move { (broker.node_id.0, answer.await) }
    });
    let (mut answers, mut silent) = (Vec::new(), Vec::new());
    for (broker, answer) in join_all(asked).await {
        let reason = match answer {
            Ok(Ok(answer)) => {
                answers.push((broker, answer));
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer in time".to_owned(),
        };
        silent.push(Silent { broker, reason });
    }
    (answers, silent)
}
