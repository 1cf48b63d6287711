//! Elects the replica with the best log, where the ISR and the ELR alone cannot be trusted: after
//! an unclean stop, a candidate's disk may be an older copy. Follows the unclean recovery of
//! KIP-966.
//!
//! The controller asks the replicas of a partition without a leader where their logs end. It
//! elects:
//!
//! - at once, a candidate that has been in sync since its broker started;
//! - the best log, once all replicas have answered;
//! - the best log after [`STRAGGLER_WAIT`], if two candidates have answered: one of them is intact.
//!   After a power failure of the whole cluster, all replicas that were in sync count as
//!   candidates;
//! - the best log after [`CANDIDATE_WAIT`], if `min.insync.replicas` replicas have answered. With
//!   fewer, no record could be committed;
//! - the best log of those that were in sync until a power failure of the whole cluster, if the
//!   last candidate returns without its data. The ISR shrank only as the brokers registered again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{Cause, MetadataImage, PartitionImage};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, Instant, LeaderEpoch, NodeId, Offset, TopicIdPartition};

use crate::draft::Draft;
use crate::election::decide_partition;
use crate::partition_change::Wish;

#[cfg(test)]
mod tests;

/// How long the election waits for a replica outside the ISR and the ELR.
pub const STRAGGLER_WAIT: Duration = Duration::from_secs(3);
/// How long it waits for a second candidate.
pub const CANDIDATE_WAIT: Duration = Duration::from_secs(30);

/// What the replicas of one partition have answered, while it had no leader in this epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSurvey {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub logs: Vec<LogEnd>,
}

/// Where the log of a replica ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    pub broker: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// The last leader epochs of the log, ascending, each with the offset at which it ends.
    pub epoch_ends: Vec<(LeaderEpoch, Offset)>,
    pub end: Offset,
    /// Whether the replica has been in the ISR under a leader since its broker started.
    pub has_been_in_sync: bool,
}

impl LogEnd {
    /// Of two logs with all committed records, either may lead. Of an intact log and an older copy,
    /// the intact one ranks higher.
    fn rank(&self) -> (Option<LeaderEpoch>, Offset) {
        (self.epoch_ends.last().map(|last| last.0), self.end)
    }

    /// Whether this log has every record of the other.
    fn contains(&self, other: &LogEnd) -> bool {
        let Some((epoch, end)) = other.epoch_ends.last() else {
            return self.end >= other.end;
        };
        (self.epoch_ends.iter()).any(|own| own.0 == *epoch && own.1 >= *end)
    }
}

/// What the active controller knows about the logs.
#[derive(Debug)]
pub(crate) struct Surveys {
    /// The last answers for each partition that still has no leader.
    open: BTreeMap<TopicIdPartition, OpenSurvey>,
    at_activation: Arc<MetadataImage>,
    /// The epoch with which each broker first connected to this controller.
    first_epochs: BTreeMap<NodeId, BrokerEpoch>,
    /// The brokers that have lost records since this controller's activation. True if the broker's
    /// process had served before the loss.
    losses: BTreeMap<NodeId, bool>,
}

#[derive(Debug)]
struct OpenSurvey {
    survey: LogSurvey,
    /// When a candidate first answered.
    since: Option<Instant>,
}

impl Surveys {
    pub fn new(at_activation: Arc<MetadataImage>) -> Surveys {
        Surveys {
            open: BTreeMap::new(),
            at_activation,
            first_epochs: BTreeMap::new(),
            losses: BTreeMap::new(),
        }
    }

    pub fn note_connected(&mut self, broker: NodeId, epoch: BrokerEpoch) {
        self.first_epochs.entry(broker).or_insert(epoch);
    }

    /// The broker has registered with an older copy of its directory, or has reported damage.
    pub fn note_loss(&mut self, image: &MetadataImage, broker: NodeId) {
        let registration = image.broker(broker);
        *self.losses.entry(broker).or_default() |=
            registration.is_some_and(|it| it.served_epoch == Some(it.epoch));
    }

    /// The members of the ISR before an outage that have all that was committed.
    fn complete_after_outage(&self, image: &MetadataImage, id: TopicIdPartition) -> Vec<NodeId> {
        // A broker that served before its loss may have committed records that no other has.
        if self.losses.values().any(|has_served| *has_served) {
            return Vec::new();
        }
        let has_its_data = |broker: &NodeId| {
            let directory_in = |image: &MetadataImage| Some(image.broker(*broker)?.directory);
            directory_in(image) == directory_in(&self.at_activation)
                && !self.losses.contains_key(broker)
        };
        let former_isr = self.isr_before_outage(image, id).iter().copied();
        former_isr.filter(has_its_data).collect()
    }

    /// The ISR at this controller's activation, if no earlier process of a replica has run since.
    /// No leader has then learnt that the ISR shrank while the brokers registered again.
    fn isr_before_outage(&self, image: &MetadataImage, id: TopicIdPartition) -> &[NodeId] {
        let has_run_before = |broker: &NodeId| {
            let epoch_in = |image: &MetadataImage| image.broker(*broker).map(|it| it.epoch);
            let first = self.first_epochs.get(broker).copied();
            first.is_some() && (first == epoch_in(&self.at_activation) || first != epoch_in(image))
        };
        let partition = self.at_activation.partition(id);
        let then_and_now = partition.into_iter().chain(image.partition(id));
        let has_any_run = then_and_now.flat_map(|it| &it.replicas).any(has_run_before);
        let partition = partition.filter(|_| !has_any_run);
        partition.map_or(&[], |partition| &partition.isr)
    }

