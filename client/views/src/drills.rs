//! What a drill measured and found: the rounds, in each of which something failed, and the audit of
//! the records.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What a drill does to the cluster. The victim is the broker that leads the most partitions,
/// unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// Kills the active controller.
    Controller,
    /// Kills a broker.
    Broker,
    /// Stops a broker's process for longer than its session lasts.
    Pause,
    /// Cuts a broker off from the other nodes, but not from its clients.
    Isolate,
    /// Has a broker's disk count as full.
    FullDisk,
    /// Restarts all nodes in order, one after the other.
    Rolling,
    /// Kills all nodes at once.
    AllNodes,
    /// Crashes all nodes of a rack at once.
    Rack,
    /// Delays each sync of a broker's node.
    SlowDisk,
    /// Lets no sync of a broker's node return.
    HungDisk,
    /// Delays what other nodes send to a broker's node.
    SlowLink,
}

impl Target {
    pub const ALL: [Target; 11] = [
        Target::Controller,
        Target::Broker,
        Target::Pause,
        Target::Isolate,
        Target::FullDisk,
        Target::Rolling,
        Target::AllNodes,
        Target::Rack,
        Target::SlowDisk,
        Target::HungDisk,
        Target::SlowLink,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Target::Controller => "controller",
            Target::Broker => "broker",
            Target::Pause => "pause",
            Target::Isolate => "isolate",
            Target::FullDisk => "full-disk",
            Target::Rolling => "rolling",
            Target::AllNodes => "all-nodes",
            Target::Rack => "rack",
            Target::SlowDisk => "slow-disk",
            Target::HungDisk => "hung-disk",
            Target::SlowLink => "slow-link",
        }
    }

    /// Whether one node is killed in each round.
    pub fn kills_one(self) -> bool {
        matches!(self, Target::Controller | Target::Broker)
    }

    /// Whether the victim is found degraded, and steps aside.
    pub fn degrades(self) -> bool {
        matches!(self, Target::SlowDisk | Target::HungDisk | Target::SlowLink)
    }

    /// Whether the fault lasts for a set time, in which the victim runs and others replace it.
    pub fn has_duration(self) -> bool {
        self.degrades() || matches!(self, Target::Pause | Target::Isolate)
    }

    /// Whether other nodes take over from the victim.
    pub fn has_successor(self) -> bool {
        self.kills_one() || self.has_duration() || self == Target::Rack
    }

    /// Whether it works on a running cluster of `ottla dev`, whose nodes have no racks, reach
    /// each other directly, and inflict no faults on themselves.
    pub fn works_on_running(self) -> bool {
        !matches!(self, Target::Isolate | Target::Rack) && !self.degrades()
    }
}

/// A round. Times count from the beginning of the failure, except the pauses; with a full disk,
/// from when there was space again. What has not happened yet is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    pub round: u32,
    /// The node that failed; absent if several did.
    pub victim: Option<i32>,
    /// The nodes that failed; empty if all did.
    #[serde(default)]
    pub victims: Vec<i32>,
    /// When the failure began, in milliseconds since 1970.
    #[serde(default)]
    pub began_ms: Option<i64>,
    /// How many of the drill's partitions it led.
    pub affected_partitions: usize,
    /// Until a surviving broker knew that the victim was gone.
    #[serde(rename = "detected_ms", with = "milliseconds", default)]
    pub detected: Option<Duration>,
    /// Until a surviving broker knew the new active controller, or all new leaders.
    #[serde(rename = "elected_ms", with = "milliseconds", default)]
    pub elected: Option<Duration>,
    /// Until each affected partition had acknowledged a record sent after the kill; absent if
    /// none was affected.
    #[serde(rename = "first_acknowledged_ms", with = "milliseconds", default)]
    pub first_acknowledged: Option<Duration>,
    /// The longest time between two acknowledgements in a partition.
    #[serde(rename = "write_pause_ms", with = "milliseconds", default)]
    pub write_pause: Option<Duration>,
    /// The longest time between two records that a reader got from a partition.
    #[serde(rename = "read_pause_ms", with = "milliseconds", default)]
    pub read_pause: Option<Duration>,
    /// Until every replica was in sync again, the victim restarted.
    #[serde(rename = "healthy_ms", with = "milliseconds", default)]
    pub healthy: Option<Duration>,
    /// How long the failure lasted, if the drill ended it: a pause, a cut, a full disk.
    #[serde(rename = "fault_ms", with = "milliseconds", default)]
    pub fault: Option<Duration>,
    /// How many errors the writers and the reader got. They retry, as clients do by default.
    #[serde(default)]
    pub errors: u64,
    /// What the victim answered to writers that kept to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direct_writes: Option<DirectWrites>,
}

/// The answers of one broker to writers that send every record once, and to no other broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DirectWrites {
    pub acknowledged: u64,
    /// How often it refused a record, by the name of the error.
    pub refused: BTreeMap<String, u64>,
}

impl DirectWrites {
    /// Adds the answers of another round.
    pub fn add(&mut self, other: &DirectWrites) {
        self.acknowledged += other.acknowledged;
        for (error, count) in &other.refused {
            *self.refused.entry(error.clone()).or_default() += count;
        }
    }
}

