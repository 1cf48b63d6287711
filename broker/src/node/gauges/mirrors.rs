//! How far mirrors are. Each leader reports for its partitions.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_metadata::MetadataImage;
use ottla_model::mirror::MirrorState;
use ottla_shell::metrics::{Family, Sheet};

use super::PARTITIONS_MAX;

const COPIED: Family = Family::counter(
    "ottla_mirror_copied_bytes_total",
    "Bytes of batches that this broker has copied from a mirror's source.",
    &["mirror"],
);
const STOPPED: Family = Family::gauge(
    "ottla_mirror_stopped_topics",
    "Topics of a mirror that its source no longer continues. Every broker reports all.",
    &["mirror"],
);
const LAG_RECORDS: Family = Family::gauge(
    "ottla_mirror_lag_records",
    "Offsets of the source that the partitions led here lack, when the source last answered.",
    &["mirror", "topic"],
);
const LAG_SECONDS: Family = Family::gauge(
    "ottla_mirror_lag_seconds",
    "How long ago all partitions led here were last known to have what the source had.",
    &["mirror", "topic"],
);

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let image = broker.image.current();
    let stopped = sheet.open(&STOPPED);
    for (name, mirror) in &image.mirrors {
        let topics = image.topics_of(mirror);
        let topics = topics.filter(|(_, it)| it.state == MirrorState::Stopped);
        stopped.put(&[name], topics.count());
    }
    let copied = sheet.open(&COPIED);
    for link in image
        .mirrors
        .keys()
        .filter_map(|it| broker.mirrors.link(it))
    {
        copied.put(&[&link.name], link.copied_bytes.load(Ordering::Relaxed));
    }
    let lags = lags(broker, &image);
    let records = sheet.open(&LAG_RECORDS);
    for ((mirror, topic), (lag, _)) in &lags {
        records.put(&[mirror, topic], lag);
    }
    let seconds = sheet.open(&LAG_SECONDS);
    for ((mirror, topic), (_, behind)) in &lags {
        seconds.put(&[mirror, topic], behind.as_secs_f64());
    }
}

/// By mirror and topic, without paused ones. Topics beyond the limit share the name `other`.
fn lags<'a>(
    broker: &Broker,
    image: &'a MetadataImage,
) -> BTreeMap<(&'a str, &'a str), (i64, Duration)> {
    let mut lags = BTreeMap::new();
    let mirrors = image.mirrors.iter();
    for (name, _) in mirrors.filter(|(_, it)| !it.definition.is_paused) {
        let copies = broker.mirrors.link(name).map(|link| link.progress());
        for (progress, behind) in copies.unwrap_or_default() {
            let topic = image.topic(progress.id.topic);
            let topic = topic.filter(|it| it.read_only().is_some_and(|it| it.state.is_fetching()));
            let Some(topic) = topic else { continue };
            let mut key = (name.as_str(), topic.name.as_str());
            if lags.len() >= PARTITIONS_MAX && !lags.contains_key(&key) {
                key.1 = "other";
            }
            let sum: &mut (i64, Duration) = lags.entry(key).or_default();
            *sum = (
                sum.0.saturating_add(progress.lag().unwrap_or(0)),
                sum.1.max(behind),
            );
        }
    }
    lags
}