    /// Keeps the answers. `image` contains the elections that they have led to.
    pub fn note(&mut self, now: Instant, image: &MetadataImage, surveys: Vec<LogSurvey>) {
        for survey in surveys {
            let Some(partition) = unled(image, &survey) else {
                continue;
            };
            let has_candidate = (survey.logs.iter()).any(|log| partition.is_candidate(log.broker));
            let since = has_candidate.then(|| self.since(&survey).unwrap_or(now));
            self.open.insert(survey.id, OpenSurvey { survey, since });
        }
        self.open
            .retain(|_, open| unled(image, &open.survey).is_some());
    }

    fn since(&self, survey: &LogSurvey) -> Option<Instant> {
        let open = self.open.get(&survey.id)?;
        (open.since).filter(|_| open.survey.leader_epoch == survey.leader_epoch)
    }

    /// The replica that an unclean election of this partition should elect, if any has answered.
    pub fn best(&self, image: &MetadataImage, id: TopicIdPartition) -> Option<NodeId> {
        let survey = &self.open.get(&id)?.survey;
        let mut logs = current_logs(image, unled(image, survey)?, survey);
        logs.retain(|log| image.is_eligible(log.broker));
        best_of(image.partition(id)?, &logs)
    }
}

/// Answers [`crate::Request::CompareLogs`].
pub(crate) fn elect(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    now: Instant,
    earlier: &Surveys,
    surveys: &[LogSurvey],
) -> Result<(), ApiError> {
    for survey in surveys {
        let waited = now.since(earlier.since(survey).unwrap_or(now));
        let Some((best, cause)) = choose(draft.image(), earlier, survey, waited) else {
            continue;
        };
        let wish = Wish {
            best: Some(best),
            ..Wish::default()
        };
        if let Some(change) = decide_partition(draft.image(), gone, survey.id, &wish, cause) {
            draft.push(change)?;
        }
    }
    Ok(())
}

fn choose(
    image: &MetadataImage,
    earlier: &Surveys,
    survey: &LogSurvey,
    waited: Duration,
) -> Option<(NodeId, Cause)> {
    let (topic, partition) = (image.topic(survey.id.topic)?, unled(image, survey)?);
    let logs = current_logs(image, partition, survey);
    let candidates = || logs.iter().filter(|log| partition.is_candidate(log.broker));
    if let Some(log) = candidates().find(|it| it.has_been_in_sync && image.is_eligible(it.broker)) {
        return Some((log.broker, Cause::LeaderElection));
    }
    if partition.isr.is_empty() && partition.elr.is_empty() && !topic.config.unclean_leader_election
    {
        let complete = earlier.complete_after_outage(image, survey.id);
        let logs = Vec::from_iter(
            logs.into_iter()
                .filter(|log| complete.contains(&log.broker)),
        );
        let best = best_of(partition, &logs).filter(|_| logs.len() >= complete.len().min(2));
        return Some((best?, Cause::BestLog));
    }
    let registered = partition.replicas.iter();
    let registered = registered.filter(|it| image.broker(**it).is_some()).count();
    let former_isr = earlier.isr_before_outage(image, survey.id);
    let former_members = logs.iter().filter(|log| former_isr.contains(&log.broker));
    let is_enough = match candidates().count() {
        _ if topic.config.unclean_leader_election => true,
        0 => false,
        _ if logs.len() >= registered => true,
        2.. => waited >= STRAGGLER_WAIT,
        1 if former_members.count() >= 2 => waited >= STRAGGLER_WAIT,
        1 => waited >= CANDIDATE_WAIT && logs.len() >= image.min_insync_replicas(topic, partition),
    };
    Some((
        best_of(partition, &logs).filter(|_| is_enough)?,
        Cause::BestLog,
    ))
}

/// The best candidate, or a replica that has all of its records and more. A replica outside the ISR
/// may have records of a later epoch and still lack committed ones. Of equal logs, the first wins.
fn best_of(partition: &PartitionImage, logs: &[&LogEnd]) -> Option<NodeId> {
    let highest = |is_allowed: &dyn Fn(&LogEnd) -> bool| {
        let allowed = logs.iter().copied().filter(|log| is_allowed(log));
        allowed.min_by_key(|log| Reverse(log.rank()))
    };
    let best = match highest(&|log| partition.is_candidate(log.broker)) {
        Some(candidate) => highest(&|log| log.rank() > candidate.rank() && log.contains(candidate))
            .unwrap_or(candidate),
        None => highest(&|_| true)?,
    };
    Some(best.broker)
}

/// The partition, if it has had no leader since the survey.
fn unled<'a>(image: &'a MetadataImage, survey: &LogSurvey) -> Option<&'a PartitionImage> {
    let partition = image.partition(survey.id)?;
    (partition.leader.is_none() && partition.leader_epoch == survey.leader_epoch)
        .then_some(partition)
}

/// The answers of the brokers that have not restarted since, in assignment order.
fn current_logs<'a>(
    image: &MetadataImage,
    partition: &PartitionImage,
    survey: &'a LogSurvey,
) -> Vec<&'a LogEnd> {
    let log_of = |replica: &NodeId| {
        let epoch = image.broker(*replica)?.epoch;
        (survey.logs.iter()).find(|log| log.broker == *replica && log.broker_epoch == epoch)
    };
    partition.replicas.iter().filter_map(log_of).collect()
}
