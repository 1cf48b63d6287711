//! All rules of the cluster, found by the resource that they are about without a scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::resource::{Pattern, PatternKind, Resource, ResourceKind};
use crate::rule::{Rule, RuleFilter};

/// Every change makes a new metadata image, which shares names and ACLs with the last.
type ByName = BTreeMap<Arc<str>, Arc<BTreeSet<Rule>>>;

/// The rules of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rules {
    by_kind: BTreeMap<ResourceKind, OfKind>,
    count: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct OfKind {
    literal: ByName,
    prefixed: ByName,
    /// How many prefixes there are of each length, in bytes.
    lengths: BTreeMap<usize, usize>,
}

impl Rules {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn contains(&self, rule: &Rule) -> bool {
        let of_kind = self.by_kind.get(&rule.pattern.resource);
        let names = of_kind.map(|it| match rule.pattern.kind {
            PatternKind::Literal => &it.literal,
            PatternKind::Prefixed => &it.prefixed,
        });
        let rules = names.and_then(|names| names.get(rule.pattern.name.as_str()));
        rules.is_some_and(|rules| rules.contains(rule))
    }

    /// Adds a rule. Returns whether it is new.
    pub fn insert(&mut self, rule: Rule) -> bool {
        let of_kind = self.by_kind.entry(rule.pattern.resource).or_default();
        let name = Arc::<str>::from(rule.pattern.name.as_str());
        let names = match rule.pattern.kind {
            PatternKind::Literal => &mut of_kind.literal,
            PatternKind::Prefixed => &mut of_kind.prefixed,
        };
        let is_prefixed = rule.pattern.kind == PatternKind::Prefixed;
        let length = name.len();
        let rules = names.entry(name).or_default();
        if is_prefixed && rules.is_empty() {
            *of_kind.lengths.entry(length).or_default() += 1;
        }
        let is_new = Arc::make_mut(rules).insert(rule);
        self.count += usize::from(is_new);
        is_new
    }

    /// Removes a rule. Returns whether it was there.
    pub fn remove(&mut self, rule: &Rule) -> bool {
        let name = rule.pattern.name.as_str();
        let Some(of_kind) = self.by_kind.get_mut(&rule.pattern.resource) else {
            return false;
        };
        let names = match rule.pattern.kind {
            PatternKind::Literal => &mut of_kind.literal,
            PatternKind::Prefixed => &mut of_kind.prefixed,
        };
        let Some(rules) = names.get_mut(name) else {
            return false;
        };
        if !Arc::make_mut(rules).remove(rule) {
            return false;
        }
        self.count -= 1;
        if !rules.is_empty() {
            return true;
        }
        names.remove(name);
        if rule.pattern.kind == PatternKind::Prefixed
            && let Some(count) = of_kind.lengths.get_mut(&name.len())
        {
            *count -= 1;
            if *count == 0 {
                of_kind.lengths.remove(&name.len());
            }
        }
        if of_kind.literal.is_empty() && of_kind.prefixed.is_empty() {
            self.by_kind.remove(&rule.pattern.resource);
        }
        true
    }

    /// All rules, ordered by resource.
    pub fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.by_kind.values().flat_map(OfKind::iter)
    }

    /// The rules about a kind of resource.
    pub fn of_kind(&self, kind: ResourceKind) -> impl Iterator<Item = &Rule> {
        self.by_kind.get(&kind).into_iter().flat_map(OfKind::iter)
    }

    /// The rules that a filter matches.
    pub fn find<'a>(&'a self, filter: &'a RuleFilter) -> impl Iterator<Item = &'a Rule> {
        self.iter().filter(|rule| filter.matches(rule))
    }

    /// The rules whose pattern matches a resource.
    pub fn about<'a>(&'a self, resource: Resource<'a>) -> impl Iterator<Item = &'a Rule> {
        let of_kind = self.by_kind.get(&resource.kind);
        of_kind
            .into_iter()
            .flat_map(move |it| it.about(resource.name))
    }
}

impl OfKind {
    fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.literal
            .values()
            .chain(self.prefixed.values())
            .flat_map(|rules| rules.iter())
    }

    fn about<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Rule> {
        let any = self.literal.get(Pattern::ANY);
        let itself = self.literal.get(name).filter(|_| name != Pattern::ANY);
        let lengths = self.lengths.range(..=name.len());
        let prefixes = lengths.filter_map(|(length, _)| self.prefixed.get(name.get(..*length)?));
        let all = any.into_iter().chain(itself).chain(prefixes);
        all.flat_map(|rules| rules.iter())
    }
}

impl FromIterator<Rule> for Rules {
    fn from_iter<T: IntoIterator<Item = Rule>>(rules: T) -> Rules {
        let mut all = Rules::default();
        for rule in rules {
            all.insert(rule);
        }
        all
    }
}
