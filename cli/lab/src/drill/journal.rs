//! The journals of a cluster's drills: a file for each below `drills` in the cluster's directory,
//! with a line of JSON for each event. So every broker can show a drill that kills brokers, and
//! earlier drills, too.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use ottla_node::directory::holder;
use ottla_views::clock::now_ms;
use ottla_views::drills::{AuditReport, Drill, Round, State, Target};
use ottla_views::text::error_line;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::Report;
use crate::dev::{drills_home, try_lock};
use crate::error::usage;

/// How many drills of a cluster are kept.
const KEPT_MAX: usize = 50;
/// How many events may wait to be written.
const WAITING_MAX: usize = 64;
/// Who asks whether a drill runs holds the lock for a moment, too.
const LOCK_PATIENCE: Duration = Duration::from_millis(500);
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// A line of a journal. Names and fields are only added; readers skip lines that they do not know.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Entry {
    /// The first line.
    Started {
        target: Target,
        times: u32,
        #[serde(default)]
        slo_ms: Option<u64>,
        started_ms: i64,
        process: u32,
    },
    /// Records are written to this topic.
    Writing {
        topic: String,
    },
    /// A round as far as it is; replaces earlier lines of the same round.
    Round(Round),
    /// All records are read back.
    Auditing {},
    Finished {
        passed: bool,
        audit: AuditReport,
        given_up: u64,
    },
    Failed {
        error: String,
    },
}

/// The journal of the drill that this process runs. Keeps other drills away from the cluster.
pub struct Journal {
    /// A thread writes, so that a slow disk does not distort measurements.
    entries: SyncSender<Entry>,
    writer: JoinHandle<()>,
    last: Option<Round>,
    _lock: File,
}

impl Journal {
    /// Begins a journal in the directory of a cluster.
    pub async fn begin(
        cluster: &Path,
        target: Target,
        times: u32,
        slo: Option<Duration>,
    ) -> anyhow::Result<Journal> {
        let home = drills_home(cluster);
        let shown = home.display();
        fs::create_dir_all(&home).with_context(|| format!("cannot create {shown}"))?;
        let lock = take(cluster).await?;
        let before = numbers(&home).with_context(|| format!("cannot read {shown}"))?;
        let surplus = (before.len() + 1).saturating_sub(KEPT_MAX);
        for id in &before[..surplus] {
            let _ = fs::remove_file(file(&home, *id));
        }
        let path = file(&home, before.last().map_or(1, |last| last + 1));
        let file = File::create_new(&path);
        let mut file = file.with_context(|| format!("cannot create {}", path.display()))?;
        let started = Entry::Started {
            target,
            times,
            slo_ms: slo.map(|slo| u64::try_from(slo.as_millis()).unwrap_or(u64::MAX)),
            started_ms: now_ms(),
            process: std::process::id(),
        };
        write(&mut file, &started).with_context(|| format!("cannot write {}", path.display()))?;
        let (entries, written) = sync_channel(WAITING_MAX);
        Ok(Journal {
            entries,
            writer: std::thread::spawn(move || write_all(file, &path, &written)),
            last: None,
            _lock: lock,
        })
    }

    pub fn writing(&self, topic: &str) {
        self.note(Some(Entry::Writing {
            topic: topic.to_owned(),
        }));
    }

    /// Notes how far a round is, if that is news.
    pub fn round(&mut self, round: Option<Round>) {
        if round.is_some() && round != self.last {
            self.last.clone_from(&round);
            self.note(round.map(Entry::Round));
        }
    }

    pub fn auditing(&self) {
        self.note(Some(Entry::Auditing {}));
    }

    /// Notes the result, and releases the cluster.
    pub fn end(self, result: &anyhow::Result<Report>) {
        let last = match result {
            Ok(report) => Entry::Finished {
                passed: report.passed(),
                audit: report.audit.clone(),
                given_up: report.given_up,
            },
            Err(error) => Entry::Failed {
                error: error_line(error.as_ref()),
            },
        };
        // The writer ends once the channel is closed and empty.
        let _ = self.entries.send(last);
        drop(self.entries);
        let _ = self.writer.join();
    }

