//! The problems of logs, tiered storage and backups that health checks show.

use std::path::PathBuf;

use ottla_broker_backup as backup;
use ottla_model::{Offset, TopicIdPartition};

use super::Broker;

/// Offsets of a partition that are corrupt or lost on this broker.
#[derive(Debug, Clone)]
pub struct AffectedRange {
    pub id: TopicIdPartition,
    pub from: Offset,
    /// The offset after the range, if it is known.
    pub to: Option<Offset>,
    pub reason: String,
    /// What was set aside.
    pub folder: Option<PathBuf>,
}

/// The segments that wait for their repair.
pub fn corrupt_ranges(broker: &Broker) -> Vec<AffectedRange> {
    let mut ranges = Vec::new();
    for log in (broker.manager.dirs().online()).flat_map(|dir| dir.store.corrupt_logs()) {
        let segments = log.corrupt_segments().into_iter();
        ranges.extend(segments.map(|segment| AffectedRange {
            id: log.id(),
            from: segment.offsets.start,
            to: Some(segment.offsets.end),
            reason: segment.why,
            folder: None,
        }));
    }
    ranges
}

/// The records that no replica has any more.
pub fn lost_ranges(broker: &Broker) -> Vec<AffectedRange> {
    let mut ranges = Vec::new();
    for folder in (broker.manager.dirs().online()).flat_map(|dir| dir.erasure.folders()) {
        let (Some(id), Some(loss)) = (folder.id, folder.loss) else {
            continue;
        };
        ranges.extend(loss.offsets.iter().map(|&(from, to)| AffectedRange {
            id,
            from,
            to,
            reason: loss.why.clone(),
            folder: Some(folder.path.clone()),
        }));
    }
    ranges
}

/// What is wrong with this broker's tiered storage, for people.
pub fn problems(broker: &Broker, names_topics: bool) -> Vec<String> {
    let is_needed = || {
        broker
            .image
            .current()
            .topics
            .iter()
            .any(|it| it.is_uploaded())
    };
    match broker.tiering() {
        Ok(tiering) => tiering
            .problems()
            .into_iter()
            .chain(backup::problems(&broker.backups, names_topics))
            .collect(),
        Err(error) => Vec::from_iter(is_needed().then_some(error.message)),
    }
}
