//! What a controller measures, and what is gathered from its state for each scrape. Every
//! controller exports the state of the cluster, because each replays it; only `active` tells them
//! apart.

mod degraded;
mod kafka;

use std::sync::{Arc, Weak};
use std::time::Instant;

use ottla_metadata::{Cause, MetadataImage, MetadataRecord};
use ottla_model::NodeId;
use ottla_shell::metrics::{Counter, Counters, Family, Histogram, Metrics, Sheet};
use tokio::sync::watch;

use crate::feed::Feed;
use crate::quorum::{Quorum, QuorumStatus};

const COMMIT: Family = Family::histogram(
    "ottla_controller_commit_seconds",
    "Time to commit changes of the metadata, as the active controller.",
);
const ELECTION: Family = Family::histogram(
    "ottla_controller_election_seconds",
    "Time for which this controller knew no active one, for each change of the active controller.",
);
const LEADER_CHANGES: Family = Family::counter(
    "ottla_partition_leader_changes_total",
    "New leaders of partitions that this controller decided, by cause.",
    &["cause"],
);
const FENCED_TOTAL: Family = Family::counter(
    "ottla_controller_brokers_fenced_total",
    "Brokers that this controller fenced because they were silent or their process ended.",
    &[],
);
const ACTIVE: Family = Family::gauge(
    "ottla_controller_active",
    "1 if this controller is the active one, else 0.",
    &[],
);
const EPOCH: Family = Family::gauge(
    "ottla_controller_epoch",
    "The epoch of the active controller. It rises with each election.",
    &[],
);
const METADATA_OFFSET: Family = Family::gauge(
    "ottla_controller_metadata_offset",
    "The end of the metadata log, as far as this controller has applied it.",
    &[],
);
const VOTER_LAG: Family = Family::gauge(
    "ottla_controller_voter_lag_entries",
    "Entries of the metadata log that a controller does not have yet. Only the active one knows.",
    &["voter"],
);
const VOTER_SILENCE: Family = Family::gauge(
    "ottla_controller_voter_silence_seconds",
    "Time since the active controller last heard from another one.",
    &["voter"],
);
const ACTIVE_BROKERS: Family = Family::gauge(
    "ottla_cluster_active_brokers",
    "Brokers that may lead partitions.",
    &[],
);
const FENCED_BROKERS: Family = Family::gauge(
    "ottla_cluster_fenced_brokers",
    "Registered brokers that do not serve.",
    &[],
);
const TOPICS: Family = Family::gauge("ottla_cluster_topics", "Topics of the cluster.", &[]);
const PARTITIONS: Family = Family::gauge(
    "ottla_cluster_partitions",
    "Partitions of the cluster.",
    &[],
);
const OFFLINE: Family = Family::gauge(
    "ottla_cluster_offline_partitions",
    "Partitions of the cluster without a leader. They can be neither written nor read.",
    &[],
);
const IMBALANCED: Family = Family::gauge(
    "ottla_cluster_imbalanced_partitions",
    "Partitions of the cluster that another than their preferred replica leads.",
    &[],
);

/// The handles of one controller.
pub struct Measures {
    pub commit: Histogram,
    election: Histogram,
    leader_changes: Counters,
    unclean_elections: Counter,
    fenced: Counter,
}

impl Measures {
    pub fn new(metrics: &Metrics) -> Measures {
        let leader_changes = metrics.counters(&LEADER_CHANGES);
        let unclean = label(Cause::UncleanElection);
        Measures {
            commit: metrics.histogram(&COMMIT),
            election: metrics.histogram(&ELECTION),
            // An alert on its increase needs the zero before the first.
            unclean_elections: leader_changes.with_labels(&[unclean]),
            leader_changes,
            fenced: metrics.counter(&FENCED_TOTAL),
        }
    }

