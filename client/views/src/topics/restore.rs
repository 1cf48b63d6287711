//! The offsets of consumer groups in a restored topic.

use ottla_client::{Client, ClientError, v1};

pub const NO_GROUPS: &str = "the restore point has no offsets of a group that you may describe";

/// A group among those of `offsets` that has members. Its offsets cannot be set.
pub async fn active_group(
    client: &Client,
    offsets: &[v1::RestoredOffset],
) -> Result<Option<String>, ClientError> {
    let mut groups = client.groups().list().await?.into_iter();
    let is_restored = |name: &str| offsets.iter().any(|it| it.group == name);
    Ok(groups
        .find(|it| it.state != "Empty" && is_restored(&it.group))
        .map(|it| it.group))
}

/// Returns an error message for each group that did not get its offsets.
pub async fn commit_offsets(
    client: &Client,
    topic: &str,
    offsets: &[v1::RestoredOffset],
) -> Vec<String> {
    let mut failures = Vec::new();
    for of_group in Vec::from_iter(offsets.chunk_by(|one, next| one.group == next.group)) {
        let commits = Vec::from_iter(of_group.iter().map(|it| v1::CommittedOffset {
            topic: topic.to_owned(),
            partition: it.partition,
            offset: it.offset,
            leader_epoch: None,
            metadata: it.metadata.clone(),
        }));
        let group = &of_group[0].group;
        if let Err(error) = client.groups().set_offsets(group, commits).await {
            failures.push(format!("group '{group}' did not get its offsets: {error}"));
        }
    }
    failures
}
