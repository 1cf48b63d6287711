//! Finds brokers whose clocks are wrong. Pure: readings in, findings out.
//!
//! A broker compares its clock with the timestamps of records: to refuse those from the future
//! (`message.timestamp.after.max.ms`) and to delete old ones (`retention.ms`). The clock of most
//! brokers counts as the right one. Without a majority, only the difference is reported.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Finding, FindingKind, names};
use crate::text::counted;

/// Clocks that are no further apart agree. Synchronised ones differ by milliseconds.
const TOLERANCE_MS: i64 = 60_000;

/// Finds the clocks that differ from the majority. `readings` are the differences between each
/// broker's clock and the clock of this machine, in milliseconds.
pub(super) fn findings(readings: &BTreeMap<i32, i64>) -> Vec<Finding> {
    let agree = |one: i64, other: i64| one.abs_diff(other) <= TOLERANCE_MS.unsigned_abs();
    let with = |reading: i64| readings.values().filter(move |it| agree(**it, reading));
    if readings
        .values()
        .all(|it| with(*it).count() == readings.len())
    {
        return Vec::new();
    }
    let majority = readings
        .values()
        .find(|it| 2 * with(**it).count() > readings.len());
    let finding = |count, text| Finding {
        kind: FindingKind::ClockSkew,
        count,
        text,
    };
    let Some(right) = majority else {
        let apart = readings.values().max().zip(readings.values().min());
        let apart = apart.map_or(0, |(most, least)| most - least);
        let text = format!(
            "the clocks of brokers {} are up to {} apart, so records may be refused or deleted \
             too early; synchronise them",
            names(readings.keys()),
            roughly(apart)
        );
        return vec![finding(readings.len(), text)];
    };
    let wrong = readings.iter().filter(|(_, it)| !agree(**it, *right));
    let told = wrong.map(|(broker, it)| {
        let (side, consequence) = match it < right {
            true => ("behind", "may refuse records with current timestamps"),
            false => ("ahead of", "may delete records too early"),
        };
        let apart = roughly(it - right);
        let text = format!(
            "the clock of broker {broker} is {apart} {side} the others, so it {consequence}; \
             synchronise it"
        );
        finding(1, text)
    });
    told.collect()
}

/// A difference, rounded in its largest unit, so that repeated checks print the same text.
fn roughly(milliseconds: i64) -> String {
    let seconds = Duration::from_millis(milliseconds.unsigned_abs()).as_secs_f64();
    let units = [(86_400.0, "day"), (3_600.0, "hour"), (60.0, "minute")];
    let unit = units.iter().find(|(length, _)| seconds >= 0.99 * length);
    let (length, name) = unit.unwrap_or(&(1.0, "second"));
    counted((seconds / length).round() as usize, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn told(readings: &[(i32, i64)]) -> Vec<String> {
        let findings = findings(&readings.iter().copied().collect());
        assert!(findings.iter().all(|it| it.kind == FindingKind::ClockSkew));
        findings.into_iter().map(|finding| finding.text).collect()
    }

    #[test]
    fn clocks_that_agree_are_no_finding_whatever_this_machine_takes_the_time_for() {
        assert!(told(&[]).is_empty());
        assert!(told(&[(1, HOUR)]).is_empty());
        assert!(told(&[(1, HOUR), (2, HOUR + 50), (3, HOUR - 2_000)]).is_empty());
    }

    #[test]
    fn the_one_that_differs_from_most_is_named_with_the_consequence() {
        let behind = told(&[(1, 10), (2, -HOUR), (3, 0)]);
        assert_eq!(
            behind,
            [
                "the clock of broker 2 is 1 hour behind the others, so it may refuse records with \
                 current timestamps; synchronise it"
            ]
        );
        let ahead = told(&[(1, 0), (2, 0), (3, 48 * HOUR)]).remove(0);
        assert!(ahead.contains("broker 3 is 2 days ahead of"), "{ahead}");
        assert!(ahead.contains("may delete records too early"), "{ahead}");
    }

    #[test]
    fn without_a_majority_the_difference_is_told() {
        let two = told(&[(1, 0), (2, 5 * 60_000)]).remove(0);
        assert!(
            two.contains("brokers 1, 2 are up to 5 minutes apart"),
            "{two}"
        );
    }
}
