//! What the two ways back have in common: they copy records partition by partition.

use futures::{StreamExt, stream};
use ottla_client::v1::{MirrorPartition, MirrorTopic};
use ottla_client::{ApiError, Client, ClientError, ErrorCode};
use serde::Serialize;

const PARTITIONS_AT_ONCE: usize = 4;

pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Default, Serialize)]
pub struct Transfer {
    pub topics: Vec<TransferredTopic>,
    /// Without a problem, everything is copied.
    pub problems: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct TransferredTopic {
    pub name: String,
    /// The records that this call has copied.
    pub records: u64,
}

/// The named topics, or all whose state is one of `states`.
pub(super) async fn select_topics(
    client: &Client,
    mirror: &str,
    names: &[String],
    states: &[&str],
) -> Result<Vec<MirrorTopic>, ClientError> {
    let described = client.mirrors().describe(Some(mirror), true).await?;
    let mut topics = Vec::from_iter(described.into_iter().flat_map(|it| it.topics));
    topics.retain(|it| {
        states.contains(&&*it.state) && (names.is_empty() || names.contains(&it.name))
    });
    let missing = names
        .iter()
        .find(|name| topics.iter().all(|it| it.name != **name));
    if missing.is_none() && !topics.is_empty() {
        return Ok(topics);
    }
    let name = missing.map(|it| format!(" {it}")).unwrap_or_default();
    let message = format!(
        "the mirror '{mirror}' has no {} topic{name}",
        states.join(" or ")
    );
    Err(ClientError::Api(ApiError::new(
        ErrorCode::PolicyViolation,
        message,
    )))
}

impl Transfer {
    /// `copy` counts its records. A partition that fails does not stop the others.
    pub(super) async fn add(
        &mut self,
        topic: &MirrorTopic,
        copy: impl AsyncFn(&MirrorPartition, &mut u64) -> Result<(), Failure>,
    ) {
        let each = stream::iter(&topic.partitions).map(async |partition| {
            let mut records = 0;
            let error = copy(partition, &mut records).await.err();
            (
                records,
                error.map(|error| format!("{}-{}: {error}", topic.name, partition.partition)),
            )
        });
        let results: Vec<_> = each.buffered(PARTITIONS_AT_ONCE).collect().await;
        self.topics.push(TransferredTopic {
            name: topic.name.clone(),
            records: results.iter().map(|(records, _)| records).sum(),
        });
        self.problems
            .extend(results.into_iter().filter_map(|(_, problem)| problem));
    }
}
