//! Reads single records of a topic, alone or as a member of a group.

mod decode;
mod delivery;
mod member;
mod read;
mod reader;
mod start;
mod status;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use decode::memory_of;
use member::GroupMember;
use ottla_access::{Operation, Resource};
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_core::gateway::{AckToken, Cursor, Cursors, Position, Start};
use ottla_broker_service::DataPlane;
use ottla_broker_service::lookup::{TopicRef, no_partition, topic};
use ottla_metadata::TopicImage;
use ottla_model::batch::EncodedRecord;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs, TopicId};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
pub use read::{ReadResult, read};
pub use status::Status;
use tokio::sync::{Notify, mpsc, watch};

use crate::invalid;
use crate::retry::wait_for_topics;

/// How many responses wait for the subscriber.
const RESPONSES_AHEAD: usize = 2;
const RESPONSE_RECORDS_MAX: usize = 100_000;
/// Kafka's default of `max.poll.records`.
const POLL_RECORDS: usize = 500;

/// A request to read a topic.
#[derive(Debug, Clone)]
pub struct Subscribe {
    pub topic: String,
    /// The topic to which the positions belong.
    pub topic_id: Option<TopicId>,
    /// Empty means all.
    pub partitions: Vec<PartitionIndex>,
    /// For the partitions without a position or a committed offset.
    pub start: Start,
    pub positions: BTreeMap<PartitionIndex, Offset>,
    /// Whether each partition ends at its current end.
    pub until_end: bool,
    /// How many records the subscriber takes at most.
    pub max_records: Option<usize>,
    pub isolation: Isolation,
    pub response_records: Option<usize>,
    pub group: Option<String>,
    pub ack_timeout: Option<Duration>,
}

impl Subscribe {
    fn response_records(&self) -> usize {
        let chosen = self
            .response_records
            .or(self.group.as_ref().map(|_| POLL_RECORDS));
        chosen.unwrap_or(usize::MAX).min(RESPONSE_RECORDS_MAX)
    }
}

/// Records of one partition. Without any, only the position has changed.
pub struct Records {
    pub partition: PartitionIndex,
    pub records: Vec<EncodedRecord>,
    /// The position after the records.
    pub next: Offset,
    pub ack_token: Option<AckToken>,
    /// The reservation of the records' memory.
    pub unread: Option<Unread>,
}

impl Records {
    pub fn truncate(&mut self, count: usize) {
        self.next = self.records.get(count).map_or(self.next, |it| it.offset);
        self.records.truncate(count);
    }
}

/// What a subscriber gets. The first error is the last answer. Dropping it ends the subscription.
pub type Answers = mpsc::Receiver<Result<Records, ApiError>>;

pub struct Subscribed {
    pub topic: TopicId,
    pub answers: Answers,
    pub status: watch::Receiver<Status>,
}

struct Subscription {
    broker: Arc<DataPlane>,
    caller: Caller,
    budget: CallBudget,
    request: Subscribe,
    topic: TopicId,
    cursors: Mutex<Cursors>,
    /// Notified when partitions were added to the cursors, or removed.
    reassigned: Notify,
    member: Option<GroupMember>,
    sender: mpsc::Sender<Result<Records, ApiError>>,
    status: watch::Sender<Status>,
    /// When the subscriber was told that its start is fixed.
    started_at: OnceLock<TimestampMs>,
}

/// Starts to read. The answers end as the request says, or at the first error that does not pass by
/// waiting.
pub async fn subscribe(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    request: Subscribe,
) -> Result<Subscribed, ApiError> {
    broker.permit(caller, Operation::Read, Resource::topic(&request.topic))?;
    if let Some(group) = &request.group {
        broker.permit(caller, Operation::Read, Resource::group(group))?;
    }
    if request.group.is_some() || !request.positions.is_empty() {
        wait_for_topics(broker, &[&request.topic]).await?;
    }
    let image = broker.image.current();
    let topic = topic(&image, TopicRef::Name(&request.topic)).map_err(|it| it.in_field("topic"))?;
    if request.topic_id.is_some_and(|id| id != topic.id) {
        let message = format!(
            "the topic '{}' was deleted and created again; discard the positions",
            request.topic
        );
        return Err(ApiError::new(ErrorCode::UnknownTopicId, message).in_field("topic_id"));
    }
    let (member, cursors) = match &request.group {
        Some(group) => (
            Some(GroupMember::new(broker, topic, group, &request)?),
            Cursors::new(),
        ),
        None => (None, first_cursors(topic, &request)?),
    };
    let (sender, answers) = mpsc::channel(RESPONSES_AHEAD);
    let subscription = Subscription {
        broker: Arc::clone(broker),
        caller: caller.clone(),
        budget: CallBudget::of_stream(&broker.unread, caller.connection.as_ref()),
        request,
        topic: topic.id,
        cursors: Mutex::new(cursors),
        reassigned: Notify::new(),
        member,
        sender,
        status: watch::Sender::new(Status::Starting),
        started_at: OnceLock::new(),
    };
    let status = subscription.status.subscribe();
    Task::request(subscription.run()).start();
    Ok(Subscribed {
        topic: topic.id,
        answers,
        status,
    })
}

fn first_cursors(topic: &TopicImage, request: &Subscribe) -> Result<Cursors, ApiError> {
    if let Some(index) = request
        .partitions
        .iter()
        .find(|it| topic.partition(**it).is_none())
    {
        return Err(no_partition(topic, *index).in_field("partitions"));
    }
    let partitions = match request.partitions.is_empty() {
        true => (0..topic.partition_count() as i32)
            .map(PartitionIndex)
            .collect(),
        false => request.partitions.clone(),
    };
    let cursors = Cursors::from_iter(partitions.into_iter().map(|index| {
        let start = request
            .positions
            .get(&index)
            .map_or(request.start, |it| Start::Offset(*it));
        (index, Cursor::new(Position::Unresolved(start)))
    }));
    match request
        .positions
        .keys()
        .find(|it| !cursors.contains_key(it))
    {
        Some(index) => Err(invalid(
            "positions",
            format!(
                "partition {index} has a position, but does not exist or is not in `partitions`"
            ),
        )),
        None => Ok(cursors),
    }
}

impl Subscription {
    async fn run(self) {
        let work = async {
            match &self.member {
                Some(member) => member.run(&self).await,
                None => self.read().await,
            }
        };
        let result = self.starting_in_time(work).await;
        let removal = result.as_ref().err().map(|it| it.message.clone());
        let tell = async {
            if let Err(error) = result {
                // The subscriber may be gone.
                let _ = self.sender.send(Err(error)).await;
            }
        };
        let leave = async {
            if let Some(member) = &self.member {
                member.leave(&self, removal).await;
            }
        };
        tokio::join!(leave, tell);
    }

    fn update(&self, partition: PartitionIndex, change: impl FnOnce(&mut Cursor)) {
        self.cursors.lock().entry(partition).and_modify(change);
    }
}
