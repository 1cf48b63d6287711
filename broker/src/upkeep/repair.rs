//! Repairs corrupt segments, one at a time, while their replicas keep serving. A segment is written
//! anew, and each run of its batches comes from the first source that has it. Other replicas come
//! first, because the batches of a file that has taken the segment's name can look intact.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_broker_admin::Broker;
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_cluster::peers::{At, Peer, Reading};
use ottla_broker_core::repair::markers::{LostMarkers, StandIns, first_abort_marker};
use ottla_broker_core::repair::remains::Remains;
use ottla_broker_core::repair::{Lack, Verdict, judge};
use ottla_broker_replicas::DamageFound;
use ottla_broker_replicas::replica::Replica;
use ottla_log::{
    CorruptSegment, IntactRun, LogError, Loss, PartitionLog, ReadError, SegmentRewrite,
};
use ottla_metadata::{LEVEL_BEST_COPY, MetadataImage};
use ottla_model::{Backoff, ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use ottla_shell::{error_chain, tasks};
use tokio::time::{Instant, sleep, timeout};

use super::periodic::CaughtUp;

/// How often the logs are looked at.
const INTERVAL: Duration = Duration::from_millis(100);
/// The size of one read, in bytes.
const READ_BYTES: usize = 1024 * 1024;
/// How far before lost offsets the last batch of an open transaction is looked for, in bytes.
const TRANSACTION_SEARCH_BYTES: u64 = 1 << 30;
/// The pause after an attempt that could not finish, at first and at most.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(200);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The task.
pub struct Repairs {
    pub broker: Arc<Broker>,
    pub beyond_repair: Arc<DamageFound>,
}

/// A repair that has to be tried again.
struct Retry {
    backoff: Backoff,
    at: Instant,
    /// The offsets for which it waits. Nothing is copied before a source has answered for them.
    awaited: Option<Wanted>,
}

type Wanted = (Range<Offset>, LeaderEpoch);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Replica(NodeId),
    OwnSegment,
    Bucket,
    Journal,
    JournalOf(NodeId),
    /// The markers of the aborted transactions that the replica knows. Without its marker,
    /// consumers would take a producer's later transactions for aborted, too.
    AbortedTransactions,
}

/// What a source has of the wanted offsets.
enum Answer {
    Has(IntactRun),
    Lacks(Lack),
    Silent,
}

/// How an attempt has ended.
enum Attempt {
    Repaired {
        lost: Vec<Range<Offset>>,
    },
    Waits(Wanted),
    /// The log was being compacted or truncated.
    Interrupted,
}

impl Repairs {
    pub async fn run(self, mut caught_up: CaughtUp) {
        // Metadata from before a restart may not know the other replicas.
        let _ = caught_up.wait_for(|it| *it).await;
        let mut retries: BTreeMap<(TopicIdPartition, Offset), Retry> = BTreeMap::new();
        loop {
            let dirs = self.broker.manager.dirs();
            let logs = Vec::from_iter(dirs.online().flat_map(|dir| dir.store.corrupt_logs()));
            let mut earlier = std::mem::take(&mut retries);
            for log in logs {
                for segment in log.corrupt_segments() {
                    let key = (log.id(), segment.offsets.start);
                    let retry = self.try_segment(&log, &segment, earlier.remove(&key)).await;
                    retries.extend(retry.map(|retry| (key, retry)));
                }
            }
            if !self.scrub_for_another_replica().await {
                sleep(INTERVAL).await;
            }
        }
    }

    /// Verifies one segment that another replica repairs. Returns false if there is none.
    async fn scrub_for_another_replica(&self) -> bool {
        let manager = &self.broker.manager;
        let Some((id, offsets)) = manager.scrub_requests.lock().pop_first() else {
            return false;
        };
        if let Some(log) = manager.usable_log(id) {
            tasks::blocking(move || log.scrub(offsets, &mut |_| true)).await;
        }
        true
    }

