//! Share groups: I15.

use std::collections::BTreeMap;

use ottla_model::ProducerId;

use super::Partition;
use crate::world::os;
use crate::world::trace::{self, require};

type At = (Partition, i64);

/// A record has reached a worker.
#[derive(Debug, Clone, Copy)]
pub struct Delivery {
    /// The share session of the worker, unique in the run.
    pub session: u64,
    /// When the fetch was sent.
    pub asked_at: u64,
    pub count: i16,
    /// If the broker led in this epoch both before and after the fetch.
    pub leader_epoch: Option<i32>,
}

#[derive(Debug, Default)]
struct Job {
    /// The delivery with the highest count, and whether its worker still believes that it holds it.
    last: Option<(Delivery, bool)>,
    may_be_accepted: bool,
    /// When an acceptance or a rejection was first confirmed.
    finished_at: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Shares {
    /// The group's lock duration and isolation, once they are set.
    pub settings: Option<(u64, bool)>,
    sessions: u64,
    jobs: BTreeMap<At, Job>,
    /// Records that were taken from a session, and when. That is right if the session had ended.
    taken: BTreeMap<u64, (At, u64)>,
    /// By topic, partition and offset of the source: the offset of each producer's dead letter.
    dead_letters: BTreeMap<(String, i32, i64), BTreeMap<ProducerId, i64>>,
}

impl Shares {
    pub fn new_session(&mut self) -> u64 {
        self.sessions += 1;
        self.sessions
    }

    pub fn delivered(&mut self, at: At, new: Delivery) {
        let job = self.jobs.entry(at).or_default();
        require!(
            "I15",
            job.finished_at.is_none_or(|it| it >= new.asked_at),
            "{at:?} was delivered after its acknowledgement was confirmed: {new:?}, {job:?}"
        );
        match job.last {
            Some((last, is_held))
                if new.leader_epoch.is_some() && last.leader_epoch == new.leader_epoch =>
            {
                require!(
                    "I15",
                    last.count != new.count,
                    "{at:?} was delivered twice as the same attempt: {last:?}, {new:?}"
                );
                if new.count < last.count {
                    return;
                }
                trace::count("share: redelivered under one leader");
                let lock_ms = self.settings.map_or(0, |it| it.0);
                if is_held && os::now() < last.asked_at + lock_ms {
                    self.taken.entry(last.session).or_insert((at, os::now()));
                }
            }
            Some((last, _)) if last.leader_epoch.and(new.leader_epoch).is_some() => {
                trace::count("share: redelivered under another leader");
            }
            _ => {}
        }
        job.last = Some((new, true));
    }

    /// A request that was sent at that time has found the session open.
    pub fn session_continued(&self, session: u64, asked_at: u64) {
        let taken = self.taken.get(&session).filter(|it| it.1 < asked_at);
        require!(
            "I15",
            taken.is_none(),
            "two workers held a record under one leader: {taken:?}"
        );
    }

    /// An acceptance, a release or a rejection is about to be sent.
    pub fn let_go(&mut self, at: At, session: u64, accepts: bool) {
        let job = self.jobs.entry(at).or_default();
        job.may_be_accepted |= accepts;
        if let Some((last, is_held)) = &mut job.last {
            *is_held &= last.session != session;
        }
    }

    pub fn finished(&mut self, at: At) {
        self.jobs
            .entry(at)
            .or_default()
            .finished_at
            .get_or_insert(os::now());
    }

    /// Each leader of the source writes with a producer id of its own.
    pub fn dead_letter(&mut self, source: (String, i32, i64), producer: ProducerId, offset: i64) {
        trace::count("share: dead letter read");
        let written = self.dead_letters.entry(source.clone()).or_default();
        let first = *written.entry(producer).or_insert(offset);
        require!(
            "I15",
            first == offset,
            "one leader wrote the dead letter of {source:?} twice, at {first} and {offset}"
        );
    }

    /// The group has finished these offsets, which the log still has.
    pub fn check_finished(&self, partition: Partition, offsets: &[i64]) {
        for offset in offsets {
            let job = self.jobs.get(&(partition, *offset));
            let letter = (partition.name().to_string(), partition.index, *offset);
            require!(
                "I15",
                job.is_some_and(|it| it.may_be_accepted) || self.dead_letters.contains_key(&letter),
                "offset {offset} of {partition:?} was not accepted, and has no dead letter: {job:?}"
            );
        }
    }
}
