//! Findings about records that are corrupt or lost.

use std::collections::BTreeMap;

use ottla_proto::v1::OffsetRangeView;

use super::{Finding, FindingKind, NAMED_MAX, Observed};

pub(super) fn findings(observed: &Observed) -> impl Iterator<Item = Finding> {
    let lost = finding(FindingKind::LostRecords, &observed.lost_ranges, |ranges| {
        format!(
            "records are lost: {ranges}. If a folder has a whole log, `ottla log export` saves it. \
             `ottla cluster erase --set-aside` deletes the folders and ends this report"
        )
    });
    let kind = FindingKind::CorruptSegments;
    let corrupt = finding(kind, &observed.corrupt_ranges, |ranges| {
        format!(
            "segments are corrupt: {ranges}. The broker repairs them by itself. If this lasts, it \
             waits for a replica that is down, or for the object store"
        )
    });
    lost.into_iter().chain(corrupt)
}

fn finding(
    kind: FindingKind,
    by_broker: &BTreeMap<i32, Vec<OffsetRangeView>>,
    sentence: impl FnOnce(String) -> String,
) -> Option<Finding> {
    let count: usize = by_broker.values().map(Vec::len).sum();
    let ranges = (by_broker.iter())
        .flat_map(|(broker, ranges)| ranges.iter().map(|range| describe(*broker, range)));
    let mut named = Vec::from_iter(ranges.take(NAMED_MAX));
    if count > NAMED_MAX {
        let more = count - NAMED_MAX;
        named.push(format!("{more} more, which `ottla broker describe` lists"));
    }
    (count > 0).then(|| Finding {
        kind,
        count,
        text: sentence(named.join("; ")),
    })
}

fn describe(broker: i32, range: &OffsetRangeView) -> String {
    let (partition, offsets) = crate::text::offset_range(range);
    match range.folder.as_str() {
        "" => format!("offsets {offsets} of {partition} on broker {broker}"),
        folder => format!("offsets {offsets} of {partition} (broker {broker}, {folder})"),
    }
}

#[cfg(test)]
mod tests {
    use ottla_proto::v1::TopicPartition;

    use super::*;

    #[test]
    fn lost_records_are_named_with_their_first_and_last_offset() {
        let range = |to_offset| OffsetRangeView {
            partition: Some(TopicPartition {
                topic: "orders".to_owned(),
                ..TopicPartition::default()
            }),
            from_offset: 10,
            to_offset,
            folder: "/q/a.0".to_owned(),
            ..OffsetRangeView::default()
        };
        let observed = Observed {
            lost_ranges: BTreeMap::from([(2, vec![range(Some(20)), range(None)])]),
            ..Observed::default()
        };
        let found = Vec::from_iter(findings(&observed));
        assert_eq!((found.len(), found[0].count), (1, 2));
        let named = "offsets 10 to 19 of orders-0 (broker 2, /q/a.0); offsets from 10 of orders-0";
        assert!(found[0].text.contains(named), "{found:?}");
        assert_eq!(findings(&Observed::default()).count(), 0);
    }
}
