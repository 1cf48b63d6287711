//! What consumers of committed records do not see: the records of aborted transactions.

use bytes::Bytes;
use ottla_broker_base::Isolation;
use ottla_broker_core::partition::FetchBounds;
use ottla_broker_core::producers::Aborted;
use ottla_broker_replicas::replica::{Replica, end_of};
use ottla_model::Offset;
use ottla_model::batch::{BatchHeader, each_batch, empty_batches, next_batch};

use super::fetch::FetchedPart;

/// The aborted transactions that a consumer must skip in these batches, which were read from an
/// offset on within `bounds`. `None` if the log has changed so that they must not be returned.
pub fn aborted_in(
    replica: &Replica,
    bounds: &FetchBounds,
    isolation: Isolation,
    from: Offset,
    batches: &[Bytes],
) -> Option<Vec<Aborted>> {
    let end = match isolation {
        Isolation::Committed => end_of(batches),
        Isolation::Uncommitted => None,
    };
    Some(with_records_in(
        aborted_until(replica, bounds, from, end)?,
        batches,
    ))
}

/// The same by offsets alone. `end` is `None` for a consumer that skips nothing.
pub fn aborted_until(
    replica: &Replica,
    bounds: &FetchBounds,
    from: Offset,
    end: Option<Offset>,
) -> Option<Vec<Aborted>> {
    replica.with_core(|core| match end {
        _ if !core.is_read_valid(bounds, from) => None,
        Some(end) => Some(core.producers()?.aborted_in(from, end)),
        None => Some(Vec::new()),
    })
}

/// Those of the aborted transactions that a consumer of these batches must know.
pub fn with_records_in(mut aborted: Vec<Aborted>, batches: &[Bytes]) -> Vec<Aborted> {
    if !aborted.is_empty() {
        // Compaction may have removed a transaction with its marker. A client that were told of it
        // would wait for the marker, and drop the producer's next records.
        let here = headers(batches);
        aborted.retain(|it| here.iter().any(|header| is_part(header, it)));
    }
    aborted
}

fn headers(batches: &[Bytes]) -> Vec<BatchHeader> {
    let batches = batches.iter().flat_map(|it| each_batch(it));
    batches.map(|(header, _)| header).collect()
}

/// Whether a batch has records of an aborted transaction.
fn is_part(header: &BatchHeader, of: &Aborted) -> bool {
    let is_data = header.attributes.is_transactional() && !header.attributes.is_control();
    let at = header.base_offset;
    is_data && header.producer_id == of.producer && of.first <= at && at < of.last
}

impl FetchedPart {
    /// Puts batches without records in the place of aborted ones, so that clients need not know
    /// which transactions were aborted.
    pub fn hide_aborted(&mut self) {
        let aborted = std::mem::take(&mut self.aborted);
        if aborted.is_empty() {
            return;
        }
        let is_aborted = |header: &BatchHeader| aborted.iter().any(|it| is_part(header, it));
        let mut shown = Vec::new();
        for batches in std::mem::take(&mut self.batches) {
            let mut rest: &[u8] = &batches;
            while let Ok((header, batch, behind)) = next_batch(rest) {
                shown.push(match is_aborted(&header) {
                    true => Bytes::from(empty_batches(
                        header.base_offset,
                        header.next_offset(),
                        header.leader_epoch,
                    )),
                    false => batches.slice_ref(batch),
                });
                rest = behind;
            }
        }
        self.batches = shown;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_broker_replicas::fixture::LoneBroker;

    use super::*;
    use crate::DataPlane;

    #[tokio::test]
    async fn batches_that_were_trimmed_during_their_read_are_not_returned() {
        let lone = LoneBroker::start(DataPlane::start);
        lone.write(1).await;
        let (replica, from) = (lone.replica(), Offset::ZERO);
        let bounds = replica.fetch_bounds(None).unwrap();
        let batches = replica.log().read_blocking(from, bounds.limit, 1).unwrap();
        let aborted = || aborted_in(&replica, &bounds, Isolation::Committed, from, &batches);
        assert_eq!(aborted(), Some(Vec::new()));
        let trimmed = replica.trim(None, None, Duration::from_secs(20));
        assert_eq!(trimmed.await, Ok(Ok(Offset(1))));
        assert_eq!(aborted(), None);
    }
}
