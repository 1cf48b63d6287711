//! What a seed chooses: the machines, their settings, and its own mix of workloads and faults. Most
//! seeds leave most features out, so that the others meet more often.

use std::fmt::Write as _;
use std::time::Duration;

use ottla_node::config::{NodeConfig, Overrides};

use crate::check::TopicKind;
use crate::faults::Fault;
use crate::world::dice::{self, Delay, percent, pick};
use crate::world::net::Host;
use crate::world::process::Timing;
use crate::world::socket::address;

pub const CLIENT_PORT: u16 = 9092;
pub const INTERNAL_PORT: u16 = 9093;
/// The listener on which users log in.
pub const SASL_PORT: u16 = 9094;
/// The hosts of the clients.
pub const CLIENT_HOSTS: [Host; 3] = [101, 102, 103];
pub const DATA_DIR: &str = "/data";
/// The further log directories of a broker that has several.
pub const LOG_DIRS: [&str; 2] = ["/data/disk-1", "/data/disk-2"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    IdempotentProducer,
    TransactionalProducer,
    UncommittedReader,
    CommittedReader,
    ClassicGroup,
    ConsumerGroup,
    StreamsGroup,
    /// Workers of one share group, with dead letters.
    ShareGroup,
    /// Commits of one group without members, plain ones and in transactions.
    Commits,
    GrpcProducer,
    GrpcReader,
    Reassignments,
    Elections,
    /// Moves replicas between the log directories of the unreliable machine.
    LogDirMoves,
    QuorumChanges,
    /// The cluster begins at the oldest feature level, and is raised to the newest.
    Upgrade,
    /// Nodes crash or go silent by themselves, on top of all other faults.
    Drills,
    /// A second cluster copies the topics, and takes them over.
    Mirror,
    /// Topics keep little on the disks, and the rest in an unreliable object store.
    Tiering,
    /// All topics are tiered. At the end all disks are lost, and the cluster is restored.
    Restore,
    /// With `Restore`: topics are backed up without being tiered.
    Backup,
    /// The store loses and corrupts objects. A clone starts, and a broker gets a copied bucket.
    BucketFaults,
    /// Clients of the schema registry, and a topic that validates.
    Schemas,
    /// A secured cluster, whose users get and lose passwords, ACLs and quotas.
    Access,
    /// Numbered calls of `Publish` and `PublishStream`, repeated at any broker.
    Publisher,
    /// Groups that `Subscribe` to a growing topic. One group copies it with `PublishAtomic`.
    Subscribers,
    /// Producers expire within seconds. Some stay idle for longer, and then write again.
    IdleProducers,
}

/// With the share of the seeds that have it, in percent.
pub const WORKLOADS: [(Workload, u32); 27] = [
    (Workload::IdempotentProducer, 70),
    (Workload::TransactionalProducer, 70),
    (Workload::UncommittedReader, 50),
    (Workload::CommittedReader, 70),
    (Workload::ClassicGroup, 35),
    (Workload::ConsumerGroup, 35),
    (Workload::StreamsGroup, 25),
    (Workload::Commits, 40),
    (Workload::GrpcProducer, 25),
    (Workload::GrpcReader, 25),
    (Workload::Reassignments, 35),
    (Workload::Elections, 35),
    (Workload::LogDirMoves, 25),
    (Workload::QuorumChanges, 15),
    (Workload::Upgrade, 10),
    (Workload::Drills, 20),
    (Workload::Mirror, 15),
    (Workload::Tiering, 25),
    (Workload::Restore, 90),
    (Workload::ShareGroup, 35),
    (Workload::Schemas, 25),
    (Workload::Access, 20),
    (Workload::Backup, 40),
    (Workload::BucketFaults, 50),
    (Workload::Publisher, 25),
    (Workload::Subscribers, 25),
    (Workload::IdleProducers, 25),
];

