//! What is known of the values that a writer's schema allows at one place. Whatever is left out
//! only makes a check stricter.

use std::collections::BTreeSet;

use serde_json::Value;

use super::graph::{Graph, Id, Node};

/// A set of JSON types, a bit each.
pub type Kinds = u8;
pub const INTEGER: Kinds = 4;
pub const NUMBER: Kinds = INTEGER | 8;
pub const STRING: Kinds = 16;
pub const ARRAY: Kinds = 32;
pub const OBJECT: Kinds = 64;
pub const ANY: Kinds = 127;
const NAMES: [(&str, Kinds); 7] = [
    ("null", 1),
    ("boolean", 2),
    ("number", NUMBER),
    ("integer", INTEGER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

pub fn kind_of(value: &Value) -> Kinds {
    match value {
        Value::Null => 1,
        Value::Bool(_) => 2,
        Value::Number(it) if it.as_f64().is_some_and(|it| it.fract() == 0.0) => INTEGER,
        Value::Number(_) => NUMBER & !INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

pub fn kind_name(kinds: Kinds) -> &'static str {
    // Every integer is a number.
    let kinds = if kinds & NUMBER == NUMBER {
        kinds & !INTEGER
    } else {
        kinds
    };
    let name = NAMES.iter().rev().find(|it| it.1 & kinds != 0);
    name.map_or("nothing", |it| it.0)
}

impl Node {
    /// The values of `const` or `enum`.
    pub fn values(&self) -> Option<&[Value]> {
        let listed = || self.facts.get("enum")?.as_array().map(Vec::as_slice);
        self.facts
            .get("const")
            .map(std::slice::from_ref)
            .or_else(listed)
    }

    pub fn kinds(&self) -> Kinds {
        let typed = self.facts.get("type").map_or(ANY, |named| {
            let names = named
                .as_array()
                .map_or(std::slice::from_ref(named), Vec::as_slice);
            let known = NAMES
                .iter()
                .filter(|(name, _)| names.iter().any(|it| it == name));
            known.fold(0, |all, it| all | it.1)
        });
        typed
            & self
                .values()
                .map_or(ANY, |it| it.iter().fold(0, |all, it| all | kind_of(it)))
    }

    pub fn required(&self) -> impl Iterator<Item = &str> {
        let names = self.facts.get("required").and_then(Value::as_array);
        names.into_iter().flatten().filter_map(Value::as_str)
    }
}

/// Subschemas that all hold.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Values {
    pub ids: BTreeSet<Id>,
    pub kinds: Kinds,
}

impl Values {
    pub fn of(graph: &Graph, ids: impl IntoIterator<Item = Id>) -> Values {
        Values {
            ids: BTreeSet::new(),
            kinds: ANY,
        }
        .and(graph, ids)
    }

    pub fn and(&self, graph: &Graph, ids: impl IntoIterator<Item = Id>) -> Values {
        let (mut all, mut open) = (self.clone(), Vec::from_iter(ids));
        while let Some(id) = open.pop() {
            if all.ids.insert(id) {
                all.kinds &= graph.0[id].kinds();
                open.extend(graph.0[id].ids("allOf"));
            }
        }
        all
    }

    pub fn nodes<'g>(&self, graph: &'g Graph) -> impl Iterator<Item = &'g Node> {
        self.ids.iter().map(|it| &graph.0[*it])
    }

    /// All values, if they are listed.
    pub fn listed<'g>(&self, graph: &'g Graph) -> Option<Vec<&'g Value>> {
        let shortest = self
            .nodes(graph)
            .filter_map(Node::values)
            .min_by_key(|it| it.len())?;
        Some(
            shortest
                .iter()
                .filter(|it| kind_of(it) & self.kinds != 0)
                .collect(),
        )
    }

    /// The branches of an `anyOf` or a `oneOf` of which none is chosen yet.
    pub fn choice(&self, graph: &Graph) -> Option<Vec<Id>> {
        let lists = self
            .nodes(graph)
            .flat_map(|it| ["anyOf", "oneOf"].map(|keyword| Vec::from_iter(it.ids(keyword))));
        lists
            .filter(|it| !it.is_empty())
            .find(|it| !it.iter().any(|id| self.ids.contains(id)))
    }

    pub fn requires(&self, graph: &Graph, name: &str) -> bool {
        self.nodes(graph)
            .flat_map(Node::required)
            .any(|it| it == name)
    }

    pub fn numbers<'g>(&self, graph: &'g Graph, keyword: &'g str) -> Vec<f64> {
        self.nodes(graph)
            .filter_map(|it| it.facts.get(keyword)?.as_f64())
            .collect()
    }

    pub fn item(&self, graph: &Graph, index: usize) -> Values {
        let each = self
            .nodes(graph)
            .filter_map(|it| it.ids("prefixItems").nth(index).or(it.one("items")));
        Values::of(graph, each)
    }
}
