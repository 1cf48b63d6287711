//! Where `--reset-offsets` moves a group. Pure, except for reading the file of `--from-file`.

use std::time::Duration;

use ottla_views::groups::partitions::At;
use ottla_views::timestamp::PointInTime;
use regex::Regex;

use super::plan_file::PlanFile;
use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;
use crate::kafka::reassign_partitions::read_file;

/// The flags that say where. One of them is needed.
const TARGETS: [&str; 8] = [
    "to-offset",
    "shift-by",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

/// Where a group continues in each partition.
#[derive(Debug, PartialEq)]
pub enum Target {
    Earliest,
    Latest,
    /// Where the group is.
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// At the first record that is not older, in milliseconds since the Unix epoch.
    Time(i64),
    File(PlanFile),
}

/// What is known of a partition.
#[derive(Debug, Clone, Copy)]
pub struct Known {
    pub first: i64,
    pub end: i64,
    pub committed: Option<i64>,
    /// The first record at or after the target's time.
    pub at_time: Option<i64>,
}

impl Target {
    pub fn of(given: &Given, now_ms: i64) -> CommandResult<Target> {
        let mut asked = TARGETS.into_iter().filter(|flag| given.has(flag));
        let Some(flag) = asked.next() else {
            return Err(CommandError::usage(format_args!(
                "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
                TARGETS.join("], [")
            )));
        };
        if let Some(other) = asked.next() {
            given.excludes(flag, &[other])?;
        }
        let text = given.text(flag).unwrap_or_default();
        let number = || Ok::<_, CommandError>(given.number(flag)?.unwrap_or_default());
        Ok(match flag {
            "to-offset" => Target::Offset(number()?),
            "shift-by" => Target::ShiftBy(number()?),
            "to-datetime" => Target::Time(datetime(text)?),
            "by-duration" => Target::Time(now_ms.saturating_sub(duration_ms(text)?)),
            "to-earliest" => Target::Earliest,
            "to-latest" => Target::Latest,
            "to-current" => Target::Current,
            _ => {
                let content = read_file(text)?;
                let groups = given.texts("group");
                let only = if let [group] = groups[..] {
                    Some(group)
                } else {
                    None
                };
                Target::File(PlanFile::parse(&content, only)?)
            }
        })
    }

    /// The offset for a partition of a group, which may be outside the log.
    pub fn offset(&self, group: &str, at: &At, known: Known) -> CommandResult<i64> {
        Ok(match self {
            Target::Earliest => known.first,
            Target::Latest => known.end,
            Target::Current => known.committed.unwrap_or(known.end),
            Target::Offset(offset) => *offset,
            Target::ShiftBy(count) => {
                let committed = known.committed.ok_or_else(|| {
                    CommandError::usage(format_args!(
                        "Cannot shift offset for partition {}-{} since there is no current \
                         committed offset",
                        at.0, at.1
                    ))
                })?;
                committed.saturating_add(*count)
            }
            Target::Time(_) => known.at_time.unwrap_or(known.end),
            Target::File(file) => file.offset(group, at).unwrap_or(known.end),
        })
    }
}

/// Parses a date with a time of day: in UTC, unless it has an offset.
fn datetime(text: &str) -> CommandResult<i64> {
    match PointInTime::parse(text) {
        Ok(PointInTime::At(at)) if text.contains('T') => Ok(at),
        _ => Err(CommandError::usage(format_args!(
            "Cannot parse '{text}' as a time; write 2026-01-31T12:00:00.000, with +01:00 behind it \
             if it is not UTC"
        ))),
    }
}

/// Parses a duration as Java does, such as P7D or PT1H30M, in milliseconds.
fn duration_ms(text: &str) -> CommandResult<i64> {
    let malformed = || {
        CommandError::usage(format_args!(
            "Cannot parse '{text}' as a duration; write P7D for seven days, or PT1H30M"
        ))
    };
    let form = Regex::new(concat!(
        "^P(?:([0-9]+)D)?",
        "(?:T(?:([0-9]+)H)?(?:([0-9]+)M)?",
        r"(?:([0-9]+)(?:\.([0-9]{1,9}))?S)?)?$"
    ))?;
    let upper = text.to_ascii_uppercase();
    let parts = form.captures(&upper).ok_or_else(malformed)?;
    if upper == "P" || upper.ends_with('T') {
        return Err(malformed());
    }
    let mut total = Duration::ZERO;
    for (part, seconds) in [(1, 86_400), (2, 3_600), (3, 60), (4, 1)] {
        if let Some(count) = parts.get(part) {
            let count: u64 = count.as_str().parse().map_err(|_| malformed())?;
            let length = count.checked_mul(seconds).map(Duration::from_secs);
            let longer = length.and_then(|length| total.checked_add(length));
            total = longer.ok_or_else(malformed)?;
        }
    }
    if let Some(fraction) = parts.get(5) {
        let nanos = format!("{:0<9}", fraction.as_str());
        total += Duration::from_nanos(nanos.parse().map_err(|_| malformed())?);
    }
    i64::try_from(total.as_millis()).map_err(|_| malformed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_java() {
        for (text, millis) in [
            ("P7D", 7 * 86_400_000),
            ("PT1H30M", 5_400_000),
            ("pt0.25s", 250),
            ("P1DT1S", 86_401_000),
        ] {
            assert_eq!(duration_ms(text).unwrap(), millis, "{text}");
        }
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "7d",
            "PT1D",
            "P99999999999999999999D",
        ] {
            assert!(duration_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_has_a_date_and_is_in_utc_without_an_offset() {
        let at = |text: &str| datetime(text).ok();
        assert_eq!(at("1970-01-01T00:00:01.500"), Some(1_500));
        assert_eq!(at("1970-01-01T01:00:01.500+01:00"), Some(1_500));
        for text in ["1970-01-01", "-1h", "1700000000000", "noon"] {
            assert_eq!(at(text), None, "{text}");
        }
    }

    #[test]
    fn each_target_has_its_offset() {
        let known = Known {
            first: 2,
            end: 9,
            committed: Some(5),
            at_time: None,
        };
        let at = ("t".to_owned(), 0);
        let offset = |target: Target, known| target.offset("g", &at, known);
        for (target, expected) in [
            (Target::Earliest, 2),
            (Target::Latest, 9),
            (Target::Current, 5),
            (Target::Offset(77), 77),
            (Target::ShiftBy(-4), 1),
            (Target::Time(0), 9),
        ] {
            assert_eq!(offset(target, known).unwrap(), expected);
        }
        let fresh = Known {
            committed: None,
            ..known
        };
        assert_eq!(offset(Target::Current, fresh).unwrap(), 9);
        let refused = offset(Target::ShiftBy(1), fresh).unwrap_err().to_string();
        assert!(
            refused.starts_with("Cannot shift offset for partition t-0"),
            "{refused}"
        );
    }
}
