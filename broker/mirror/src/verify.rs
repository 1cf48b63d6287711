//! Reads a partition, or the offsets of groups, from both clusters and compares them.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Isolation;
use ottla_broker_core::mirror::{
    Comparison, CopiedGroups, SideBatch, Verdict, mark_aborted, refusal,
};
use ottla_broker_replicas::replica::Replica;
use ottla_broker_service::committed::aborted_in;
use ottla_broker_service::lookup::{self, PartitionRef, TopicRef};

use ottla_model::batch::{adopt_batch, joined, next_batch};
use ottla_model::error::ApiError;
use ottla_model::mirror::OffsetSync;
use ottla_model::{ErrorCode, Offset, PartitionIndex};

use super::status::gather;
use super::{Mirror, find, groups, ids_of};
use crate::Mirrors;
use crate::source::{At, READ_BYTES, Read, Source, position};

#[derive(Debug)]
pub struct Verified {
    pub from: Offset,
    pub to: Offset,
    pub verdict: Verdict,
}

/// One of the two logs.
pub(super) enum Log<'a> {
    Source(&'a Source, At<'a>),
    Local(&'a Mirrors, &'a Arc<Replica>),
}

fn unavailable(code: ErrorCode) -> ApiError {
    ApiError::new(code, "this broker cannot read the partition now")
}

impl Log<'_> {
    /// Its start and its last stable offset.
    pub(super) async fn range(&self) -> Result<(Offset, Offset), ApiError> {
        match self {
            Log::Source(source, at) => {
                let list = async |time| {
                    let listed = source.offsets(&[*at], time, Isolation::Committed).await;
                    Ok::<_, ApiError>(listed[0].clone()?.unwrap_or_default())
                };
                Ok((
                    list(position::EARLIEST).await?,
                    list(position::LATEST).await?,
                ))
            }
            Log::Local(_, replica) => {
                replica
                    .with_core(|core| core.latest_offset())
                    .map_err(unavailable)?;
                let bounds = replica.fetch_bounds(None).map_err(unavailable)?;
                let stable = bounds.stable.ok_or(ErrorCode::OffsetNotAvailable);
                Ok((bounds.local_start, stable.map_err(unavailable)?))
            }
        }
    }

    /// Batches from an offset on, and their aborted transactions.
    async fn read(&self, from: Offset) -> Result<Read, ApiError> {
        match self {
            Log::Source(source, at) => source.read(*at, from, Isolation::Committed).await,
            Log::Local(mirrors, replica) => loop {
                let bounds = replica.fetch_bounds(None).map_err(unavailable)?;
                let limit = bounds.stable.unwrap_or(from);
                let read = mirrors
                    .disk_reads
                    .read(replica, from, limit, READ_BYTES)
                    .await?;
                // Otherwise compaction has removed markers meanwhile.
                if let Some(aborted) =
                    aborted_in(replica, &bounds, Isolation::Committed, from, &read)
                {
                    let aborted = aborted.iter().map(|it| (it.producer, it.first));
                    return Ok((joined(read), aborted.collect()));
                }
            },
        }
    }

    /// Queues the next batches with records that begin below `end`, and moves the position.
    pub(super) async fn advance(
        &self,
        (position, end): (&mut Offset, Offset),
        queue: &mut VecDeque<SideBatch>,
    ) -> Result<(), ApiError> {
        let (from, mut batches) = (*position, Vec::new());
        let (bytes, aborted) = self.read(from).await?;
        let mut rest: &[u8] = &bytes;
        while let Ok((header, batch, behind)) = next_batch(rest) {
            if header.base_offset >= end {
                *position = end;
                break;
            }
            let corrupt = |error| refusal(format!("offset {}: {error}", header.base_offset));
            let adopted = adopt_batch(&bytes.slice_ref(batch)).map_err(corrupt)?;
            batches.extend(adopted.map(|(header, bytes)| SideBatch {
                header,
                bytes,
                is_aborted: false,
            }));
            (*position, rest) = (header.next_offset().max(*position), behind);
        }
        mark_aborted(&mut batches, aborted);
        queue.extend(
            batches
                .into_iter()
                .filter(|it| it.header.next_offset() > from),
        );
        match *position > from {
            true => Ok(()),
            false => Err(refusal(format!("a log returns nothing at offset {from}"))),
        }
    }
}

