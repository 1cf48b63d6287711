//! The produce latency of a drill over time, in bounded space. Pure.

use std::time::Duration;

use ottla_views::drills::to_milliseconds;
use serde::Serialize;

use super::load::Protocol;

const INTERVAL_MS: u64 = 100;
/// Beyond this many intervals, two become one.
const INTERVALS_MAX: usize = 4_096;

/// For each interval and protocol, the longest time in milliseconds until a record that was sent
/// in it was acknowledged.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Latency {
    /// When the first interval began, in milliseconds since 1970.
    pub start_ms: i64,
    pub interval_ms: u64,
    pub grpc: Vec<Option<f64>>,
    pub kafka: Vec<Option<f64>>,
}

impl Latency {
    pub fn new(start_ms: i64) -> Latency {
        Latency {
            start_ms,
            interval_ms: INTERVAL_MS,
            grpc: Vec::new(),
            kafka: Vec::new(),
        }
    }

    /// Notes a record that was sent this long after the start.
    pub fn note(&mut self, protocol: Protocol, sent: Duration, latency: Duration) {
        let index = loop {
            match usize::try_from(sent.as_millis() / u128::from(self.interval_ms)) {
                Ok(index) if index < INTERVALS_MAX => break index,
                _ => self.halve(),
            }
        };
        let series = match protocol {
            Protocol::Grpc => &mut self.grpc,
            Protocol::Kafka => &mut self.kafka,
        };
        series.resize(series.len().max(index + 1), None);
        series[index] = longest(&[series[index], Some(to_milliseconds(latency))]);
    }

    fn halve(&mut self) {
        self.interval_ms *= 2;
        for series in [&mut self.grpc, &mut self.kafka] {
            *series = series.chunks(2).map(longest).collect();
        }
    }
}

fn longest(latencies: &[Option<f64>]) -> Option<f64> {
    latencies.iter().flatten().copied().reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_drill_keeps_its_peaks_in_bounded_space() {
        let ms = Duration::from_millis;
        let mut latency = Latency::new(0);
        latency.note(Protocol::Kafka, ms(250), ms(900));
        latency.note(Protocol::Kafka, ms(260), ms(2));
        assert_eq!(latency.kafka, [None, None, Some(900.0)]);
        latency.note(Protocol::Grpc, Duration::from_secs(86_400), ms(3));
        assert_eq!(latency.kafka, [Some(900.0)]);
        assert_eq!(
            latency.grpc.len() as u64,
            86_400_000 / latency.interval_ms + 1
        );
        assert!(latency.grpc.len() <= INTERVALS_MAX);
    }
}