    /// Makes an attempt if one is due. Returns when to try again.
    async fn try_segment(
        &self,
        log: &Arc<PartitionLog>,
        segment: &CorruptSegment,
        earlier: Option<Retry>,
    ) -> Option<Retry> {
        let (id, is_first) = (log.id(), earlier.is_none());
        let mut retry = earlier.unwrap_or_else(|| Retry {
            backoff: Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX),
            at: Instant::now(),
            awaited: None,
        });
        if Instant::now() < retry.at {
            return Some(retry);
        }
        if is_first {
            self.broker.measures.damage_found(self.broker.clock.wall());
        }
        if let Some(mut repair) = self.prepare(log, segment).await {
            match repair
                .attempt(segment.offsets.start, retry.awaited.take())
                .await
            {
                Ok(Attempt::Repaired { lost }) => {
                    self.conclude(id, segment, &lost).await;
                    return None;
                }
                Ok(Attempt::Waits(wanted)) => retry.awaited = Some(wanted),
                Ok(Attempt::Interrupted) | Err(LogError::Gone { .. } | LogError::Closed) => {}
                Err(error) if is_first => tracing::warn!(partition = %id,
                    error = %error_chain(&error), "could not repair a segment; will try again"),
                Err(_) => {}
            }
        }
        retry.at = Instant::now() + retry.backoff.on_failure();
        Some(retry)
    }

    /// `None` if the log is no replica's, or is rebuilt as a whole.
    async fn prepare(
        &self,
        log: &Arc<PartitionLog>,
        segment: &CorruptSegment,
    ) -> Option<Repair<'_>> {
        let (broker, id) = (&*self.broker, log.id());
        let (image, local) = (broker.image.current(), broker.config.node_id);
        let own = broker.manager.usable_log(id);
        own.filter(|own| Arc::ptr_eq(own, log))?;
        let partition = image.partition(id)?;
        // Replicas of an earlier version serve no repair.
        if image.level() < LEVEL_BEST_COPY && partition.is_complete_without(local) {
            if can_copy_anew(broker, &image, id, segment.offsets.start).await == Some(true) {
                let (offsets, why) = (Vec::new(), segment.why.clone());
                self.beyond_repair.add(id, Loss { offsets, why });
            }
            return None;
        }
        let others = partition.replicas.iter().copied();
        let others = others.filter(|it| *it != local && image.broker(*it).is_some());
        let mut sources = Vec::from_iter(others.clone().map(Source::Replica));
        sources.extend([Source::OwnSegment, Source::Bucket, Source::Journal]);
        sources.extend(others.map(Source::JournalOf));
        sources.push(Source::AbortedTransactions);
        Some(Repair {
            broker,
            log: Arc::clone(log),
            image,
            sources,
            rewrite: None,
        })
    }

    async fn conclude(
        &self,
        id: TopicIdPartition,
        segment: &CorruptSegment,
        lost: &[Range<Offset>],
    ) {
        let Range { start, end } = segment.offsets;
        tracing::info!(partition = %id, from = %start, to = %end, "repaired a segment");
        for Range { start, end } in lost {
            tracing::error!(partition = %id, from = %start, to = %end,
                "records are lost: they were corrupt, and had no other copy");
        }
        let manager = Arc::clone(&self.broker.manager);
        tasks::blocking(move || {
            let home = manager.dirs().home(id).into_iter();
            home.for_each(|dir| dir.erasure.list_folders(&dir.store));
            manager.resume_repaired(id);
        })
        .await;
    }
}

/// Whether a replica that is corrupt at this offset would be refilled. The metadata alone may name
/// a replica whose disk is gone, or that is being set aside as well.
async fn can_copy_anew(
    broker: &Broker,
    image: &MetadataImage,
    id: TopicIdPartition,
    offset: Offset,
) -> Option<bool> {
    let (partition, local) = (image.partition(id)?, broker.config.node_id);
    if partition.leader? == local {
        let is_up = |node: &NodeId| image.broker(*node).is_some_and(|it| !it.fenced);
        let mut candidates = partition.isr.iter().chain(&partition.elr);
        return Some(candidates.any(|it| *it != local && is_up(it)));
    }
    let caller = Caller::this_broker("repair");
    let mut leader = broker.router.connect(partition.leader, &caller).ok()?;
    let topic = image.topic(id.topic)?.name.as_str();
    let from = [(At { id, topic }, offset)];
    let fetch = leader.fetch(&from, 1, Duration::ZERO, Isolation::Uncommitted);
    let parts = timeout(RETRY_PAUSE_MAX, fetch).await.ok()?.ok()?;
    let mut errors = parts.iter().filter_map(|it| it.1.as_ref().err());
    Some(errors.all(|it| it.code == ErrorCode::OffsetOutOfRange))
}

/// One attempt to repair one segment.
struct Repair<'a> {
    broker: &'a Broker,
    log: Arc<PartitionLog>,
    image: Arc<MetadataImage>,
    sources: Vec<Source>,
    rewrite: Option<SegmentRewrite>,
}