    /// On a disk that does not keep up, news is left out. The drill goes on.
    fn note(&self, entry: Option<Entry>) {
        if let Some(entry) = entry {
            let _ = self.entries.try_send(entry);
        }
    }
}

async fn take(cluster: &Path) -> anyhow::Result<File> {
    let home = drills_home(cluster);
    let deadline = Instant::now() + LOCK_PATIENCE;
    loop {
        if let Some(lock) = try_lock(&home)? {
            return Ok(lock);
        }
        if Instant::now() >= deadline {
            let process = holder(&home).map_or_else(String::new, |pid| format!(" (process {pid})"));
            return Err(usage(format_args!(
                "another drill runs on the cluster in {}{process}; wait until it has ended",
                cluster.display()
            )));
        }
        sleep(LOCK_RETRY).await;
    }
}

fn write(file: &mut File, entry: &Entry) -> io::Result<()> {
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    file.write_all(&line)
}

fn write_all(mut file: File, path: &Path, entries: &Receiver<Entry>) {
    for entry in entries {
        if let Err(error) = write(&mut file, &entry) {
            tracing::warn!(%error, path = %path.display(), "the drill's journal is incomplete");
            return;
        }
    }
}

fn file(home: &Path, id: u64) -> PathBuf {
    home.join(format!("{id}.jsonl"))
}

/// The numbers of the drills in a directory, in ascending order.
fn numbers(home: &Path) -> io::Result<Vec<u64>> {
    let entries = match fs::read_dir(home) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let number = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        name.strip_suffix(".jsonl")?.parse().ok()
    };
    let mut numbers: Vec<u64> = entries.flatten().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The drills of a cluster, the latest first.
pub fn drills(cluster: &Path) -> io::Result<Vec<Drill>> {
    let home = drills_home(cluster);
    let numbers = numbers(&home)?;
    let drills = numbers.into_iter().rev().filter_map(|id| {
        let read = || replay(id, &fs::read_to_string(file(&home, id)).ok()?);
        let (drill, process) = read()?;
        if drill.state.is_over() || holder(&home) == Some(process) {
            return Some(drill);
        }
        // It may have ended after it was read. The result is written before the lock is released.
        let (mut drill, _) = read()?;
        if !drill.state.is_over() {
            drill.state = State::Interrupted;
        }
        Some(drill)
    });
    Ok(drills.collect())
}

/// The topics of drills that ended before their audit, so that nobody needs them.
pub fn abandoned_topics(cluster: &Path) -> Vec<String> {
    let drills = drills(cluster).unwrap_or_default().into_iter();
    let abandoned = drills.filter(|drill| drill.state.is_over() && drill.audit.is_none());
    abandoned.filter_map(|drill| drill.topic).collect()
}

/// The number of the latest drill, if this process runs it.
pub fn begun_by(cluster: &Path, process: u32) -> Option<u64> {
    let home = drills_home(cluster);
    let latest = *numbers(&home).ok()?.last()?;
    let (_, by) = replay(latest, &fs::read_to_string(file(&home, latest)).ok()?)?;
    (by == process).then_some(latest)
}

/// The drill that a journal describes, and the process that runs it.
fn replay(id: u64, text: &str) -> Option<(Drill, u32)> {
    let mut entries = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let Some(Entry::Started {
        target,
        times,
        slo_ms,
        started_ms,
        process,
    }) = entries.next()
    else {
        return None;
    };
    let mut drill = Drill {
        id,
        target,
        times,
        started_ms,
        state: State::Running,
        topic: None,
        rounds: Vec::new(),
        audit: None,
        given_up: 0,
        slo_ms,
        error: None,
    };
    for entry in entries {
        apply(&mut drill, entry);
    }
    Some((drill, process))
}

