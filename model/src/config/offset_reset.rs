//! Where a share group begins in a partition that it has not read.

use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    #[default]
    Latest,
    Earliest,
    /// At the first record that is at most so old.
    ByDuration(Duration),
}

impl OffsetReset {
    pub fn parse(value: &str) -> Option<OffsetReset> {
        match value {
            "latest" => Some(OffsetReset::Latest),
            "earliest" => Some(OffsetReset::Earliest),
            _ => iso_duration(value.strip_prefix("by_duration:")?).map(OffsetReset::ByDuration),
        }
    }
}

/// `PnDTnHnMn.nS` of ISO 8601, with at least one part.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let parts = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (days, time) = parts.split_once('T').unwrap_or((parts, ""));
    let mut seconds = 0.0;
    for (mut rest, units) in [
        (days, &[('D', 86_400.0)][..]),
        (time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)]),
    ] {
        for (unit, factor) in units {
            if let Some((number, later)) = rest.split_once(*unit) {
                let is_digit = |it: char| it.is_ascii_digit() || (it == '.' && *unit == 'S');
                seconds += number
                    .parse::<f64>()
                    .ok()
                    .filter(|_| number.chars().all(is_digit))?
                    * factor;
                rest = later;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_by_java() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("p2dt3m", 172_980_000),
            ("PT0.5S", 500),
        ] {
            assert_eq!(iso_duration(text), Some(Duration::from_millis(ms)));
        }
        for text in [
            "", "P", "PT", "P1H", "PT1D", "PT-1H", "PT1.5H", "PT1S1H", "1H", "PT1E3S",
        ] {
            assert_eq!(iso_duration(text), None, "{text}");
        }
    }
}
