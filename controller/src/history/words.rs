//! The sentence of an event, for people. All words of the history are chosen here. Pure.
//!
//! A sentence does not name the topic and the partition that the event is about: whoever shows it
//! shows them beside it.

use std::time::Duration;

use ottla_metadata::{Cause, DrillEvent};
use ottla_model::units::show_measured;
use ottla_proto::v1;

use super::access;

/// The most characters of a setting's value that a sentence has.
const VALUE_CHARS_MAX: usize = 80;

/// Whether the cause is something that happened to one broker.
pub fn is_about_a_broker(cause: Cause) -> bool {
    match cause {
        Cause::SessionTimeout
        | Cause::ConnectionClosed
        | Cause::ControlledShutdown
        | Cause::Registration
        | Cause::DirectoryLost
        | Cause::DirectoryOutdated
        | Cause::Degraded
        | Cause::ReplicaDamaged => true,
        Cause::Unknown
        | Cause::Unfenced
        | Cause::IsrShrink
        | Cause::IsrExpand
        | Cause::PreferredLeader
        | Cause::UncleanElection
        | Cause::LeaderElection
        | Cause::BestLog
        | Cause::LeaderLackedRecords
        | Cause::Requested
        | Cause::Reassignment => false,
    }
}

/// The broker that a cause is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Who {
    /// The one that the sentence began with.
    It,
    Broker(i32),
    Unknown,
}

/// What happened, why, and who did it.
pub fn sentence(event: &v1::HistoryEvent) -> String {
    let what = what(event);
    match event.author.as_str() {
        "" => what,
        author => format!("{what}, by {author}"),
    }
}

fn what(event: &v1::HistoryEvent) -> String {
    let cause = Cause::from_name(&event.cause);
    let object = event.object.clone().unwrap_or_default();
    let node = object.node_id.unwrap_or(-1);
    if let Some(after) = &event.partition_after {
        return match &event.partition_before {
            Some(before) => partition_changed(before, after, event.cause_broker_id, cause),
            None => partition_created(after, event.new_partitions),
        };
    }
    if let Some(election) = &event.election {
        return elected(node, election);
    }
    if let Some(setting) = &event.setting {
        return set(event, node, setting);
    }
    match event.record.as_str() {
        "ClusterCreated" => "the cluster was bootstrapped".to_owned(),
        "ControllerRegistered" => format!("controller {node} registered"),
        "TopicCreated" => {
            let partitions = counted(event.new_partitions, "partition");
            format!("the topic was created with {partitions}")
        }
        "TopicDeleted" => "the topic was deleted".to_owned(),
        "BrokerRegistered" => registered(event, node),
        "BrokerUnregistered" => format!("broker {node} was removed from the cluster"),
        "BrokerChanged" => broker_changed(event, node, cause),
        other => other.to_owned(),
    }
}

fn counted(count: i32, thing: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} {thing}{ending}")
}

/// `broker 1`, `brokers 1 and 2`, `brokers 1, 2 and 3`.
fn brokers(ids: &[i32]) -> String {
    match ids {
        [] => "no broker".to_owned(),
        [one] => format!("broker {one}"),
        [first @ .., last] => {
            let first: Vec<_> = first.iter().map(ToString::to_string).collect();
            format!("brokers {} and {last}", first.join(", "))
        }
    }
}

fn partition_created(partition: &v1::PartitionView, together: i32) -> String {
    let on = brokers(&partition.replicas);
    let leader = match partition.leader_id {
        Some(leader) => format!("broker {leader} leads"),
        None => "it has no leader".to_owned(),
    };
    match together {
        0 | 1 => format!("the partition was created on {on}; {leader}"),
        _ => {
            let others = counted(together - 1, "more partition");
            format!("the partition was created on {on}, with {others}; {leader}")
        }
    }
}

