//! When the garbage collector counts, and which retained files it removes. Pure.

/// Garbage may take this fraction of the size of all logs.
const GARBAGE_PER_LOG_BYTES: u64 = 8;
/// Garbage may take this fraction of the free space. So a full disk has no garbage for long.
const GARBAGE_PER_FREE_BYTES: u64 = 4;
/// A file with a smaller fraction of garbage is never worth a copy.
const GARBAGE_PER_FILE_MIN: u64 = 32;
/// A count reads all extents, so it waits until this fraction of the retained bytes has changed.
const CHANGED_PER_COUNT: u64 = 32;
/// The most bytes that are copied before their files are removed.
const ROUND_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// A retained file, and the size of the extents in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileUse {
    pub number: u64,
    pub bytes: u64,
    pub live_bytes: u64,
}

impl FileUse {
    fn garbage_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.live_bytes)
    }

    /// Its garbage, if that is worth a copy of the rest.
    pub fn collectable_bytes(&self) -> u64 {
        let is_worth_it = self.garbage_bytes() >= self.bytes / GARBAGE_PER_FILE_MIN;
        u64::from(is_worth_it) * self.garbage_bytes()
    }
}

/// The sizes that decide whether to count.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SinceCount {
    pub retained_bytes: u64,
    /// Of the files that the last count did not see.
    pub new_bytes: u64,
    pub released_bytes: u64,
    /// What the last count has tolerated, and could be collected.
    pub garbage_bytes: u64,
    pub free_bytes: u64,
}

impl SinceCount {
    pub fn is_count_due(&self) -> bool {
        let changed = self.new_bytes.saturating_add(self.released_bytes);
        let bearable = (self.retained_bytes / CHANGED_PER_COUNT).min(self.free_bytes / 8);
        let is_in_the_way = self.garbage_bytes > self.free_bytes / GARBAGE_PER_FREE_BYTES;
        self.retained_bytes > 0 && (changed > bearable || is_in_the_way)
    }
}

/// Whether removed segments of this size justify an early checkpoint. The collector sees only the
/// files that a checkpoint has released. Steady retention in a large store stays below the limit.
pub(super) fn is_worth_a_checkpoint(
    released_bytes: u64,
    retained_bytes: u64,
    file_bytes: u64,
) -> bool {
    released_bytes >= file_bytes.max(retained_bytes / GARBAGE_PER_LOG_BYTES)
}

/// The files to remove, the emptiest first: all without extents, and those with the most garbage
/// until the rest is tolerable.
pub(super) fn choose(mut files: Vec<FileUse>, log_bytes: u64, free_bytes: u64) -> Vec<FileUse> {
    let tolerated = (log_bytes / GARBAGE_PER_LOG_BYTES).min(free_bytes / GARBAGE_PER_FREE_BYTES);
    let mut garbage: u64 = files.iter().map(FileUse::garbage_bytes).sum();
    files.sort_by_key(|it| {
        (
            it.live_bytes.saturating_mul(1024) / it.bytes.max(1),
            it.live_bytes,
        )
    });
    files.retain(|it| {
        let is_chosen = it.live_bytes == 0 || garbage > tolerated && it.collectable_bytes() > 0;
        garbage -= if is_chosen { it.garbage_bytes() } else { 0 };
        is_chosen
    });
    files
}

/// How many of these files the next round copies: as many as half of the free space holds, and at
/// least one.
pub(super) fn round_len(victims: &[FileUse], free_bytes: u64) -> usize {
    let mut room = ROUND_BYTES_MAX.min(free_bytes / 2);
    let fits = |it: &&FileUse| {
        room.checked_sub(it.live_bytes)
            .map(|left| room = left)
            .is_some()
    };
    victims.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLENTY: u64 = 1 << 40;

    fn files(live: &[u64]) -> Vec<FileUse> {
        let file = |(number, live_bytes): (u64, &u64)| FileUse {
            number,
            bytes: 1_000,
            live_bytes: *live_bytes,
        };
        (1..).zip(live).map(file).collect()
    }

    fn chosen(live: &[u64], free_bytes: u64) -> Vec<u64> {
        let victims = choose(files(live), live.iter().sum(), free_bytes);
        victims.iter().map(|it| it.number).collect()
    }

    #[test]
    fn files_without_extents_go_and_little_garbage_causes_no_copy() {
        assert_eq!(chosen(&[0, 800, 1_000, 1_000, 0, 1_000], PLENTY), [1, 5]);
    }

    #[test]
    fn the_files_with_the_most_garbage_are_copied_until_the_rest_is_an_eighth() {
        assert_eq!(chosen(&[700, 100, 1_000, 400, 1_000], PLENTY), [2, 4]);
    }

    #[test]
    fn a_full_disk_keeps_no_garbage_that_is_worth_a_copy() {
        assert_eq!(chosen(&[900, 990, 950, 1_000], PLENTY), [0; 0]);
        assert_eq!(chosen(&[900, 990, 950, 1_000], 0), [1, 3]);
    }

    #[test]
    fn a_round_needs_at_most_half_of_the_free_space_or_one_file() {
        let victims = files(&[400, 400, 400]);
        let lens = [0, 1_599, 1_600, PLENTY].map(|free| round_len(&victims, free));
        assert_eq!(lens, [1, 1, 2, 3]);
    }

    #[test]
    fn an_early_checkpoint_needs_a_file_and_an_eighth_of_the_retained_bytes() {
        let is_due = |released, retained| is_worth_a_checkpoint(released, retained, 100);
        assert!(is_due(100, 0) && !is_due(99, 0));
        assert!(is_due(1_000, 8_000) && !is_due(999, 8_000));
    }

    #[test]
    fn a_count_waits_for_enough_change_unless_space_is_short() {
        let is_due = |released_bytes, free_bytes| {
            let since = SinceCount {
                retained_bytes: 3_200,
                new_bytes: 50,
                released_bytes,
                garbage_bytes: 0,
                free_bytes,
            };
            since.is_count_due()
        };
        assert!(!is_due(50, PLENTY) && is_due(51, PLENTY) && is_due(1, 400));
        assert!(!SinceCount::default().is_count_due());
    }

    #[test]
    fn tolerated_garbage_is_counted_again_when_the_disk_fills_up() {
        let since = |free_bytes| SinceCount {
            retained_bytes: 3_200,
            garbage_bytes: 100,
            free_bytes,
            ..SinceCount::default()
        };
        assert!(!since(PLENTY).is_count_due() && since(0).is_count_due());
    }
}
