//! What the two ways back have in common: they copy records partition by partition.

use futures::{StreamExt, stream};
use ottla_client::v1::{Mirror, MirrorPartition, MirrorTopic};
use ottla_client::{ApiError, Client, ClientError, ErrorCode};
use serde::Serialize;

const PARTITIONS_AT_ONCE: usize = 4;

pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Default, Serialize)]
pub struct Transfer {
    pub topics: Vec<TransferredTopic>,
    /// Without a problem, everything is copied.
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct TransferredTopic {
    pub name: String,
    /// The records that this call has copied.
    pub records: u64,
}

/// What is done in one partition so far.
#[derive(Default)]
pub(super) struct PartitionTransfer {
    pub records: u64,
    pub notes: Vec<String>,
}

/// The mirror with the named topics, or all whose state is one of `states`.
pub(super) async fn select_topics(
    client: &Client,
    mirror: &str,
    names: &[String],
    states: &[&str],
) -> Result<Mirror, ClientError> {
    let mut described = client
        .mirrors()
        .describe(Some(mirror), true)
        .await?
        .pop()
        .unwrap_or_default();
    described.replaced_topics.retain(|_| names.is_empty());
    let topics = &mut described.topics;
    topics.retain(|it| {
        states.contains(&&*it.state) && (names.is_empty() || names.contains(&it.name))
    });
    let missing = names
        .iter()
        .find(|name| topics.iter().all(|it| it.name != **name));
    if missing.is_none() && !topics.is_empty() {
        return Ok(described);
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
    pub(super) fn begin(mirror: &Mirror) -> Transfer {
        let replaced = |name| {
            format!("{name} was deleted and has left the mirror; copy its records with a consumer")
        };
        Transfer {
            problems: mirror.replaced_topics.iter().map(replaced).collect(),
            ..Transfer::default()
        }
    }

    /// A partition that fails does not stop the others.
    pub(super) async fn add(
        &mut self,
        topic: &MirrorTopic,
        copy: impl AsyncFn(&MirrorPartition, &mut PartitionTransfer) -> Result<(), Failure>,
    ) {
        let each = stream::iter(&topic.partitions).map(async |partition| {
            let mut done = PartitionTransfer::default();
            let error = copy(partition, &mut done).await.err();
            (
                done,
                error.map(|error| format!("{}-{}: {error}", topic.name, partition.partition)),
            )
        });
        let results: Vec<_> = each.buffered(PARTITIONS_AT_ONCE).collect().await;
        self.topics.push(TransferredTopic {
            name: topic.name.clone(),
            records: results.iter().map(|(done, _)| done.records).sum(),
        });
        let notes =
            std::collections::BTreeSet::from_iter(results.iter().flat_map(|(done, _)| &done.notes));
        self.notes
            .extend(notes.iter().map(|note| format!("{}: {note}", topic.name)));
        self.problems
            .extend(results.into_iter().filter_map(|(_, problem)| problem));
    }
}
