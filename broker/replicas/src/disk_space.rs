//! Watches the free disk space. While less than a reserve is free, producers are refused, so that
//! replication, retention, deletion and the metadata still have room. Writes resume without help
//! once enough is free.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use ottla_log::LogStore;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::error_chain;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::dirs::LogDir;

/// How often the free space is measured. Even at full load, much less than the reserve is written
/// in between.
const PERIOD: Duration = Duration::from_millis(100);

/// The free space on the file system of a broker's logs.
#[derive(Debug)]
pub struct DiskSpace {
    reserve_bytes: u64,
    room: watch::Sender<Room>,
    /// Bytes that may still be admitted before the next measurement. Each byte takes space in the
    /// journal and in a segment.
    admissible: AtomicI64,
    /// The free bytes at the last measurement.
    free_bytes: AtomicU64,
    /// Whether a write was refused since then because it exceeded `admissible`.
    refused: AtomicBool,
    /// Whether a drill has the disk count as full.
    drilled: AtomicBool,
}

/// How much space there is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Room {
    /// Neither producers' nor leaders' records are accepted.
    Exhausted,
    /// Producers' records are not accepted. Followers still take what leaders have accepted:
    /// without it, those records could not be committed, nor read after a failover.
    Short,
    Enough,
}

/// The bytes that must be free to accept records. More are needed while records are refused.
fn needed(reserve_bytes: u64, refuses: bool) -> u64 {
    match refuses {
        false => reserve_bytes,
        true => reserve_bytes + reserve_bytes / 8,
    }
}

impl Room {
    /// Once records were refused, more free space is needed to accept them again, so that the state
    /// does not flap around the limit. A writer that waits for space counts as a full disk whatever
    /// the number says: there may be a quota, for example.
    fn of(free_bytes: u64, reserve_bytes: u64, awaited: bool, refuses: bool) -> Room {
        let needed = needed(reserve_bytes, refuses);
        if awaited || free_bytes < reserve_bytes / 2 {
            Room::Exhausted
        } else if free_bytes < needed {
            Room::Short
        } else {
            Room::Enough
        }
    }

    fn is_exhausted(self) -> bool {
        matches!(self, Room::Exhausted)
    }
}

impl DiskSpace {
    pub fn new(reserve_bytes: u64) -> DiskSpace {
        DiskSpace {
            reserve_bytes,
            room: watch::channel(Room::Enough).0,
            admissible: AtomicI64::new(i64::MAX),
            free_bytes: AtomicU64::new(0),
            refused: AtomicBool::new(false),
            drilled: AtomicBool::new(false),
        }
    }

    /// For drills: from the next measurement on, at most three quarters of the reserve count as
    /// free, as if other files had taken the space.
    pub fn drill(&self, is_full: bool) {
        self.drilled.store(is_full, Ordering::Relaxed);
    }

    /// Refuses a producer's bytes while there is too little space, or if they exceed what was free
    /// at the last measurement.
    pub fn admit(&self, bytes: usize) -> Result<(), ApiError> {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let left = self.admissible.fetch_sub(bytes, Ordering::Relaxed);
        if *self.room.borrow() == Room::Enough {
            if left >= bytes {
                return Ok(());
            }
            self.refused.store(true, Ordering::Relaxed);
        }
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        let message = format!(
            "the broker's disk is full: {free_bytes} bytes are free, and {} are reserved \
             (log.disk_reserve_bytes); writes resume with {} free; trim or delete topics, shorten \
             their retention (which deletes closed segments only), or free space otherwise",
            self.reserve_bytes,
            needed(self.reserve_bytes, true)
        );
        Err(ApiError::new(ErrorCode::DiskFull, message))
    }

    /// The free bytes at the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// Whether so many more bytes would leave the reserve alone.
    pub fn fits(&self, bytes: u64) -> bool {
        self.free_bytes().saturating_sub(bytes) > needed(self.reserve_bytes, true)
    }

    pub fn is_short(&self) -> bool {
        *self.room.borrow() != Room::Enough
    }

    /// Waits until a follower may accept records from its leader.
    pub async fn wait_for_room(&self) {
        let mut room = self.room.subscribe();
        // The sender lives as long as `self`.
        let _ = room.wait_for(|room| !room.is_exhausted()).await;
    }

    /// Waits until producers are refused.
    pub async fn wait_for_shortage(&self) {
        let mut room = self.room.subscribe();
        let _ = room.wait_for(|room| *room != Room::Enough).await;
    }

    /// Measures once, so that a broker never accepts records that do not fit, not even at its
    /// start. A failure is reported by the regular measurement.
    pub fn measure(&self, store: &LogStore) {
        if let Ok(free_bytes) = store.free_space() {
            self.measured(free_bytes, store.stats().awaits_room);
        }
    }

