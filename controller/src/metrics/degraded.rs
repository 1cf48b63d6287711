//! The gauge of degraded nodes.

use std::collections::BTreeSet;

use ottla_model::latency::ResourceKind;
use ottla_shell::metrics::{Family, Sheet};

use super::State;

const DEGRADED: Family = Family::gauge(
    "ottla_node_degraded",
    "1 while a node has stepped aside for this reason: `disk` or `link`. Only on the active controller.",
    &["node_id", "reason"],
);

impl State {
    pub(super) fn gather_degraded(&self, sheet: &mut Sheet) {
        let is_active = (self.quorum.upgrade()).is_some_and(|it| it.status().borrow().is_leader);
        let Some(feed) = self.feed.upgrade().filter(|_| is_active) else {
            return;
        };
        let (image, section) = (feed.current().image, sheet.open(&DEGRADED));
        for node in BTreeSet::from_iter(image.brokers.keys().chain(image.controllers.keys())) {
            for (reason, is_link) in [("disk", false), ("link", true)] {
                let mut all = image.degradations(*node).iter();
                let is_degraded = all.any(|it| (it.resource.kind == ResourceKind::Link) == is_link);
                section.put(&[node, &reason], u8::from(is_degraded));
            }
        }
    }
}
