//! Cuts a request's frame into its batches, so that each can be stamped where it arrived.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::{Buf as _, Bytes, BytesMut};

/// A smaller frame may be part of a connection's buffer, and costs little to copy.
const FRAME_BYTES_MIN: usize = 16 * 1024;

/// The bytes of batches that a partition refused, and that stay in memory with their frames. Until
/// as many bytes were appended, batches are copied. So refused batches cannot fill the memory.
#[derive(Debug, Default)]
pub(crate) struct RefusedBytes(AtomicUsize);

impl RefusedBytes {
    pub fn allows_in_place(&self) -> bool {
        self.0.load(Relaxed) == 0
    }

    pub fn note(&self, was_in_place: bool, appended: usize, refused: usize) {
        if !was_in_place {
            let _ = self
                .0
                .try_update(Relaxed, Relaxed, |it| Some(it.saturating_sub(appended)));
        } else if appended > 0 && refused > 0 {
            self.0.fetch_add(refused, Relaxed);
        }
    }
}

/// Where a batch lies in a frame. `None` for a batch that was recompressed.
pub(crate) fn range_in(frame: &[u8], batch: &[u8]) -> Option<Range<usize>> {
    let start = batch.as_ptr().addr().checked_sub(frame.as_ptr().addr())?;
    Some(start..start + batch.len()).filter(|it| it.end <= frame.len())
}

/// The batches as writable buffers. They come in the order of the frame, each with whether it may
/// keep the frame in memory. All are copied if somebody else holds a part of the frame.
pub(crate) fn writable(frame: Bytes, batches: Vec<(Bytes, bool)>) -> Vec<BytesMut> {
    let places = Vec::from_iter(batches.into_iter().map(|(batch, may_keep)| {
        let range = range_in(&frame, &batch).filter(|_| may_keep && frame.len() > FRAME_BYTES_MIN);
        range.ok_or_else(|| BytesMut::from(batch))
    }));
    let (mut frame, mut cut) = (frame.try_into_mut(), 0);
    let batches = places.into_iter().map(|place| match (place, &mut frame) {
        (Err(own), _) => own,
        (Ok(range), Err(shared)) => BytesMut::from(&shared[range]),
        (Ok(range), Ok(rest)) => {
            rest.advance(range.start - std::mem::replace(&mut cut, range.end));
            rest.split_to(range.len())
        }
    });
    batches.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_stay_in_a_frame_that_nobody_else_holds() {
        for is_held in [false, true] {
            let frame = Bytes::from_iter((0..30_000).map(|it| (it % 251) as u8));
            let _held = is_held.then(|| frame.slice(..3));
            let batches = vec![
                (frame.slice(9..100), true),
                (frame.slice(110..200), false),
                (Bytes::from_static(b"recompressed"), true),
                (frame.slice(210..), true),
            ];
            let (contents, addresses): (Vec<_>, Vec<_>) = batches
                .iter()
                .map(|it| (it.0.to_vec(), it.0.as_ptr()))
                .unzip();
            let batches = writable(frame, batches);
            assert_eq!(batches, contents);
            assert_eq!(
                [0, 1, 3].map(|it| batches[it].as_ptr() == addresses[it]),
                [!is_held, false, !is_held]
            );
        }
    }

    #[test]
    fn a_tiny_batch_beside_a_refused_one_keeps_only_one_frame() {
        let refused = RefusedBytes::default();
        refused.note(true, 100, 1_000);
        refused.note(false, 100, 1_000);
        assert!(!refused.allows_in_place());
        refused.note(false, 900, 0);
        assert!(refused.allows_in_place());
    }
}
