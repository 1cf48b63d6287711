//! The axes of charts: round ticks, and values with their units.

use ottla_views::timestamp;

/// The most intervals between the ticks of a value axis.
const INTERVALS_MAX: f64 = 4.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Bytes,
    BytesPerSecond,
    Records,
    RecordsPerSecond,
    Millis,
    Seconds,
}

impl Unit {
    /// The largest multiple of the unit that `value` reaches, and its symbol.
    fn multiple(self, value: f64) -> (f64, &'static str) {
        const KIB: f64 = 1_024.0;
        let multiples: &[(f64, &str)] = match self {
            Unit::Bytes | Unit::BytesPerSecond => &[
                (1.0, " B"),
                (KIB, " KiB"),
                (KIB * KIB, " MiB"),
                (KIB * KIB * KIB, " GiB"),
                (KIB * KIB * KIB * KIB, " TiB"),
            ],
            Unit::Records | Unit::RecordsPerSecond => {
                &[(1.0, ""), (1e3, "k"), (1e6, "M"), (1e9, "G")]
            }
            Unit::Millis => &[(1.0, " ms"), (1e3, " s")],
            Unit::Seconds => &[
                (1.0, " s"),
                (60.0, " min"),
                (3_600.0, " h"),
                (86_400.0, " d"),
            ],
        };
        let reached = multiples.iter().rfind(|(size, _)| value >= *size);
        *reached.unwrap_or(&multiples[0])
    }

    /// A value with three significant digits.
    pub fn show(self, value: f64) -> String {
        self.show_in(value, self.multiple(value))
    }

    fn show_in(self, value: f64, (size, symbol): (f64, &str)) -> String {
        let scaled = value / size;
        let decimals = match scaled {
            ..0.1 => 3,
            ..10.0 => 2,
            ..100.0 => 1,
            _ => 0,
        };
        let digits = format!("{scaled:.decimals$}");
        let digits = match decimals {
            0 => &digits,
            _ => digits.trim_end_matches('0').trim_end_matches('.'),
        };
        match self {
            Unit::BytesPerSecond | Unit::RecordsPerSecond => format!("{digits}{symbol}/s"),
            _ => format!("{digits}{symbol}"),
        }
    }

    /// Round values with their labels, from zero up to at least `highest`.
    pub fn ticks(self, highest: f64) -> Vec<(f64, String)> {
        // Records and bytes have no fractions.
        let least = match self {
            Unit::Millis | Unit::RecordsPerSecond if highest > 0.0 => 0.1,
            _ => INTERVALS_MAX,
        };
        let highest = highest.max(least);
        let multiple = self.multiple(highest);
        let rough = highest / multiple.0 / INTERVALS_MAX;
        let power = 10f64.powf(rough.log10().floor());
        let factor = [1.0, 2.0, 5.0].into_iter().find(|it| it * power >= rough);
        let interval = factor.unwrap_or(10.0) * power * multiple.0;
        let ticks = (0..=(highest / interval).ceil() as u32).map(|it| f64::from(it) * interval);
        let label = |value| match value > 0.0 {
            true => self.show_in(value, multiple),
            false => "0".to_owned(),
        };
        ticks.map(|value| (value, label(value))).collect()
    }
}

/// Round times from `start_ms` to `end_ms`, at most five.
pub fn time_ticks(start_ms: i64, end_ms: i64) -> impl Iterator<Item = i64> {
    let intervals = [1, 15, 360].map(|minutes| minutes * 60_000);
    let fits = |interval: &i64| end_ms - start_ms <= 5 * interval;
    let interval = intervals.into_iter().find(fits).unwrap_or(intervals[2]);
    (start_ms / interval + 1..=end_ms / interval).map(move |it| it * interval)
}

/// The time of day in UTC: `12:00:05`.
pub fn time_of_day(millis: i64) -> String {
    let shown = timestamp::show(millis);
    let time = shown.split_once('T').map_or("", |(_, time)| time);
    time.trim_end_matches('Z').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_in_the_unit_that_they_are_shown_in() {
        for (unit, highest, expected) in [
            (Unit::Records, 0.0, "0, 1, 2, 3, 4"),
            (Unit::Records, 1_700.0, "0, 0.5k, 1k, 1.5k, 2k"),
            (Unit::Bytes, 5e6, "0, 2 MiB, 4 MiB, 6 MiB"),
            (Unit::BytesPerSecond, 900.0, "0, 500 B/s, 1000 B/s"),
            (Unit::Millis, 0.5, "0, 0.2 ms, 0.4 ms, 0.6 ms"),
            (Unit::Seconds, 150.0, "0, 1 min, 2 min, 3 min"),
        ] {
            let labels: Vec<_> = unit.ticks(highest).into_iter().map(|it| it.1).collect();
            assert_eq!(labels.join(", "), expected);
        }
    }

    #[test]
    fn values_have_three_digits() {
        assert_eq!(Unit::RecordsPerSecond.show(12_345.0), "12.3k/s");
        assert_eq!(Unit::Records.show(100.0), "100");
        assert_eq!(Unit::Bytes.show(0.0), "0 B");
        assert_eq!(Unit::Millis.show(1_500.0), "1.5 s");
    }

    #[test]
    fn an_hour_has_a_tick_at_each_quarter() {
        let ticks: Vec<_> = time_ticks(60_000, 3_660_000).map(time_of_day).collect();
        assert_eq!(ticks, ["00:15:00", "00:30:00", "00:45:00", "01:00:00"]);
    }
}