impl Repair<'_> {
    async fn attempt(&mut self, at: Offset, awaited: Option<Wanted>) -> Result<Attempt, LogError> {
        if let Some(wanted) = awaited
            && self.find(&wanted).await == Err(Verdict::Wait)
        {
            return Ok(Attempt::Waits(wanted));
        }
        let log = Arc::clone(&self.log);
        let begun = tasks::blocking(move || log.begin_rewrite(at)).await;
        self.rewrite = begun.transpose()?.flatten();
        if let Some(wanted) = self.rewrite.as_ref().and_then(SegmentRewrite::wanted) {
            // What has hit this disk may have hit the others, so each verifies the same segment.
            let peers = self.sources.iter().filter_map(|source| match source {
                Source::Replica(node) => self.peer(*node),
                _ => None,
            });
            let (id, applied, wanted) = (self.log.id(), self.image.offset, &wanted);
            join_all(
                peers.map(async |it| it.read_intact(id, applied, wanted, Reading::Nothing).await),
            )
            .await;
        }
        while let Some(wanted) = self.rewrite.as_ref().and_then(SegmentRewrite::wanted) {
            let step = self.find(&wanted).await;
            let (log, lost) = (Arc::clone(&self.log), wanted.clone());
            let replica = self.broker.manager.get(log.id());
            let leader = (self.broker.image.current().partition(log.id())).and_then(|it| it.leader);
            let follows = leader.is_some_and(|leader| leader != self.broker.config.node_id);
            let written = self.with_rewrite(move |rewrite| match step {
                Ok(run) => rewrite.append(&run),
                Err(Verdict::Wait) => Ok(false),
                Err(Verdict::SkipTo(to)) => {
                    rewrite.skip_to(to);
                    Ok(true)
                }
                Err(Verdict::LoseTo(to)) => {
                    let lost = (lost.0.start..to, lost.1);
                    give_up(rewrite, &log, replica.as_deref(), lost, follows)
                }
            });
            if written.await.transpose()? != Some(true) {
                return Ok(Attempt::Waits(wanted));
            }
        }
        let Some(rewrite) = self.rewrite.take() else {
            return Ok(Attempt::Interrupted);
        };
        let lost = tasks::blocking(move || rewrite.finish_repair()).await;
        let lost = lost.transpose()?.flatten();
        Ok(lost.map_or(Attempt::Interrupted, |lost| Attempt::Repaired { lost }))
    }

    /// The first of the wanted batches, or what to do without them.
    async fn find(&mut self, wanted: &Wanted) -> Result<IntactRun, Verdict> {
        let mut lacks = Vec::new();
        for index in 0..self.sources.len() {
            // A silent source may have the marker itself, with its time and its producer's epoch.
            if self.sources[index] == Source::AbortedTransactions && lacks.contains(&None) {
                continue;
            }
            match self.ask(self.sources[index], wanted).await {
                Answer::Has(run) => {
                    // Silent sources, and the search of a large hole, wait until this one fails.
                    let is_trusted =
                        matches!(self.sources[index], Source::Journal | Source::Bucket);
                    if lacks.contains(&None) || is_trusted {
                        self.sources[..=index].rotate_right(1);
                    }
                    return Ok(run);
                }
                Answer::Lacks(lack) => lacks.push(Some(lack)),
                Answer::Silent => lacks.push(None),
            }
        }
        Err(judge(&wanted.0, &lacks))
    }

    async fn ask(&mut self, source: Source, wanted: &Wanted) -> Answer {
        let (offsets, epoch) = wanted.clone();
        let mut lack = Lack::default();
        let run = match source {
            Source::Replica(node) => {
                self.ask_replica(node, wanted, Reading::Segments, &mut lack)
                    .await
            }
            Source::JournalOf(node) => {
                self.ask_replica(node, wanted, Reading::Journal, &mut lack)
                    .await
            }
            Source::OwnSegment => {
                let log = Arc::clone(&self.log);
                let read = tasks::blocking(move || log.read_intact(offsets, epoch, READ_BYTES));
                read.await.and_then(Result::ok)
            }
            Source::Bucket => self.ask_bucket(offsets).await,
            Source::AbortedTransactions => Some(self.first_abort_marker(wanted)),
            Source::Journal if self.rewrite.is_none() => Some(None),
            Source::Journal => {
                let read = self.with_rewrite(|rewrite| rewrite.read_from_journal(READ_BYTES));
                read.await.and_then(Result::ok)
            }
        };
        match run {
            None => Answer::Silent,
            Some(Some(run)) if run.offsets.start == wanted.0.start => Answer::Has(run),
            Some(run) => Answer::Lacks(Lack {
                next_intact: run.map(|run| run.offsets.start),
                ..lack
            }),
        }
    }

    /// `None` if the broker does not answer.
    async fn ask_replica(
        &self,
        node: NodeId,
        wanted: &Wanted,
        reading: Reading,
        lack: &mut Lack,
    ) -> Option<Option<IntactRun>> {
        let (id, from) = (self.log.id(), wanted.0.start);
        let peer = self.peer(node)?;
        let copy = peer
            .read_intact(id, self.image.offset, wanted, reading)
            .await?;
        let leader = self.broker.image.current().partition(id)?.leader;
        lack.deleted_below = copy.log_start;
        lack.has_diverged = leader == Some(node)
            && copy.log_start <= from
            && copy.epoch_end.is_none_or(|end| end <= from);
        let (offsets, batches) = (copy.offsets, copy.batches);
        Some((!offsets.is_empty()).then_some(IntactRun { offsets, batches }))
    }

    fn first_abort_marker(&self, (offsets, epoch): &Wanted) -> Option<IntactRun> {
        let replica = self.broker.manager.get(self.log.id())?;
        let (at, batches) =
            replica.with_core(|core| first_abort_marker(core.producers()?, offsets, *epoch))?;
        let offsets = at..at.next();
        Some(IntactRun { offsets, batches })
    }

    fn peer(&self, node: NodeId) -> Option<Peer> {
        let image = self.broker.image.current();
        (image.broker(node)).filter(|it| !it.fenced && image.level() >= LEVEL_BEST_COPY)?;
        let caller = Caller::this_broker("repair");
        self.broker.router.connect(Some(node), &caller).ok()
    }

    /// `None` if the object store does not answer.
    async fn ask_bucket(&self, wanted: Range<Offset>) -> Option<Option<IntactRun>> {
        match &self.broker.tiering {
            Some(tiering) => tiering
                .read_uploaded(self.log.id(), wanted, READ_BYTES)
                .await
                .ok(),
            None => Some(None),
        }
    }

    async fn with_rewrite<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut SegmentRewrite) -> T + Send + 'static,
    ) -> Option<T> {
        let mut rewrite = self.rewrite.take()?;
        let (result, rewrite) = tasks::blocking(move || (work(&mut rewrite), rewrite)).await?;
        self.rewrite = Some(rewrite);
        Some(result)
    }
}

