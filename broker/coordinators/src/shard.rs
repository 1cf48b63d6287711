//! One coordinator: the state machine of one partition, on each of its replicas.
//!
//! A follower applies records as they are committed. A new leader applies the rest of its log,
//! waits until all of it is committed, and serves. A leader applies its own records when it writes
//! them, and holds the replies back until they are committed. If a write fails, its state may be
//! ahead of the log: it begins again from the log's start.
//!
//! Compaction keeps the tombstones and markers that a coordinator has yet to apply. Otherwise a
//! slow coordinator would apply a record and miss its deletion.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::blocking::{read_blocking, read_failed};
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_core::groups::ReplyId;
use ottla_broker_core::partition::{Acks, Partition, Role};
use ottla_broker_replicas::pending::{AllAppended, Appended, PendingAppends};
use ottla_broker_replicas::replica::{ProduceInput, Replica, Waiter};
use ottla_metadata::MetadataImage;
use ottla_model::batch::BatchHeader;
use ottla_model::error::ApiError;
use ottla_model::{
    ErrorCode, Instant, LeaderEpoch, MetadataOffset, Offset, ProducerEpoch, ProducerId,
    TopicIdPartition,
};
use ottla_shell::Clock;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{sleep, timeout_at};

use super::machine::{Checked, Decided, Machine, Moment, Write, decide};

/// How many bytes of the log are read at once.
const READ_BYTES: usize = 1 << 20;
/// How long a write may wait for the replicas.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);
/// The most writes of one coordinator that are not committed yet.
const WRITES_MAX: usize = 4_096;
/// The pause after a log could not be read or written.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

struct Inner<M: Machine> {
    machine: M,
    /// The offset of the next record to apply.
    next: Offset,
    /// The leader epoch in which this broker took over. `None` while it follows or loads the log.
    serving: Option<LeaderEpoch>,
    /// The metadata that the state machine has taken in.
    metadata: Option<MetadataOffset>,
    /// Counts how often the state was dropped, so that replies of an earlier state are refused.
    life: u64,
    waiting: HashMap<ReplyId, oneshot::Sender<M::Reply>>,
    next_reply: u64,
    /// Steps whose replies wait for a write.
    pending: usize,
}

/// The replies of a step, and the write that they wait for.
struct Step<R> {
    life: u64,
    writes: Vec<AllAppended>,
    replies: Vec<(oneshot::Sender<R>, R)>,
    /// What the state machine is told once the writes are committed.
    written: u64,
}

/// One coordinator.
pub struct Shard<M: Machine> {
    clock: Clock,
    image: Arc<ImageStore>,
    replica: Arc<Replica>,
    inner: Mutex<Inner<M>>,
    steps: mpsc::Sender<Step<M::Reply>>,
    /// Taken by [`Shard::run`].
    written: Mutex<Option<mpsc::Receiver<Step<M::Reply>>>>,
    /// Wakes the task when a deadline may have changed.
    changed: Arc<Waiter>,
    writes: Arc<Semaphore>,
    /// Counts the changes that somebody may wait for.
    news: watch::Sender<u64>,
    /// Notified of the news of all coordinators of this broker.
    any_news: Arc<Notify>,
}

/// The state while a request takes a step. A panic ends only the request, and may leave the step
/// half done, so the state is then read from the log again.
struct RequestLock<'a, M: Machine> {
    shard: &'a Shard<M>,
    inner: MutexGuard<'a, Inner<M>>,
}

impl<M: Machine> Deref for RequestLock<'_, M> {
    type Target = Inner<M>;

    fn deref(&self) -> &Inner<M> {
        &self.inner
    }
}

impl<M: Machine> DerefMut for RequestLock<'_, M> {
    fn deref_mut(&mut self) -> &mut Inner<M> {
        &mut self.inner
    }
}

impl<M: Machine> Drop for RequestLock<'_, M> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.shard.give_up(&mut self.inner);
        }
    }
}

