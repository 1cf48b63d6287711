//! Positions in a topic, as users type them and as links carry them. Pure.

use std::collections::BTreeMap;

use ottla_views::position::Position;

use crate::answer::Failure;

/// An offset for each partition.
pub type Offsets = BTreeMap<i32, i64>;

/// A position as people write it; a date or a time needs no `@` here.
pub fn position(text: &str) -> Result<Position, Failure> {
    let text = text.trim();
    let parsed = text.parse::<Position>();
    parsed
        .or_else(|error| format!("@{text}").parse().map_err(|_| error))
        .map_err(Failure::invalid)
}

/// Milliseconds since 1970 without an `@` are read as an offset.
pub fn beyond_end(offset: i64, partition: i32) -> String {
    format!(
        "offset {offset} is beyond the end of partition {partition}; for a time, write @{offset}"
    )
}

/// `0:47,1:12`.
pub fn listed(offsets: &Offsets) -> String {
    let each = offsets
        .iter()
        .map(|(partition, offset)| format!("{partition}:{offset}"));
    Vec::from_iter(each).join(",")
}

/// `x2f.c` for all partitions of a topic. Proxies limit the length of a link.
pub fn compact(offsets: &Offsets) -> String {
    match offsets
        .keys()
        .zip(0..)
        .all(|(partition, index)| *partition == index)
    {
        true => format!(
            "x{}",
            Vec::from_iter(offsets.values().map(|it| format!("{it:x}"))).join(".")
        ),
        false => listed(offsets),
    }
}

pub fn parse_listed(text: &str) -> Result<Offsets, Failure> {
    let each = text.split(',').map(|entry| {
        let (partition, offset) = entry.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    });
    let all: Option<Offsets> = each.collect();
    all.ok_or_else(|| Failure::invalid(format!("'{text}' is no list of partition:offset")))
}

/// Reads both forms.
pub fn parse(text: &str) -> Result<Offsets, Failure> {
    let compact = text.strip_prefix('x').and_then(|all| {
        let each = (0..).zip(all.split('.'));
        each.map(|(index, it)| Some((index, i64::from_str_radix(it, 16).ok()?)))
            .collect()
    });
    compact.map_or_else(|| parse_listed(text), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_and_times_are_starts() {
        for text in ["start", "47 ", "-10", "2026-01-31", "@-1h", "-1h"] {
            assert!(position(text).is_ok(), "{text}");
        }
        assert!(position("yesterday").is_err());
    }

    #[test]
    fn offsets_are_read_as_they_are_written() {
        for offsets in [Offsets::from([(0, 47), (1, 12)]), Offsets::from([(3, 9)])] {
            assert_eq!(parse(&listed(&offsets)).unwrap(), offsets);
            assert_eq!(parse(&compact(&offsets)).unwrap(), offsets);
        }
        assert!(["0:x", "0", "x1.g"].iter().all(|it| parse(it).is_err()));
    }
}
