//! Which ACLs and quotas a mirror takes from its source. It changes only those that it has added or
//! adopted.

use std::collections::BTreeSet;

use crate::resource::{Operation, Pattern, ResourceKind};
use crate::rule::{Permission, Rule, Who};
use crate::state::{Access, AccessChange};

impl Rule {
    /// Whether it denies everybody to write to topics. That is how the source's producers are
    /// stopped for a promotion, so a mirror does not copy it.
    pub fn is_write_fence(&self) -> bool {
        (self.pattern.resource, &self.who) == (ResourceKind::Topic, &Who::Everybody)
            && (self.operation, self.permission) == (Operation::Write, Permission::Deny)
    }
}

impl Access {
    /// The changes of this state for a mirror that has `copied` so far. Additions come first. ACLs
    /// whose pattern `is_released` belong to this cluster now, and their principals keep their ACLs
    /// for groups and transactional ids. One that both clusters have is adopted if its pattern
    /// `is_mirrored`: an earlier mirror may have left it.
    pub fn changes_from_source(
        &self,
        copied: &Access,
        source: &Access,
        is_released: impl Fn(&Pattern) -> bool,
        is_mirrored: impl Fn(&Pattern) -> bool,
    ) -> Vec<AccessChange> {
        let added = source.changes().filter(|change| match change {
            _ if copied.has(change) => false,
            AccessChange::AddRule(rule) if rule.is_write_fence() => false,
            AccessChange::AddRule(rule) if self.has(change) => is_mirrored(&rule.pattern),
            AccessChange::AddRule(rule) => !is_released(&rule.pattern),
            AccessChange::SetLimit { entity, key, .. } => {
                let own = self.quotas.get(entity, *key);
                own.is_none() || self.has(change) || own == copied.quotas.get(entity, *key)
            }
            _ => false,
        });
        let released = copied.rules.iter().filter(|it| is_released(&it.pattern));
        let moved: BTreeSet<&Who> = released.map(|it| &it.who).collect();
        let removed = copied.rules.iter().filter(|it| match it.pattern.resource {
            ResourceKind::Topic => !is_released(&it.pattern),
            _ => !moved.contains(&it.who),
        });
        let removed = removed.cloned().map(AccessChange::RemoveRule);
        let unchanged = copied.quotas.iter();
        let unchanged = unchanged.filter(|(at, key, it)| self.quotas.get(at, *key) == Some(*it));
        let unset = unchanged.map(|(entity, key, _)| {
            let (entity, limit) = (entity.clone(), None);
            AccessChange::SetLimit { entity, key, limit }
        });
        let removed = removed.chain(unset).filter(|it| source.has(it));
        added.chain(removed).collect()
    }

    /// What differs from the source and stays so, in words: this cluster's own ACLs whose pattern
    /// `is_mirrored`, and its own values of the source's quotas.
    pub fn differences_from_source(
        &self,
        copied: &Access,
        source: &Access,
        is_mirrored: impl Fn(&Pattern) -> bool,
    ) -> Vec<String> {
        let own = self.changes();
        let own = own.filter(|it| !copied.has(it) && !source.has(it));
        let each = own.filter_map(|change| match change {
            AccessChange::AddRule(rule) => is_mirrored(&rule.pattern).then(|| format!("'{rule}'")),
            AccessChange::SetLimit { entity, key, .. } => {
                (source.quotas.get(&entity, key)).map(|_| format!("{} of {entity}", key.name()))
            }
            _ => None,
        });
        each.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entity, EntityName, Host, Limit, LimitKey, PatternKind};

    fn rule(topic: &str, who: &str, permission: Permission) -> Rule {
        Rule {
            pattern: Pattern {
                resource: ResourceKind::Topic,
                kind: PatternKind::Literal,
                name: topic.to_owned(),
            },
            who: Who::parse(who).unwrap(),
            host: Host::Any,
            operation: Operation::Write,
            permission,
        }
    }

    fn allow(topic: &str) -> AccessChange {
        AccessChange::AddRule(rule(topic, "User:a", Permission::Allow))
    }

    fn quota(limit: f64) -> AccessChange {
        AccessChange::SetLimit {
            entity: Entity::User(EntityName::Default),
            key: LimitKey::ProducerByteRate,
            limit: Limit::new(limit),
        }
    }

    fn changes(
        local: &[AccessChange],
        copied: &[AccessChange],
        source: &[AccessChange],
    ) -> Vec<AccessChange> {
        let [local, copied, source] = [local, copied, source].map(state);
        local.changes_from_source(&copied, &source, |it| it.name == "promoted", is_mirrored)
    }

    fn state(changes: &[AccessChange]) -> Access {
        let mut access = Access::default();
        changes.iter().for_each(|it| access.apply(it));
        access
    }

    fn is_mirrored(pattern: &Pattern) -> bool {
        pattern.name.starts_with("mirrored")
    }

    #[test]
    fn what_an_earlier_mirror_has_left_is_adopted_or_reported() {
        let source = [allow("mirrored"), quota(1.0)];
        assert_eq!(changes(&source, &[], &source), source);

        let local = [
            allow("mirrored"),
            allow("mirrored-2"),
            allow("own"),
            quota(5.0),
        ];
        let found =
            state(&local).differences_from_source(&state(&[]), &state(&source), is_mirrored);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("mirrored-2") && found[1].contains("producer_byte_rate"));
    }

    #[test]
    fn a_mirror_removes_only_the_acls_that_it_has_added() {
        let local = [
            allow("own"),
            allow("both"),
            allow("revoked"),
            allow("promoted"),
        ];
        let removed = AccessChange::RemoveRule(rule("revoked", "User:a", Permission::Allow));
        let found = changes(&local, &local[2..], &[allow("both"), allow("new")]);
        assert_eq!(found, [allow("new"), removed]);
    }

    #[test]
    fn a_moved_application_keeps_its_group_when_the_source_is_cleaned_up() {
        let of_group = |who| {
            let mut rule = rule("g", who, Permission::Allow);
            rule.pattern.resource = ResourceKind::Group;
            rule
        };
        let groups = ["User:a", "User:b"].map(|it| AccessChange::AddRule(of_group(it)));
        let local = [&groups[..], &[allow("promoted")]].concat();
        assert_eq!(
            changes(&local, &local, &[]),
            [AccessChange::RemoveRule(of_group("User:b"))]
        );
    }

    #[test]
    fn the_acl_that_stops_the_sources_producers_is_not_copied() {
        let deny = |who| AccessChange::AddRule(rule("t", who, Permission::Deny));
        assert_eq!(
            changes(&[], &[], &[deny("User:*"), deny("User:a")]),
            [deny("User:a")]
        );
    }

    #[test]
    fn a_quota_that_was_set_here_stays() {
        assert_eq!(changes(&[], &[], &[quota(1.0)]), [quota(1.0)]);
        assert_eq!(
            changes(&[quota(1.0)], &[quota(1.0)], &[quota(2.0)]),
            [quota(2.0)]
        );
        assert_eq!(changes(&[quota(1.0)], &[quota(1.0)], &[]), [quota(0.0)]);
        assert_eq!(changes(&[quota(5.0)], &[quota(1.0)], &[quota(2.0)]), []);
        assert_eq!(changes(&[quota(5.0)], &[quota(1.0)], &[]), []);
    }
}
