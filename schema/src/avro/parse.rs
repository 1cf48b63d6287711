//! Reads an Avro schema. As in Confluent's registry, defaults and namespaces are not validated.

use std::collections::{BTreeMap, BTreeSet};

use super::{Avro, Body, Field, Kind, Named, Properties, Type, full_name};
use crate::definition::Bundle;
use crate::json::Json;

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];
const OF_TYPES: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "size",
    "items",
    "values",
];
const OF_FIELDS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

struct Parser {
    avro: Avro,
    by_name: BTreeMap<String, usize>,
}

impl Avro {
    pub fn parse(bundle: &Bundle) -> Result<Avro, String> {
        let avro = Avro {
            root: plain(Kind::Primitive("null")),
            named: Vec::new(),
            imported: 0,
        };
        let mut parser = Parser {
            avro,
            by_name: BTreeMap::new(),
        };
        for import in &bundle.imports {
            let parsed = parser.document(import.definition.text());
            parsed.map_err(|why| format!("in the reference '{}': {why}", import.name))?;
        }
        parser.avro.root = parser.document(bundle.definition.text())?;
        Ok(parser.avro)
    }
}

fn plain(kind: Kind) -> Type {
    Type {
        kind,
        properties: Vec::new(),
    }
}

/// Blanks comments, which Java's parser allows. Positions stay the same.
fn without_comments(text: &str) -> Vec<u8> {
    let (mut bytes, mut at, mut is_string) = (text.as_bytes().to_vec(), 0, false);
    while at < bytes.len() {
        let end = match &bytes[at..] {
            [b'/', b'/', ..] if !is_string => text[at..].find('\n').or(Some(text.len() - at)),
            [b'/', b'*', ..] if !is_string => text[at + 2..].find("*/").map(|it| it + 4),
            _ => None,
        };
        if let Some(length) = end {
            let comment = bytes[at..at + length].iter_mut();
            comment.filter(|it| **it != b'\n').for_each(|it| *it = b' ');
        }
        is_string ^= bytes[at] == b'"';
        at += if is_string && bytes[at] == b'\\' {
            2
        } else {
            1
        };
    }
    bytes
}

fn text<'j>(json: &'j Json, name: &str) -> Option<&'j str> {
    json.get(name)?.as_str()
}

fn texts(json: &Json, name: &str) -> Result<Vec<String>, String> {
    let all = match json.get(name) {
        None => Some(Vec::new()),
        Some(Json::Array(all)) => all
            .iter()
            .map(|it| it.as_str().map(str::to_owned))
            .collect(),
        Some(_) => None,
    };
    all.ok_or_else(|| format!("\"{name}\" must be an array of strings"))
}

fn properties(json: &Json, reserved: &[&str]) -> Properties {
    let members = json.members().iter();
    members
        .filter(|it| !reserved.contains(&&*it.0))
        .cloned()
        .collect()
}

fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    match is_valid {
        true => Ok(()),
        false => Err(format!(
            "'{name}' is no valid name: use letters, digits and _, and no digit first"
        )),
    }
}