    /// Counts what the active controller has decided with these records.
    pub fn decided(&self, records: &[MetadataRecord]) {
        for record in records {
            match record {
                MetadataRecord::PartitionChanged(change)
                    if change.leader.is_some_and(|to| to.leader().is_some()) =>
                {
                    let cause = label(change.cause);
                    self.leader_changes.with_labels(&[cause]).inc();
                }
                MetadataRecord::BrokerChanged(change)
                    if change.fenced == Some(true)
                        && matches!(
                            change.cause,
                            Cause::SessionTimeout | Cause::ConnectionClosed
                        ) =>
                {
                    self.fenced.inc();
                }
                _ => {}
            }
        }
    }

    /// Measures how long there was no active controller, as long as the quorum is there.
    pub async fn time_elections(&self, mut status: watch::Receiver<QuorumStatus>) {
        let mut election = Election::default();
        loop {
            let now = *status.borrow_and_update();
            if let Some(took) = election.note(now.leader, now.term, Instant::now()) {
                self.election.observe(took);
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The name of a cause in a label.
fn label(cause: Cause) -> &'static str {
    match cause {
        Cause::Unknown => "unknown",
        Cause::SessionTimeout => "session_timeout",
        Cause::ConnectionClosed => "connection_closed",
        Cause::ControlledShutdown => "controlled_shutdown",
        Cause::Registration => "registration",
        Cause::DirectoryLost => "directory_lost",
        Cause::Unfenced => "unfenced",
        Cause::IsrShrink => "isr_shrink",
        Cause::IsrExpand => "isr_expand",
        Cause::PreferredLeader => "preferred_leader",
        Cause::UncleanElection => "unclean_election",
        Cause::LeaderElection => "leader_election",
        Cause::Requested => "requested",
        Cause::Reassignment => "reassignment",
        Cause::ReplicaDamaged => "replica_damaged",
        Cause::DirectoryOutdated => "directory_outdated",
        Cause::Degraded => "degraded",
        Cause::BestLog => "best_log",
        Cause::LeaderLackedRecords => "leader_lacked_records",
    }
}

/// The active controller over time.
#[derive(Debug, Default)]
struct Election {
    /// The last known one, with its epoch.
    last: Option<(NodeId, u64)>,
    vacant_since: Option<Instant>,
}

impl Election {
    /// Returns for how long there was none, if another is active now. The first one that this
    /// controller hears of is not counted.
    fn note(
        &mut self,
        leader: Option<NodeId>,
        epoch: u64,
        now: Instant,
    ) -> Option<std::time::Duration> {
        let Some(leader) = leader else {
            self.vacant_since.get_or_insert(now);
            return None;
        };
        let since = self.vacant_since.take().unwrap_or(now);
        let before = self.last.replace((leader, epoch))?;
        (before != (leader, epoch)).then(|| now - since)
    }
}

/// The parts of a controller from which gauges are gathered.
struct State {
    quorum: Weak<Quorum>,
    feed: Weak<Feed>,
    measures: Arc<Measures>,
}

/// Registers the gauges of a controller, which live as long as its quorum does.
pub fn register(
    metrics: &Metrics,
    quorum: &Arc<Quorum>,
    feed: &Arc<Feed>,
    measures: &Arc<Measures>,
) {
    let state = || State {
        quorum: Arc::downgrade(quorum),
        feed: Arc::downgrade(feed),
        measures: Arc::clone(measures),
    };
    let (own, for_kafka) = (state(), state());
    metrics.gather(move |sheet| own.gather(sheet));
    let for_degraded = state();
    metrics.gather(move |sheet| for_degraded.gather_degraded(sheet));
    let rates = kafka::Rates::default();
    metrics.gather_kafka(move |sheet| for_kafka.gather_kafka(&rates, sheet));
}

/// The state of the cluster in numbers.
#[derive(Debug, Clone, Copy, Default)]
struct Cluster {
    active_brokers: usize,
    fenced_brokers: usize,
    topics: usize,
    partitions: usize,
    offline: usize,
    imbalanced: usize,
}

impl Cluster {
    fn of(image: &MetadataImage) -> Cluster {
        let fenced = image.brokers.values().filter(|broker| broker.fenced);
        let fenced_brokers = fenced.count();
        let partitions = image.topics.iter().map(|topic| topic.partition_count());
        Cluster {
            active_brokers: image.brokers.len() - fenced_brokers,
            fenced_brokers,
            topics: image.topics.len(),
            partitions: partitions.sum(),
            offline: image.leaderless_partitions().count(),
            imbalanced: image.imbalanced_partitions().count(),
        }
    }
}

impl State {
    fn parts(&self) -> Option<(Arc<Quorum>, Arc<MetadataImage>)> {
        Some((self.quorum.upgrade()?, self.feed.upgrade()?.current().image))
    }

    fn gather(&self, sheet: &mut Sheet) {
        let Some((quorum, image)) = self.parts() else {
            return;
        };
        let status = *quorum.status().borrow();
        let cluster = Cluster::of(&image);
        let number = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        for (family, value) in [
            (&ACTIVE, i64::from(status.is_leader)),
            (&EPOCH, i64::try_from(status.term).unwrap_or(i64::MAX)),
            (&METADATA_OFFSET, image.offset.0),
            (&ACTIVE_BROKERS, number(cluster.active_brokers)),
            (&FENCED_BROKERS, number(cluster.fenced_brokers)),
            (&TOPICS, number(cluster.topics)),
            (&PARTITIONS, number(cluster.partitions)),
            (&OFFLINE, number(cluster.offline)),
            (&IMBALANCED, number(cluster.imbalanced)),
        ] {
            sheet.open(family).put(&[], value);
        }
        let voters = quorum.view().voters;
        let lags = sheet.open(&VOTER_LAG);
        for voter in &voters {
            if let Some(lag) = voter.lag {
                lags.put(&[&voter.node_id], lag);
            }
        }
        let silence = sheet.open(&VOTER_SILENCE);
        for voter in &voters {
            if let Some(millis) = voter.last_contact_ms {
                silence.put(&[&voter.node_id], millis as f64 / 1e3);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_metadata::{LeaderChange, PartitionChanged};
    use ottla_model::{PartitionIndex, TopicId, TopicIdPartition};

    use super::*;

    #[test]
    fn an_election_lasts_from_the_loss_of_one_controller_to_the_next() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let (one, two) = (Some(NodeId(1)), Some(NodeId(2)));
        let mut election = Election::default();
        assert_eq!(election.note(None, 0, start), None);
        assert_eq!(election.note(one, 1, start + second), None);
        assert_eq!(election.note(None, 1, start + 2 * second), None);
        assert_eq!(election.note(None, 2, start + 3 * second), None);
        let took = election.note(two, 2, start + 5 * second);
        assert_eq!(took, Some(3 * second));
        // The same one after a moment of doubt.
        assert_eq!(election.note(None, 2, start + 6 * second), None);
        assert_eq!(election.note(two, 2, start + 7 * second), None);
        // One that handed over.
        let took = election.note(one, 3, start + 8 * second);
        assert_eq!(took, Some(Duration::ZERO));
    }

    #[test]
    fn leaders_are_counted_by_cause() {
        let metrics = Metrics::new();
        let measures = Measures::new(&metrics);
        let id = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(0));
        let record = |cause, leader| {
            let mut change = PartitionChanged::new(id, cause);
            change.leader = leader;
            MetadataRecord::from(change)
        };
        measures.decided(&[
            record(Cause::SessionTimeout, Some(LeaderChange::To(NodeId(1)))),
            record(Cause::SessionTimeout, Some(LeaderChange::None)),
            record(Cause::IsrShrink, None),
        ]);
        let text = metrics.text();
        let count = |cause| format!("_leader_changes_total{{cause=\"{cause}\"}}");
        assert!(text.contains(&format!("{} 1\n", count("session_timeout"))));
        assert!(text.contains(&format!("{} 0\n", count("unclean_election"))));
        assert!(!text.contains(&count("isr_shrink")));
    }
}
