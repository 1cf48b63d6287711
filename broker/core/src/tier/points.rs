//! Where a restore point ends a log, which points stay, and which one a restore takes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::backup::{KeptPoints, PointId};
use ottla_model::{ClusterId, LeaderEpoch, Offset, TimestampMs};

use crate::producers::Aborted;

/// The most restore points that a cluster keeps.
const POINTS_MAX: usize = 2_000;

/// The end of a log at a moment when no transaction was committed in part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    pub leader_epoch: LeaderEpoch,
    /// Below it the point shares the partition's objects. The rest is its own *tail*.
    pub stable: Offset,
    pub end: Offset,
    /// Those of the tail, including all that were open.
    pub aborted: Vec<Aborted>,
    /// They follow `end`, and abort the open transactions.
    pub markers: Bytes,
}

/// A cut that a restore point waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingCut {
    pub cut: Arc<Cut>,
    /// Whether the metadata has the point, so that its objects are safe from deletion.
    pub is_begun: bool,
}

/// Also positive if the clock was set back, so that points go on being made.
pub fn point_age(point: PointId, now: TimestampMs) -> Duration {
    Duration::from_millis(now.0.abs_diff(point.time.0))
}

/// What retention leaves of the kept points. The newest always stays.
pub fn retained_points(
    stored: &BTreeSet<PointId>,
    kept: KeptPoints,
    now: TimestampMs,
    retention: Duration,
) -> KeptPoints {
    let recent = stored
        .range(kept.oldest..=kept.newest)
        .rev()
        .take(POINTS_MAX);
    let oldest = recent.filter(|it| point_age(**it, now) < retention).min();
    KeptPoints {
        oldest: *oldest.unwrap_or(&kept.newest),
        ..kept
    }
}

/// The newest point that is not after `before`. `from` names a cluster or a point, or is empty.
pub fn choose_point(
    stored: &BTreeSet<PointId>,
    own: ClusterId,
    from: &str,
    before: Option<TimestampMs>,
) -> Result<PointId, String> {
    let named = stored.iter().filter(|it| match from {
        "" => it.cluster != own,
        _ => it.cluster.to_string() == from || it.to_string() == from,
    });
    let clusters = BTreeSet::from_iter(named.clone().map(|it| it.cluster.to_string()));
    let early = named.filter(|it| before.is_none_or(|before| it.time <= before));
    let missing = match (clusters.len(), early.max_by_key(|it| it.time)) {
        (1, Some(point)) => return Ok(*point),
        (1, None) => "that is so old".to_owned(),
        (0, _) if from.is_empty() => "to restore from; check its URL".to_owned(),
        (0, _) => format!("of '{from}'"),
        _ => {
            let clusters = Vec::from_iter(clusters).join(", ");
            return Err(format!(
                "the object store has several clusters; choose one with --from: {clusters}"
            ));
        }
    };
    Err(format!("the object store has no restore point {missing}"))
}
