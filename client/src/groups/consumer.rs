//! A consumer that belongs to a group.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::stream::{BoxStream, StreamExt, unfold};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex};
use ottla_proto::v1;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::Groups;
use super::commits::{CommitFuture, Commits};
use super::config::GroupConsumerConfig;
use super::membership::{Assigned, Member, Membership, Owned};
use super::rebalance::{Happened, Listener, Listening, Rebalance, RebalanceListener};
use crate::client::Client;
use crate::consumer::{ConsumedRecord, Consumer};
use crate::error::{ClientError, ConsumeError};

/// The range of the interval between automatic commits.
const AUTO_COMMIT: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(86_400));
/// How many rebalances are kept for [`GroupConsumer::take_rebalances`].
const REBALANCES_MAX: usize = 100;

/// Reads records as a member of a group. The group's coordinator distributes the partitions over
/// the members. Partitions that stay with a member are read without a pause.
///
/// Records are delivered at least once: an offset is committed after the call of
/// [`GroupConsumer::next`] or [`GroupConsumer::poll`] that follows the one that returned the
/// record. An application that is still busy with earlier records then turns automatic commits off
/// and commits itself.
///
/// ```no_run
/// # async fn run(client: ottla_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use ottla_client::GroupConsumerConfig;
///
/// let config = GroupConsumerConfig::new("billing", ["orders"]);
/// let mut consumer = client.group_consumer(config);
/// loop {
///     let record = consumer.next().await?;
///     println!("{:?}", record.value);
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct GroupConsumer {
    pub(super) config: GroupConsumerConfig,
    pub(super) groups: Groups,
    pub(super) consumer: Consumer,
    assigned: watch::Receiver<Assigned>,
    owned: watch::Sender<Owned>,
    /// The partitions that are read.
    pub(super) current: Owned,
    /// Whether partitions were given up whose records are not all committed.
    has_lost_records: bool,
    pub(super) commits: Commits,
    next_commit: Instant,
    listener: Listener,
    /// Whether the last assignment was taken over to the end.
    is_adopted: bool,
    /// How often the group had removed the member when the assignment was taken over.
    removals: u64,
    /// The rebalance that is being taken over.
    rebalance: Rebalance,
    rebalances: VecDeque<Rebalance>,
    task: tokio::task::JoinHandle<()>,
}

/// The partitions of `all` that are not in `other`.
fn without(all: &Owned, other: &Owned) -> Vec<(String, PartitionIndex)> {
    let each = all.iter().flat_map(|(topic, partitions)| {
        partitions.iter().map(move |partition| (topic, *partition))
    });
    let is_new = |(topic, partition): &(&String, i32)| {
        other
            .get(*topic)
            .is_none_or(|known| !known.contains(partition))
    };
    each.filter(is_new)
        .map(|(topic, partition)| (topic.clone(), PartitionIndex(partition)))
        .collect()
}

impl GroupConsumer {
    pub(crate) fn start(client: Client, mut config: GroupConsumerConfig) -> GroupConsumer {
        let interval = config.auto_commit;
        config.auto_commit = interval.map(|it| it.clamp(AUTO_COMMIT.0, AUTO_COMMIT.1));
        let member = client.new_member_id();
        let (assigned_sender, assigned) = watch::channel(Assigned::default());
        let (owned, owned_receiver) = watch::channel(Owned::new());
        let membership = Membership {
            client: client.clone(),
            member: Member {
                group: config.group.clone(),
                id: member.clone(),
                topics: config.topics.clone(),
                regex: config.regex.clone().unwrap_or_default(),
                instance: config.instance.clone().unwrap_or_default(),
            },
            assigned: assigned_sender,
            owned: owned_receiver,
        };
        let groups = Groups::new(client.clone());
        let group = config.group.clone();
        GroupConsumer {
            commits: Commits::new(groups.clone(), group, member, assigned.clone()),
            groups,
            consumer: client.consumer(config.consumer.clone()),
            assigned,
            owned,
            current: Owned::new(),
            has_lost_records: false,
            next_commit: Instant::now() + config.auto_commit.unwrap_or_default(),
            listener: Listener::default(),
            is_adopted: true,
            removals: 0,
            rebalance: Rebalance::default(),
            rebalances: VecDeque::new(),
            task: tokio::spawn(membership.run()),
            config,
        }
    }

