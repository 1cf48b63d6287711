//! Decides whether a cluster is healthy and describes what is wrong. Pure: a view of the cluster
//! in, a verdict out.

mod certificates;
mod clocks;
mod internal_topics;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_model::config::ClusterConfig;
use ottla_proto::convert::endpoint_text;
use ottla_proto::v1::{CertificateView, ClusterView, DegradedNode, OffsetRangeView, PartitionView};
use serde::Serialize;

use crate::text::counted;

/// How many partitions a finding names before it only counts them.
const NAMED_MAX: usize = 5;

/// Observations that are not in the cluster's own view.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// Registered, unfenced brokers that did not answer when asked.
    pub unreachable_brokers: BTreeSet<i32>,
    /// Brokers at whose address for clients another broker answers, with the id of that broker.
    pub answered_by_others: BTreeMap<i32, i32>,
    /// Partitions whose leader does not lead them yet, as `topic-partition`.
    pub not_led_yet: Vec<String>,
    /// The difference between each broker's clock and this machine's, in milliseconds.
    pub clocks: BTreeMap<i32, i64>,
    /// Brokers that refuse writes because their disks are full.
    pub full_brokers: BTreeSet<i32>,
    /// Brokers with a log directory that is offline.
    pub offline_log_dirs: BTreeSet<i32>,
    /// The segments that each broker has yet to repair.
    pub corrupt_ranges: BTreeMap<i32, Vec<OffsetRangeView>>,
    /// The records of which each broker knows that no replica has them any more.
    pub lost_ranges: BTreeMap<i32, Vec<OffsetRangeView>>,
    /// What is wrong with each broker's tiered storage.
    pub tiered_storage: BTreeMap<i32, Vec<String>>,
    /// The certificates of each broker, and the time of this machine.
    pub certificates: BTreeMap<i32, Vec<CertificateView>>,
    pub now_ms: i64,
    /// The certificates of the nodes that are only controllers.
    pub controller_certificates: BTreeMap<i32, Vec<CertificateView>>,
    /// Nodes whose disk or link is degraded.
    pub degraded_nodes: Vec<DegradedNode>,
    /// Controllers that do not answer the active one.
    pub silent_controllers: BTreeSet<i32>,
    /// Controllers without a vote: they are catching up, or the active one has not admitted them.
    pub voteless_controllers: BTreeSet<i32>,
    /// No controller confirms the leader that the brokers name.
    pub leader_unconfirmed: bool,
    /// The fewest brokers and controllers that a healthy cluster has; 0 if unknown.
    pub expected_brokers: usize,
    pub expected_controllers: usize,
    /// The settings of the cluster; the defaults if they are unknown.
    pub config: ClusterConfig,
}

/// A problem of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub kind: FindingKind,
    /// How many partitions or nodes it affects.
    pub count: usize,
    /// A sentence for people.
    pub text: String,
}

/// The kind of a problem. The names are stable, for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    NoAnswer,
    NoActiveController,
    MissingControllers,
    UnreachableBrokers,
    /// Several brokers have the same address for clients.
    SharedAddress,
    FullBrokers,
    OfflineLogDirs,
    /// A disk hangs, or a disk or link is far slower than those of the other nodes.
    DegradedNode,
    ClockSkew,
    FencedBrokers,
    MissingBrokers,
    /// No replica can become leader without losing data.
    Lost,
    /// Records are gone from all replicas. Their partition is in use.
    LostRecords,
    /// A broker has not repaired a segment yet.
    CorruptSegments,
    Leaderless,
    /// The controllers have chosen a leader, which does not serve clients yet.
    NotLedYet,
    UnderMinIsr,
    UnderReplicated,
    /// An internal topic has fewer replicas than its target. Only a warning.
    LowReplicationFactor,
    /// The object store fails or is too slow. Only a warning: it must not hold up a restart.
    TieredStorage,
    /// A certificate expires within two weeks. Only a warning.
    CertificateExpiry,
}

impl FindingKind {
    /// Whether the problem stays until a person solves it.
    pub fn needs_a_person(self) -> bool {
        matches!(
            self,
            FindingKind::SharedAddress
                | FindingKind::FullBrokers
                | FindingKind::OfflineLogDirs
                | FindingKind::ClockSkew
                | FindingKind::Lost
                | FindingKind::LostRecords
        )
    }

