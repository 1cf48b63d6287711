//! Reads the partitions of a topic until an end is reached or an error occurs.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{ConsumeError, ConsumedRecord, Consumer, StartPosition};
use ottla_model::{Offset, PartitionIndex};
use ottla_views::position::{Position, Span};
use tokio::time::Instant;

use super::lookup::Round;
use super::printer::Printer;
use super::search::{Followed, Searches};
use super::unreadable::Unreadable;
use super::{REQUEST_TIMEOUT, Wanted};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, counted};

/// The time limit of one poll if there is no shorter one.
const POLL_TIMEOUT: Duration = Duration::from_millis(250);

/// The state of a running command.
pub struct Reading {
    pub wanted: Wanted,
    pub consumer: Consumer,
    pub printer: Printer,
    pub searches: Searches,
    /// Set if partitions that are added later are read too.
    pub followed: Option<Followed>,
    /// The number of partitions to read.
    pub asked: usize,
    /// Partitions whose start is not known yet, and why.
    pub open: BTreeMap<PartitionIndex, String>,
    /// The end of each partition that is not read completely; `None` if there is no end.
    pub ends: Option<BTreeMap<PartitionIndex, Offset>>,
    pub unreadable: Unreadable,
    /// Partitions with unreadable data, and why. They are not retried.
    pub given_up: BTreeMap<PartitionIndex, String>,
    pub printed: u64,
    pub left: Option<u64>,
    pub last_record: Instant,
}

enum Step {
    Round(CommandResult<Round>),
    Added(Vec<PartitionIndex>),
    Polled(Result<Vec<ConsumedRecord>, ConsumeError>),
}

impl Reading {
    /// Reads and prints until there is nothing left to read, or an error ends that.
    pub async fn run(&mut self) -> CommandResult {
        loop {
            if self.left == Some(0) || self.is_done() {
                return Ok(());
            }
            if self.is_idle() || self.is_hopeless() {
                return self.ended_early();
            }
            let patience = self
                .wanted
                .timeout
                .map(|timeout| timeout.saturating_sub(self.last_record.elapsed()));
            let wait = patience.unwrap_or(POLL_TIMEOUT).min(POLL_TIMEOUT);
            let step = tokio::select! {
                round = self.searches.next(), if !self.open.is_empty() => Step::Round(round),
                Some(added) = added(self.followed.as_ref(), wait) => Step::Added(added),
                polled = self.consumer.poll(wait) => Step::Polled(polled),
            };
            match step {
                Step::Round(round) => self.take_round(round?).await?,
                Step::Added(added) => self.take_added(&added),
                Step::Polled(Ok(records)) => self.print(&records).await?,
                Step::Polled(Err(error)) => self.give_up(error)?,
            }
            self.tell();
        }
    }

    /// Starts reading the partitions that were found.
    async fn take_round(&mut self, round: Round) -> CommandResult {
        let (mut named, mut looked_up) = (Vec::new(), Vec::new());
        for (index, found) in round.found {
            self.open.remove(&index);
            if found.is_beyond_end() {
                let refusal = ConsumeError::OffsetOutOfRange {
                    topic: self.wanted.topic.clone(),
                    partition: index,
                    offset: found.start,
                    log_start_offset: found.extent.first,
                    high_watermark: found.extent.end,
                };
                return Err(refusal.into());
            }
            if let Some(ends) = &mut self.ends {
                if found.start >= found.end {
                    continue;
                }
                ends.insert(index, found.end);
            }
            match found.is_named {
                true => named.push((index, StartPosition::Offset(found.start))),
                false => looked_up.push((index, found.start)),
            }
        }
        self.open.extend(round.missing);
        let topic = &self.wanted.topic;
        if !named.is_empty() {
            self.consumer.assign_more(topic, named).await?;
        }
        if !looked_up.is_empty() {
            self.consumer.resume(topic, looked_up).await?;
        }
        Ok(())
    }

    /// Starts reading partitions that were added to the topic.
    fn take_added(&mut self, added: &[PartitionIndex]) {
        self.asked += added.len();
        if let Some(followed) = &mut self.followed {
            followed.known += added.len();
        }
        let unknown = added.iter().map(|index| (*index, String::new()));
        self.open.extend(unknown);
        let whole = Span {
            from: Position::Earliest,
            to: None,
        };
        self.searches.begin(whole, added);
    }

    async fn print(&mut self, records: &[ConsumedRecord]) -> CommandResult {
        self.printer.prepare(&mut records.iter()).await?;
        for record in records {
            if self.left == Some(0) {
                break;
            }
            if is_before_end(&self.ends, record) {
                let added = match self.printer.add(&self.wanted.topic, record) {
                    Ok(is_added) => u64::from(is_added),
                    Err(error) => {
                        self.printer.write().await?;
                        return Err(error.into());
                    }
                };
                self.printed += added;
                self.left = self.left.map(|left| left - added);
            }
        }
        self.leave_what_is_read();
        self.printer.write().await?;
        if !records.is_empty() {
            // Time spent writing does not count as waiting for records.
            self.last_record = Instant::now();
        }
        Ok(())
    }

    fn leave_what_is_read(&mut self) {
        if let Some(ends) = &mut self.ends {
            let position = |index| self.consumer.position(&self.wanted.topic, index);
            ends.retain(|index, end| position(*index).is_none_or(|position| position < *end));
        }
    }