    /// Calls this listener when partitions are revoked or assigned, instead of an earlier one.
    pub fn set_listener(&mut self, listener: impl RebalanceListener) {
        self.listener = Listener::new(listener);
    }

    /// Returns the next records, waiting up to `limit` for the first. Takes part in rebalances, and
    /// commits what earlier calls returned when that is due. Cancelling the call loses nothing.
    ///
    /// # Errors
    /// As [`Consumer::poll`](crate::Consumer::poll), and if the member cannot belong to the group.
    pub async fn poll(&mut self, limit: Duration) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let deadline = Instant::now() + limit;
        loop {
            self.attend().await?;
            let left = deadline.saturating_duration_since(Instant::now());
            let mut assigned = self.assigned.clone();
            let is_due = sleep_until(self.next_commit);
            tokio::select! {
                records = self.consumer.poll(left) => {
                    let records = records?;
                    if !records.is_empty() || Instant::now() >= deadline {
                        return Ok(records);
                    }
                }
                Ok(()) = assigned.changed() => {}
                () = is_due, if self.config.auto_commit.is_some() => {}
            }
        }
    }

    /// Returns the next record, and waits for it without a limit. Takes part in rebalances, and
    /// commits what earlier calls returned when that is due. Cancelling the call loses nothing, so
    /// it can be used in `tokio::select!`.
    ///
    /// # Errors
    /// The same as [`GroupConsumer::poll`].
    pub async fn next(&mut self) -> Result<ConsumedRecord, ConsumeError> {
        if !self.is_attention_due()
            && let Some(record) = self.consumer.take_unpacked()
        {
            return Ok(record);
        }
        loop {
            self.attend().await?;
            let mut assigned = self.assigned.clone();
            let is_due = sleep_until(self.next_commit);
            tokio::select! {
                record = self.consumer.next() => return record,
                Ok(()) = assigned.changed() => {}
                () = is_due, if self.config.auto_commit.is_some() => {}
            }
        }
    }

    /// The records as a stream, one [`GroupConsumer::next`] after the other. It has no end, and
    /// goes on after an error. Dropping it loses nothing.
    pub fn stream(&mut self) -> BoxStream<'_, Result<ConsumedRecord, ConsumeError>> {
        unfold(self, |consumer| async move {
            let record = consumer.next().await;
            Some((record, consumer))
        })
        .boxed()
    }

    /// Whether there is a new assignment, or a commit to make.
    fn is_attention_due(&self) -> bool {
        let must_commit = self.config.auto_commit.is_some() && Instant::now() >= self.next_commit;
        !self.is_adopted || must_commit || self.assigned.has_changed().unwrap_or(true)
    }

    /// Takes part in the group.
    async fn attend(&mut self) -> Result<(), ConsumeError> {
        // While the listener is called, the assignment stays as it is.
        if let Some(mut listener) = self.listener.enter() {
            self.adopt(&mut listener).await?;
        }
        if let Some(interval) = self.config.auto_commit
            && Instant::now() >= self.next_commit
        {
            self.next_commit = Instant::now() + interval;
            drop(self.commit_async());
        }
        Ok(())
    }

    /// Takes over what the coordinator assigned since the last call. A call that was cancelled is
    /// continued by the next one.
    async fn adopt(&mut self, listener: &mut Listening) -> Result<(), ConsumeError> {
        let assigned = self.assigned.borrow_and_update().clone();
        if let Some(failure) = assigned.failure {
            return Err(failure.into());
        }
        self.is_adopted = false;
        if assigned.removals != self.removals {
            // Others may have read the partitions since, even those that are assigned again.
            let lost = without(&self.current, &Owned::new());
            self.give_up(listener, Happened::Lost, lost).await;
            self.removals = assigned.removals;
        }
        let revoked = without(&self.current, &assigned.partitions);
        self.give_up(listener, Happened::Revoked, revoked).await;
        let gained = without(&assigned.partitions, &self.current);
        if !gained.is_empty() {
            self.begin(&gained).await?;
            self.owned.send_replace(self.current.clone());
        }
        let gained = self.rebalance.gained.clone();
        if !gained.is_empty() {
            let told = listener.tell(Happened::Assigned, self, &gained);
            told.await;
        }
        let rebalance = std::mem::take(&mut self.rebalance);
        if rebalance != Rebalance::default() {
            if self.rebalances.len() >= REBALANCES_MAX {
                self.rebalances.pop_front();
            }
            self.rebalances.push_back(rebalance);
        }
        self.is_adopted = true;
        Ok(())
    }

    /// Stops reading partitions, after the application was told and the offsets are committed.
    async fn give_up(
        &mut self,
        listener: &mut Listening,
        why: Happened,
        partitions: Vec<(String, PartitionIndex)>,
    ) {
        if partitions.is_empty() {
            return;
        }
        listener.tell(why, self, &partitions).await;
        // Removed from the group, the member has no right to commit.
        if why == Happened::Revoked
            && let Err(error) = self.commit_the_last().await
        {
            tracing::warn!(group = %self.config.group, %error, "could not commit offsets before a rebalance");
        }
        for (topic, partition) in &partitions {
            let id = (topic.clone(), partition.0);
            let position = self.consumer.position(topic, *partition).map(|it| it.0);
            self.has_lost_records |= position != self.commits.known(&id);
            self.consumer.unassign_partition(topic, *partition);
            self.commits.learn(id, None);
            if let Some(owned) = self.current.get_mut(topic) {
                owned.remove(&partition.0);
            }
        }
        self.current.retain(|_, partitions| !partitions.is_empty());
        let gained = &mut self.rebalance.gained;
        gained.retain(|it| !partitions.contains(it));
        self.rebalance.lost.extend(partitions);
        self.owned.send_replace(self.current.clone());
    }

    /// Commits automatically if that is wanted, and waits for all commits.
    async fn commit_the_last(&mut self) -> Result<(), ClientError> {
        match self.config.auto_commit {
            Some(_) => self.commit().await,
            None => self.commits.send(Vec::new()).await,
        }
    }

    /// Reads new partitions from where the group was.
    async fn begin(&mut self, gained: &[(String, PartitionIndex)]) -> Result<(), ConsumeError> {
        let offsets = self.groups.settled_offsets(&self.config.group).await?;
        let known = offsets
            .into_iter()
            .map(|it| ((it.topic, it.partition), it.offset));
        let known: BTreeMap<_, _> = known.collect();
        let topics: BTreeSet<_> = gained.iter().map(|(topic, _)| topic).collect();
        for topic in topics {
            let (mut resumed, mut fresh) = (Vec::new(), Vec::new());
            let of_topic = gained.iter().filter(|(of, _)| of == topic);
            let partitions: Vec<_> = of_topic.map(|(_, partition)| *partition).collect();
            for partition in &partitions {
                let at = (topic.clone(), partition.0);
                let committed = known.get(&at).copied();
                match committed {
                    Some(offset) => resumed.push((*partition, Offset(offset))),
                    None => fresh.push((*partition, self.config.start)),
                }
                self.commits.learn(at, committed);
            }
            if !resumed.is_empty() {
                self.consumer.resume(topic, resumed).await?;
            }
            if !fresh.is_empty() {
                self.consumer.assign_more(topic, fresh).await?;
            }
            let owned = self.current.entry(topic.clone()).or_default();
            let gained = partitions.into_iter().filter(|it| owned.insert(it.0));
            let gained = gained.map(|it| (topic.clone(), it));
            self.rebalance.gained.extend(gained);
        }
        Ok(())
    }

    /// Continues after the last committed record of each partition: records that were returned
    /// since are returned again. An application does this after it has aborted a transaction.
    ///
    /// # Errors
    /// If the coordinator or a leader does not answer in time.
    pub async fn rewind(&mut self) -> Result<(), ConsumeError> {
        let all = self.assignment();
        self.begin(&all).await?;
        self.has_lost_records = false;
        Ok(())
    }

    /// Commits all records that were returned, as a part of a transaction.
    pub(crate) async fn commit_within(
        &self,
        transaction: v1::TransactionRef,
    ) -> Result<(), ClientError> {
        if self.config.auto_commit.is_some() {
            let message = "the consumer commits automatically, whatever becomes of the \
                           transaction; set `auto_commit` to `None`";
            return Err(ClientError::Config(message.to_owned()));
        }
        if self.has_lost_records {
            let message = "another member has got partitions whose records are part of the \
                           transaction; abort it and rewind the consumer";
            let error = ApiError::new(ErrorCode::RebalanceInProgress, message);
            return Err(error.into());
        }
        let offsets = self.returned();
        if offsets.is_empty() {
            return Ok(());
        }
        self.commits
            .commit(offsets.clone(), Some(transaction))
            .await?;
        for it in offsets {
            self.commits
                .learn((it.topic, it.partition), Some(it.offset));
        }
        Ok(())
    }

    /// The next offset of each partition after the records that were returned.
    fn returned(&self) -> Vec<v1::CommittedOffset> {
        let positions = without(&self.current, &Owned::new()).into_iter();
        let offsets = positions.filter_map(|(topic, partition)| {
            let next = self.consumer.position(&topic, partition)?;
            Some(v1::CommittedOffset {
                topic,
                partition: partition.0,
                offset: next.0,
                ..v1::CommittedOffset::default()
            })
        });
        offsets.collect()
    }

    /// Commits all records that were returned, and waits until the coordinator has stored that.
    ///
    /// # Errors
    /// If the coordinator refuses the offsets or does not answer in time. They are part of the next
    /// commit.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.commit_async().await
    }

    /// Begins to commit all records that were returned, and does not wait. Commits are made in the
    /// order of the calls. Await the result to know when it is done; a failure that nobody awaits
    /// is logged.
    pub fn commit_async(&mut self) -> CommitFuture {
        self.commits.advance(self.returned())
    }

    /// Commits these offsets: the next ones that the group is to read. A `&ConsumedRecord` stands
    /// for all records of its partition up to itself. Like [`GroupConsumer::commit_async`], it does
    /// not wait unless the result is awaited.
    pub fn commit_offsets<T: Into<v1::CommittedOffset>>(
        &mut self,
        offsets: impl IntoIterator<Item = T>,
    ) -> CommitFuture {
        let offsets = offsets.into_iter().map(Into::into);
        self.commits.send(offsets.collect())
    }

    /// The partitions that this member has.
    pub fn assignment(&self) -> Vec<(String, PartitionIndex)> {
        without(&self.current, &Owned::new())
    }

    /// The changes of the assignment since the last call, at most the last hundred.
    pub fn take_rebalances(&mut self) -> Vec<Rebalance> {
        std::mem::take(&mut self.rebalances).into()
    }

    /// Tells the listener that all partitions are given up, commits, unless the application does
    /// that itself, and leaves the group, so that the other members take over at once. A consumer
    /// that is dropped leaves the group without a commit.
    ///
    /// # Errors
    /// If the last commit failed. The member has left the group nevertheless.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let partitions = self.assignment();
        let why = match self.assigned.borrow().removals == self.removals {
            true => Happened::Revoked,
            false => Happened::Lost,
        };
        if !partitions.is_empty()
            && let Some(mut listener) = self.listener.enter()
        {
            listener.tell(why, &mut self, &partitions).await;
        }
        let committed = self.commit_the_last().await;
        drop(self.owned);
        // It ends soon after the member has left.
        let _ = self.task.await;
        committed
    }
}
