//! `ottla topic alter --replication-factor`: adds or removes replicas, under a throttle.

use std::time::Duration;

use ottla_client::Client;

use crate::cmd::reassign::limit::Limit;
use crate::exit::CommandResult;
use crate::{output, session};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until the topic's partitions have moved. The throttle ends with the moves.
pub async fn change(
    client: &Client,
    topic: &str,
    factor: i32,
    rate: Option<String>,
) -> CommandResult {
    let limit = match rate {
        Some(rate) => Some(Limit::set(client, rate, true).await?),
        None => None,
    };
    let changed = match client.admin().alter_replication_factor(topic, factor).await {
        Ok(()) => wait(client, topic, factor).await,
        Err(error) => Err(session::refused(client, error).await),
    };
    match limit {
        Some(limit) => changed.and(limit.settle(client).await),
        None => changed,
    }
}

async fn wait(client: &Client, topic: &str, factor: i32) -> CommandResult {
    output::note(
        "the replicas change in the background; `ottla partition reassign status` shows how far",
    );
    let is_moving = async || {
        let moving = client.operations().reassignments().await?;
        CommandResult::Ok(
            moving
                .iter()
                .flat_map(|it| &it.partition)
                .any(|it| it.topic == topic),
        )
    };
    while is_moving().await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let partitions = client
        .admin()
        .describe_topic(topic)
        .await?
        .topic
        .unwrap_or_default()
        .partitions;
    match partitions
        .iter()
        .all(|it| i32::try_from(it.replicas.len()) == Ok(factor))
    {
        true => Ok(()),
        false => Err(anyhow::anyhow!("a reassignment of {topic} was cancelled or replaced").into()),
    }
}