    /// Whether a node is missing or does not serve yet.
    pub fn is_about_absence(self) -> bool {
        matches!(
            self,
            FindingKind::NoAnswer
                | FindingKind::NoActiveController
                | FindingKind::MissingControllers
                | FindingKind::UnreachableBrokers
                | FindingKind::FencedBrokers
                | FindingKind::MissingBrokers
        )
    }
}

/// The state of a cluster, with its problems.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    pub healthy: bool,
    pub findings: Vec<Finding>,
    /// Risks that do not make the cluster unhealthy.
    pub warnings: Vec<Finding>,
    pub cluster_id: String,
    pub active_controller: Option<i32>,
    pub controllers: Vec<i32>,
    /// Brokers that are not fenced. Without an active controller, they must be reachable too.
    pub brokers_up: usize,
    pub brokers: usize,
    pub topics: usize,
    pub partitions: usize,
    pub leaderless: usize,
    pub not_led_yet: usize,
    pub under_replicated: usize,
    pub under_min_isr: usize,
    /// Whether everybody who reaches the cluster may do everything.
    pub open: bool,
}

/// The verdict on a cluster from which no broker answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Unanswered {
    pub healthy: bool,
    pub findings: Vec<Finding>,
}

impl Unanswered {
    pub fn new(reason: &str) -> Unanswered {
        Unanswered {
            healthy: false,
            findings: vec![Finding {
                kind: FindingKind::NoAnswer,
                count: 1,
                text: reason.to_owned(),
            }],
        }
    }
}

/// Judges a cluster. A fenced broker is a finding even if it has no replicas.
pub fn verdict(view: &ClusterView, observed: &Observed) -> Verdict {
    let mut findings = Vec::new();
    node_findings(view, observed, &mut findings);
    findings.extend(records::findings(observed));
    let is_lost = |p: &PartitionView| p.isr.is_empty() && p.elr.is_empty();
    let lost = partitions_where(view, |p| p.leader_id.is_none() && is_lost(p));
    let leaderless = partitions_where(view, |p| p.leader_id.is_none() && !is_lost(p));
    let under_min = partitions_where(view, |p| {
        p.leader_id.is_some() && (p.isr.len() as i64) < i64::from(p.min_insync_replicas)
    });
    let under_replicated = partitions_where(view, PartitionView::is_under_replicated);
    partition_finding(
        &mut findings,
        FindingKind::Lost,
        &lost,
        "no complete replica: every broker that could lead has lost its data, or was \
         unregistered. To continue with the data that is left, set \
         unclean.leader.election.enable=true on the topic. If no replica has records, the \
         partition then begins at offset 0. Otherwise restore or delete the topic. If a broker has \
         set a log aside, `ottla log export` saves its records. The partitions",
    );
    partition_finding(
        &mut findings,
        FindingKind::Leaderless,
        &leaderless,
        "no leader, so reads and writes fail",
    );
    partition_finding(
        &mut findings,
        FindingKind::NotLedYet,
        &observed.not_led_yet,
        match observed.offline_log_dirs.is_empty() {
            true => "a leader that does not serve clients yet",
            false => "a leader that does not serve clients yet, or waits for its log directory",
        },
    );
    partition_finding(
        &mut findings,
        FindingKind::UnderMinIsr,
        &under_min,
        "fewer in-sync replicas than min.insync.replicas, so writes are refused",
    );
    partition_finding(
        &mut findings,
        FindingKind::UnderReplicated,
        &under_replicated,
        "replicas that are not in sync",
    );
    Verdict {
        healthy: findings.is_empty(),
        findings,
        warnings: warnings(view, observed),
        cluster_id: view.cluster_id.clone(),
        active_controller: active_controller(view, observed),
        controllers: view.controllers.iter().map(|c| c.node_id).collect(),
        brokers_up: brokers_up(view, observed),
        brokers: view.brokers.len(),
        topics: view.topics.len(),
        partitions: view.topics.iter().map(|topic| topic.partitions.len()).sum(),
        leaderless: leaderless.len() + lost.len(),
        not_led_yet: observed.not_led_yet.len(),
        under_replicated: under_replicated.len(),
        under_min_isr: under_min.len(),
        open: view.is_open,
    }
}

/// Only an active controller fences a dead broker.
fn brokers_up(view: &ClusterView, observed: &Observed) -> usize {
    let has_controller = active_controller(view, observed).is_some();
    let unfenced = view.brokers.iter().filter(|it| !it.fenced);
    unfenced
        .filter(|it| has_controller || !observed.unreachable_brokers.contains(&it.node_id))
        .count()
}