impl<M: Machine> Shard<M> {
    pub fn new(
        clock: Clock,
        image: Arc<ImageStore>,
        replica: Arc<Replica>,
        any_news: Arc<Notify>,
    ) -> Arc<Shard<M>> {
        // Requests may fill half of it; the rest is for periodic work.
        let (steps, written) = mpsc::channel(2 * WRITES_MAX);
        replica.keep_tombstones_from(Some(Offset::ZERO));
        Arc::new(Shard {
            clock,
            image,
            inner: Mutex::new(Inner {
                machine: M::default(),
                next: Offset::ZERO,
                serving: None,
                metadata: None,
                life: 0,
                waiting: HashMap::new(),
                next_reply: 0,
                pending: 0,
            }),
            replica,
            steps,
            written: Mutex::new(Some(written)),
            changed: Arc::default(),
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            news: watch::channel(0).0,
            any_news,
        })
    }

    /// Whether the coordinator still stands on this replica.
    pub fn is_over(&self, replica: &Arc<Replica>) -> bool {
        Arc::ptr_eq(&self.replica, replica)
    }

    /// The partition with the coordinator's records.
    pub fn partition(&self) -> TopicIdPartition {
        self.replica.id
    }

    /// See [`Partition::begin_confirmation`].
    pub fn begin_confirmation(&self, producer: ProducerId, epoch: ProducerEpoch) -> Option<u64> {
        self.replica.begin_confirmation(producer, epoch, None)
    }

