//! A consumer of one partition, from its first offset.

use bytes::Bytes;
use ottla_kafka::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ottla_model::batch::{Record, decode_records, next_batch};

use super::Link;

const FETCH_BYTES_MAX: i32 = 1 << 20;
const BATCH_BYTES_MAX: usize = 16 << 20;

pub struct Consumer {
    link: Link,
    position: i64,
}

impl Consumer {
    pub(super) fn new(link: Link) -> Consumer {
        Consumer { link, position: 0 }
    }

    /// The next records; none if the leader has none for a while.
    pub async fn poll(&mut self) -> anyhow::Result<Vec<Record>> {
        let partitions = vec![FetchPartition {
            partition: self.link.partition,
            fetch_offset: self.position,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..FetchPartition::default()
        }];
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            topics: vec![FetchTopic {
                topic: self.link.topic.clone(),
                partitions,
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let code = |response: &FetchResponse| {
            let result = response.topics.first().and_then(|it| it.partitions.first());
            result.map_or(response.error_code, |it| it.error_code)
        };
        let response = self.link.call(12, &request, code).await;
        let response = response.map_err(|code| anyhow::anyhow!("Kafka's Fetch: {code}"))?;
        let results = response.topics.iter().flat_map(|it| &it.partitions);
        let bytes = Bytes::from_iter(results.flat_map(|it| it.records.pieces.concat()));
        let (mut records, mut rest) = (Vec::new(), &bytes[..]);
        while let Ok((_, batch, behind)) = next_batch(rest) {
            records.extend(decode_records(&bytes.slice_ref(batch), BATCH_BYTES_MAX)?);
            rest = behind;
        }
        records.retain(|record| record.offset.0 >= self.position);
        self.position = records.last().map_or(self.position, |it| it.offset.0 + 1);
        Ok(records)
    }
}
