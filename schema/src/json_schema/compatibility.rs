//! Whether a reader's JSON Schema accepts every value that a writer's does. What cannot be shown
//! counts as incompatible. Keywords such as `not` and `if` must stay as they are.

use std::collections::BTreeSet;

use jsonschema::Draft;
use serde_json::Value;

use super::graph::{Graph, Id, Node};
use super::writer::{ARRAY, INTEGER, Kinds, NUMBER, OBJECT, STRING, Values, kind_name};
use super::{JsonSchema, options};
use crate::incompatibility::{Incompatibility, Sides};
use crate::limits::{COMPARISONS_MAX, INCOMPATIBILITIES_MAX, TYPE_DEPTH_MAX};

pub type Found = Vec<Incompatibility>;

/// Keywords that are only compared for equality, in groups that belong together.
const OPAQUE: [&[&str]; 7] = [
    &["not"],
    &["if", "then", "else"],
    &["contains", "minContains", "maxContains"],
    &["dependentSchemas"],
    &["dependencies"],
    &["$dynamicRef"],
    &["$recursiveRef"],
];

/// Recursive schemas are compared under the assumption that the comparison succeeds.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Same(Id, Id),
    Accepts(Id, Values),
}

pub struct Checker<'a> {
    pub reader: &'a Graph,
    pub writer: &'a Graph,
    pub sides: Sides<'a>,
    pub is_lenient: bool,
    pub comparisons: usize,
    assumed: BTreeSet<Claim>,
    /// The same in their order. A failure takes back all that was built on it.
    order: Vec<Claim>,
    depth: usize,
}

impl JsonSchema {
    pub fn cannot_read(&self, writer: &JsonSchema, sides: Sides<'_>, is_lenient: bool) -> Found {
        let mut checker = Checker {
            reader: &self.graph,
            writer: &writer.graph,
            sides,
            is_lenient,
            comparisons: 0,
            assumed: BTreeSet::new(),
            order: Vec::new(),
            depth: 0,
        };
        checker.check(0, &Values::of(&writer.graph, [0]), "#")
    }
}