fn apply(drill: &mut Drill, entry: Entry) {
    match entry {
        Entry::Started { .. } => {}
        Entry::Writing { topic } => drill.topic = Some(topic),
        Entry::Round(round) => {
            drill.rounds.pop_if(|last| last.round == round.round);
            drill.rounds.push(round);
        }
        Entry::Auditing {} => drill.state = State::Auditing,
        Entry::Finished {
            passed,
            audit,
            given_up,
        } => {
            drill.state = if passed { State::Passed } else { State::Failed };
            drill.audit = Some(audit);
            drill.given_up = given_up;
        }
        Entry::Failed { error } => {
            drill.state = State::Failed;
            drill.error = Some(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn begin(cluster: &Path) -> anyhow::Result<Journal> {
        Journal::begin(cluster, Target::Broker, 2, None).await
    }

    fn round(number: u32, detected_ms: Option<u64>) -> Round {
        Round {
            round: number,
            victim: Some(3),
            affected_partitions: 4,
            detected: detected_ms.map(Duration::from_millis),
            ..Round::default()
        }
    }

    fn report(audit: AuditReport) -> anyhow::Result<Report> {
        Ok(Report::new(Target::Broker, Vec::new(), audit, 0, None))
    }

    #[tokio::test]
    async fn a_drill_is_shown_while_it_runs_and_after_it() {
        let cluster = tempfile::tempdir().unwrap();
        assert_eq!(drills(cluster.path()).unwrap(), []);
        let mut journal = begin(cluster.path()).await.unwrap();
        let latest = || drills(cluster.path()).unwrap().remove(0);
        assert_eq!(
            (latest().id, latest().state, latest().times),
            (1, State::Running, 2)
        );
        journal.writing("t");
        for progress in [round(1, None), round(1, Some(3)), round(2, None)] {
            journal.round(Some(progress));
        }
        journal.auditing();
        let audit = AuditReport {
            acknowledged: 7,
            ..AuditReport::default()
        };
        journal.end(&report(audit.clone()));
        let drill = latest();
        assert_eq!((drill.state, drill.audit), (State::Passed, Some(audit)));
        assert_eq!(drill.rounds, [round(1, Some(3)), round(2, None)]);
        assert_eq!(drill.topic.as_deref(), Some("t"));
        assert!(abandoned_topics(cluster.path()).is_empty());
    }

    #[tokio::test]
    async fn one_drill_runs_at_a_time_and_one_without_a_result_was_interrupted() {
        let cluster = tempfile::tempdir().unwrap();
        let journal = begin(cluster.path()).await.unwrap();
        let refused = begin(cluster.path()).await.err().unwrap().to_string();
        assert!(refused.contains("another drill runs"), "{refused}");
        drop(journal);
        assert_eq!(drills(cluster.path()).unwrap()[0].state, State::Interrupted);
        let failed = begin(cluster.path()).await.unwrap();
        failed.writing("t");
        failed.end(&Err(anyhow::anyhow!("no leader")));
        let both = drills(cluster.path()).unwrap();
        assert_eq!(both[0].error.as_deref(), Some("no leader"));
        assert_eq!((both[0].id, both[1].id), (2, 1));
        assert_eq!(abandoned_topics(cluster.path()), ["t"]);
    }

    #[tokio::test]
    async fn the_oldest_drills_are_forgotten() {
        let cluster = tempfile::tempdir().unwrap();
        for _ in 0..=KEPT_MAX {
            let journal = begin(cluster.path()).await.unwrap();
            journal.end(&report(AuditReport::default()));
        }
        let kept = drills(cluster.path()).unwrap();
        assert_eq!(kept.len(), KEPT_MAX);
        assert_eq!(kept[0].id, KEPT_MAX as u64 + 1);
    }

    #[test]
    fn lines_of_later_versions_and_half_a_line_are_skipped() {
        let text = concat!(
            r#"{"started":{"target":"controller","times":1,"started_ms":5,"process":9,"new":1}}"#,
            "\n",
            r#"{"paused":{}}"#,
            "\n",
            r#"{"round":{"round":1,"victim":2,"affected_partitions":0,"elected_ms":8.5}}"#,
            "\n",
            r#"{"finis"#,
        );
        let (drill, process) = replay(4, text).unwrap();
        assert_eq!((drill.state, process), (State::Running, 9));
        assert_eq!(drill.rounds[0].elected, Some(Duration::from_micros(8_500)));
        assert_eq!(replay(4, r#"{"auditing":{}}"#), None);
    }
}
