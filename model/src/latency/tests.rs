use super::*;
use crate::Instant;

const MS: Duration = Duration::from_millis(1);

struct Probed {
    disk: DiskLatency,
    now: Instant,
    waited: Option<u32>,
}

impl Probed {
    fn fast() -> Probed {
        let mut probed = Probed {
            disk: DiskLatency::default(),
            now: Instant::ZERO,
            waited: None,
        };
        probed.run(5_000, 1, None);
        probed
    }

    /// Returns the highest sustained latency during this time, in milliseconds.
    fn run(&mut self, ms: u32, sync_ms: u32, oldest_write: Option<u64>) -> u128 {
        let step = |_| {
            self.now = self.now + MS;
            self.waited = self.waited.map(|it| it + 1);
            if self.waited.take_if(|it| *it >= sync_ms).is_some() {
                self.disk.on_probe_ended(self.now);
            }
            if self.disk.on_tick(self.now, oldest_write) {
                self.waited = Some(0);
            }
            self.disk.latency().sustained.as_millis()
        };
        (0..ms).map(step).max().unwrap()
    }
}

#[test]
fn a_slow_or_hung_disk_shows_within_the_window() {
    assert_eq!(Probed::fast().run(2_500, 500, None), 500);
    assert!(Probed::fast().run(2_500, u32::MAX, None) >= 2_000);
}

#[test]
fn a_single_stall_shows_only_in_the_peak() {
    let mut probed = Probed::fast();
    assert_eq!(probed.run(1_400, u32::MAX, None), 1);
    assert!(probed.disk.latency().peak >= MS * 900);
    assert_eq!(probed.run(5_000, 1, None), 1);
    assert_eq!(probed.disk.latency().peak, MS);
}

#[test]
fn a_pause_of_the_process_is_no_fault_of_the_disk() {
    let mut probed = Probed::fast();
    probed.run(501, u32::MAX, Some(7));
    probed.now = probed.now + MS * 60_000;
    assert_eq!(probed.run(1_000, 1, Some(7)), 1);
}

#[test]
fn a_write_that_hangs_shows_although_probes_are_fast() {
    let mut probed = Probed::fast();
    assert_eq!(probed.run(4_000, 1, Some(7)), 1);
    assert_eq!(probed.run(4_000, 1, Some(8)), 1);
    assert!(probed.run(2_000, 1, Some(8)) >= 5_000);
}

#[test]
fn a_link_is_slow_only_if_several_calls_to_every_controller_that_answers_are() {
    // A call of 0 ms fails.
    let sustained = |controllers: &[&[u32]]| {
        let measure = |calls: &&[u32]| {
            let (mut trips, mut now) = (RoundTrips::default(), Instant::ZERO);
            for ms in *calls {
                assert!(trips.on_tick(now, Duration::ZERO));
                now = now + MS * *ms;
                trips.on_call_ended(now, *ms > 0);
            }
            trips
        };
        let all = Vec::from_iter(controllers.iter().map(measure));
        RoundTrips::nearest(Instant::ZERO, all.iter()).map(|it| it.sustained.as_millis())
    };
    assert_eq!(sustained(&[&[500; 4], &[600; 4]]), Some(500));
    assert_eq!(sustained(&[&[500; 4], &[1; 4]]), Some(1));
    assert_eq!(sustained(&[&[500; 4], &[1, 1, 0]]), Some(500));
    assert_eq!(sustained(&[&[1, 1, 1, 4_000]]), Some(1));
    assert_eq!(sustained(&[&[0, 4_000]]), Some(0));
    assert_eq!(sustained(&[&[1, 0]]), None);
}

#[test]
fn slow_commits_show_unless_they_are_large_or_rare() {
    let sustained = |took_ms, bytes, every_ms| {
        let (mut probed, mut totals) = (Probed::fast(), CommitTotals::default());
        for _ in 0..12 {
            probed.run(every_ms, 1, None);
            totals.add(MS * took_ms, bytes);
            probed.disk.on_commit_totals(totals);
        }
        probed.disk.latency().sustained.as_millis()
    };
    assert_eq!(sustained(500, 100, 500), 500);
    assert_eq!(sustained(3_000, 100, 3_000), 3_000);
    assert_eq!(sustained(500, 10 << 20, 500), 50);
    assert_eq!(sustained(500, 100, 2_000), 1);
    assert_eq!(sustained(3_000, 100, 6_000), 1);
}