fn partition_changed(
    before: &v1::PartitionView,
    after: &v1::PartitionView,
    at_fault: Option<i32>,
    cause: Option<Cause>,
) -> String {
    let without = |all: &[i32], known: &[i32]| {
        let new = all.iter().filter(|id| !known.contains(id)).copied();
        new.collect::<Vec<i32>>()
    };
    let (joined, left) = (
        without(&after.isr, &before.isr),
        without(&before.isr, &after.isr),
    );
    let epoch = after.leader_epoch;
    let what = if before.leader_epoch != epoch {
        match after.leader_id {
            Some(leader) if before.leader_id == Some(leader) => {
                format!("broker {leader} remains leader (leader epoch {epoch})")
            }
            Some(leader) => format!("broker {leader} became leader (leader epoch {epoch})"),
            None => format!("the partition lost its leader (leader epoch {epoch})"),
        }
    } else if !left.is_empty() && !joined.is_empty() {
        let (left, joined) = (brokers(&left), brokers(&joined));
        format!("{joined} joined and {left} left the in-sync replicas")
    } else if !left.is_empty() {
        format!("{} left the in-sync replicas", brokers(&left))
    } else if !joined.is_empty() {
        format!("{} joined the in-sync replicas", brokers(&joined))
    } else if before.replicas != after.replicas {
        format!("the replicas are now on {}", brokers(&after.replicas))
    } else if before.elr != after.elr {
        match after.elr.is_empty() {
            true => "no replica outside the in-sync replicas can lead any more".to_owned(),
            false => format!("{} can lead, although not in sync", brokers(&after.elr)),
        }
    } else {
        "the partition changed".to_owned()
    };
    let why = match (cause, joined.len().max(left.len())) {
        (None, _) => return what,
        (Some(Cause::IsrShrink), 1) => "it fell behind".to_owned(),
        (Some(Cause::IsrShrink), _) => "they fell behind".to_owned(),
        (Some(Cause::IsrExpand), 1) => "it caught up".to_owned(),
        (Some(Cause::IsrExpand), _) => "they caught up".to_owned(),
        (Some(cause), _) => {
            let who = match at_fault {
                Some(id) if before.leader_epoch == epoch && left == [id] => Who::It,
                Some(id) => Who::Broker(id),
                None => Who::Unknown,
            };
            reason(cause, who)
        }
    };
    format!("{what}: {why}")
}

/// A cause with the broker that it is about, if that is known.
fn reason(cause: Cause, who: Who) -> String {
    let (it, its) = match who {
        Who::It => ("it".to_owned(), None),
        Who::Broker(id) => (format!("broker {id}"), Some(id)),
        Who::Unknown => return cause.to_string(),
    };
    let its = |thing: &str| match its {
        Some(id) => format!("the {thing} of broker {id}"),
        None => format!("its {thing}"),
    };
    match cause {
        Cause::SessionTimeout => format!("{it} sent no heartbeat within its session timeout"),
        Cause::ConnectionClosed => format!("{} ended", its("process")),
        Cause::ControlledShutdown => format!("{it} was shutting down"),
        Cause::Registration => format!("{} was replaced by a new one", its("process")),
        Cause::DirectoryLost => format!("{} was replaced", its("data directory")),
        Cause::DirectoryOutdated => {
            format!("{} was replaced by an older copy", its("data directory"))
        }
        Cause::ReplicaDamaged => format!("{it} found its replica corrupt and quarantined it"),
        Cause::Degraded => format!("{} was degraded", its("disk or link")),
        other => other.to_string(),
    }
}

fn broker_changed(event: &v1::HistoryEvent, node: i32, cause: Option<Cause>) -> String {
    let before = event.broker_before.clone().unwrap_or_default();
    let after = event.broker_after.clone().unwrap_or_default();
    let led = match event.partitions_led {
        0 => String::new(),
        count => format!("; it led {}", counted(count, "partition")),
    };
    if !before.in_controlled_shutdown && after.in_controlled_shutdown {
        return format!("broker {node} began to shut down{led}");
    }
    if before.draining != after.draining {
        return match after.draining {
            true => format!("broker {node} was drained: its replicas move to others"),
            false => format!("broker {node} can have replicas again"),
        };
    }
    let why = match cause {
        Some(Cause::Unfenced) | None => "it is ready to serve".to_owned(),
        Some(cause) => reason(cause, Who::It),
    };
    match after.fenced {
        true => format!("broker {node} was fenced: {why}{led}"),
        false => format!("broker {node} was unfenced: {why}"),
    }
}