/// Continues the segment behind offsets of which no source has an intact copy. Returns false if
/// that has to wait. Blocks.
fn give_up(
    rewrite: &mut SegmentRewrite,
    log: &PartitionLog,
    replica: Option<&Replica>,
    (offsets, epoch): Wanted,
    is_follower: bool,
) -> Result<bool, LogError> {
    let to = offsets.end;
    let bytes = rewrite.corrupt_bytes_to(to)?.unwrap_or_default();
    let found = match Remains::of(&bytes, &offsets, epoch) {
        Remains::Marker(batches) => return rewrite.append(&IntactRun { offsets, batches }),
        Remains::OnlyRecords => Ok(StandIns::default()),
        Remains::Unknown => stand_ins(log, replica, offsets, epoch),
    };
    let Some(found) = found.ok().filter(|it| it.are_final(is_follower)) else {
        return Ok(false);
    };
    rewrite.lose_to(to, found.markers, found.unknown_from)?;
    Ok(true)
}

/// The markers of the transactions that may have ended among the lost offsets. Blocks.
fn stand_ins(
    log: &PartitionLog,
    replica: Option<&Replica>,
    lost: Range<Offset>,
    epoch: LeaderEpoch,
) -> Result<StandIns, ReadError> {
    let mut markers = LostMarkers::new(lost.clone());
    let before = log.offset_before(lost.start, TRANSACTION_SEARCH_BYTES)..lost.start;
    log.each_intact_header(before, &mut |header| {
        markers.observe_before(header);
        true
    })?;
    if let Some(replica) = replica {
        replica.with_core(|core| core.producers().map(|known| markers.keep_committed(known)));
    }
    log.each_intact_header(lost.end..log.log_end(), &mut |header| {
        markers.observe_after(header);
        markers.is_undecided()
    })?;
    Ok(markers.stand_ins(epoch))
}
