//! Positions in a log: `start`, `end`, `47`, `+2` (two after the start), `-3` (three before the
//! end), or `@` and a time. Ranges: `10:20` or `@-1h:end`. Positions per partition: `0=47,1=end`.
//! Pure.

use std::collections::BTreeMap;
use std::str::FromStr;

use ottla_client::OffsetSpec;
use ottla_model::{Offset, PartitionIndex, TimestampMs};

use crate::timestamp::PointInTime;

/// A position in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    Earliest,
    Latest,
    Offset(i64),
    /// This many offsets after the first.
    AfterEarliest(i64),
    /// This many offsets before the end.
    BeforeLatest(i64),
    Time(PointInTime),
}

/// A range of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub from: Position,
    /// The exclusive end; `None` to keep reading.
    pub to: Option<Position>,
}

/// The ranges to read of a topic's partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Spans {
    /// The same range of all partitions.
    All(Span),
    /// Only these partitions, each with its own range.
    Each(BTreeMap<PartitionIndex, Span>),
}

/// The offsets that a partition holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub first: Offset,
    /// The offset of the next record, exclusive end of the log.
    pub end: Offset,
}

impl Position {
    /// The offset to look up for this position, in addition to the extent.
    pub fn asks_for(self, now_ms: i64) -> Option<OffsetSpec> {
        match self {
            Position::Time(time) => Some(OffsetSpec::Timestamp(TimestampMs(time.millis(now_ms)))),
            _ => None,
        }
    }

    /// The offset of this position in a partition. `at_time` is the first record at or after the
    /// position's time; without one the position is the end. Positions relative to the start or end
    /// stay within the log.
    pub fn resolve(self, extent: Extent, at_time: Option<Offset>) -> Offset {
        match self {
            Position::Earliest => extent.first,
            Position::Latest => extent.end,
            Position::Offset(offset) => Offset(offset),
            Position::AfterEarliest(count) => {
                Offset(extent.first.0.saturating_add(count)).min(extent.end)
            }
            Position::BeforeLatest(count) => {
                Offset(extent.end.0.saturating_sub(count)).max(extent.first)
            }
            Position::Time(_) => at_time.unwrap_or(extent.end),
        }
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        let number = |digits: &str| {
            let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<i64>().ok().filter(|_| plain)
        };
        let position = match text.strip_prefix('@').unwrap_or(text) {
            "earliest" | "beginning" | "start" => Some(Position::Earliest),
            "latest" | "end" => Some(Position::Latest),
            time if time.len() < text.len() => return PointInTime::parse(time).map(Position::Time),
            _ => match text.split_at_checked(1) {
                Some(("+", count)) => number(count).map(Position::AfterEarliest),
                Some(("-", count)) => number(count).map(Position::BeforeLatest),
                _ => number(text).map(Position::Offset),
            },
        };
        position.ok_or_else(|| match PointInTime::parse(text) {
            Ok(_) => format!("'{text}' is not a position; for a time write @{text}"),
            Err(_) => format!(
                "'{text}' is not a position; use an offset, start, end, +N, -N, or @ and a time"
            ),
        })
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Span, String> {
        let span = parse_span(text)?;
        match span.to {
            Some(to) if runs_back(span.from, to) => Err(format!(
                "'{text}' ends before it begins; put the earlier position first"
            )),
            _ => Ok(span),
        }
    }
}

impl FromStr for Spans {
    type Err = String;

