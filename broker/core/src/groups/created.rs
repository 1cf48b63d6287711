//! The groups that one user has created, for `group.max.groups.per.user`.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::Instant;

use super::Name;

/// The most groups that one call looks up.
const LOOKUPS_MAX: usize = 1_000;
const LOOKUP_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub struct CreatedGroups {
    /// Some may be gone. They are looked up in turn once the limit is reached.
    names: BTreeSet<Name>,
    weight: usize,
    next_lookup: Option<Name>,
    no_lookup_until: Instant,
}

fn weight(group: &str) -> usize {
    1 + group.len() / 1_024
}

impl CreatedGroups {
    /// Counts a new group, unless it would exceed the limit.
    pub fn admit(
        &mut self,
        now: Instant,
        group: &Name,
        limit: usize,
        exists: &dyn Fn(&str) -> bool,
    ) -> bool {
        if self.names.contains(group) {
            return true;
        }
        let fits = |it: &Self| it.weight + weight(group) <= limit;
        if !fits(self) && now >= self.no_lookup_until {
            self.forget_deleted(exists);
            if !fits(self) {
                self.no_lookup_until = now + LOOKUP_INTERVAL;
            }
        }
        let fits = fits(self);
        if fits {
            self.weight += weight(group);
            self.names.insert(group.clone());
        }
        fits
    }

    fn forget_deleted(&mut self, exists: &dyn Fn(&str) -> bool) {
        let from = self.next_lookup.take().unwrap_or_default();
        let mut rest = self.names.range(from..).cloned();
        let gone = Vec::from_iter(rest.by_ref().take(LOOKUPS_MAX).filter(|it| !exists(it)));
        self.next_lookup = rest.next();
        for name in gone {
            self.weight -= weight(&name);
            self.names.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_ids_count_more_and_deleted_groups_make_room() {
        let (mut created, now) = (CreatedGroups::default(), Instant::ZERO);
        let mut admit = |group: &str| created.admit(now, &group.into(), 3, &|_| true);
        assert!(admit("a") && admit(&"b".repeat(1_024)) && admit("a") && !admit("c"));
        assert!(created.admit(now + LOOKUP_INTERVAL, &"c".into(), 3, &|it| it != "a"));
    }
}