fn warnings(view: &ClusterView, observed: &Observed) -> Vec<Finding> {
    let mut warnings = internal_topics::warnings(view, &observed.config);
    for (role, by_node) in [
        ("broker", &observed.certificates),
        ("controller", &observed.controller_certificates),
    ] {
        warnings.extend(certificates::warnings(role, by_node, observed.now_ms));
    }
    for (broker, problems) in &observed.tiered_storage {
        warnings.extend(problems.iter().map(|problem| Finding {
            kind: FindingKind::TieredStorage,
            count: 1,
            text: format!("tiered storage on broker {broker}: {problem}"),
        }));
    }
    warnings
}

/// The active controller as the brokers name it, if the controllers confirm it.
fn active_controller(view: &ClusterView, observed: &Observed) -> Option<i32> {
    let active = view.active_controller_id;
    active.filter(|_| !observed.leader_unconfirmed)
}

fn node_findings(view: &ClusterView, observed: &Observed, findings: &mut Vec<Finding>) {
    findings.extend(observed.degraded_nodes.iter().map(|it| Finding {
        kind: FindingKind::DegradedNode,
        count: 1,
        text: format!("node {} is degraded: {}", it.node_id, it.reason),
    }));
    if active_controller(view, observed).is_none() {
        findings.push(Finding {
            kind: FindingKind::NoActiveController,
            count: 1,
            text: "no controller is active, so topics, leaders and brokers cannot change; \
                   secured brokers stop serving after metadata.max.staleness.ms"
                .to_owned(),
        });
    }
    for (ids, state) in [
        (
            &observed.silent_controllers,
            "not answering the active controller",
        ),
        (
            &observed.voteless_controllers,
            "not a voter of the quorum yet",
        ),
    ] {
        let kind = FindingKind::MissingControllers;
        node_finding(findings, kind, ids, "controller", state);
    }
    missing(
        findings,
        FindingKind::MissingControllers,
        observed.expected_controllers,
        view.controllers.len(),
        "controllers",
    );
    broker_findings(view, observed, findings);
}

fn broker_findings(view: &ClusterView, observed: &Observed, findings: &mut Vec<Finding>) {
    let fenced = view.brokers.iter().filter(|broker| broker.fenced);
    let fenced: BTreeSet<i32> = fenced.map(|broker| broker.node_id).collect();
    node_finding(
        findings,
        FindingKind::FencedBrokers,
        &fenced,
        "broker",
        "fenced: gone, or not yet caught up",
    );
    node_finding(
        findings,
        FindingKind::FullBrokers,
        &observed.full_brokers,
        "broker",
        "out of room on its disk: less than log.disk_reserve_bytes is free, so writes are refused \
         until topics are trimmed or deleted, or space is freed otherwise",
    );
    node_finding(
        findings,
        FindingKind::OfflineLogDirs,
        &observed.offline_log_dirs,
        "broker",
        "without one of its log directories: `ottla broker describe` says which is offline, and \
         why; restart the broker when the disk works again. Partitions whose last replica it has \
         wait for that; removing it from log.dirs gives them up for good",
    );
    findings.extend(clocks::findings(&observed.clocks));
    shared_addresses(view, observed, findings);
    let unreachable: BTreeSet<i32> = observed
        .unreachable_brokers
        .difference(&fenced)
        .copied()
        .collect();
    unreachable_brokers(view, &unreachable, findings);
    // There is at least the broker that answered, even if it is not registered yet.
    missing(
        findings,
        FindingKind::MissingBrokers,
        observed.expected_brokers.max(1),
        view.brokers.len(),
        "brokers",
    );
    let answering = view.answered_by;
    if !view.brokers.is_empty() && !view.brokers.iter().any(|b| b.node_id == answering) {
        findings.push(Finding {
            kind: FindingKind::MissingBrokers,
            count: 1,
            text: format!(
                "broker {answering}, which answered, is not registered with the controllers"
            ),
        });
    }
}