    /// Parses one range for all partitions, or `PARTITION=RANGE,…`. A range never contains an
    /// equals sign.
    fn from_str(text: &str) -> Result<Spans, String> {
        if !text.contains('=') {
            let all = text.parse().map(Spans::All);
            return all.map_err(|error| {
                let entries = text.split(',').map(|entry| entry.replacen(':', "=", 1));
                let each = entries.collect::<Vec<_>>().join(",");
                let is_list = text.contains(',') && each.contains('=');
                match is_list && each.parse::<Spans>().is_ok() {
                    true => format!("to give each partition a position, write {each}"),
                    false => error,
                }
            });
        }
        let mut each = BTreeMap::new();
        for entry in text.split(',') {
            let (index, span) = entry.split_once('=').unwrap_or((entry, ""));
            let index = index.trim().parse().ok().filter(|index: &i32| *index >= 0);
            let index = index.filter(|_| !span.is_empty()).ok_or_else(|| {
                format!("'{entry}' is not PARTITION=POSITION; write, for example, 0=47,1=end")
            })?;
            let span = span.trim().parse()?;
            if each.insert(PartitionIndex(index), span).is_some() {
                return Err(format!("'{text}' names partition {index} twice"));
            }
        }
        Ok(Spans::Each(each))
    }
}

/// Whether one position is after another in every log.
fn runs_back(from: Position, to: Position) -> bool {
    use Position::{AfterEarliest, BeforeLatest, Earliest, Latest, Offset, Time};
    match (from, to) {
        (Offset(from), Offset(to)) => from > to,
        (AfterEarliest(from), AfterEarliest(to)) => from > to,
        (BeforeLatest(from), BeforeLatest(to)) => from < to,
        (Latest, BeforeLatest(before)) => before > 0,
        (AfterEarliest(after), Earliest) => after > 0,
        (Latest, Earliest) => true,
        (Time(from), Time(to)) => from.is_behind(to),
        _ => false,
    }
}

fn parse_span(text: &str) -> Result<Span, String> {
    let whole = match text.parse() {
        Ok(from) => return Ok(Span { from, to: None }),
        Err(error) => error,
    };
    // A time may contain colons, so each colon is tried as the separator.
    let mut fault = whole;
    for (at, _) in text.match_indices(':') {
        let from = match &text[..at] {
            "" => Ok(Position::Earliest),
            from => from.parse(),
        };
        let to = match &text[at + 1..] {
            "" => Ok(None),
            to => to.parse().map(Some),
        };
        match (from, to) {
            (Ok(from), Ok(to)) => return Ok(Span { from, to }),
            (Err(error), Ok(_)) | (Ok(_), Err(error)) => fault = error,
            (Err(_), Err(_)) => {}
        }
    }
    Err(fault)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(text: &str) -> Position {
        text.parse().unwrap()
    }

    #[track_caller]
    fn span(text: &str) -> (Position, Option<Position>) {
        let Span { from, to } = text.parse().unwrap();
        (from, to)
    }

    const EXTENT: Extent = Extent {
        first: Offset(10),
        end: Offset(20),
    };

    #[test]
    fn positions_are_offsets_names_distances_or_times() {
        assert_eq!(position("earliest"), Position::Earliest);
        assert_eq!(position("end"), Position::Latest);
        assert_eq!(position("42"), Position::Offset(42));
        assert_eq!(position("+2"), Position::AfterEarliest(2));
        assert_eq!(position("-3"), Position::BeforeLatest(3));
        let at = Position::Time(PointInTime::At(1_700_000_000_000));
        assert_eq!(position("@1700000000000"), at);
        assert_eq!(position("@2023-11-14T22:13:20Z"), at);
        for text in [
            "",
            "@",
            "@soon",
            "somewhere",
            "+",
            "--1",
            "+-1",
            "1.5",
            "\u{661}",
        ] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }

    #[test]
    fn seconds_since_1970_are_never_taken_for_milliseconds() {
        for text in ["@1700000000", "@1700000000:end", ":@1700000000"] {
            let hint = text.parse::<Span>().unwrap_err();
            assert!(hint.contains("1700000000000"), "{text}: {hint}");
        }
    }

    #[test]
    fn a_span_runs_from_one_position_to_another() {
        let (ten, twenty) = (Position::Offset(10), Position::Offset(20));
        assert_eq!(span("10"), (ten, None));
        assert_eq!(span("10:20"), (ten, Some(twenty)));
        assert_eq!(span(":end"), (Position::Earliest, Some(Position::Latest)));
        assert_eq!(span("10:"), (ten, None));
        let noon = position("@2026-01-31T12:00:00Z");
        assert_eq!(span("@2026-01-31T12:00:00Z"), (noon, None));
        assert_eq!(
            span("@2026-01-31T12:00:00Z:@end"),
            (noon, Some(Position::Latest))
        );
        assert_eq!(
            span("@-1h:@2026-01-31T12:00:00+00:00"),
            (position("@-1h"), Some(noon))
        );
        assert!("10:20:30".parse::<Span>().is_err());
        assert!("a:b".parse::<Span>().is_err());
    }

    #[test]
    fn each_partition_may_have_a_span_of_its_own() {
        let spans = |text: &str| text.parse::<Spans>();
        let alone = |text: &str| text.parse::<Span>().unwrap();
        assert_eq!(spans("0:47").unwrap(), Spans::All(alone("0:47")));
        let each = [(0, alone("47")), (1, alone("end")), (2, alone("@-1h:end"))];
        let each = each.map(|(index, span)| (PartitionIndex(index), span));
        assert_eq!(
            spans("0=47,1=end, 2=@-1h:end"),
            Ok(Spans::Each(each.into()))
        );
        for (text, said) in [
            ("0:47,1:end", "write 0=47,1=end"),
            ("2:@-1h,0:10:20", "write 2=@-1h,0=10:20"),
            ("1,2", "'1,2' is not a position"),
            ("2026-01-31", "write @2026-01-31"),
            ("-1h", "write @-1h"),
            ("0=1,0=2", "partition 0 twice"),
            ("0=1,", "'' is not PARTITION=POSITION"),
            ("x=1", "'x=1' is not PARTITION=POSITION"),
            ("-1=1", "'-1=1' is not PARTITION=POSITION"),
            ("0=", "'0=' is not PARTITION=POSITION"),
            ("0=soon", "'soon' is not a position"),
        ] {
            let refused = spans(text).unwrap_err();
            assert!(refused.contains(said), "{text}: {refused}");
        }
    }

    #[test]
    fn a_span_that_runs_backwards_is_refused() {
        for text in [
            "20:10",
            "end:start",
            "+5:+2",
            "-2:-5",
            "end:-1",
            "@-1h:@-2h",
            "@2026-01-31T12:00:00Z:@2026-01-30",
        ] {
            let refused = text.parse::<Span>().unwrap_err();
            assert!(
                refused.contains("ends before it begins"),
                "{text}: {refused}"
            );
        }
        for text in ["10:10", "-5:-2", "end:47", "47:end", "@2026-01-31:@-1h"] {
            assert!(text.parse::<Span>().is_ok(), "{text}");
        }
    }

    #[test]
    fn a_position_is_found_within_what_the_partition_holds() {
        let find = |text: &str, at_time| position(text).resolve(EXTENT, at_time).0;
        assert_eq!(find("start", None), 10);
        assert_eq!(find("end", None), 20);
        assert_eq!(find("+3", None), 13);
        assert_eq!(find("+30", None), 20);
        assert_eq!(find("-3", None), 17);
        assert_eq!(find("-30", None), 10);
        assert_eq!(find("5", None), 5);
        assert_eq!(find("@-1h", Some(Offset(12))), 12);
        assert_eq!(find("@-1h", None), 20);
    }
}
