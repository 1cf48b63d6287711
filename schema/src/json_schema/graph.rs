//! A JSON Schema as a graph of its subschemas, in the keywords of draft 2020-12. A `$ref` is one
//! more member of `allOf`.

use std::collections::BTreeMap;

use jsonschema::{Draft, Registry};
use serde_json::{Map, Value};

use super::Imports;
use crate::limits::TYPE_DEPTH_MAX;

const BASE: &str = "json-schema:///";
/// The most subschemas that apply to one value.
const IN_PLACE_MAX: usize = 10_000;
/// The keywords without subschemas that restrict a value.
const FACTS: [&str; 20] = [
    "type",
    "enum",
    "const",
    "multipleOf",
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "minLength",
    "maxLength",
    "pattern",
    "minItems",
    "maxItems",
    "uniqueItems",
    "minContains",
    "maxContains",
    "minProperties",
    "maxProperties",
    "required",
    "dependentRequired",
];
/// The keywords with one subschema, a list of them, or a map.
const APPLICATORS: [&str; 20] = [
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "dependentSchemas",
    "dependencies",
    "prefixItems",
    "items",
    "additionalItems",
    "contains",
    "unevaluatedItems",
    "properties",
    "patternProperties",
    "additionalProperties",
    "propertyNames",
    "unevaluatedProperties",
    "$ref",
];
const DYNAMIC: [&str; 2] = ["$dynamicRef", "$recursiveRef"];
const MAPS: [&str; 4] = [
    "properties",
    "patternProperties",
    "dependentSchemas",
    "dependencies",
];
/// Those that apply to the value itself, and not to its parts.
const IN_PLACE: [&str; 11] = [
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "dependentSchemas",
    "dependencies",
    "$dynamicRef",
    "$recursiveRef",
];

/// The position of a node. The root is the first.
pub type Id = usize;

#[derive(Debug, Default)]
pub struct Node {
    pub facts: Map<String, Value>,
    pub has_default: bool,
    /// By keyword. The names are empty outside of maps, which are sorted by them.
    pub children: BTreeMap<&'static str, Vec<(String, Id)>>,
}

impl Node {
    pub fn list(&self, keyword: &str) -> &[(String, Id)] {
        self.children.get(keyword).map_or(&[], Vec::as_slice)
    }

    pub fn ids(&self, keyword: &str) -> impl Iterator<Item = Id> {
        self.list(keyword).iter().map(|it| it.1)
    }

    pub fn one(&self, keyword: &str) -> Option<Id> {
        self.ids(keyword).next()
    }

    pub fn named(&self, keyword: &str, name: &str) -> Option<Id> {
        let all = self.list(keyword);
        all.binary_search_by(|it| it.0.as_str().cmp(name))
            .ok()
            .map(|at| all[at].1)
    }
}

pub struct Graph(pub Vec<Node>);

impl Graph {
    pub(super) fn of(root: &Value, draft: Draft, imports: Imports) -> Result<Graph, String> {
        let failed = |error: jsonschema::ReferencingError| match error {
            jsonschema::ReferencingError::Unretrievable { uri, .. } => format!(
                "'{uri}' is unknown, and nothing is fetched; register it, and add a reference with this name"
            ),
            other => other.to_string(),
        };
        let registry = Registry::new().draft(draft).retriever(imports);
        let registry = registry
            .add(BASE, draft.create_resource_ref(root))
            .and_then(|it| it.prepare());
        let registry = registry.map_err(failed)?;
        let resolver = registry.resolver(jsonschema::uri::from_str(BASE).map_err(failed)?);
        let resolver = resolver
            .in_subresource(draft.create_resource_ref(root))
            .map_err(failed)?;
        let mut open = vec![(root, resolver, draft)];
        // Values stay where they are while the registry lives.
        let mut ids = BTreeMap::from([(std::ptr::from_ref(root), 0)]);
        let mut nodes = Vec::new();
        while let Some((value, resolver, draft)) = open.get(nodes.len()).cloned() {
            let mut node = Node {
                facts: facts(value, draft),
                has_default: value.get("default").is_some(),
                ..Node::default()
            };
            for (keyword, name, child) in subschemas(value, draft) {
                let found = match child.as_str().filter(|_| keyword.starts_with('$')) {
                    Some(target) => resolver.lookup(target).map_err(failed)?.into_inner(),
                    None => (
                        child,
                        resolver
                            .in_subresource(draft.create_resource_ref(child))
                            .map_err(failed)?,
                        draft,
                    ),
                };
                let id = *ids.entry(std::ptr::from_ref(found.0)).or_insert(open.len());
                open.extend((id == open.len()).then_some(found));
                // No scope lies outside the root, so a dynamic reference to it is static.
                let is_static = keyword == "$ref" || id == 0 && DYNAMIC.contains(&keyword);
                let keyword = if is_static { "allOf" } else { keyword };
                node.children
                    .entry(keyword)
                    .or_default()
                    .push((name.to_owned(), id));
            }
            nodes.push(node);
        }
        let graph = Graph(nodes);
        let mut known = vec![None; graph.0.len()];
        (0..graph.0.len()).try_for_each(|id| graph.extent(id, 0, &mut known).map(drop))?;
        Ok(graph)
    }

