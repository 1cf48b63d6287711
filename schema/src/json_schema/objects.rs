//! The compatibility of JSON objects.

use std::collections::BTreeSet;

use jsonschema::Draft;
use serde_json::json;

use super::compatibility::{Checker, Found};
use super::graph::{Graph, Id, Node};
use super::options;
use super::writer::{ANY, OBJECT, STRING, Values};
use crate::incompatibility::{Incompatibility, Sides};
use crate::limits::COMPARISONS_MAX;

/// How deep a discriminating property is looked for.
const DISJOINT_DEPTH_MAX: usize = 2;
/// What compiling a pattern counts as.
const PATTERN_COMPARISONS: usize = 20;

fn matches(pattern: &str, name: &str) -> bool {
    let validator = options(Draft::Draft7).build(&json!({"pattern": pattern}));
    validator.is_ok_and(|it| it.is_valid(&json!(name)))
}

impl Node {
    /// The subschemas that apply to a property.
    fn property(&self, name: &str) -> Vec<Id> {
        let patterns = self
            .list("patternProperties")
            .iter()
            .filter(|it| matches(&it.0, name));
        let mut ids = Vec::from_iter(
            patterns
                .map(|it| it.1)
                .chain(self.named("properties", name)),
        );
        if ids.is_empty() {
            ids.extend(self.one("additionalProperties"));
        }
        ids
    }
}

impl Values {
    fn property(&self, graph: &Graph, name: &str) -> Values {
        Values::of(graph, self.nodes(graph).flat_map(|it| it.property(name)))
    }

    /// A declared property, without regard to patterns.
    fn declared(&self, graph: &Graph, name: &str) -> Values {
        let nodes = self
            .nodes(graph)
            .filter(|it| it.one("patternProperties").is_none());
        Values::of(graph, nodes.flat_map(|it| it.property(name)))
    }
}