/// Brokers that serve, but not at the address that they advertise: clients of a cluster connect to
/// the advertised addresses, whatever address they began with.
fn unreachable_brokers(view: &ClusterView, ids: &BTreeSet<i32>, findings: &mut Vec<Finding>) {
    let brokers = view.brokers.iter().filter(|it| ids.contains(&it.node_id));
    let addresses = brokers.filter_map(|broker| broker.client_endpoint.as_ref().map(endpoint_text));
    let addresses: Vec<_> = addresses.collect();
    let state = format!(
        "not reachable from here at the address given to clients ({}); if the process runs, check advertise.client",
        addresses.join(", ")
    );
    let kind = FindingKind::UnreachableBrokers;
    node_finding(findings, kind, ids, "broker", &state);
}

/// Clients reach one of the brokers that share an address, and none of the others.
fn shared_addresses(view: &ClusterView, observed: &Observed, findings: &mut Vec<Finding>) {
    let mut by_address: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for broker in view.brokers.iter().filter(|broker| !broker.fenced) {
        if let Some(endpoint) = &broker.client_endpoint {
            let brokers = by_address.entry(endpoint_text(endpoint)).or_default();
            brokers.insert(broker.node_id);
            brokers.extend(observed.answered_by_others.get(&broker.node_id));
        }
    }
    by_address.retain(|_, brokers| brokers.len() > 1);
    for (address, brokers) in by_address {
        let text = format!(
            "brokers {} are both reached at {address}, so clients find only one of them; give each \
             its own advertise.client",
            names(&brokers)
        );
        findings.push(Finding {
            kind: FindingKind::SharedAddress,
            count: brokers.len(),
            text,
        });
    }
}

/// A list of node ids for a sentence.
fn names<'a>(ids: impl IntoIterator<Item = &'a i32>) -> String {
    let names: Vec<String> = ids.into_iter().map(i32::to_string).collect();
    names.join(", ")
}

fn missing(
    findings: &mut Vec<Finding>,
    kind: FindingKind,
    expected: usize,
    have: usize,
    what: &str,
) {
    if have < expected {
        findings.push(Finding {
            kind,
            count: expected - have,
            text: format!("{have} of {expected} {what} are known"),
        });
    }
}

fn node_finding(
    findings: &mut Vec<Finding>,
    kind: FindingKind,
    ids: &BTreeSet<i32>,
    what: &str,
    state: &str,
) {
    let text = match ids.len() {
        0 => return,
        1 => format!("{what} {} is {state}", names(ids)),
        _ => format!("{what}s {} are {state}", names(ids)),
    };
    findings.push(Finding {
        kind,
        count: ids.len(),
        text,
    });
}

fn partition_finding(
    findings: &mut Vec<Finding>,
    kind: FindingKind,
    partitions: &[String],
    what: &str,
) {
    if partitions.is_empty() {
        return;
    }
    let count = partitions.len();
    let named = partitions[..count.min(NAMED_MAX)].join(", ");
    let more = match count.saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let (noun, verb) = if count == 1 {
        ("partition", "has")
    } else {
        ("partitions", "have")
    };
    findings.push(Finding {
        kind,
        count,
        text: format!("{count} {noun} {verb} {what}: {named}{more}"),
    });
}