#[derive(Debug)]
pub struct Plan {
    pub brokers: Vec<Host>,
    /// The first voters.
    pub controllers: Vec<Host>,
    /// A controller that runs, and is no voter at first.
    pub spare_controller: Option<Host>,
    /// The nodes of the mirror's cluster, each with both roles.
    pub mirror_nodes: Vec<Host>,
    /// The only machine that may lose data. One more could lose acknowledged records.
    pub unreliable: Host,
    pub workloads: Vec<Workload>,
    pub topics: Vec<TopicKind>,
    pub faults: Vec<Fault>,
    /// Whether a fault that stays, on slow hardware, follows the others.
    pub checks_liveness: bool,
    /// How long workloads and faults last.
    pub duration_ms: u64,
    /// The longest time between the starts of two faults.
    pub fault_interval_ms: u64,
    /// The longest pause of a client between two operations.
    pub think_ms: u64,
    /// The share of the faults and admin requests, in percent, during which clients do not pause.
    pub bursts: u32,
    /// The most partitions of a topic. With one, all clients of a topic meet.
    pub partitions: i32,
    pub request_timeout_ms: u64,
    pub latency: Delay,
    pub window: usize,
    pub timing: Timing,
    pub settings: Settings,
}

/// The settings of all nodes. Sizes are far below the defaults, so that a run of a minute rolls
/// files, makes checkpoints and snapshots, and reads from disk.
#[derive(Debug)]
pub struct Settings {
    journal_file_bytes: u64,
    checkpoint_bytes: u64,
    tail_cache_bytes: u64,
    erasure_deadline_ms: u64,
    /// Decides how many streams, lanes and compactors there are.
    cores: usize,
    snapshot_entries: u64,
    pub session_timeout_ms: u64,
    pub replica_lag_ms: u64,
    cleanup_interval_ms: u64,
    internal_partitions: u32,
    leader_rebalance_delay_ms: u64,
    pub balances: bool,
    probation_ms: u64,
    tiering: [(&'static str, u64); 8],
    pub segment_bytes: u64,
    pub delete_retention_ms: u64,
    pub producer_expiration_ms: i64,
}

impl Plan {
    pub fn draw() -> Plan {
        let workloads = draw_workloads();
        let (controllers, brokers) = pick(&[
            (1..=3, 1..=3),
            (1..=3, 1..=3),
            (1..=3, 1..=4),
            (1..=3, 1..=4),
            (1..=3, 4..=6),
            (1..=1, 2..=5),
            (1..=5, 3..=5),
        ]);
        let (controllers, brokers): (Vec<Host>, Vec<Host>) =
            (controllers.collect(), brokers.collect());
        let changes_quorum = workloads.contains(&Workload::QuorumChanges);
        let last = brokers[brokers.len() - 1];
        // A quorum of one, or one that is changing, may need every directory that it has.
        let unreliable = dice::range(if changes_quorum || controllers.len() == 1 {
            last..=last
        } else {
            1..=last
        });
        let mut faults = Fault::ALL.to_vec();
        let share = pick(&[10, 25, 50]);
        faults.retain(|_| percent(share));
        faults
            .retain(|it| !(it.loses_data() && changes_quorum && controllers.contains(&unreliable)));
        // The machine that loses data may have the only other copy of the batch.
        if faults.contains(&Fault::CorruptBatch) && dice::percent(50) {
            faults.retain(|fault| !fault.loses_data() && *fault != Fault::FailedSync);
        } else {
            faults.retain(|fault| *fault != Fault::CorruptBatch);
        }
        let first_free = last + 1 + Host::from(changes_quorum);
        let mirror_nodes = 3 * Host::from(workloads.contains(&Workload::Mirror));
        let settings = Settings::draw(&workloads);
        Plan {
            spare_controller: changes_quorum.then_some(last + 1),
            mirror_nodes: (first_free..first_free + mirror_nodes).collect(),
            brokers,
            controllers,
            unreliable,
            topics: draw_topics(&workloads),
            workloads,
            faults,
            duration_ms: dice::range(15_000..45_000),
            fault_interval_ms: pick(&[2_000, 5_000, 10_000]),
            think_ms: pick(&[50, 200, 500]),
            bursts: pick(&[0, 30, 100]),
            partitions: pick(&[1, 3]),
            request_timeout_ms: pick(&[1_000, 3_000, 10_000]),
            latency: Delay {
                usual: pick(&[0, 1, 5]),
                rare: pick(&[5, 50]),
            },
            window: pick(&[4 << 10, 64 << 10, 4 << 20]),
            timing: Timing {
                thread: Delay {
                    usual: pick(&[1, 3, 6]),
                    rare: pick(&[6, 30, 100]),
                },
                slow_threads: pick(&[0, 25, 50]),
                disk: Delay {
                    usual: pick(&[0, 2, 10]),
                    rare: pick(&[10, 100]),
                },
            },
            settings,
            checks_liveness: percent(30),
        }
    }

    pub fn has(&self, workload: Workload) -> bool {
        self.workloads.contains(&workload)
    }

    /// Whether the unreliable machine has several log directories.
    pub fn has_log_dirs(&self) -> bool {
        self.has(Workload::LogDirMoves) || self.faults.contains(&Fault::FailedLogDir)
    }

    /// Whether a fault may take synced data from this machine.
    pub fn may_lose_data(&self, host: Host) -> bool {
        let fails_dir = |it: &Fault| *it == Fault::FailedSync && self.has_log_dirs();
        host == self.unreliable
            && self
                .faults
                .iter()
                .any(|it| it.loses_data() || fails_dir(it))
    }

    /// The partitions of both internal topics.
    pub fn internal_partitions(&self) -> usize {
        2 * self.settings.internal_partitions as usize
    }

    /// Of both clusters.
    pub fn machines(&self) -> Vec<Host> {
        [self.nodes(), self.mirror_nodes.clone()].concat()
    }

    /// Without the mirror's cluster.
    pub fn nodes(&self) -> Vec<Host> {
        let all = self.brokers.iter().chain(&self.spare_controller);
        (1..=all.copied().max().unwrap_or_default()).collect()
    }

    pub fn config(&self, host: Host) -> NodeConfig {
        let is_spare = self.spare_controller == Some(host);
        let is_of_mirror = self.mirror_nodes.contains(&host);
        let (controllers, brokers) = match is_of_mirror {
            true => (&self.mirror_nodes, &self.mirror_nodes),
            false => (&self.controllers, &self.brokers),
        };
        let roles = [
            ("controller", is_spare || controllers.contains(&host)),
            ("broker", brokers.contains(&host)),
        ];
        let roles: Vec<_> = roles.iter().filter(|it| it.1).map(|it| it.0).collect();
        let ip = address(host);
        let mut text = format!(
            "[node]\nid = {host}\nroles = {roles:?}\ndata_dir = {DATA_DIR:?}\n\
             [listen]\nclient = \"{ip}:{CLIENT_PORT}\"\ninternal = \"{ip}:{INTERNAL_PORT}\"\n"
        );
        for id in controllers.iter().copied().chain(is_spare.then_some(host)) {
            let _ = writeln!(
                text,
                "[[controllers]]\nid = {id}\naddress = \"{}:{INTERNAL_PORT}\"",
                address(id)
            );
        }
        let is_secured = self.has(Workload::Access) && self.brokers.contains(&host);
        if is_secured {
            let _ = writeln!(
                text,
                "[[listeners]]\nname = \"SASL\"\nlisten = \"{ip}:{SASL_PORT}\"\nprotocol = \"SASL_PLAINTEXT\"\nsasl_mechanisms = [\"PLAIN\"]"
            );
        }
        let config = NodeConfig::parse("plan".as_ref(), &text, Overrides::default());
        let mut config = config.expect("a valid configuration");
        self.settings.apply(&mut config);
        if self.has(Workload::Access) {
            crate::clients::access::secure_links(&mut config, format!("of-{}", controllers[0]));
        }
        if is_secured {
            crate::clients::access::secure(&mut config);
        }
        config.allows_drills = self.has(Workload::Drills);
        config.tiered_storage = self.has(Workload::Tiering).then(Default::default);
        let setting = match self.has(Workload::Restore) {
            true if self.has(Workload::Backup) => ("remote.backup.enable", "true"),
            true => ("default.remote.storage.enable", "true"),
            false => ("remote.restore.point.max.age.ms", "0"),
        };
        config
            .cluster
            .insert(setting.0.to_owned(), setting.1.to_owned());
        if host == self.unreliable && self.has_log_dirs() {
            let dirs = [DATA_DIR].into_iter().chain(LOG_DIRS);
            config.log.dirs = dirs.map(Into::into).collect();
        }
        if self.has(Workload::Upgrade) && !is_of_mirror {
            config.controller.initial_level = ottla_metadata::LEVEL_OLDEST;
        }
        config
    }
}

fn draw_workloads() -> Vec<Workload> {
    let workloads = WORKLOADS.iter().filter(|(_, share)| percent(*share));
    let mut workloads: Vec<_> = workloads.map(|(workload, _)| *workload).collect();
    // The new cluster starts from the same configuration.
    let others = [Workload::Mirror, Workload::Upgrade, Workload::QuorumChanges];
    let can_restore =
        workloads.contains(&Workload::Tiering) && !others.iter().any(|it| workloads.contains(it));
    workloads.retain(|it| *it != Workload::Restore || can_restore);
    let [tiers, restores] =
        [Workload::Tiering, Workload::Restore].map(|it| workloads.contains(&it));
    workloads.retain(|it| *it != Workload::Backup || restores);
    workloads.retain(|it| *it != Workload::BucketFaults || tiers);
    // These workloads retry for longer than the short expiration, and expect no duplicates.
    let retrying = [
        Workload::Mirror,
        Workload::Publisher,
        Workload::Subscribers,
        Workload::ShareGroup,
    ];
    let may_expire = !retrying.iter().any(|it| workloads.contains(it));
    workloads.retain(|it| *it != Workload::IdleProducers || may_expire);
    workloads
}

fn draw_topics(workloads: &[Workload]) -> Vec<TopicKind> {
    let mut topics = TopicKind::ALL.to_vec();
    let share = pick(&[25, 50]);
    // A seed restores only once, so that restore meets every kind of topic more often.
    let share = if workloads.contains(&Workload::Restore) {
        75
    } else {
        share
    };
    let needs_compaction = workloads.contains(&Workload::IdleProducers);
    topics.retain(|it| percent(share) || needs_compaction && *it == TopicKind::Compacted);
    if topics.iter().all(|it| *it == TopicKind::Recreated) {
        topics.push(pick(&TopicKind::LASTING));
    }
    topics
}

impl Settings {
    fn draw(workloads: &[Workload]) -> Settings {
        let journal_file_bytes = pick(&[16 << 10, 64 << 10, 256 << 10]);
        Settings {
            journal_file_bytes,
            checkpoint_bytes: journal_file_bytes * pick(&[1, 4]),
            tail_cache_bytes: pick(&[0, 8 << 10, 1 << 20]),
            erasure_deadline_ms: pick(&[3_000, 15_000, 3_600_000]),
            cores: pick(&[1, 1, 8, 16]),
            snapshot_entries: pick(&[5, 30, 10_000]),
            session_timeout_ms: pick(&[1_200, 3_000, 6_000]),
            replica_lag_ms: pick(&[500, 2_000, 10_000]),
            cleanup_interval_ms: pick(&[100, 500, 3_000]),
            internal_partitions: pick(&[1, 2, 5]),
            leader_rebalance_delay_ms: pick(&[0, 2_000, 45_000]),
            balances: percent(30),
            probation_ms: pick(&[1_000, 4_000]),
            tiering: [
                ("remote.log.audit.interval.ms", pick(&[2_000, 10_000])),
                ("remote.store.heartbeat.interval.ms", 1_000),
                ("remote.log.object.bytes", pick(&[1 << 10, 16 << 10])),
                ("remote.log.upload.interval.ms", pick(&[0, 3_000])),
                ("remote.restore.point.max.age.ms", pick(&[1_000, 6_000])),
                ("remote.restore.point.retention.ms", pick(&[0, 5_000])),
                ("remote.log.delete.delay.ms", pick(&[0, 2_000])),
                ("remote.log.reader.cache.bytes", pick(&[64 << 10, 1 << 20])),
            ],
            segment_bytes: pick(&[1 << 10, 1 << 10, 4 << 10, 64 << 10]),
            delete_retention_ms: pick(&[0, 1_000, 86_400_000]),
            producer_expiration_ms: match workloads.contains(&Workload::IdleProducers) {
                true => pick(&[1_000, 2_000, 3_000]),
                false => i32::MAX.into(),
            },
        }
    }

    fn apply(&self, config: &mut NodeConfig) {
        let ms = Duration::from_millis;
        config.log.journal_file_bytes = self.journal_file_bytes;
        config.log.checkpoint_bytes = self.checkpoint_bytes;
        config.log.extent_min_bytes = self.journal_file_bytes / 256;
        config.log.tail_cache_bytes = self.tail_cache_bytes;
        config.log.disk_reserve_bytes = 4 * self.journal_file_bytes;
        config.log.erasure_deadline = ms(self.erasure_deadline_ms);
        config.log.scrub_interval = ms(10_000);
        config.log.compaction_memory_bytes = 64 << 10;
        config.controller.log_file_bytes = self.journal_file_bytes;
        config.controller.snapshot_interval_entries = self.snapshot_entries;
        config.controller.session_timeout = ms(self.session_timeout_ms);
        config.log.compaction_bytes_per_second = 16 << 20;
        config.machine.cores = self.cores;
        config.machine.memory_bytes = 1 << 30;
        config.broker.threads = 1;
        config.broker.producer_expiration = ms(self.producer_expiration_ms as u64);
        config.broker.replica_lag_time_max = ms(self.replica_lag_ms);
        config.broker.retention_check_interval = ms(self.cleanup_interval_ms);
        config.broker.compaction_check_interval = ms(self.cleanup_interval_ms);
        self.apply_cluster_settings(config);
    }

    fn apply_cluster_settings(&self, config: &mut NodeConfig) {
        // Nothing that a client still uses expires while a node is away for days.
        let never = i32::MAX.to_string();
        let cluster = [
            ("offsets.retention.minutes", never.clone()),
            ("transactional.id.expiration.ms", never),
            (
                "offsets.topic.num.partitions",
                self.internal_partitions.to_string(),
            ),
            (
                "transaction.state.log.num.partitions",
                self.internal_partitions.to_string(),
            ),
            ("group.consumer.min.heartbeat.interval.ms", "100".to_owned()),
            ("group.consumer.heartbeat.interval.ms", "500".to_owned()),
            ("group.consumer.min.session.timeout.ms", "6000".to_owned()),
            ("group.consumer.session.timeout.ms", "6000".to_owned()),
            (
                "auto.leader.rebalance.delay.ms",
                self.leader_rebalance_delay_ms.to_string(),
            ),
            ("balancer.enable", self.balances.to_string()),
            ("balancer.delay.ms", "2000".to_owned()),
            ("degraded.node.probation.ms", self.probation_ms.to_string()),
        ];
        config
            .cluster
            .extend(cluster.map(|(name, value)| (name.to_owned(), value)));
        let tiering = self
            .tiering
            .map(|(name, value)| (name.to_owned(), value.to_string()));
        config.cluster.extend(tiering);
    }
}
