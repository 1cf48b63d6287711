//! Hands fetched records to the subscriber, and moves the cursors with them.

use bytes::Bytes;
use ottla_broker_base::memory::Unread;
use ottla_broker_core::gateway::Position;
use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex};
use tokio::time::{Instant, timeout_at};

use super::decode::{Decoded, RESPONSE_BYTES, decode, memory_of, response_len};
use super::{Records, Subscription};

impl Subscription {
    /// Whether the subscriber can take a response before the deadline.
    pub(super) async fn has_room_by(&self, deadline: Instant) -> bool {
        match &self.member {
            Some(member) => timeout_at(deadline, member.wait_for_window(self))
                .await
                .is_ok(),
            None => true,
        }
    }

    /// Returns false if the subscriber has no room before the deadline. The rest is then fetched
    /// again, so that it blocks neither other partitions nor the other streams of the connection.
    pub(super) async fn deliver(
        &self,
        partition: PartitionIndex,
        batches: &Bytes,
        mut unread: Unread,
        deadline: Instant,
    ) -> Result<bool, ApiError> {
        while let Some(from) = self.cursor(partition).fetch_offset() {
            let Decoded {
                records,
                bytes,
                next,
                failure,
            } = decode(
                &self.request.topic,
                partition,
                batches,
                from,
                self.cursor(partition).end,
            );
            let has_records = !records.is_empty();
            // Decompressed records may be far larger than what was fetched.
            let mut decompressed = None;
            if bytes >= RESPONSE_BYTES || bytes > 2 * unread.bytes() {
                let Ok(reserved) = self.budget.reserve_oversized(bytes).await else {
                    return Ok(false);
                };
                decompressed.insert(reserved).answer(bytes);
            }
            let (mut rest, reserved) = (
                records.into_iter(),
                decompressed.as_mut().unwrap_or(&mut unread),
            );
            while rest.len() > 0 {
                if !self.has_room_by(deadline).await {
                    return Ok(false);
                }
                let count = response_len(rest.as_slice(), self.request.response_records());
                let records = Vec::from_iter(rest.by_ref().take(count));
                let unread = Some(reserved.split(records.iter().map(memory_of).sum()));
                let next = rest.as_slice().first().map_or(next, |it| it.offset);
                self.send(Records {
                    partition,
                    records,
                    next,
                    ack_token: None,
                    unread,
                })
                .await;
            }
            if let Some(error) = failure {
                return Err(error);
            } else if next == from {
                break;
            } else if !has_records {
                self.move_to(partition, next).await;
            }
        }
        Ok(true)
    }

    pub(super) async fn move_to(&self, partition: PartitionIndex, next: Offset) {
        if let Some(member) = &self.member {
            self.update(partition, |it| it.position = Position::At(next));
            return member.on_passed(partition, next);
        }
        self.send(Records {
            partition,
            records: Vec::new(),
            next,
            ack_token: None,
            unread: None,
        })
        .await;
    }

    async fn send(&self, mut records: Records) {
        let Ok(permit) = self.sender.reserve().await else {
            // `read` has been woken, and ends the subscription.
            return std::future::pending().await;
        };
        self.update(records.partition, |it| {
            it.position = Position::At(records.next)
        });
        if let Some(member) = &self.member {
            records.ack_token = Some(member.on_delivered(self, &records));
        }
        permit.send(Ok(records));
    }
}