    /// Measures, while the directory is online. It fails if it was removed: data written to
    /// unlinked files is lost when the process ends.
    pub async fn run(self: Arc<Self>, dir: Arc<LogDir>) {
        let store = &dir.store;
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut fails = false;
        loop {
            ticks.tick().await;
            if !dir.is_online() {
                // Nothing may wait for its space any more.
                self.room.send_replace(Room::Enough);
                return;
            }
            match store.free_space() {
                Ok(free_bytes) => {
                    fails = false;
                    self.measured(free_bytes, store.stats().awaits_room);
                }
                Err(error) if error.is_not_found() => {
                    dir.failure.set(format!(
                        "the log directory was removed while it was in use: {}; restore it before \
                         the next start, or start with an empty one to re-replicate from the other \
                         replicas",
                        error_chain(&error)
                    ));
                    self.room.send_replace(Room::Enough);
                    return;
                }
                Err(error) if !fails => {
                    fails = true;
                    tracing::warn!(error = %error_chain(&error),
                        "cannot measure the free disk space");
                }
                Err(_) => {}
            }
        }
    }

    fn measured(&self, free_bytes: u64, awaited: bool) {
        let reserve_bytes = self.reserve_bytes;
        let free_bytes = match self.drilled.load(Ordering::Relaxed) {
            true => free_bytes.min(reserve_bytes / 4 * 3),
            false => free_bytes,
        };
        let before = *self.room.borrow();
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        let refused = self.refused.swap(false, Ordering::Relaxed);
        let refuses = refused || before != Room::Enough;
        let now = Room::of(free_bytes, reserve_bytes, awaited, refuses);
        match (before, now) {
            (Room::Enough, Room::Short | Room::Exhausted) => tracing::error!(
                free_bytes,
                reserve_bytes,
                "the disk is full; writes of producers are refused"
            ),
            (Room::Short, Room::Exhausted) => tracing::error!(
                free_bytes,
                reserve_bytes,
                "half of the disk reserve is used; replication from leaders is paused"
            ),
            (Room::Short | Room::Exhausted, Room::Enough) => {
                tracing::info!(
                    free_bytes,
                    "the disk has enough free space again; writes resume"
                );
            }
            _ => {}
        }
        let surplus = free_bytes.saturating_sub(reserve_bytes) / 2;
        let admissible = i64::try_from(surplus).unwrap_or(i64::MAX);
        self.admissible.store(admissible, Ordering::Relaxed);
        self.room.send_replace(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn below_the_reserve_nothing_is_taken_until_there_is_clearly_more() {
        let space = DiskSpace::new(800);
        space.measured(1_000, false);
        assert!(space.fits(99) && !space.fits(100) && !space.fits(u64::MAX));
        space.measured(800, false);
        assert_eq!(space.admit(0), Ok(()));
        space.measured(799, false);
        let refused = space.admit(0).unwrap_err();
        assert_eq!(refused.code, ErrorCode::DiskFull);
        assert!(refused.message.contains("799") && refused.message.contains("disk_reserve_bytes"));
        assert!(
            refused.message.contains("resume with 900 free"),
            "{refused}"
        );
        space.measured(899, false);
        assert!(space.is_short());
        space.measured(900, false);
        assert_eq!(space.admit(0), Ok(()));
    }

    #[test]
    fn no_more_is_admitted_than_was_measured_to_fit() {
        let space = DiskSpace::new(800);
        space.measured(1_000, false);
        assert_eq!(space.admit(100), Ok(()));
        assert_eq!(space.admit(1).unwrap_err().code, ErrorCode::DiskFull);
        space.measured(1_000, false);
        assert_eq!(space.admit(1), Ok(()));
    }

    /// A broker just above its reserve must not refuse most writes while it reports no shortage.
    #[test]
    fn a_broker_that_refuses_what_does_not_fit_says_that_its_disk_is_full() {
        let space = DiskSpace::new(800);
        space.measured(810, false);
        let refused = space.admit(6).unwrap_err();
        assert!(refused.message.contains("810 bytes are free"), "{refused}");
        assert!(!space.is_short());
        space.measured(810, false);
        assert!(space.is_short());
        space.measured(899, false);
        assert!(space.is_short());
        space.measured(900, false);
        assert!(!space.is_short());
        // There is plenty of room for what did not fit between two measurements.
        assert!(space.admit(51).is_err());
        space.measured(900, false);
        assert!(!space.is_short());
    }

    #[test]
    fn followers_take_what_leaders_have_accepted_until_half_of_the_reserve_is_gone() {
        let space = DiskSpace::new(800);
        for (free, exhausted) in [(799, false), (400, false), (399, true), (400, false)] {
            space.measured(free, false);
            assert_eq!(space.room.borrow().is_exhausted(), exhausted, "{free}");
            assert!(space.is_short());
        }
    }

    #[test]
    fn a_drill_fills_the_disk_and_empties_it() {
        let space = DiskSpace::new(800);
        space.measured(10_000, false);
        space.drill(true);
        space.measured(10_000, false);
        let refused = space.admit(0).unwrap_err();
        assert!(refused.message.contains("600 bytes are free"), "{refused}");
        assert!(!space.room.borrow().is_exhausted(), "followers go on");
        space.drill(false);
        space.measured(10_000, false);
        assert_eq!(space.admit(0), Ok(()));
    }

    #[test]
    fn a_writer_that_waits_for_room_counts_as_a_full_disk() {
        let space = DiskSpace::new(0);
        space.measured(1 << 40, true);
        assert!(space.is_short());
        space.measured(1 << 40, false);
        assert!(!space.is_short());
    }
}
