//! Encodes a `ReplicateResponse` as the pieces of a frame.

use bytes::Bytes;
use ottla_broker_cluster::frames::FrameWriter;
use ottla_proto::v1;
use prost::Message as _;

/// The numbers of the fields that are encoded here. `batches` is the last field of a partition.
const PARTITIONS: u32 = 1;
const BATCHES: u32 = 15;

/// What a message says about one partition.
pub(super) struct Part {
    /// Its field `batches` is empty.
    pub data: v1::ReplicaData,
    pub batches: Vec<Bytes>,
}

/// Encodes a message with these partitions.
pub(super) fn pieces(parts: Vec<Part>) -> Vec<Bytes> {
    let sizes = Vec::from_iter(parts.iter().map(|part| {
        let batches: usize = part.batches.iter().map(Bytes::len).sum();
        let field = if batches == 0 {
            0
        } else {
            FrameWriter::field_len(BATCHES, batches)
        };
        (part.data.encoded_len() + field, batches)
    }));
    let bytes: usize = sizes
        .iter()
        .map(|(part, _)| FrameWriter::field_len(PARTITIONS, *part))
        .sum();
    let mut frame = FrameWriter::new(bytes, parts.iter().flat_map(|it| &it.batches));
    for (part, (part_bytes, batch_bytes)) in parts.into_iter().zip(sizes) {
        frame.begin_field(PARTITIONS, part_bytes);
        frame.put_fields(&part.data);
        if batch_bytes > 0 {
            frame.begin_field(BATCHES, batch_bytes);
        }
        part.batches.into_iter().for_each(|it| frame.put_batch(it));
    }
    frame.finish()
}

#[cfg(test)]
mod tests {
    use ottla_broker_cluster::frames::LARGE_BYTES;
    use ottla_proto::messages::encoded;

    use super::*;

    fn data(partition: i32, bytes: usize) -> v1::ReplicaData {
        v1::ReplicaData {
            topic_id: Bytes::from_static(&[5; 16]),
            partition,
            leader_epoch: 3,
            high_watermark: 1 << 40,
            to_offset: Some(7),
            batches: Bytes::from(vec![partition as u8; bytes]),
            ..Default::default()
        }
    }

    #[test]
    fn the_pieces_are_the_message() {
        let large = 5 * LARGE_BYTES;
        for sizes in [
            vec![],
            vec![0],
            vec![1, LARGE_BYTES - 1, 0],
            vec![large, LARGE_BYTES, 3, large],
            vec![0, large, 0],
        ] {
            let partitions: Vec<_> = (1..).zip(&sizes).map(|(n, size)| data(n, *size)).collect();
            let parts = partitions.iter().cloned().map(|mut data| Part {
                batches: vec![std::mem::take(&mut data.batches)],
                data,
            });
            let pieces = pieces(parts.collect());
            let whole = encoded(&v1::ReplicateResponse { partitions });
            assert_eq!(pieces.concat(), whole, "{sizes:?}");
            let alone = pieces.iter().filter(|piece| piece.len() >= LARGE_BYTES);
            let large = sizes.iter().filter(|size| **size >= LARGE_BYTES).count();
            assert!(alone.count() >= large);
            assert!(pieces.iter().all(|piece| !piece.is_empty()));
        }
    }

    #[test]
    fn the_batches_of_a_partition_are_one_field_and_are_not_copied() {
        let batches = Vec::from_iter([10, LARGE_BYTES, 16 * 1024, 3].map(|it| data(1, it).batches));
        let partitions = vec![data(1, batches.concat().len())];
        let pieces = pieces(vec![Part {
            data: data(1, 0),
            batches: batches.clone(),
        }]);
        assert_eq!(
            pieces.concat(),
            encoded(&v1::ReplicateResponse { partitions })
        );
        assert!((1..3).all(|it| pieces[it].as_ptr() == batches[it].as_ptr()));
    }
}