    /// Reads the core of the partition. Within a step, nothing is written to it meanwhile.
    pub fn with_partition<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        self.replica.with_core(read)
    }

    pub fn serves(&self) -> bool {
        self.check_serving(&self.inner.lock()).is_ok()
    }

    /// Makes the coordinator look at its replica and at the metadata.
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// The leader epoch, if this broker leads the partition.
    fn led_epoch(&self) -> Option<LeaderEpoch> {
        self.replica
            .with_core(|core| (core.role() == Role::Leader).then(|| core.leader_epoch()))
    }

    /// Asks the replica, so that the answer cannot outlast a change of leadership.
    fn check_serving(&self, inner: &Inner<M>) -> Result<(), ErrorCode> {
        match self.led_epoch() {
            None => Err(ErrorCode::NotCoordinator),
            led if led == inner.serving => Ok(()),
            Some(_) => Err(ErrorCode::CoordinatorLoadInProgress),
        }
    }

    /// The metadata for a step. It is read with the state locked, so no step sees older metadata
    /// than the one before.
    fn begin_step(&self, inner: &mut Inner<M>) -> Result<Arc<MetadataImage>, ErrorCode> {
        self.check_serving(inner)?;
        let image = self.image.current();
        if inner.metadata.replace(image.offset) != Some(image.offset) {
            let moment = self.moment(&image);
            if let Some(effects) = inner.machine.on_metadata(&moment) {
                self.carry_out(inner, &moment, effects);
                self.check_serving(inner)?;
            }
        }
        Ok(image)
    }

    /// Reads the state. What was decided but is not committed yet is part of it.
    pub fn look<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, ErrorCode> {
        let inner = self.inner.lock();
        self.check_serving(&inner)?;
        Ok(read(&inner.machine))
    }

    /// Reads the state if all of it is committed.
    pub fn look_committed<T>(
        &self,
        read: impl FnOnce(&M) -> Option<T>,
    ) -> Result<Option<T>, ErrorCode> {
        let inner = self.inner.lock();
        self.check_serving(&inner)?;
        Ok((inner.pending == 0).then(|| read(&inner.machine)).flatten())
    }

    /// Changes whenever there may be something new to learn from the state.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.news.subscribe()
    }

    /// Takes a step that nobody waits for.
    pub fn tell(
        &self,
        step: impl FnOnce(&mut M, &Moment<'_>) -> M::Effects,
    ) -> Result<(), ErrorCode> {
        let mut inner = self.lock_for_request();
        let image = self.begin_step(&mut inner)?;
        let moment = self.moment(&image);
        let effects = step(&mut inner.machine, &moment);
        self.carry_out(&mut inner, &moment, effects);
        drop(inner);
        self.changed.notify_one();
        Ok(())
    }

    /// Takes a step for a request. Its reply comes when everything that was decided until then is
    /// committed, or later if the request has to wait for others.
    pub fn ask(
        &self,
        request: impl FnOnce(&mut M, &Moment<'_>, ReplyId) -> M::Effects,
    ) -> Result<oneshot::Receiver<M::Reply>, ErrorCode> {
        let mut inner = self.lock_for_request();
        let image = self.begin_step(&mut inner)?;
        let can_write = self.replica.with_core(Partition::has_enough_replicas);
        if !can_write || inner.pending >= WRITES_MAX || self.writes.available_permits() == 0 {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let id = ReplyId(inner.next_reply);
        inner.next_reply += 1;
        let (sender, receiver) = oneshot::channel();
        inner.waiting.insert(id, sender);
        let moment = self.moment(&image);
        let effects = request(&mut inner.machine, &moment, id);
        self.carry_out(&mut inner, &moment, effects);
        drop(inner);
        self.changed.notify_one();
        Ok(receiver)
    }

    fn lock_for_request(&self) -> RequestLock<'_, M> {
        RequestLock {
            shard: self,
            inner: self.inner.lock(),
        }
    }

    fn moment<'i>(&self, image: &'i MetadataImage) -> Moment<'i> {
        Moment {
            now: self.clock.now(),
            wall: self.clock.wall(),
            image,
        }
    }

    /// Writes the records of a step, and lets its replies wait for them. Called with the state
    /// locked, so that records are written in the order of the decisions.
    fn carry_out(&self, inner: &mut Inner<M>, moment: &Moment<'_>, effects: M::Effects) {
        check(&inner.machine, Checked::Step(&effects));
        let Decided {
            writes,
            replies,
            written,
            is_news,
        } = match decide(&mut inner.machine, moment, effects) {
            Ok(decided) => decided,
            Err(error) => {
                tracing::error!(partition = %self.replica.id, %error, "cannot write the coordinator's state");
                self.give_up(inner);
                return;
            }
        };
        if is_news {
            self.tell_news();
        }
        let replies = replies.into_iter();
        let replies = replies.filter_map(|(id, reply)| Some((inner.waiting.remove(&id)?, reply)));
        let replies: Vec<_> = replies.collect();
        if writes.is_empty() && inner.pending == 0 {
            for (waiting, reply) in replies {
                // The client may be gone.
                let _ = waiting.send(reply);
            }
            return;
        }
        if writes.is_empty() && replies.is_empty() {
            return;
        }
        let writes = writes
            .into_iter()
            .filter_map(|it| self.write(it, inner.serving).transpose());
        let writes = match writes.collect() {
            Ok(writes) => writes,
            Err(error) => return self.write_failed(inner, &error),
        };
        let step = Step {
            life: inner.life,
            writes,
            replies,
            written,
        };
        match self.steps.try_send(step) {
            Ok(()) => inner.pending += 1,
            Err(_) => self.give_up(inner),
        }
    }

    fn tell_news(&self) {
        self.news.send_modify(|changes| *changes += 1);
        self.any_news.notify_one();
    }

    /// Appends a batch. A refusal is returned at once, so that no later batch follows the gap.
    /// `None` if it is committed already.
    fn write(
        &self,
        Write { batch, writer }: Write,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<AllAppended>, ApiError> {
        let permit = Arc::clone(&self.writes).try_acquire_owned();
        // There is one left, or the request was refused; periodic work may exceed the limit.
        let permit = permit.unwrap_or_else(|_| spare_permit());
        let (pending, mut appended) = PendingAppends::new(1, permit);
        match BatchHeader::decode(&batch) {
            Some(header) => {
                _ = self.replica.produce(
                    ProduceInput {
                        acks: Acks::All,
                        deadline: self.clock.now() + WRITE_PATIENCE,
                        expected_leader_epoch: epoch,
                        writer,
                        header,
                        batch: batch.into(),
                    },
                    &pending,
                    0,
                )
            }
            None => pending.fail(0, ErrorCode::CorruptMessage, "the batch has no header"),
        }
        match appended.try_recv() {
            Err(TryRecvError::Empty) => Ok(Some(appended)),
            done => outcome(done.ok()).map(|()| None),
        }
    }

    fn write_failed(&self, inner: &mut Inner<M>, error: &ApiError) {
        tracing::warn!(partition = %self.replica.id, %error,
            "the coordinator's state could not be written; it is read anew");
        self.give_up(inner);
    }

    /// Sends replies as their writes are committed.
    async fn answer(&self, mut written: mpsc::Receiver<Step<M::Reply>>) {
        while let Some(step) = written.recv().await {
            let mut failed = None;
            for write in step.writes {
                failed = failed.or(outcome(write.await.ok()).err());
            }
            let mut inner = self.inner.lock();
            if inner.life != step.life {
                // Their clients see the closed channels.
                continue;
            }
            if let Some(error) = failed {
                self.write_failed(&mut inner, &error);
                continue;
            }
            inner.pending -= 1;
            if inner.machine.committed(step.written) {
                self.tell_news();
            }
            drop(inner);
            for (waiting, reply) in step.replies {
                // The client may be gone.
                let _ = waiting.send(reply);
            }
        }
    }

    /// Drops the state, which is then read from the log. Waiting clients are refused.
    fn give_up(&self, inner: &mut Inner<M>) {
        inner.life += 1;
        inner.pending = 0;
        inner.machine = M::default();
        self.read_next(inner, Offset::ZERO);
        inner.serving = None;
        inner.metadata = None;
        inner.waiting.clear();
        self.tell_news();
        self.changed.notify_one();
    }

    /// Sets the offset of the next record to apply.
    fn read_next(&self, inner: &mut Inner<M>, next: Offset) {
        inner.next = next;
        self.replica.keep_tombstones_from(Some(next));
    }

    /// Stops serving.
    pub fn resign(&self) {
        let mut inner = self.inner.lock();
        if inner.serving.is_some() {
            self.give_up(&mut inner);
        }
    }

    /// Follows the partition's log, and serves while this broker leads it.
    pub async fn run(self: Arc<Shard<M>>) {
        let Some(written) = self.written.lock().take() else {
            return;
        };
        tokio::join!(self.answer(written), self.attend());
    }

    async fn attend(&self) {
        loop {
            self.replica.wait_for_change(&self.changed, 0);
            let serving = self.inner.lock().serving;
            match serving {
                Some(_) if serving == self.led_epoch() => self.serve().await,
                Some(_) => self.resign(),
                None => {
                    if let Err(error) = self.catch_up().await {
                        tracing::warn!(partition = %self.replica.id, %error, "cannot read the coordinator's state");
                        sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
    }

    /// Does what is due, and waits until there is more to do or something changes.
    async fn serve(&self) {
        match self.tick() {
            Ok(next) => drop(timeout_at(self.clock.at(next), self.changed.notified()).await),
            // A write was refused, and may be refused again right after the log is read.
            Err(_) if self.inner.lock().serving.is_none() => sleep(RETRY_PAUSE).await,
            Err(_) => {}
        }
    }

    /// Does what is due, and returns the next deadline.
    fn tick(&self) -> Result<Instant, ErrorCode> {
        let mut inner = self.inner.lock();
        let image = self.begin_step(&mut inner)?;
        if inner.machine.next_deadline() <= self.clock.now() {
            let moment = self.moment(&image);
            let effects = inner.machine.tick(&moment);
            self.carry_out(&mut inner, &moment, effects);
            self.check_serving(&inner)?;
        }
        Ok(inner.machine.next_deadline())
    }

    /// Applies what is committed. A leader serves once that is its whole log.
    async fn catch_up(&self) -> Result<(), ApiError> {
        let led = self.led_epoch();
        let (start, committed, end) = self
            .replica
            .with_core(|core| (core.log_start(), core.high_watermark(), core.log_end()));
        let (next, life) = {
            let mut inner = self.inner.lock();
            if inner.next > end {
                // An unclean election truncated records that were applied.
                self.give_up(&mut inner);
            }
            inner.next = inner.next.max(start);
            (inner.next, inner.life)
        };
        if next < committed {
            return self.apply(next, committed, life).await;
        }
        let image = self.image.current();
        // With the election, the metadata has every topic that earlier leaders wrote of. That is
        // not so for the saved metadata of a restarted broker, whose replica is not writable.
        let is_current = |epoch: &LeaderEpoch| {
            let partition = image.partition(self.replica.id);
            partition.is_some_and(|it| it.leader_epoch == *epoch) && self.replica.is_writable()
        };
        if let Some(epoch) = led.filter(is_current)
            && committed == end
        {
            let mut inner = self.inner.lock();
            if inner.life == life {
                inner.machine.take_over(&self.moment(&image), epoch);
                check(&inner.machine, Checked::TakeOver);
                inner.serving = Some(epoch);
                self.replica.keep_tombstones_from(None);
                self.tell_news();
                tracing::debug!(partition = %self.replica.id, %epoch, "coordinates");
            }
            return Ok(());
        }
        drop(image);
        self.changed.notified().await;
        Ok(())
    }

    async fn apply(&self, from: Offset, limit: Offset, life: u64) -> Result<(), ApiError> {
        let replica = Arc::clone(&self.replica);
        let read = move || {
            let batches = replica.checked(replica.log().read_blocking(from, limit, READ_BYTES));
            let batches = batches.map_err(|error| read_failed(&error))?;
            let mut applied = Vec::new();
            let mut next = from;
            for batch in whole_batches(batches) {
                let header = BatchHeader::decode(&batch);
                next = header.map_or(next, |header| header.next_offset());
                applied.extend(M::read(&batch).map_err(|error| {
                    ApiError::new(ErrorCode::CorruptMessage, error.to_string())
                })?);
            }
            Ok::<_, ApiError>((applied, next))
        };
        let (applied, next) = read_blocking(read).await??;
        let mut inner = self.inner.lock();
        if inner.life != life || inner.next != from {
            return Ok(());
        }
        for record in &applied {
            inner.machine.replay(record);
        }
        check(&inner.machine, Checked::Replay(&applied));
        // Without a batch there is nothing to read up to the limit.
        self.read_next(&mut inner, if next > from { next } else { limit });
        Ok(())
    }
}

fn check<M: Machine>(machine: &M, after: Checked<'_, M>) {
    if cfg!(debug_assertions) {
        machine.check_invariants(after);
    }
}

/// The result of a write of one batch.
fn outcome(results: Option<Vec<Appended>>) -> Result<(), ApiError> {
    let first = results.into_iter().flatten().next();
    first.ok_or_else(stopped)?.map(drop)
}

/// A permit beyond the limit.
fn spare_permit() -> OwnedSemaphorePermit {
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned();
    permit.expect("a new semaphore has a permit")
}

/// The batches that were read, one by one.
fn whole_batches(read: Vec<Bytes>) -> impl Iterator<Item = Bytes> {
    read.into_iter().flat_map(|mut rest| {
        std::iter::from_fn(move || {
            let size = BatchHeader::decode(&rest)?.size.min(rest.len());
            (size > 0).then(|| rest.split_to(size))
        })
    })
}

fn stopped() -> ApiError {
    ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down")
}

#[cfg(test)]
mod tests;