impl Checker<'_> {
    pub fn check_object(&mut self, read: &Node, written: &Values, at: &str) -> Found {
        let Sides { reader, writer } = self.sides;
        // As in Confluent's registry, a reader is trusted to fill in a default.
        let has_default = |name| {
            let property = Values::of(self.reader, read.named("properties", name));
            property.nodes(self.reader).any(|it| it.has_default)
        };
        let lacking = read
            .required()
            .filter(|it| !written.requires(self.writer, it) && !has_default(it));
        let mut found = Vec::from_iter(lacking.map(|name| {
            let reason = format!("{reader} requires it, and {writer} need not write it");
            Incompatibility::new(
                &format!("{at}/{name}"),
                reason,
                "add and remove only properties that are optional or have a default",
            )
        }));
        let nodes = Vec::from_iter(written.nodes(self.writer).chain([read]));
        let names = BTreeSet::from_iter(
            nodes
                .iter()
                .flat_map(|it| it.list("properties"))
                .map(|it| &it.0),
        );
        let patterns: usize = nodes
            .iter()
            .map(|it| it.list("patternProperties").len())
            .sum();
        self.comparisons += names.len() * patterns * PATTERN_COMPARISONS;
        if self.comparisons > COMPARISONS_MAX {
            return vec![Incompatibility::too_complex(at)];
        }
        for name in names {
            found.extend(self.check_property(read, written, name, &format!("{at}/{name}")));
        }
        // One of the writer's subschemas is enough to restrict the other properties.
        let open = Node::default();
        if !written
            .nodes(self.writer)
            .chain([&open])
            .any(|it| self.accepts_undeclared(read, it))
        {
            let has_patterns = read.one("patternProperties").is_some();
            found.push(self.stricter(
                if has_patterns {
                    "patternProperties"
                } else {
                    "additionalProperties"
                },
                at,
            ));
        }
        if let Some(names) = read.one("propertyNames") {
            let theirs = Values::of(
                self.writer,
                written
                    .nodes(self.writer)
                    .filter_map(|it| it.one("propertyNames")),
            );
            let theirs = Values {
                kinds: theirs.kinds & STRING,
                ..theirs
            };
            if !self.check(names, &theirs, at).is_empty() {
                found.push(self.stricter("propertyNames", at));
            }
        }
        found
    }

    fn check_property(&mut self, read: &Node, written: &Values, name: &str, at: &str) -> Found {
        let Sides { reader, writer } = self.sides;
        let theirs = written.property(self.writer, name);
        let found = Vec::from_iter(
            read.property(name)
                .into_iter()
                .flat_map(|it| self.check(it, &theirs, at)),
        );
        let is_declared = written
            .nodes(self.writer)
            .any(|it| it.named("properties", name).is_some());
        let (reason, help) = match (read.named("properties", name), is_declared) {
            _ if found.is_empty() => return found,
            (Some(_), false) if theirs.kinds == ANY && self.is_lenient => return Vec::new(),
            (Some(_), false) if theirs.kinds == ANY => (
                format!(
                    "{writer} is an open object without this property, so its records may have it with any type"
                ),
                "set \"additionalProperties\": false from the first version on, or set the subject's compatibilityPolicy to LENIENT (--policy lenient)",
            ),
            (None, true) if read.one("patternProperties").is_none() => (
                format!(
                    "{writer} has this property, which \"additionalProperties\" of {reader} refuses"
                ),
                "keep the property, or allow additional ones",
            ),
            _ => return found,
        };
        vec![Incompatibility::new(at, reason, help)]
    }

    /// Whether the reader accepts the properties that neither side declares.
    fn accepts_undeclared(&mut self, read: &Node, written: &Node) -> bool {
        const PATTERNS: &str = "patternProperties";
        let mut accepts = |read: Id, written: Option<Id>| {
            self.check(read, &Values::of(self.writer, written), "")
                .is_empty()
        };
        let rest = written.one("additionalProperties");
        let of_patterns = read.list(PATTERNS).iter().all(|(pattern, id)| {
            match written.named(PATTERNS, pattern) {
                Some(same) => accepts(*id, Some(same)),
                None => {
                    accepts(*id, rest) && written.ids(PATTERNS).all(|it| accepts(*id, Some(it)))
                }
            }
        });
        let mut dropped = written
            .list(PATTERNS)
            .iter()
            .filter(|it| read.named(PATTERNS, &it.0).is_none());
        let ours = read.one("additionalProperties");
        of_patterns
            && ours.is_none_or(|id| accepts(id, rest) && dropped.all(|it| accepts(id, Some(it.1))))
    }

    /// Whether a branch of the reader is for another event type: the branch refuses a record that
    /// has exactly the properties that the writer declares.
    pub fn is_other_event_type(&self, read: &Values, written: &Values) -> bool {
        let declared = written
            .nodes(self.writer)
            .flat_map(|it| it.list("properties"));
        let declared = BTreeSet::from_iter(declared.map(|it| it.0.as_str()));
        let mut required = read.nodes(self.reader).flat_map(Node::required);
        written.kinds == OBJECT
            && !declared.is_empty()
            && (required.any(|it| !declared.contains(it))
                || declared
                    .iter()
                    .any(|it| read.declared(self.reader, it).kinds == 0))
    }

    /// Whether no value fits both: by their types, their listed values, or a required property.
    pub fn are_disjoint(&self, read: &Values, written: &Values, depth: usize) -> bool {
        let kinds = read.kinds & written.kinds;
        if kinds == 0 {
            return true;
        }
        if let Some((a, b)) = read.listed(self.reader).zip(written.listed(self.writer)) {
            // 1 equals 1.0, also within arrays and objects.
            let may_equal = |a: &serde_json::Value, b: &serde_json::Value| {
                a == b || a.is_array() || a.is_object() || a.is_number() && a.as_f64() == b.as_f64()
            };
            return !a.iter().any(|a| b.iter().any(|b| may_equal(a, b)));
        }
        let mut required = read
            .nodes(self.reader)
            .chain(written.nodes(self.writer))
            .flat_map(Node::required);
        kinds == OBJECT
            && depth < DISJOINT_DEPTH_MAX
            && required.any(|it| {
                self.are_disjoint(
                    &read.declared(self.reader, it),
                    &written.declared(self.writer, it),
                    depth + 1,
                )
            })
    }
}
