//! Lends the mirror's connection to `ottla mirror copy-back` and `save-missing`: only the brokers
//! have the source's credentials.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Isolation;
use ottla_broker_core::mirror::{no_such_mirror, refusal};
use ottla_model::Offset;
use ottla_model::error::ApiError;
use ottla_model::mirror::{MirrorState, MirroredTopic};

use super::Mirror;
use super::fetch::Link;
use super::source::position;
use super::verify::Log;

pub struct SourceRead {
    pub start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    /// Only batches of committed records.
    pub batches: Vec<Bytes>,
    pub next: Offset,
}

pub struct SourceWrite {
    pub batch: Bytes,
    pub group_offsets: Vec<(String, i64)>,
}

#[derive(Default)]
pub struct SourceWritten {
    pub base_offset: Offset,
    /// Why offsets of groups were refused.
    pub problems: Vec<String>,
    pub groups_ahead: Vec<String>,
}

impl Mirror<'_> {
    async fn link_for(
        &self,
        operation: Operation,
        topic: &str,
    ) -> Result<(Arc<Link>, MirroredTopic), ApiError> {
        self.mirrors
            .permit_confirmed(self.caller, operation, Resource::topic(topic))
            .await?;
        let topic = self
            .topics(&self.mirrors.image.current(), &[topic.to_owned()])?
            .remove(0);
        let link = self
            .mirrors
            .link(self.name)
            .ok_or_else(|| no_such_mirror(self.name))?;
        Ok((link, MirroredTopic::clone(&topic.mirrored)))
    }

    pub fn read_source<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        from: Option<Offset>,
    ) -> BoxFuture<'a, Result<SourceRead, ApiError>> {
        Box::pin(self.timely(async move {
            let (link, mirrored) = self.link_for(Operation::Read, topic).await?;
            let at = link
                .source
                .find_partition(topic, partition, mirrored.source_id)
                .await?;
            let (log, mut queue) = (Log::Source(&link.source, at), VecDeque::new());
            let (start, last_stable) = log.range().await?;
            let mut next = from.map_or(last_stable, |from| from.max(start));
            if next < last_stable {
                log.advance((&mut next, last_stable), &mut queue).await?;
            }
            queue.retain(|it| !it.is_aborted && !it.header.attributes.is_control());
            let end = link
                .source
                .offsets(&[at], position::LATEST, Isolation::Uncommitted)
                .await
                .remove(0)?;
            Ok::<_, ApiError>(SourceRead {
                start,
                last_stable,
                high_watermark: end.unwrap_or(last_stable),
                batches: queue.into_iter().map(|it| it.bytes).collect(),
                next,
            })
        }))
    }

    pub fn write_source<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        write: SourceWrite,
    ) -> BoxFuture<'a, Result<SourceWritten, ApiError>> {
        Box::pin(self.timely(async move {
            let (link, mirrored) = self.link_for(Operation::Write, topic).await?;
            if mirrored.state != MirrorState::Promoted {
                return Err(refusal(format!(
                    "topic {topic} is {}, not promoted",
                    mirrored.state
                )));
            }
            let at = link
                .source
                .find_partition(topic, partition, mirrored.source_id)
                .await?;
            let mut written = SourceWritten::default();
            if !write.batch.is_empty() {
                let appended = link.source.append(at, write.batch).await;
                written.base_offset = appended
                    .map_err(|error| refusal(format!("cannot write to the source: {error}")))?;
            }
            for (group, offset) in write.group_offsets {
                self.mirrors
                    .permit(self.caller, Operation::Read, Resource::group(&group))?;
                match link.source.commit_offset(&group, at, Offset(offset)).await {
                    Ok(false) => written.groups_ahead.push(group),
                    Ok(true) => self.audit(format_args!(
                        "group {group:?} is at {offset} in the source's {topic}-{partition}"
                    )),
                    Err(error) => written.problems.push(format!(
                        "group '{group}' may have members at the source: {error}"
                    )),
                }
            }
            Ok(written)
        }))
    }
}