    /// Continues without a partition whose data cannot be read. Any other error ends the command.
    fn give_up(&mut self, error: ConsumeError) -> CommandResult {
        let Some(index) = error.unreadable_partition() else {
            return Err(error.into());
        };
        self.leave_what_is_read();
        self.consumer.unassign_partition(&self.wanted.topic, index);
        if self
            .ends
            .as_ref()
            .is_some_and(|ends| !ends.contains_key(&index))
        {
            return Ok(());
        }
        let behind = error.next_offset();
        let behind = behind.map(|next| format!(" (--partition {index} --offset {next})"));
        let reason = format!("{error}{}", behind.unwrap_or_default());
        self.given_up.insert(index, reason.clone());
        // If nothing else is left to read, the command ends with this reason.
        if !self.is_hopeless() {
            let name = self.names(&[index]);
            output::note(format_args!("stopped reading {name}: {reason}"));
        }
        Ok(())
    }

    /// Whether all partitions are read completely.
    fn is_done(&self) -> bool {
        self.open.is_empty() && self.ends.as_ref().is_some_and(BTreeMap::is_empty)
    }

    /// Whether no record has arrived for as long as `--timeout` allows.
    fn is_idle(&self) -> bool {
        let limit = self.wanted.timeout;
        limit.is_some_and(|timeout| self.last_record.elapsed() >= timeout)
    }

    /// Whether everything left to read has failed, or has been unavailable for long although an end
    /// was given.
    fn is_hopeless(&self) -> bool {
        let now = Instant::now();
        let hopeless = |index: &PartitionIndex| {
            self.given_up.contains_key(index) || self.unreadable.lasts(now, *index, REQUEST_TIMEOUT)
        };
        match &self.ends {
            Some(ends) => self.open.keys().chain(ends.keys()).all(hopeless),
            None => self.given_up.len() == self.asked,
        }
    }

    /// Reports which partitions cannot be read, if that has changed, and which records were missed.
    fn tell(&mut self) {
        let now = Instant::now();
        for missed in self.consumer.take_missed() {
            let records = counted(missed.records, "record");
            output::note(format_args!(
                "missed {records} of {}-{}: retention or a trim removed them before they were read; \
                 continued at offset {}",
                missed.topic, missed.partition, missed.resumed_at
            ));
        }
        let again = self.unreadable.update(now, &self.reasons());
        if !again.is_empty() {
            output::note(format_args!("reading {} again", self.names(&again)));
        }
        for (reason, indexes) in self.unreadable.news(now) {
            let names = self.names(&indexes);
            output::note(format_args!("cannot read {names}: {reason}; still trying"));
        }
    }

    fn reasons(&self) -> BTreeMap<PartitionIndex, String> {
        let mut reasons = self.open.clone();
        reasons.retain(|_, reason| !reason.is_empty());
        let wanted = |index: PartitionIndex| {
            let ends = self.ends.as_ref();
            ends.is_none_or(|ends| ends.contains_key(&index))
        };
        for trouble in self.consumer.troubles() {
            if wanted(trouble.partition) {
                reasons.insert(trouble.partition, trouble.reason);
            }
        }
        reasons
    }

    fn names(&self, indexes: &[PartitionIndex]) -> String {
        let name = |index: &PartitionIndex| format!("{}-{index}", self.wanted.topic);
        let names: Vec<_> = indexes.iter().map(name).collect();
        names.join(", ")
    }

    /// The result when the command stops early: an error if a partition was not read to its end.
    fn ended_early(&mut self) -> CommandResult {
        let reasons = self.reasons();
        self.unreadable.update(Instant::now(), &reasons);
        let mut unread: Vec<_> = reasons
            .into_keys()
            .chain(self.open.keys().copied())
            .chain(self.given_up.keys().copied())
            .collect();
        unread.extend(self.ends.iter().flat_map(BTreeMap::keys));
        unread.sort_unstable();
        unread.dedup();
        if unread.is_empty() {
            return Ok(());
        }
        let mut causes: BTreeMap<&str, Vec<PartitionIndex>> = BTreeMap::new();
        for index in &unread {
            let given_up = self.given_up.get(index).map(String::as_str);
            let reason = given_up.or_else(|| self.unreadable.reason(*index));
            let unknown = match self.open.contains_key(index) {
                true => "the leader did not answer in time",
                false => "the records did not come in time",
            };
            let reason = reason.unwrap_or(unknown);
            causes.entry(reason).or_default().push(*index);
        }
        let causes = causes
            .into_iter()
            .map(|(reason, indexes)| format!("{}: {reason}", self.names(&indexes)));
        let causes: Vec<_> = causes.collect();
        let waited = unread
            .iter()
            .any(|index| !self.given_up.contains_key(index));
        let exit = match (unread.len() < self.asked, waited) {
            (true, _) => Exit::Partly,
            (false, true) => Exit::TimedOut,
            (false, false) if self.printed > 0 => Exit::Partly,
            (false, false) => Exit::Failure,
        };
        let reason = anyhow::anyhow!("not read to the end: {}", causes.join("; "));
        Err(CommandError::new(exit, reason))
    }
}

/// Waits for partitions to be added to the topic.
async fn added(followed: Option<&Followed>, at_most: Duration) -> Option<Vec<PartitionIndex>> {
    followed?.added(at_most).await
}

/// Whether the record is before the end of its partition.
fn is_before_end(ends: &Option<BTreeMap<PartitionIndex, Offset>>, record: &ConsumedRecord) -> bool {
    let Some(ends) = ends else { return true };
    ends.get(&record.partition)
        .is_some_and(|end| record.offset < *end)
}
