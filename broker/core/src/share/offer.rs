//! Turns the batches of a read into offsets to deliver and offsets to skip.

use bytes::Bytes;
use ottla_model::Offset;
use ottla_model::batch::each_batch;

use super::{Acquired, Demand, Now, SharePartition};
use crate::producers::Aborted;

/// Offers batches that were read from an offset on. Markers, aborted records and what compaction
/// has removed are skipped. Returns the batches of which something was acquired, and the offset
/// after the read.
pub fn offer(
    partition: &mut SharePartition,
    now: Now<'_>,
    (from, read, aborted): (Offset, &[Bytes], &[Aborted]),
    demand: &mut Demand,
    acquired: &mut Vec<Acquired>,
) -> (Vec<Bytes>, Offset) {
    let (mut batches, mut end) = (Vec::new(), from);
    for piece in read {
        for (header, batch) in each_batch(piece) {
            let offsets = header.base_offset.max(end)..header.next_offset().max(end);
            let has_records = header.record_count > 0
                && !header.attributes.is_control()
                && !aborted.iter().any(|it| it.contains(&header));
            partition.skip(
                now.config,
                end..if has_records {
                    offsets.start
                } else {
                    offsets.end
                },
            );
            end = offsets.end;
            let before = demand.taken;
            if has_records && demand.records > 0 {
                partition.acquire(now, offsets, demand, acquired);
            }
            if demand.taken > before {
                batches.push(piece.slice_ref(batch));
            }
        }
    }
    (batches, end)
}
