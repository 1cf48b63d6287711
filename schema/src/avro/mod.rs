//! Avro. Schemas are accepted, printed and compared as Apache's Java library does, for which they
//! are kept as they were written.

mod binary;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod parse;
mod print;
mod validate;

use self::decimal::Decimal;
use crate::json::Json;
use crate::limits::DECIMAL_DIGITS_MAX;

/// Attributes that the specification does not define, such as `logicalType`.
type Properties = Vec<(String, Json)>;

pub struct Avro {
    root: Type,
    /// All named types; those of the references come first.
    named: Vec<Named>,
    /// How many of them the references define.
    imported: usize,
}

struct Type {
    kind: Kind,
    /// Those of a named type are in its definition.
    properties: Properties,
}

enum Kind {
    Primitive(&'static str),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Named(usize),
}

struct Named {
    name: String,
    /// Empty for none.
    namespace: String,
    doc: Option<String>,
    /// Full names.
    aliases: Vec<String>,
    properties: Properties,
    body: Body,
}

enum Body {
    Record {
        is_error: bool,
        fields: Vec<Field>,
    },
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Fixed(u64),
}

struct Field {
    name: String,
    of: Type,
    doc: Option<String>,
    default: Option<Json>,
    order: Option<String>,
    aliases: Vec<String>,
    properties: Properties,
}

fn full_name(namespace: &str, name: &str) -> String {
    match namespace {
        "" => name.to_owned(),
        _ => format!("{namespace}.{name}"),
    }
}

impl Named {
    fn full_name(&self) -> String {
        full_name(&self.namespace, &self.name)
    }
}

impl Avro {
    pub fn name(&self) -> Option<String> {
        match self.root.kind {
            Kind::Named(index) => Some(self.named[index].full_name()),
            _ => None,
        }
    }

    /// What a union knows a type by.
    fn branch_name(&self, of: &Type) -> String {
        match &of.kind {
            Kind::Primitive(name) => (*name).to_owned(),
            Kind::Array(_) => "array".to_owned(),
            Kind::Map(_) => "map".to_owned(),
            Kind::Union(_) => "union".to_owned(),
            Kind::Named(index) => self.named[*index].full_name(),
        }
    }

    fn fields(&self, of: &Type) -> Option<&[Field]> {
        let Kind::Named(index) = of.kind else {
            return None;
        };
        match &self.named[index].body {
            Body::Record { fields, .. } => Some(fields),
            _ => None,
        }
    }

    /// Confluent's serializers write a record of the type `bytes` without its length.
    fn is_raw(&self) -> bool {
        matches!(self.root.kind, Kind::Primitive("bytes"))
    }

    /// A type, for messages.
    fn describe(&self, of: &Type) -> String {
        match &of.kind {
            Kind::Union(branches) => {
                let names = Vec::from_iter(branches.iter().map(|it| self.branch_name(it)));
                format!("[{}]", names.join(", "))
            }
            _ => self.branch_name(of),
        }
    }

    fn decimal(&self, of: &Type) -> Option<Decimal> {
        let properties = match of.kind {
            Kind::Named(index) => &self.named[index].properties,
            _ => &of.properties,
        };
        let get = |name| properties.iter().find(|it| it.0 == name).map(|it| &it.1);
        let digits = |name, default| match get(name) {
            Some(it) => usize::try_from(it.as_number()?.as_u64()?).ok(),
            None => Some(default),
        };
        let (precision, scale) = (digits("precision", 38)?, digits("scale", 0)?);
        (get("logicalType")?.as_str() == Some("decimal") && scale <= DECIMAL_DIGITS_MAX)
            .then_some(Decimal { precision, scale })
    }
}
