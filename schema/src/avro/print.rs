//! Prints an Avro schema as Java's `Schema.toString` does, so that GUIDs equal Confluent's.

use super::{Avro, Body, Field, Kind, Named, Properties, Type};
use crate::json::Json;

struct Printer<'a> {
    avro: &'a Avro,
    is_defined: Vec<bool>,
    /// Whether aliases and properties are sorted.
    normalizes: bool,
}

impl Avro {
    pub fn text(&self, normalizes: bool) -> String {
        self.print(normalizes, self.imported)
    }

    /// With the definitions of the types that references provide.
    pub fn resolved(&self) -> String {
        self.print(false, 0)
    }

    /// The first `known` named types are only referred to.
    fn print(&self, normalizes: bool, known: usize) -> String {
        let is_defined = (0..self.named.len()).map(|it| it < known).collect();
        let mut printer = Printer {
            avro: self,
            is_defined,
            normalizes,
        };
        printer.print(&self.root, "").to_string()
    }
}

fn member(name: &str, value: impl Into<Json>) -> (String, Json) {
    (name.to_owned(), value.into())
}

fn optional(name: &str, value: Option<&str>) -> Option<(String, Json)> {
    value.map(|it| member(name, it))
}

impl Printer<'_> {
    fn print(&mut self, of: &Type, namespace: &str) -> Json {
        let mut members = match &of.kind {
            Kind::Primitive(name) if of.properties.is_empty() => return (*name).into(),
            Kind::Primitive(name) => vec![member("type", *name)],
            Kind::Array(it) => vec![
                member("type", "array"),
                member("items", self.print(it, namespace)),
            ],
            Kind::Map(it) => vec![
                member("type", "map"),
                member("values", self.print(it, namespace)),
            ],
            Kind::Union(all) => {
                return Json::Array(all.iter().map(|it| self.print(it, namespace)).collect());
            }
            Kind::Named(index) => {
                let named = &self.avro.named[*index];
                return match std::mem::replace(&mut self.is_defined[*index], true) {
                    false => self.definition(named, namespace),
                    true if named.namespace == namespace => named.name.as_str().into(),
                    true => Json::String(named.full_name()),
                };
            }
        };
        members.extend(self.properties(&of.properties));
        Json::Object(members)
    }

    fn definition(&mut self, named: &Named, around: &str) -> Json {
        let kind = match named.body {
            Body::Record { is_error: true, .. } => "error",
            Body::Record { .. } => "record",
            Body::Enum { .. } => "enum",
            Body::Fixed(_) => "fixed",
        };
        let namespace = named.namespace.as_str();
        let mut members = vec![member("type", kind), member("name", &*named.name)];
        members.extend(optional(
            "namespace",
            Some(namespace).filter(|it| *it != around),
        ));
        members.extend(optional("doc", named.doc.as_deref()));
        match &named.body {
            Body::Record { fields, .. } => {
                let fields = fields.iter().map(|it| self.field(it, namespace));
                members.push(member("fields", Json::Array(fields.collect())));
            }
            Body::Enum { symbols, default } => {
                let symbols = symbols.iter().cloned().map(Json::String);
                members.push(member("symbols", Json::Array(symbols.collect())));
                members.extend(optional("default", default.as_deref()));
            }
            Body::Fixed(size) => members.push(member("size", Json::Number((*size).into()))),
        }
        members.extend(self.properties(&named.properties));
        let aliases = named.aliases.iter().map(|it| match it.rsplit_once('.') {
            Some((space, name)) if space == namespace => name.to_owned(),
            None if !namespace.is_empty() => format!(".{it}"),
            _ => it.clone(),
        });
        members.extend(self.aliases(aliases.collect()));
        Json::Object(members)
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Json {
        let mut members = vec![
            member("name", &*field.name),
            member("type", self.print(&field.of, namespace)),
        ];
        members.extend(optional("doc", field.doc.as_deref()));
        members.extend(field.default.clone().map(|it| member("default", it)));
        members.extend(optional("order", field.order.as_deref()));
        members.extend(self.aliases(field.aliases.clone()));
        members.extend(self.properties(&field.properties));
        Json::Object(members)
    }

    fn aliases(&self, mut aliases: Vec<String>) -> Option<(String, Json)> {
        if self.normalizes {
            aliases.sort();
        }
        let aliases = Vec::from_iter(aliases.into_iter().map(Json::String));
        (!aliases.is_empty()).then(|| member("aliases", Json::Array(aliases)))
    }

    fn properties(&self, properties: &Properties) -> Properties {
        let mut properties = properties.clone();
        if self.normalizes {
            properties.sort_by(|a, b| a.0.cmp(&b.0));
        }
        properties
    }
}