fn registered(event: &v1::HistoryEvent, node: i32) -> String {
    let after = event.broker_after.clone().unwrap_or_default();
    let version = &after.version;
    match &event.broker_before {
        None => format!("broker {node} joined the cluster (version {version})"),
        Some(before) if before.broker_epoch == after.broker_epoch => {
            format!("broker {node} changed its registration")
        }
        Some(before) if before.version != after.version => format!(
            "a new process of broker {node} registered (version {version}, before {})",
            before.version
        ),
        Some(_) => format!("a new process of broker {node} registered"),
    }
}

fn set(event: &v1::HistoryEvent, node: i32, setting: &v1::SettingChange) -> String {
    let v1::SettingChange {
        name,
        before,
        after,
    } = setting;
    if event.record == "DegradationChanged" {
        return match after {
            Some(reason) => format!("node {node} is degraded, and steps aside: {reason}"),
            None => format!("node {node} is no longer degraded"),
        };
    }
    let (before, after) = (before.as_deref().map(short), after.as_deref().map(short));
    if event.record == "ProducerIdsAllocated" {
        let (from, to) = (before.unwrap_or_default(), after.unwrap_or_default());
        let last = to.parse().map_or(to, |to: i64| (to - 1).to_string());
        return format!("broker {node} got the producer ids {from} to {last}");
    }
    if event.record == "QuorumChanged" {
        return match after {
            Some(endpoint) => format!("controller {node} at {endpoint} was added to the quorum"),
            None => format!("controller {node} was removed from the quorum"),
        };
    }
    if matches!(&*event.record, "DrillChanged" | "BackupChanged")
        || event.record.starts_with("Mirror")
    {
        return format!("{name} {}", after.unwrap_or_default());
    }
    if event.record == "AccessChanged" {
        return access::sentence(name, before, after);
    }
    match (before, after) {
        (Some(before), Some(after)) => format!("{name} was changed from {before} to {after}"),
        (None, Some(after)) => format!("{name} was set to {after}"),
        (Some(before), None) => format!("{name} was returned to its default; it was {before}"),
        (None, None) => format!("{name} was returned to its default"),
    }
}

/// What a drill did.
pub fn drill(event: &DrillEvent) -> String {
    match event {
        DrillEvent::Began => "began".to_owned(),
        DrillEvent::Injected(fault) => format!("injected a fault: {fault}"),
        DrillEvent::Ended => "ended".to_owned(),
        DrillEvent::Expired => "ended: its lease expired".to_owned(),
    }
}

fn short(value: &str) -> String {
    match value.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &value[..end]),
        None => value.to_owned(),
    }
}

fn elected(node: i32, election: &v1::ControllerElection) -> String {
    let time = |ms: i64| show_measured(Duration::from_millis(ms.unsigned_abs()));
    match (election.previous_id, election.without_ms) {
        (Some(previous), Some(ms)) if previous == node => format!(
            "controller {node} became active again: it had not reached a majority of the \
             controllers; none was active for {}",
            time(ms)
        ),
        (Some(previous), Some(ms)) => {
            let why = match election.handed_over {
                true => format!("controller {previous} handed over"),
                false => format!("controller {previous} did not respond any more"),
            };
            let ms = time(ms);
            format!("controller {node} became active: {why}; none was active for {ms}")
        }
        _ => match election.without_ms_max {
            Some(ms) => format!(
                "controller {node} became active; the last change before was {} earlier",
                time(ms)
            ),
            None => format!("controller {node} became active"),
        },
    }
}

#[cfg(test)]
mod tests;
