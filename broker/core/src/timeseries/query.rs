//! Reads time series: the sum of those that a reader selects and may see, and their marks.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::TopicId;

use super::ring::{Flags, Window};
use super::series::Series;
use super::{Metric, TimeSeries};
use crate::groups::Name;

/// The most topics or groups that a mark names.
const SUBJECTS_MAX: usize = 3;

/// Which series count.
pub struct Selection<'a> {
    pub range: Duration,
    /// Whether the broker's total stands for the topics. It includes deleted topics and those
    /// without series, so it is only for readers who may see all.
    pub uses_total: bool,
    /// The topics whose traffic and marks count.
    pub traffic_of: &'a dyn Fn(TopicId) -> bool,
    /// The groups whose lag and marks count, and the topics in which they do.
    pub lag_of: &'a dyn Fn(&Name) -> bool,
    pub lag_in: &'a dyn Fn(TopicId) -> bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MarkKind {
    LeaderElection,
    Reassignment,
    Rebalance,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    Topic(TopicId),
    Group(Name),
}

/// To whom something happened in one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mark {
    pub subjects: Vec<Subject>,
    pub has_more: bool,
}

/// Series over the same steps, the oldest first.
#[derive(Debug, Clone, PartialEq)]
pub struct Reading {
    pub step: Duration,
    /// When the last step began.
    pub newest: Duration,
    /// Whether the broker took a sample in each step.
    pub sampled: Vec<bool>,
    /// `None` where no selected series has a value.
    pub values: BTreeMap<Metric, Vec<Option<f64>>>,
    /// By the index of their step.
    pub marks: BTreeMap<(usize, MarkKind), Mark>,
}

impl Reading {
    fn add<const N: usize>(&mut self, window: &Window, series: &Series<N>) {
        for (metric, column) in series.columns() {
            let empty = || vec![None; window.slots.len()];
            let sums = self.values.entry(metric).or_insert_with(empty);
            for (sum, slot) in sums.iter_mut().zip(&window.slots) {
                if series.present.get(*slot) {
                    let (before, value) = (sum.unwrap_or(0.0), column.get(*slot));
                    *sum = Some(match metric.is_maximum() {
                        true => before.max(value),
                        false => before + value,
                    });
                }
            }
        }
    }

    fn mark(&mut self, window: &Window, flags: &Flags, kind: MarkKind, subject: &Subject) {
        if flags.is_empty() {
            return;
        }
        let steps = window.slots.iter().enumerate();
        for (step, _) in steps.filter(|(_, slot)| flags.get(**slot)) {
            let mark = self.marks.entry((step, kind)).or_default();
            match mark.subjects.len() < SUBJECTS_MAX {
                true => mark.subjects.push(subject.clone()),
                false => mark.has_more = true,
            }
        }
    }
}

impl TimeSeries {
    pub fn read(&self, selection: &Selection<'_>) -> Reading {
        let window = &self.cursor.window(selection.range);
        let sampled = &self.total.series.present;
        let mut reading = Reading {
            step: window.step,
            newest: window.newest,
            sampled: window.slots.iter().map(|it| sampled.get(*it)).collect(),
            values: BTreeMap::new(),
            marks: BTreeMap::new(),
        };
        if selection.uses_total {
            reading.add(window, &self.total.series);
        }
        let topics = self.topics.iter();
        for (id, topic) in topics.filter(|(id, _)| (selection.traffic_of)(**id)) {
            if !selection.uses_total {
                reading.add(window, &topic.series);
            }
            for (flags, kind) in [
                (&topic.leader_elections, MarkKind::LeaderElection),
                (&topic.reassignments, MarkKind::Reassignment),
            ] {
                reading.mark(window, flags, kind, &Subject::Topic(*id));
            }
        }
        let groups = self.groups.iter();
        for (name, group) in groups.filter(|(name, _)| (selection.lag_of)(name)) {
            let mut counts = false;
            for (_, lag) in group.topics.iter().filter(|it| (selection.lag_in)(it.0)) {
                reading.add(window, &lag.series);
                counts = true;
            }
            if counts {
                let subject = Subject::Group(Name::clone(name));
                reading.mark(window, &group.rebalances, MarkKind::Rebalance, &subject);
            }
        }
        reading
    }
}
