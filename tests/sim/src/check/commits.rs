//! Committed offsets and the owners of partitions: the groups of I10.
//!
//! Every attempt to commit has an offset of its own, so a fetched offset names its attempt. The
//! offsets of a group and a partition must behave as one register.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{Partition, Records, TransactionId};
use crate::world::os;
use crate::world::trace::{self, require};

/// A position in the order of all events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Moment {
    number: u64,
    ms: u64,
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.ms / 1_000, self.ms % 1_000)
    }
}

#[derive(Debug)]
struct Commit {
    group: &'static str,
    partition: Partition,
    transaction: Option<TransactionId>,
    sent: Moment,
    /// When the coordinator acknowledged it. Without that, it may arrive at any time.
    written: Option<Moment>,
    /// When it was known to be in effect: in a transaction, once that was committed.
    effective: Option<Moment>,
    is_refused: bool,
}

/// A member has got a partition, in an epoch or generation.
#[derive(Debug, Clone, Copy)]
pub struct Grant {
    pub member: usize,
    pub epoch: i32,
}

#[derive(Debug, Default)]
pub struct Commits {
    commits: Vec<Commit>,
    grants: BTreeMap<(&'static str, Partition), Vec<(Grant, Moment)>>,
    last: Moment,
}

impl Commits {
    pub fn now(&mut self) -> Moment {
        self.last.number += 1;
        self.last.ms = os::now();
        self.last
    }

    /// A commit that is about to be sent. Returns its offset.
    pub fn add(
        &mut self,
        group: &'static str,
        partition: Partition,
        transaction: Option<TransactionId>,
    ) -> i64 {
        let sent = self.now();
        self.commits.push(Commit {
            group,
            partition,
            transaction,
            sent,
            written: None,
            effective: None,
            is_refused: false,
        });
        self.commits.len() as i64 - 1
    }

    /// `grant` is what the member had when it sent the commit.
    pub fn written(&mut self, offset: i64, grant: Option<Grant>) {
        let now = Some(self.now());
        let commit = &mut self.commits[offset as usize];
        commit.written = now;
        commit.effective = now.filter(|_| commit.transaction.is_none());
        let Commit {
            group,
            partition,
            sent,
            ..
        } = *commit;
        if let Some(own) = grant {
            let mut grants = self.grants.get(&(group, partition)).into_iter().flatten();
            let successor = grants
                .find(|(it, at)| it.member != own.member && it.epoch > own.epoch && *at < sent);
            require!(
                "I10",
                successor.is_none(),
                "{own:?} of {group} committed {partition:?}, which {successor:?} had got before"
            );
        }
    }

    pub fn refused(&mut self, offset: i64) {
        self.commits[offset as usize].is_refused = true;
    }

    pub fn transaction_committed(&mut self, id: TransactionId) {
        let now = self.now();
        for commit in self
            .commits
            .iter_mut()
            .filter(|it| it.transaction == Some(id))
        {
            commit.effective = commit.written.map(|_| now);
        }
    }

    /// The groups and partitions for which something was sent.
    pub fn keys(&self) -> Vec<(&'static str, Partition)> {
        let mut keys: Vec<_> = self
            .commits
            .iter()
            .map(|it| (it.group, it.partition))
            .collect();
        keys.sort();
        keys.dedup();
        keys
    }

    /// A coordinator that knew everything before `fresh` has returned this offset; -1 for none.
    pub fn fetched(
        &self,
        records: &mut Records,
        key: (&'static str, Partition),
        offset: i64,
        fresh: Moment,
    ) {
        let is_of_key = |it: &&Commit| (it.group, it.partition) == key;
        let found = usize::try_from(offset)
            .ok()
            .and_then(|at| self.commits.get(at));
        let written = match found {
            None if offset == -1 => Some(Moment::default()),
            Some(commit) if is_of_key(&commit) && !commit.is_refused => commit.written,
            _ => {
                let why = match found {
                    None => "nobody committed",
                    Some(commit) if is_of_key(&commit) => "the coordinator had refused",
                    Some(_) => "was committed for another group, partition or topic id",
                };
                return trace::violation(
                    "I10",
                    format_args!("{key:?} has the offset {offset}, which {why}: {found:?}"),
                );
            }
        };
        if let Some(transaction) = found.and_then(|it| it.transaction) {
            records.saw_committed(transaction, (key, offset));
        }
        let replaces = |it: &Commit| {
            written.is_some_and(|at| at < it.sent) && it.effective.is_some_and(|at| at < fresh)
        };
        let later = self
            .commits
            .iter()
            .rposition(|it| is_of_key(&it) && replaces(it));
        require!(
            "I10",
            later.is_none(),
            "{key:?} has the offset {offset}, but {later:?} was committed later"
        );
    }

    pub fn transaction_of(&self, offset: i64) -> Option<TransactionId> {
        self.commits.get(usize::try_from(offset).ok()?)?.transaction
    }

    /// A restored cluster has this offset, and at least these transactions.
    pub fn check_restored(
        &self,
        key: (&'static str, Partition),
        offset: i64,
        point_ms: u64,
        visible: &BTreeSet<TransactionId>,
    ) {
        let written =
            usize::try_from(offset).map_or(Some(Moment::default()), |at| self.commits[at].written);
        let later = self.commits.iter().find(|it| {
            let is_due = it.effective.is_some_and(|at| at.ms < point_ms)
                || it.written.is_some() && it.transaction.is_some_and(|id| visible.contains(&id));
            (it.group, it.partition) == key && is_due && written.is_some_and(|at| at < it.sent)
        });
        require!(
            "I10",
            later.is_none(),
            "{key:?} is restored with {offset}, before {later:?}"
        );
    }

    pub fn granted(&mut self, group: &'static str, partition: Partition, grant: Grant) {
        let now = self.now();
        let grants = self.grants.entry((group, partition)).or_default();
        let rival = grants
            .iter()
            .find(|(it, _)| it.epoch == grant.epoch && it.member != grant.member);
        require!(
            "I10",
            rival.is_none(),
            "{partition:?} of {group} has two owners: {grant:?} and {rival:?}"
        );
        grants.push((grant, now));
    }
}
