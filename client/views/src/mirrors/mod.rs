//! Mirrors in words, the comparison of a mirror with its source, and the ways back.

mod copy_back;
mod readers;
mod save_missing;
mod transfer;
mod verify;

use std::time::Duration;

use ottla_client::v1::{Mirror, MirrorLag, MirrorTopic};
use ottla_model::units::{show_bytes_about, show_measured};

use crate::text::{counted, or_dash};
pub use copy_back::copy_back;
pub use save_missing::save_missing;
pub use transfer::{Transfer, TransferredTopic};
pub use verify::{Verification, VerifiedTopic, verify};

/// A copy that had everything so recently keeps up with a source that is written to.
const KEEPS_UP_MS: i64 = 2_000;

pub fn is_writable(topic: &MirrorTopic) -> bool {
    matches!(topic.state.as_str(), "promoted" | "failed-over")
}

/// Whether somebody has to look at it.
pub fn needs_attention(topic: &MirrorTopic) -> bool {
    let is_left_behind = topic.state == "promoted" && lag(topic).records > Some(0);
    topic.state == "stopped" || is_left_behind
}

/// Whether nobody has to look at it.
pub fn is_in_order(mirror: &Mirror) -> bool {
    mirror.problems.is_empty() && !mirror.topics.iter().any(needs_attention)
}

pub fn lag(topic: &MirrorTopic) -> MirrorLag {
    topic.lag.unwrap_or_default()
}

pub fn duration(ms: Option<i64>) -> String {
    or_dash(ms.map(|ms| show_measured(Duration::from_millis(ms.unsigned_abs()))))
}

pub fn rate(lag: MirrorLag) -> String {
    format!(
        "{}/s",
        show_bytes_about(lag.bytes_per_second.unsigned_abs())
    )
}

/// Where the mirror reads from.
pub fn source(mirror: &Mirror) -> String {
    let names = ["bootstrap.servers", "source.config.file"];
    let given = names.iter().filter_map(|it| mirror.configs.get(*it));
    let given: Vec<&str> = given.map(String::as_str).collect();
    given.join(", ")
}

/// What is wrong with a topic.
pub fn trouble(topic: &MirrorTopic) -> Option<String> {
    let records = lag(topic)
        .records
        .filter(|it| *it > 0 && is_writable(topic));
    let left = records.map(|it| {
        format!(
            "the source has {} that this topic lacks",
            counted(it, "offset")
        )
    });
    left.or_else(|| topic.error.clone())
}

/// How the mirror is doing, in one sentence.
pub fn outlook(mirror: &Mirror) -> String {
    let count = |state: &str| mirror.topics.iter().filter(|it| it.state == state).count();
    let lag = mirror.lag.unwrap_or_default();
    let mut fetching = mirror.topics.iter().filter(|it| !is_writable(it));
    let is_failing = fetching.any(|it| it.error.is_some());
    let keeps_up = lag.ms.is_some_and(|it| it <= KEEPS_UP_MS);
    match (lag.records, lag.time_left_ms) {
        _ if mirror.paused => "paused".to_owned(),
        _ if count("stopped") > 0 => format!("{} stopped", counted(count("stopped"), "topic")),
        _ if !mirror.problems.is_empty() => "not everything is copied".to_owned(),
        _ if mirror.topics.is_empty() => "no topics to show".to_owned(),
        _ if mirror.topics.iter().all(is_writable) => "all topics are writable".to_owned(),
        _ if count("promoting") > 0 => "a promotion has not finished".to_owned(),
        _ if count("paused") > 0 => format!("{} paused", counted(count("paused"), "topic")),
        _ if is_failing => "some partitions are not copied at the moment".to_owned(),
        (None, _) => "starting".to_owned(),
        _ if keeps_up && mirror.lacks_offsets => "copying group offsets".to_owned(),
        _ if keeps_up => "caught up".to_owned(),
        (Some(0), _) => "waiting for the source".to_owned(),
        (Some(records), Some(left)) => format!(
            "{} behind, about {} left",
            counted(records, "record"),
            duration(Some(left))
        ),
        (Some(records), None) => format!("{} behind", counted(records, "record")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(state: &str, records: Option<i64>, ms: Option<i64>, time_left_ms: Option<i64>) -> Mirror {
        let lag = Some(MirrorLag {
            records,
            ms,
            time_left_ms,
            ..MirrorLag::default()
        });
        let topic = MirrorTopic {
            state: state.to_owned(),
            lag,
            ..MirrorTopic::default()
        };
        Mirror {
            lag,
            topics: vec![topic],
            ..Mirror::default()
        }
    }

    #[test]
    fn only_a_recent_answer_of_the_source_counts_as_caught_up() {
        let outlook = |records, ms, left| outlook(&of("mirroring", records, ms, left));
        assert_eq!(outlook(Some(7), Some(100), None), "caught up");
        assert_eq!(
            outlook(Some(0), Some(60_000), Some(0)),
            "waiting for the source"
        );
        assert_eq!(outlook(None, None, None), "starting");
        assert!(outlook(Some(900), None, Some(9_000)).starts_with("900 records behind, about 9"));
    }

    #[test]
    fn an_unfinished_promotion_is_not_called_caught_up() {
        let mirror = of("promoting", Some(0), Some(0), None);
        assert_eq!(outlook(&mirror), "a promotion has not finished");
    }

    #[test]
    fn records_that_reach_the_source_after_a_promotion_need_attention() {
        let topic = |records| of("promoted", records, None, None).topics.remove(0);
        assert!(needs_attention(&topic(Some(3))) && trouble(&topic(Some(3))).is_some());
        assert!(!needs_attention(&topic(Some(0))) && !needs_attention(&topic(None)));
    }
}
