//! Which restore points stay, and which point a restore takes.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::backup::{KeptPoints, PointId};
use ottla_model::units::show_duration;
use ottla_model::{ClusterId, TimestampMs};

/// The most restore points that a cluster keeps.
const POINTS_MAX: usize = 2_000;

/// Also positive if the clock was set back, so that points go on being made.
pub fn point_age(point: PointId, now: TimestampMs) -> Duration {
    Duration::from_millis(now.0.abs_diff(point.time.0))
}

/// What retention leaves of the kept points. The newest always stays, and with an unlimited
/// retention all stay.
pub fn retained_points(
    stored: &BTreeSet<PointId>,
    kept: KeptPoints,
    now: TimestampMs,
    retention: Duration,
) -> KeptPoints {
    if retention == Duration::MAX {
        return kept;
    }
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

/// A single topic comes from a kept point, or from the cluster that this one was restored from.
/// The ACLs and schemas of this cluster say nothing of an unrelated cluster's topics.
pub fn may_restore_topic_from(
    point: PointId,
    kept: Option<KeptPoints>,
    source: Option<ClusterId>,
) -> bool {
    Some(point.cluster) == source
        || kept.is_some_and(|kept| point.cluster == kept.oldest.cluster && kept.oldest <= point)
}

/// What retention does to a restored topic. An error if it would delete all records at once.
pub fn retention_note(
    point: PointId,
    now: TimestampMs,
    retention: Duration,
) -> Result<String, String> {
    let note = format!(
        "retention deletes the records that are older than {}; --config retention.ms=-1 keeps them",
        show_duration(retention)
    );
    match retention < point_age(point, now) {
        true => Err(format!("the topic would be empty: {note}")),
        false => Ok(note),
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::MetadataOffset;

    use super::*;

    fn point(cluster: u8, time: i64) -> PointId {
        PointId {
            cluster: ClusterId::from_bytes([cluster; 16]),
            offset: MetadataOffset(time),
            time: TimestampMs(time),
        }
    }

    #[test]
    fn points_expire_except_the_newest() {
        let stored = BTreeSet::from([10, 20, 30, 40].map(|it| point(1, it)));
        let kept = KeptPoints {
            oldest: point(1, 20),
            newest: point(1, 40),
        };
        let oldest = |now| {
            retained_points(&stored, kept, TimestampMs(now), Duration::from_millis(15)).oldest
        };
        assert_eq!(
            [20, 41, 999].map(oldest),
            [20, 30, 40].map(|it| point(1, it))
        );
    }

    #[test]
    fn a_restore_never_guesses_between_clusters() {
        let stored = BTreeSet::from([point(1, 10), point(1, 20), point(2, 30)]);
        let choose = |own, from: &str, before: Option<i64>| {
            choose_point(
                &stored,
                point(own, 0).cluster,
                from,
                before.map(TimestampMs),
            )
            .ok()
        };
        assert_eq!(choose(3, "", None), None);
        assert_eq!(choose(2, "", None), Some(point(1, 20)));
        assert_eq!(choose(2, "", Some(9)), None);
        assert_eq!(
            choose(3, &point(1, 0).cluster.to_string(), Some(19)),
            Some(point(1, 10))
        );
        assert_eq!(
            choose(3, &point(1, 10).to_string(), None),
            Some(point(1, 10))
        );
    }

    #[test]
    fn a_topic_is_restored_from_no_expired_point_and_no_unrelated_cluster() {
        let kept = Some(KeptPoints {
            oldest: point(1, 20),
            newest: point(1, 40),
        });
        let source = Some(point(2, 0).cluster);
        let points = [point(1, 10), point(1, 20), point(2, 5), point(3, 30)];
        assert_eq!(
            points.map(|it| may_restore_topic_from(it, kept, source)),
            [false, true, true, false]
        );
    }
}
