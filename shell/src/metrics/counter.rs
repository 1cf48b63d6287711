//! Counters, alone and in families with labels.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use super::Section;

/// A number that only rises. Clones are the same counter.
#[derive(Debug, Clone, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    pub fn inc(&self) {
        self.inc_by(1);
    }

    pub fn inc_by(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of a family, in the order of their label values. Clones are the same counters.
#[derive(Debug, Clone, Default)]
pub struct Counters(Arc<RwLock<Vec<Series>>>);

#[derive(Debug)]
struct Series {
    labels: Vec<String>,
    counter: Counter,
}

impl Counters {
    /// The counter with these label values, which is never removed. The values must come from the
    /// program and not from clients.
    pub fn with_labels(&self, labels: &[&str]) -> Counter {
        let find = |all: &[Series]| {
            let wanted = || labels.iter().copied();
            all.binary_search_by(|series| series.labels.iter().map(String::as_str).cmp(wanted()))
        };
        let all = self.0.read();
        if let Ok(at) = find(&all) {
            return all[at].counter.clone();
        }
        drop(all);
        let mut all = self.0.write();
        let at = find(&all).unwrap_or_else(|at| {
            let labels = labels.iter().map(|label| (*label).to_owned()).collect();
            let counter = Counter::default();
            all.insert(at, Series { labels, counter });
            at
        });
        all[at].counter.clone()
    }

    pub(super) fn put_into(&self, section: &mut Section) {
        for Series { labels, counter } in self.0.read().iter() {
            let labels = Vec::from_iter(labels.iter().map(|label| label as &dyn Display));
            section.put(&labels, counter.get());
        }
    }
}
