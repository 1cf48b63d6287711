//! Which batches may stay in the frame that they arrived in.
//!
//! Such a batch keeps the whole frame in memory, while a tail cache counts only the batch. Each log
//! directory has a cache that evicts in the order of arrival. So a directory keeps a frame only if
//! its batches fill at least half of the frame.
//!
//! A batch may outlive its neighbours: after compaction, after a deletion, or in an unread
//! response. So a batch must also be an eighth of the frame, which bounds the memory in those
//! cases.

use ottla_model::DirectoryId;

use crate::replica::Replica;

const OVERHEAD_MAX: usize = 8;

pub struct SharedFrame {
    frame_bytes: usize,
    keeper: Option<DirectoryId>,
}

impl SharedFrame {
    /// `batches` has the size of each batch that will be appended, with its replica.
    pub fn new<'a>(
        frame_bytes: usize,
        batches: impl Iterator<Item = (&'a Replica, usize)>,
    ) -> SharedFrame {
        let batches = batches.map(|(replica, bytes)| (replica.dir().id, bytes));
        SharedFrame {
            frame_bytes,
            keeper: keeper(frame_bytes, batches),
        }
    }

    pub fn may_be_kept_by(&self, replica: &Replica, batch_bytes: usize) -> bool {
        batch_bytes * OVERHEAD_MAX >= self.frame_bytes && self.keeper == Some(replica.dir().id)
    }
}

fn keeper<D: Ord + Copy>(
    frame_bytes: usize,
    mut batches: impl Iterator<Item = (D, usize)>,
) -> Option<D> {
    let mut shares = std::collections::BTreeMap::new();
    batches.find_map(|(dir, bytes)| {
        let share: &mut usize = shares.entry(dir).or_default();
        *share += bytes;
        (2 * *share >= frame_bytes).then_some(dir)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_directory_does_not_keep_the_frames_of_a_busy_directory() {
        let batches = [("quiet", 10), ("busy", 400), ("busy", 400)];
        assert_eq!(keeper(1_000, batches.into_iter()), Some("busy"));
        assert_eq!(keeper(2_000, batches.into_iter()), None);
    }

    #[tokio::test]
    async fn a_small_batch_does_not_keep_the_frame_of_a_large_batch() {
        let lone = crate::fixture::LoneBroker::with_replicas_only();
        let (replica, sizes) = (lone.replica(), [200, 500_000]);
        let frame = SharedFrame::new(501_000, sizes.map(|it| (&*replica, it)).into_iter());
        assert_eq!(
            sizes.map(|it| frame.may_be_kept_by(&replica, it)),
            [false, true]
        );
    }
}