impl Checker<'_> {
    fn prove(
        &mut self,
        claim: Claim,
        at: &str,
        proof: &mut dyn FnMut(&mut Self) -> Found,
    ) -> Found {
        self.comparisons += 1;
        if self.depth >= TYPE_DEPTH_MAX || self.comparisons > COMPARISONS_MAX {
            return vec![Incompatibility::too_complex(at)];
        }
        if !self.assumed.insert(claim.clone()) {
            return Vec::new();
        }
        let mark = self.order.len();
        self.order.push(claim);
        self.depth += 1;
        let mut found = proof(self);
        self.depth -= 1;
        if !found.is_empty() {
            self.order
                .drain(mark..)
                .for_each(|it| _ = self.assumed.remove(&it));
        }
        found.dedup();
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    fn is_same(&mut self, read: Id, written: Id) -> bool {
        let (a, b) = (&self.reader.0[read], &self.writer.0[written]);
        if a.facts != b.facts || !a.children.keys().eq(b.children.keys()) {
            return false;
        }
        let found = self.prove(Claim::Same(read, written), "", &mut |checker| {
            let is_same = a.children.keys().all(|it| checker.has_same(it, a, b));
            Vec::from_iter((!is_same).then(|| Incompatibility::new("", String::new(), "")))
        });
        found.is_empty()
    }

    fn has_same(&mut self, keyword: &str, read: &Node, written: &Node) -> bool {
        let (a, b) = (read.list(keyword), written.list(keyword));
        read.facts.get(keyword) == written.facts.get(keyword)
            && a.len() == b.len()
            && a.iter()
                .zip(b)
                .all(|(a, b)| a.0 == b.0 && self.is_same(a.1, b.1))
    }

    fn writer_has_same(&mut self, keywords: &[&str], read: &Node, written: &Values) -> bool {
        written
            .nodes(self.writer)
            .any(|node| keywords.iter().all(|it| self.has_same(it, read, node)))
    }

    pub fn check(&mut self, read: Id, written: &Values, at: &str) -> Found {
        if written.kinds == 0 || written.ids.iter().any(|it| self.is_same(read, *it)) {
            return Vec::new();
        }
        self.prove(Claim::Accepts(read, written.clone()), at, &mut |checker| {
            let Some(branches) = written.choice(checker.writer) else {
                return checker.check_node(&checker.reader.0[read], written, at);
            };
            let each = branches
                .into_iter()
                .map(|it| written.and(checker.writer, [it]));
            Vec::from_iter(each)
                .iter()
                .flat_map(|it| checker.check(read, it, at))
                .collect()
        })
    }

    pub fn stricter(&self, keyword: &str, at: &str) -> Incompatibility {
        let Sides { reader, writer } = self.sides;
        let reason = format!("\"{keyword}\" of {reader} may refuse values that {writer} allows");
        Incompatibility::new(at, reason, "keep it as it was, or add a new property")
    }

    fn check_node(&mut self, read: &Node, written: &Values, at: &str) -> Found {
        let Sides { reader, writer } = self.sides;
        let refused = written.kinds & !read.kinds();
        if refused != 0 {
            let reason = format!(
                "{writer} allows the type {}, and {reader} does not",
                kind_name(refused)
            );
            return vec![Incompatibility::new(
                at,
                reason,
                "keep the type, or add a new property",
            )];
        }
        let mut found = self.check_facts(read, written, at);
        found.extend(read.ids("allOf").flat_map(|it| self.check(it, written, at)));
        for keyword in ["anyOf", "oneOf"]
            .into_iter()
            .filter(|it| read.one(it).is_some())
        {
            if !self.writer_has_same(&[keyword], read, written) {
                found.extend(self.check_branches(read, keyword, written, at));
            }
        }
        for group in OPAQUE.into_iter().filter(|it| read.one(it[0]).is_some()) {
            if !self.writer_has_same(group, read, written) {
                found.push(self.stricter(group[0], at));
            }
        }
        // What they apply to depends on all other keywords.
        for (keyword, kind) in [
            ("unevaluatedProperties", OBJECT),
            ("unevaluatedItems", ARRAY),
        ] {
            if let Some(rest) = read.one(keyword).filter(|_| written.kinds & kind != 0)
                && !self
                    .check(rest, &Values::of(self.writer, []), at)
                    .is_empty()
            {
                found.push(self.stricter(keyword, at));
            }
        }
        if written.kinds & ARRAY != 0 {
            found.extend(self.check_items(read, written, at));
        }
        if written.kinds & OBJECT != 0 {
            found.extend(self.check_object(read, written, at));
        }
        found
    }

    /// Each type of value needs a branch; in a `oneOf`, it must match no other.
    fn check_branches(&mut self, read: &Node, keyword: &str, written: &Values, at: &str) -> Found {
        let kinds = (0..7)
            .map(|bit| written.kinds & 1 << bit)
            .filter(|it| *it != 0);
        let each = kinds.flat_map(|kinds| {
            let written = Values {
                kinds,
                ..written.clone()
            };
            let is_near =
                |it: &Id| !self.are_disjoint(&Values::of(self.reader, [*it]), &written, 0);
            let mut near = Vec::from_iter(read.ids(keyword).filter(is_near));
            if keyword == "oneOf" && near.len() > 1 {
                near.retain(|it| !self.is_other_branch(*it, &written));
            }
            match near[..] {
                [only] => self.check(only, &written, at),
                _ if keyword == "anyOf"
                    && near
                        .iter()
                        .any(|it| self.check(*it, &written, at).is_empty()) =>
                {
                    Vec::new()
                }
                _ => vec![Incompatibility {
                    help: "keep a branch for each earlier branch, and let the branches differ in a required property".to_owned(),
                    ..self.stricter(keyword, at)
                }],
            }
        });
        each.collect()
    }

    /// Whether the values come from a branch of the writer's `oneOf`, and this branch of the reader
    /// stands for another one.
    fn is_other_branch(&mut self, read: Id, written: &Values) -> bool {
        let branches = Vec::from_iter(written.nodes(self.writer).flat_map(|it| it.ids("oneOf")));
        let mut others = branches.iter().filter(|it| !written.ids.contains(it));
        let is_event = Values::of(self.writer, written.ids.clone()).kinds == OBJECT;
        is_event
            && !branches.is_empty()
            && self.is_other_event_type(&Values::of(self.reader, [read]), written)
            || others.any(|it| self.is_same(read, *it))
    }

    fn check_items(&mut self, read: &Node, written: &Values, at: &str) -> Found {
        let tuples = written
            .nodes(self.writer)
            .chain([read])
            .map(|it| it.list("prefixItems").len());
        let most = written
            .numbers(self.writer, "maxItems")
            .into_iter()
            .fold(f64::MAX, f64::min);
        // The last one stands for all further items.
        let indexes = (0..=tuples.max().unwrap_or(0)).take_while(|it| (*it as f64) < most);
        let each = indexes.flat_map(|index| {
            let item = read.ids("prefixItems").nth(index).or(read.one("items"));
            let written = written.item(self.writer, index);
            item.map_or(Vec::new(), |it| {
                self.check(it, &written, &format!("{at}/[]"))
            })
        });
        each.collect()
    }

    fn check_facts(&mut self, read: &Node, written: &Values, at: &str) -> Found {
        let Some(listed) = written.listed(self.writer) else {
            let unmet = read
                .facts
                .iter()
                .filter(|(name, value)| !self.is_implied(name, value, written));
            return unmet.map(|(name, _)| self.stricter(name, at)).collect();
        };
        self.comparisons += 10;
        let validator = options(Draft::Draft202012).build(&read.facts.clone().into());
        let refused = listed
            .into_iter()
            .find(|it| !validator.as_ref().is_ok_and(|of| of.is_valid(it)));
        let Sides { reader, writer } = self.sides;
        let reason =
            refused.map(|it| format!("{writer} allows the value {it}, and {reader} does not"));
        Vec::from_iter(reason.map(|it| Incompatibility::new(at, it, "keep the values as they are")))
    }

    fn is_implied(&self, keyword: &str, value: &Value, written: &Values) -> bool {
        let (bound, numbers) = (value.as_f64().unwrap_or_default(), |it| {
            written.numbers(self.writer, it)
        });
        let any = |keyword, holds: fn(f64, f64) -> bool| {
            numbers(keyword).into_iter().any(|it| holds(it, bound))
        };
        let (at_least, at_most) = (|a, b| a >= b, |a, b| a <= b);
        let is_equal = written
            .nodes(self.writer)
            .any(|it| it.facts.get(keyword) == Some(value));
        let (kinds, is_implied): (Kinds, bool) = match keyword {
            "enum" | "const" => return false,
            "minimum" => (
                NUMBER,
                any("minimum", at_least) || any("exclusiveMinimum", at_least),
            ),
            "maximum" => (
                NUMBER,
                any("maximum", at_most) || any("exclusiveMaximum", at_most),
            ),
            "exclusiveMinimum" => (
                NUMBER,
                any(keyword, at_least) || any("minimum", |a, b| a > b),
            ),
            "exclusiveMaximum" => (
                NUMBER,
                any(keyword, at_most) || any("maximum", |a, b| a < b),
            ),
            "multipleOf" => (
                NUMBER,
                any(keyword, |a, b| a % b == 0.0)
                    || written.kinds & NUMBER == INTEGER && bound == 1.0,
            ),
            "minLength" => (STRING, bound == 0.0 || any(keyword, at_least)),
            "maxLength" => (STRING, any(keyword, at_most)),
            "pattern" => (STRING, is_equal),
            "minItems" => (ARRAY, bound == 0.0 || any(keyword, at_least)),
            "maxItems" => (ARRAY, any(keyword, at_most)),
            "uniqueItems" => (ARRAY, *value == false || is_equal),
            "minProperties" => (OBJECT, bound == 0.0 || any(keyword, at_least)),
            "maxProperties" => (OBJECT, any(keyword, at_most)),
            "dependentRequired" => (OBJECT, is_equal),
            // The others are checked with their subschemas.
            _ => return true,
        };
        is_implied || written.kinds & kinds == 0
    }
}