impl Round {
    /// The time an objective is about: until writes went on, or, where no partition lost its
    /// leader, until the new controller was active. Where no node takes over, the longest pause.
    pub fn objective(&self) -> Option<Duration> {
        match self.affected_partitions {
            0 => self.elected.or(self.write_pause),
            _ => self.first_acknowledged,
        }
    }
}

/// What the audit found: whether every acknowledged record is stored once and in order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditReport {
    pub sent: u64,
    pub acknowledged: u64,
    pub read: u64,
    /// Acknowledged, and not in the log.
    pub lost: u64,
    /// In the log more than once.
    pub duplicated: u64,
    /// Behind a record that was sent after it.
    pub reordered: u64,
    /// Stored at another offset than the acknowledged one.
    pub misplaced: u64,
    /// In the log although it was never sent, or was definitely refused.
    pub unexpected: u64,
    /// Offsets at which the reader during the drill got another record than the final read.
    pub changed: u64,
    /// Descriptions of the first violations.
    pub examples: Vec<String>,
}

impl AuditReport {
    /// Adds what the audit of other writers found.
    pub fn add(&mut self, other: AuditReport) {
        self.sent += other.sent;
        self.acknowledged += other.acknowledged;
        self.read += other.read;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.misplaced += other.misplaced;
        self.unexpected += other.unexpected;
        self.changed += other.changed;
        self.examples.extend(other.examples);
    }

    /// Whether there is no violation.
    pub fn is_clean(&self) -> bool {
        self.violations().iter().all(|(_, count)| *count == 0)
    }

    /// Each kind of violation and how often it was found.
    pub fn violations(&self) -> [(&'static str, u64); 6] {
        [
            ("lost", self.lost),
            ("duplicated", self.duplicated),
            ("out of order", self.reordered),
            ("misplaced", self.misplaced),
            ("unexpected", self.unexpected),
            ("changed", self.changed),
        ]
    }
}

/// How far a drill is, or how it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Nodes fail.
    Running,
    /// All records are read back.
    Auditing,
    /// The audit found no violation, and the objective was met.
    Passed,
    /// The audit found a violation, the objective was not met, clients got errors that they must
    /// not get, or the drill could not go on.
    Failed,
    /// The drill's process ended without a result.
    Interrupted,
}

impl State {
    pub fn is_over(self) -> bool {
        !matches!(self, State::Running | State::Auditing)
    }
}

/// A drill, as far as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Drill {
    /// Later drills of a cluster have higher numbers.
    pub id: u64,
    pub target: Target,
    /// How many rounds it has.
    pub times: u32,
    pub started_ms: i64,
    pub state: State,
    /// The topic of its records. It is deleted unless the audit finds a violation.
    pub topic: Option<String>,
    pub rounds: Vec<Round>,
    pub audit: Option<AuditReport>,
    /// Records that the producer gave up; they were never acknowledged.
    pub given_up: u64,
    /// The most that [`Round::objective`] may be.
    pub slo_ms: Option<u64>,
    /// Why the drill could not go on.
    pub error: Option<String>,
}

/// A duration in milliseconds, with three decimals.
pub fn to_milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

mod milliseconds {
    use super::*;

    pub fn serialize<S: Serializer>(
        duration: &Option<Duration>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        duration.map(to_milliseconds).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Duration>, D::Error> {
        let milliseconds = Option::<f64>::deserialize(deserializer)?;
        // What is no duration counts as absent.
        Ok(milliseconds.and_then(|it| Duration::try_from_secs_f64(it / 1e3).ok()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_is_written_in_milliseconds_and_read_back() {
        let round = Round {
            round: 1,
            victim: Some(2),
            elected: Some(Duration::from_micros(6_512)),
            ..Round::default()
        };
        let json = serde_json::to_value(&round).unwrap();
        assert_eq!(json["elected_ms"], 6.512);
        assert_eq!(json["victim"], 2);
        assert!(json["healthy_ms"].is_null());
        assert_eq!(serde_json::from_value::<Round>(json).unwrap(), round);
        // Later versions may add and leave out fields.
        let other = r#"{"round":1,"victim":2,"affected_partitions":0,"elected_ms":6.512,"new":1}"#;
        assert_eq!(serde_json::from_str::<Round>(other).unwrap(), round);
    }

    #[test]
    fn a_target_is_stored_by_the_name_of_its_command() {
        for target in Target::ALL {
            assert_eq!(serde_json::to_value(target).unwrap(), target.name());
        }
    }

    #[test]
    fn the_objective_is_about_writes_unless_none_were_interrupted() {
        let ms = |it| Some(Duration::from_millis(it));
        let mut round = Round {
            elected: ms(100),
            ..Round::default()
        };
        assert_eq!(round.objective(), ms(100));
        round.affected_partitions = 4;
        assert_eq!(round.objective(), None, "writes are still interrupted");
        round.first_acknowledged = ms(150);
        assert_eq!(round.objective(), ms(150));
        let rolling = Round {
            write_pause: ms(20),
            ..Round::default()
        };
        assert_eq!(rolling.objective(), ms(20), "nobody was elected");
    }
}