    /// Whether at most `steps` subschemas apply to the value and its parts within the branches of
    /// `oneOf` and `anyOf`, if every branch is followed.
    pub fn has_few_branch_steps(&self, value: &Value, mut steps: usize) -> bool {
        let mut open = vec![(0, value, false)];
        while let Some((id, value, is_in_branch)) = open.pop() {
            let Some(left) = steps.checked_sub(usize::from(is_in_branch)) else {
                return false;
            };
            steps = left;
            let node = &self.0[id];
            let members = || value.as_object().into_iter().flatten();
            let items = || value.as_array().into_iter().flatten();
            for (keyword, children) in &node.children {
                let is_in_branch = is_in_branch || matches!(*keyword, "oneOf" | "anyOf");
                let mut visit = |id, part| open.push((id, part, is_in_branch));
                for (index, (name, id)) in children.iter().enumerate() {
                    match *keyword {
                        "properties" => value.get(name).into_iter().for_each(|it| visit(*id, it)),
                        "prefixItems" => value.get(index).into_iter().for_each(|it| visit(*id, it)),
                        "items" | "contains" | "unevaluatedItems" => {
                            items().for_each(|it| visit(*id, it))
                        }
                        "patternProperties" => members().for_each(|it| visit(*id, it.1)),
                        "additionalProperties" | "unevaluatedProperties" => {
                            let others =
                                members().filter(|it| node.named("properties", it.0).is_none());
                            others.for_each(|it| visit(*id, it.1));
                        }
                        "propertyNames" => {}
                        _ => visit(*id, value),
                    }
                }
            }
        }
        true
    }

    /// How many subschemas apply to a value together with this one, and how deep they are nested.
    fn extent(
        &self,
        id: Id,
        depth: usize,
        known: &mut [Option<(usize, usize)>],
    ) -> Result<(usize, usize), String> {
        let (mut count, mut height) = known[id].unwrap_or((1, 0));
        if known[id].is_none() && depth <= TYPE_DEPTH_MAX / 4 {
            for child in IN_PLACE.iter().flat_map(|it| self.0[id].ids(it)) {
                let of_child = self.extent(child, depth + 1, known)?;
                (count, height) = (count + of_child.0, height.max(of_child.1 + 1));
            }
        }
        if depth + height > TYPE_DEPTH_MAX / 4 || count > IN_PLACE_MAX {
            return Err(format!(
                "$ref, allOf and their like form a cycle, are nested deeper than {} levels, or apply \
                 more than {IN_PLACE_MAX} subschemas to one value",
                TYPE_DEPTH_MAX / 4
            ));
        }
        known[id] = Some((count, height));
        Ok((count, height))
    }
}

/// The members of a schema that its draft looks at.
fn keywords(schema: &Value, draft: Draft) -> impl Iterator<Item = (&String, &Value)> {
    let is_only_ref = draft <= Draft::Draft7 && schema.get("$ref").is_some();
    let members = schema.as_object().into_iter().flatten();
    members
        .filter(move |(name, _)| draft.is_known_keyword(name) && (!is_only_ref || *name == "$ref"))
}

fn facts(schema: &Value, draft: Draft) -> Map<String, Value> {
    let facts = keywords(schema, draft).filter(|it| FACTS.contains(&it.0.as_str()));
    let mut facts = Map::from_iter(facts.map(|(name, value)| (name.clone(), value.clone())));
    if *schema == false {
        facts.insert("enum".to_owned(), Value::Array(Vec::new()));
    }
    for (exclusive, bound) in [
        ("exclusiveMinimum", "minimum"),
        ("exclusiveMaximum", "maximum"),
    ] {
        if let Some(is_exclusive) = facts.get(exclusive).and_then(Value::as_bool) {
            facts.remove(exclusive);
            let bound = is_exclusive.then(|| facts.remove(bound)).flatten();
            facts.extend(bound.map(|it| (exclusive.to_owned(), it)));
        }
    }
    let dependencies = keywords(schema, draft).filter(|it| it.0 == "dependencies");
    for (name, required) in dependencies.filter_map(|it| it.1.as_object()).flatten() {
        let all = required.is_array().then(|| {
            facts
                .entry("dependentRequired")
                .or_insert(Map::new().into())
        });
        if let Some(Value::Object(all)) = all {
            all.insert(name.clone(), required.clone());
        }
    }
    facts
}

/// Each with its keyword, and its name in a map.
fn subschemas(schema: &Value, draft: Draft) -> Vec<(&'static str, &str, &Value)> {
    let mut found = Vec::new();
    for (name, value) in keywords(schema, draft) {
        let keyword = match APPLICATORS.into_iter().chain(DYNAMIC).find(|it| it == name) {
            Some("items") if value.is_array() => "prefixItems",
            Some("additionalItems") if schema["items"].is_array() => "items",
            Some("additionalItems") | None => continue,
            Some(keyword) => keyword,
        };
        match value {
            Value::Array(all) => found.extend(all.iter().map(|it| (keyword, "", it))),
            Value::Object(all) if MAPS.contains(&keyword) => {
                let all = all.iter().filter(|it| !it.1.is_array());
                found.extend(all.map(|(name, it)| (keyword, name.as_str(), it)));
            }
            _ => found.push((keyword, "", value)),
        }
    }
    found
}