/// The names of the partitions that a condition holds for.
fn partitions_where(view: &ClusterView, holds: impl Fn(&PartitionView) -> bool) -> Vec<String> {
    let named = view.topics.iter().flat_map(|topic| {
        let affected = topic.partitions.iter().filter(|partition| holds(partition));
        affected.map(|partition| format!("{}-{}", topic.name, partition.partition))
    });
    named.collect()
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.healthy { "healthy" } else { "unhealthy" };
        writeln!(f, "{:<20}{state}", "cluster")?;
        for finding in &self.findings {
            writeln!(f, "{:<20}{}", "  because", finding.text)?;
        }
        for warning in &self.warnings {
            writeln!(f, "{:<20}{}", "  warning", warning.text)?;
        }
        let active = match self.active_controller {
            Some(id) => id.to_string(),
            None => "none".to_owned(),
        };
        writeln!(f, "{:<20}{active}", "active controller")?;
        writeln!(
            f,
            "{:<20}{}",
            "controllers",
            crate::text::joined(&self.controllers)
        )?;
        writeln!(
            f,
            "{:<20}{} of {}",
            "brokers up", self.brokers_up, self.brokers
        )?;
        writeln!(
            f,
            "{:<20}{} in {}",
            "partitions",
            self.partitions,
            counted(self.topics, "topic")
        )?;
        writeln!(f, "{:<20}{}", "leaderless", self.leaderless)?;
        writeln!(f, "{:<20}{}", "not led yet", self.not_led_yet)?;
        writeln!(f, "{:<20}{}", "under-replicated", self.under_replicated)?;
        writeln!(f, "{:<20}{}", "under min ISR", self.under_min_isr)?;
        if self.open {
            let text = "unsecured: everybody who reaches a broker may do everything";
            writeln!(f, "{:<20}{text}", "access")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_proto::v1::{BrokerView, ControllerView, TopicView};

    use super::*;

    fn partition(partition: i32, leader: Option<i32>, isr: &[i32]) -> PartitionView {
        PartitionView {
            partition,
            leader_id: leader,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            min_insync_replicas: 2,
            ..PartitionView::default()
        }
    }

    fn view(partitions: Vec<PartitionView>) -> ClusterView {
        let node_ids = [1, 2, 3];
        ClusterView {
            active_controller_id: Some(1),
            answered_by: 1,
            brokers: node_ids
                .map(|node_id| BrokerView {
                    node_id,
                    ..BrokerView::default()
                })
                .to_vec(),
            controllers: node_ids
                .map(|node_id| ControllerView {
                    node_id,
                    internal_endpoint: None,
                })
                .to_vec(),
            topics: vec![TopicView {
                name: "orders".to_owned(),
                partitions,
                ..TopicView::default()
            }],
            ..ClusterView::default()
        }
    }

    fn kinds(verdict: &Verdict) -> Vec<FindingKind> {
        verdict
            .findings
            .iter()
            .map(|finding| finding.kind)
            .collect()
    }

    #[test]
    fn a_full_cluster_is_healthy() {
        let verdict = verdict(
            &view(vec![partition(0, Some(1), &[1, 2, 3])]),
            &Observed::default(),
        );
        assert!(verdict.healthy, "{:?}", verdict.findings);
    }

    #[test]
    fn without_any_answer_a_document_says_so_in_the_same_words() {
        let json = serde_json::to_value(Unanswered::new("no bootstrap address answered")).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "healthy": false,
                "findings": [{
                    "kind": "no_answer",
                    "count": 1,
                    "text": "no bootstrap address answered",
                }],
            })
        );
    }

    #[test]
    fn a_cluster_whose_brokers_are_not_registered_yet_is_not_healthy() {
        let mut cluster = view(Vec::new());
        cluster.answered_by = 9;
        let one = verdict(&cluster, &Observed::default());
        assert_eq!(kinds(&one), [FindingKind::MissingBrokers]);
        assert!(one.to_string().contains("broker 9"), "{one}");
        cluster.brokers.clear();
        let none = verdict(&cluster, &Observed::default());
        assert_eq!(kinds(&none), [FindingKind::MissingBrokers]);
    }

    #[test]
    fn a_controller_that_no_controller_confirms_is_not_active() {
        let observed = Observed {
            leader_unconfirmed: true,
            ..Observed::default()
        };
        let verdict = verdict(&view(vec![partition(0, Some(1), &[1, 2, 3])]), &observed);
        assert_eq!(kinds(&verdict), [FindingKind::NoActiveController]);
        assert_eq!(verdict.active_controller, None);
        assert!(!verdict.healthy);
    }

    #[test]
    fn each_ailment_of_a_partition_is_named_once_with_its_partitions() {
        let view = view(vec![
            partition(0, None, &[3]),
            partition(1, Some(1), &[1]),
            partition(2, Some(1), &[1, 2]),
        ]);
        let verdict = verdict(&view, &Observed::default());
        assert!(!verdict.healthy);
        assert_eq!(
            kinds(&verdict),
            [
                FindingKind::Leaderless,
                FindingKind::UnderMinIsr,
                FindingKind::UnderReplicated
            ]
        );
        assert!(
            verdict.findings[0]
                .text
                .starts_with("1 partition has no leader")
        );
        assert!(
            verdict.findings[2]
                .text
                .ends_with("orders-0, orders-1, orders-2")
        );
    }

    #[test]
    fn a_partition_without_a_whole_copy_says_what_can_be_done() {
        let one = verdict(&view(vec![partition(0, None, &[])]), &Observed::default());
        assert_eq!(
            kinds(&one),
            [FindingKind::Lost, FindingKind::UnderReplicated]
        );
        let text = one.to_string();
        for part in ["orders-0", "lost its data", "unclean.leader"] {
            assert!(text.contains(part), "{text}");
        }
        let in_elr = PartitionView {
            elr: vec![2],
            ..partition(0, None, &[])
        };
        let waiting = verdict(&view(vec![in_elr]), &Observed::default());
        assert_eq!(kinds(&waiting)[0], FindingKind::Leaderless);
    }

    #[test]
    fn many_partitions_are_counted_rather_than_listed() {
        let verdict = verdict(
            &view((0..8).map(|n| partition(n, None, &[])).collect()),
            &Observed::default(),
        );
        assert!(verdict.findings[0].text.ends_with("orders-4 and 3 more"));
    }

    #[test]
    fn nodes_that_are_missing_fenced_or_silent_are_named() {
        let mut view = view(Vec::new());
        view.active_controller_id = None;
        view.brokers[1].fenced = true;
        let observed = Observed {
            unreachable_brokers: [2, 3].into(),
            full_brokers: [1].into(),
            silent_controllers: [3].into(),
            expected_brokers: 4,
            expected_controllers: 3,
            ..Observed::default()
        };
        let verdict = verdict(&view, &observed);
        assert_eq!(
            kinds(&verdict),
            [
                FindingKind::NoActiveController,
                FindingKind::MissingControllers,
                FindingKind::FencedBrokers,
                FindingKind::FullBrokers,
                FindingKind::UnreachableBrokers,
                FindingKind::MissingBrokers,
            ]
        );
        assert_eq!(verdict.brokers_up, 1);
        // Broker 2 is fenced, so it is not reported as unreachable too.
        assert!(
            verdict.findings[4]
                .text
                .starts_with("broker 3 is not reachable")
        );
    }

    #[test]
    fn brokers_that_give_clients_one_address_are_named() {
        let mut view = view(Vec::new());
        let endpoint = |port| ottla_proto::v1::Endpoint {
            host: "b".to_owned(),
            port,
        };
        for (broker, port) in view.brokers.iter_mut().zip([9092, 9094, 9092]) {
            broker.client_endpoint = Some(endpoint(port));
        }
        let shared = verdict(&view, &Observed::default());
        assert_eq!(kinds(&shared), [FindingKind::SharedAddress]);
        let said = "brokers 1, 3 are both reached at b:9092";
        assert!(shared.findings[0].text.starts_with(said), "{shared}");
        // A broker that is gone may have given its address to the one in its place.
        view.brokers[0].fenced = true;
        let replaced = verdict(&view, &Observed::default());
        assert_eq!(kinds(&replaced), [FindingKind::FencedBrokers]);
        // Two names of one address show by who answers.
        let observed = Observed {
            answered_by_others: [(2, 3)].into(),
            ..Observed::default()
        };
        let renamed = verdict(&view, &observed).to_string();
        assert!(
            renamed.contains("brokers 2, 3 are both reached at b:9094"),
            "{renamed}"
        );
    }

    #[test]
    fn a_partition_whose_leader_does_not_serve_it_yet_is_no_healthy_one() {
        let observed = Observed {
            not_led_yet: vec!["orders-0".to_owned()],
            ..Observed::default()
        };
        let verdict = verdict(&view(vec![partition(0, Some(1), &[1, 2, 3])]), &observed);
        assert_eq!(kinds(&verdict), [FindingKind::NotLedYet]);
        assert_eq!((verdict.leaderless, verdict.not_led_yet), (0, 1));
        let said = "1 partition has a leader that does not serve clients yet: orders-0";
        assert_eq!(verdict.findings[0].text, said);
    }

    #[test]
    fn an_internal_topic_below_its_replication_factor_is_a_warning() {
        let growing = PartitionView {
            adding: vec![2, 3],
            min_insync_replicas: 1,
            ..partition(0, Some(1), &[1])
        };
        let mut view = view(vec![growing]);
        assert_eq!(verdict(&view, &Observed::default()).warnings, []);
        view.topics[0].name = "__consumer_offsets".to_owned();
        let low = verdict(&view, &Observed::default());
        assert!(low.healthy);
        let text = "__consumer_offsets has replication factor 1 instead of 3";
        assert!(low.to_string().contains(text), "{low}");
        let observed = Observed {
            config: ClusterConfig::resolve([("offsets.topic.replication.factor", "1")]),
            ..Observed::default()
        };
        assert_eq!(verdict(&view, &observed).warnings, []);
    }
}