impl Mirror<'_> {
    /// Compares a partition that this broker leads, without a deadline.
    pub fn verify_partition<'a>(
        &'a self,
        name: &'a str,
        index: i32,
    ) -> BoxFuture<'a, Result<Verified, ApiError>> {
        Box::pin(async move {
            let (mirrors, image) = (self.mirrors, self.mirrors.image.current());
            mirrors.permit(self.caller, Operation::Read, Resource::topic(name))?;
            let mirror = find(&image, self.name)?;
            let topic = self.topics(&image, &[name.to_owned()])?.remove(0);
            let at = PartitionRef {
                topic: TopicRef::Id(topic.id),
                partition: PartitionIndex(index),
            };
            let replica =
                lookup::replica(mirrors, &mirrors.manager, &image, at).map_err(|it| it.error)?;
            let _turn = mirrors.verifications.try_acquire().map_err(|_| {
                let message = "this broker is verifying other partitions";
                ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
            })?;
            let source = self.source(
                &mirror.config,
                Some(mirror.definition.source_cluster.clone()),
            );
            let at = source
                .find_partition(name, index, topic.mirrored.source_id)
                .await?;
            let logs = [Log::Source(&source, at), Log::Local(mirrors, &replica)];
            let barrier = replica.with_core(|core| core.barrier_offset());
            let is_compacted = image
                .topic(topic.id)
                .is_some_and(|topic| topic.config.cleanup.compact);
            compare(&logs, barrier, is_compacted).await
        })
    }

    /// Compares the offsets of groups in these topics, or with no names in all read-only ones.
    pub fn verify_groups<'a>(
        &'a self,
        names: &'a [String],
    ) -> BoxFuture<'a, Result<CopiedGroups, ApiError>> {
        Box::pin(async move {
            let image = self.mirrors.image.current();
            let (mirror, mut topics) = (find(&image, self.name)?, self.topics(&image, names)?);
            // The groups of writable topics go their own way.
            topics.retain(|topic| !topic.state().is_writable());
            let source = self.source(
                &mirror.config,
                Some(mirror.definition.source_cluster.clone()),
            );
            let request = groups::Request {
                config: &mirror.config,
                topics: &ids_of(&topics),
                progress: &gather(self.mirrors, &image, self.name).await,
                mode: OffsetSync::Compare,
            };
            self.timely(async {
                let synced = groups::sync(self.mirrors, &source, &image, request).await;
                match synced.errors.first() {
                    Some(error) => Err(refusal(format!("cannot compare offsets: {error}"))),
                    None => Ok(synced),
                }
            })
            .await
        })
    }
}

async fn compare(
    logs: &[Log<'_>; 2],
    barrier: Option<Offset>,
    is_compacted: bool,
) -> Result<Verified, ApiError> {
    let (local, source) = (logs[1].range().await?, logs[0].range().await?);
    let to = source.1.min(local.1).min(barrier.unwrap_or(local.1));
    let from = source.0.max(local.0).min(to);
    let mut comparison = Comparison::new(is_compacted, from..to);
    let mut positions = [from; 2];
    walk(logs, &mut comparison, &mut positions, [to; 2]).await?;
    if comparison.needs_later_batches() {
        let ends = [logs[0].range().await?.1, logs[1].range().await?.1];
        walk(logs, &mut comparison, &mut positions, ends).await?;
    }
    let mut verdict = comparison.finish();
    if barrier.is_none() && source.1 < local.1 {
        verdict.differences += 1;
        let example = format!("offset {}: the source ends here, before its copy", source.1);
        verdict.examples.push(example);
    }
    Ok(Verified { from, to, verdict })
}

async fn walk(
    logs: &[Log<'_>; 2],
    comparison: &mut Comparison,
    positions: &mut [Offset; 2],
    ends: [Offset; 2],
) -> Result<(), ApiError> {
    let mut queues = [VecDeque::new(), VecDeque::new()];
    while positions[0] < ends[0] || positions[1] < ends[1] {
        for (side, queue) in queues.iter_mut().enumerate() {
            if queue.is_empty() && positions[side] < ends[side] {
                logs[side]
                    .advance((&mut positions[side], ends[side]), queue)
                    .await?;
            }
        }
        let has_more = [0, 1].map(|side| positions[side] < ends[side]);
        comparison.advance(&mut queues, has_more).map_err(refusal)?;
        // Clients share this thread.
        tokio::task::yield_now().await;
    }
    Ok(())
}
