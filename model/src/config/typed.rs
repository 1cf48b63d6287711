//! Values of settings as people write and read them: `7d`, `64MiB`, `unlimited`.

use std::time::Duration;

use super::key::Kind;
use super::scope::Scope;
use crate::units::{UnitError, parse_bytes, parse_duration, show_bytes, show_duration};

/// The value that turns a limit off, as people write it.
const UNLIMITED: &str = "unlimited";

/// The unit of a setting's number. It follows from the end of the name, so it is also known for
/// settings of later versions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counts {
    Milliseconds,
    Bytes,
    Other,
}

impl Counts {
    fn of(name: &str) -> Counts {
        if name.ends_with(".ms") {
            Counts::Milliseconds
        } else if name.ends_with(".bytes")
            || name.ends_with(".bytes.per.second")
            || super::THROTTLES.contains(&name)
        {
            Counts::Bytes
        } else {
            Counts::Other
        }
    }
}

/// The number that turns the limit off, if the setting has one.
fn unlimited(name: &str) -> Option<i64> {
    let key = Scope::Topic.key(name).or_else(|_| Scope::Cluster.key(name));
    let key = key.ok().filter(|key| key.has_effect)?;
    match key.kind {
        // There, -1 stands for the local retention.
        _ if name.contains("remote.copy.lag.") => None,
        Kind::Integer { min: ..0, .. } => Some(-1),
        Kind::Integer { max: i64::MAX, .. } => Some(i64::MAX),
        _ => None,
    }
}

/// Converts what a person typed to the value of a setting: `7d` for a setting in milliseconds,
/// `64MiB` for one in bytes, `unlimited` for no limit. A bare number is not changed.
/// [`Scope::check`] checks the result.
pub fn typed_value(name: &str, text: &str) -> Result<String, UnitError> {
    let counts = Counts::of(name);
    if counts == Counts::Other {
        return Ok(text.to_owned());
    }
    let text = text.trim();
    if text.parse::<i64>().is_ok() {
        return Ok(text.to_owned());
    }
    if let Some(number) = unlimited(name).filter(|_| text.eq_ignore_ascii_case(UNLIMITED)) {
        return Ok(number.to_string());
    }
    if counts == Counts::Bytes {
        return parse_bytes(text).map(|bytes| bytes.to_string());
    }
    let duration = match text.bytes().all(|byte| byte.is_ascii_digit()) {
        // An empty value, or a number that is too large for any setting.
        true => return Err(UnitError::NotADuration(text.to_owned())),
        false => parse_duration(text)?,
    };
    match duration.subsec_nanos() % 1_000_000 {
        0 => Ok(duration.as_millis().to_string()),
        _ => Err(UnitError::PartOfAMillisecond(text.to_owned())),
    }
}

/// The value of a setting as people read it: `7d`, `1 GiB`, `unlimited`.
pub fn shown_value(name: &str, value: &str) -> String {
    let Ok(number) = value.parse::<i64>() else {
        return value.to_owned();
    };
    let counts = Counts::of(name);
    if counts != Counts::Other && unlimited(name) == Some(number) {
        return UNLIMITED.to_owned();
    }
    match (counts, u64::try_from(number)) {
        (Counts::Milliseconds, Ok(number)) => show_duration(Duration::from_millis(number)),
        (Counts::Bytes, Ok(number)) => show_bytes(number),
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::REFILL_RATE;

    #[test]
    fn settings_are_typed_with_units_and_shown_with_them() {
        for (name, typed, value, shown) in [
            ("retention.ms", "7d", "604800000", "7d"),
            ("retention.ms", "1w", "604800000", "7d"),
            ("retention.ms", "1.5h", "5400000", "1h30m"),
            ("retention.ms", "60000", "60000", "1m"),
            ("retention.ms", "-1", "-1", "unlimited"),
            ("retention.ms", "unlimited", "-1", "unlimited"),
            ("retention.bytes", "Unlimited", "-1", "unlimited"),
            ("retention.bytes", "1 GB", "1000000000", "1 GB"),
            ("retention.bytes", "10k", "10000", "10 KB"),
            ("segment.bytes", "1gib", "1073741824", "1 GiB"),
            (
                "max.compaction.lag.ms",
                "unlimited",
                "9223372036854775807",
                "unlimited",
            ),
            ("min.compaction.lag.ms", "0", "0", "0s"),
            (REFILL_RATE, "10 MiB", "10485760", "10 MiB"),
            (REFILL_RATE, "unlimited", "9223372036854775807", "unlimited"),
            ("of.a.later.version.ms", "1m", "60000", "1m"),
            ("min.insync.replicas", "2", "2", "2"),
            ("compression.type", "7d", "7d", "7d"),
        ] {
            assert_eq!(typed_value(name, typed).as_deref(), Ok(value), "{name}");
            assert_eq!(shown_value(name, value), shown, "{name}");
            assert_eq!(typed_value(name, shown).as_deref(), Ok(value), "{name}");
        }
    }

    #[test]
    fn what_fits_no_unit_of_the_setting_is_refused() {
        for (name, typed, hint) in [
            ("retention.ms", "1.5", "such as 500ms"),
            ("retention.ms", "", "such as 500ms"),
            ("retention.ms", "64MiB", "such as 500ms"),
            ("retention.ms", "99999999999999999999", "such as 500ms"),
            ("retention.ms", "1M", "m for minutes"),
            ("retention.ms", "0.5ms", "whole milliseconds"),
            ("segment.bytes", "7d", "such as 64KiB"),
            ("segment.bytes", "unlimited", "such as 64KiB"),
        ] {
            let refused = typed_value(name, typed).unwrap_err().to_string();
            assert!(refused.contains(hint), "{name}={typed}: {refused}");
        }
    }
}