fn check_unique<'n>(what: &str, names: impl IntoIterator<Item = &'n String>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let twice = names.into_iter().find(|it| !seen.insert(*it));
    twice.map_or(Ok(()), |it| Err(format!("the {what} '{it}' occurs twice")))
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<Type, String> {
        self.avro.imported = self.avro.named.len();
        self.parse(&Json::parse(&without_comments(text))?, "")
    }

    fn parse(&mut self, json: &Json, namespace: &str) -> Result<Type, String> {
        let name = match json {
            Json::String(name) => Some(name.as_str()),
            Json::Array(branches) => return self.union(branches, namespace),
            _ => text(json, "type"),
        };
        let name =
            name.ok_or("a type is a name, an array, or an object with a string as \"type\"")?;
        let mut inner = |member: &str| {
            let json = json
                .get(member)
                .ok_or(format!("the {name} has no \"{member}\""))?;
            self.parse(json, namespace).map(Box::new)
        };
        let kind = match (name, PRIMITIVES.iter().find(|it| **it == name)) {
            (_, Some(name)) => Kind::Primitive(name),
            _ if json.as_str().is_some() => return self.find(name, namespace),
            ("array", _) => Kind::Array(inner("items")?),
            ("map", _) => Kind::Map(inner("values")?),
            ("record" | "error" | "enum" | "fixed", _) => {
                return self.define(json, name, namespace);
            }
            _ => return self.find(name, namespace),
        };
        Ok(Type {
            kind,
            properties: properties(json, &OF_TYPES),
        })
    }

    fn find(&self, name: &str, namespace: &str) -> Result<Type, String> {
        let near = full_name(if name.contains('.') { "" } else { namespace }, name);
        let found = self
            .by_name
            .get(&near)
            .or_else(|| self.by_name.get(name.trim_start_matches('.')));
        found.map(|it| plain(Kind::Named(*it))).ok_or_else(|| {
            format!(
                "the type '{near}' is not defined; define it before its use, or add a reference"
            )
        })
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<Type, String> {
        let branches = branches.iter().map(|it| self.parse(it, namespace));
        let branches = branches.collect::<Result<Vec<_>, _>>()?;
        if branches.iter().any(|it| matches!(it.kind, Kind::Union(_))) {
            return Err("a union cannot be a branch of a union".to_owned());
        }
        let names = Vec::from_iter(branches.iter().map(|it| self.avro.branch_name(it)));
        check_unique("union's branch", &names)?;
        Ok(plain(Kind::Union(branches)))
    }

    fn define(&mut self, json: &Json, kind: &str, around: &str) -> Result<Type, String> {
        let name = text(json, "name").ok_or(format!("the {kind} has no \"name\""))?;
        let given = (text(json, "namespace").unwrap_or(around), name);
        let (namespace, name) = name.rsplit_once('.').unwrap_or(given);
        check_name(name)?;
        let (full, index) = (full_name(namespace, name), self.avro.named.len());
        // Clients repeat the types of references.
        let earlier = self.by_name.insert(full.clone(), index);
        if earlier.is_some_and(|it| it >= self.avro.imported) || PRIMITIVES.contains(&&*full) {
            return Err(format!("the type '{full}' is defined twice"));
        }
        let aliases = texts(json, "aliases")?
            .into_iter()
            .map(|it| match it.contains('.') {
                true => it.trim_start_matches('.').to_owned(),
                false => full_name(namespace, &it),
            });
        let mut properties = properties(json, &OF_TYPES);
        properties.retain(|it| kind != "enum" || it.0 != "default");
        self.avro.named.push(Named {
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            doc: text(json, "doc").map(str::to_owned),
            aliases: aliases.collect(),
            properties,
            body: Body::Fixed(0),
        });
        let body = self.body(json, kind, namespace);
        self.avro.named[index].body = body.map_err(|why| format!("{name}: {why}"))?;
        Ok(plain(Kind::Named(index)))
    }

    fn body(&mut self, json: &Json, kind: &str, namespace: &str) -> Result<Body, String> {
        match (kind, json.get("fields")) {
            ("fixed", _) => {
                let size = json.get("size").and_then(|it| it.as_number()?.as_u64());
                let size = size.filter(|it| i32::try_from(*it).is_ok());
                Ok(Body::Fixed(
                    size.ok_or("\"size\" must be a number of bytes")?,
                ))
            }
            ("enum", _) => {
                json.get("symbols").ok_or("the enum has no \"symbols\"")?;
                let symbols = texts(json, "symbols")?;
                symbols.iter().try_for_each(|it| check_name(it))?;
                check_unique("symbol", &symbols)?;
                let default = text(json, "default").map(str::to_owned);
                if default.as_ref().is_some_and(|it| !symbols.contains(it)) {
                    return Err("the default is none of the symbols".to_owned());
                }
                Ok(Body::Enum { symbols, default })
            }
            (_, Some(Json::Array(fields))) => {
                let fields = fields.iter().map(|it| self.field(it, namespace));
                let fields = fields.collect::<Result<Vec<_>, _>>()?;
                check_unique("field", fields.iter().map(|it| &it.name))?;
                Ok(Body::Record {
                    is_error: kind == "error",
                    fields,
                })
            }
            _ => Err("the record has no array of \"fields\"".to_owned()),
        }
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Result<Field, String> {
        let name = text(json, "name").ok_or("a field has no \"name\"")?;
        check_name(name)?;
        let of = json
            .get("type")
            .ok_or(format!("the field {name} has no \"type\""))?;
        let order = text(json, "order")
            .map(str::to_lowercase)
            .filter(|it| it != "ascending");
        if order
            .as_ref()
            .is_some_and(|it| it != "descending" && it != "ignore")
        {
            return Err(format!(
                "{name}: the order is ascending, descending or ignore"
            ));
        }
        Ok(Field {
            name: name.to_owned(),
            of: self
                .parse(of, namespace)
                .map_err(|why| format!("{name}: {why}"))?,
            doc: text(json, "doc").map(str::to_owned),
            default: json.get("default").cloned(),
            order,
            aliases: texts(json, "aliases")?,
            properties: properties(json, &OF_FIELDS),
        })
    }
}
