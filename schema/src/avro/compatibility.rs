//! Avro's rules of schema resolution, with the verdicts of Java's `SchemaCompatibility`.

use std::collections::BTreeMap;

use super::{Avro, Body, Field, Kind, Named, Type};
use crate::incompatibility::{Incompatibility, Sides};
use crate::limits::{COMPARISONS_MAX, INCOMPATIBILITIES_MAX, TYPE_DEPTH_MAX};

type Found = Vec<Incompatibility>;

struct Checker<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    sides: Sides<'a>,
    /// By the pair of named types. One that is being compared counts as compatible.
    known: BTreeMap<(usize, usize), Found>,
    depth: usize,
    comparisons: usize,
}

impl Avro {
    pub fn cannot_read(&self, writer: &Avro, sides: Sides<'_>) -> Found {
        let known = BTreeMap::new();
        let mut checker = Checker {
            reader: self,
            writer,
            sides,
            known,
            depth: 0,
            comparisons: 0,
        };
        // A pair may have passed only because a pair that failed later counted as compatible.
        // So a pass proves compatibility only if it finds no new failure.
        loop {
            let failures = checker.known.len();
            let found = checker.check(&self.root, &writer.root, "the top level");
            checker.known.retain(|_, it| !it.is_empty());
            if !found.is_empty() || checker.known.len() == failures {
                return found;
            }
        }
    }
}

fn is_promotable(written: &str, read: &str) -> bool {
    matches!(
        (written, read),
        ("int", "long" | "float" | "double")
            | ("long", "float" | "double")
            | ("float", "double")
            | ("string", "bytes")
            | ("bytes", "string")
    )
}

fn names_match(read: &Named, written: &Named) -> bool {
    read.name == written.name || read.aliases.contains(&written.full_name())
}

impl<'a> Checker<'a> {
    fn check(&mut self, read: &Type, written: &Type, at: &str) -> Found {
        self.comparisons += 1;
        if self.depth >= TYPE_DEPTH_MAX || self.comparisons > COMPARISONS_MAX {
            return vec![Incompatibility::too_complex(at)];
        }
        self.depth += 1;
        let mut found = match (&read.kind, &written.kind) {
            (_, Kind::Union(all)) => all.iter().flat_map(|it| self.check(read, it, at)).collect(),
            (Kind::Union(all), _) => self.check_union(read, all, written, at),
            (Kind::Primitive(a), Kind::Primitive(b)) if a == b || is_promotable(b, a) => Vec::new(),
            (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => {
                self.check(a, b, &format!("{at}[]"))
            }
            (Kind::Named(a), Kind::Named(b)) => self.check_once((*a, *b), at),
            _ => vec![self.mismatch(read, written, at)],
        };
        self.depth -= 1;
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    fn mismatch(&self, read: &Type, written: &Type, at: &str) -> Incompatibility {
        let (read, written) = (self.reader.describe(read), self.writer.describe(written));
        let Sides { reader, writer } = self.sides;
        let reason = format!("{writer} writes {written}, which {reader} cannot read as {read}");
        Incompatibility::new(
            at,
            reason,
            "keep the type, or add a field with another name",
        )
    }

    /// The branch of the same name says best what is wrong.
    fn check_union(&mut self, read: &Type, branches: &[Type], written: &Type, at: &str) -> Found {
        let (name, mut of_namesake) = (self.writer.branch_name(written), None);
        for branch in branches {
            if let (Kind::Named(a), Kind::Named(b)) = (&branch.kind, &written.kind)
                && !names_match(&self.reader.named[*a], &self.writer.named[*b])
            {
                continue;
            }
            let found = self.check(branch, written, at);
            if found.is_empty() {
                return found;
            }
            if self.reader.branch_name(branch) == name {
                of_namesake = Some(found);
            }
        }
        of_namesake.unwrap_or_else(|| vec![self.mismatch(read, written, at)])
    }

    fn check_once(&mut self, pair: (usize, usize), at: &str) -> Found {
        if let Some(found) = self.known.get(&pair) {
            return found.clone();
        }
        self.known.insert(pair, Vec::new());
        let mut found =
            self.check_named(&self.reader.named[pair.0], &self.writer.named[pair.1], at);
        found.truncate(INCOMPATIBILITIES_MAX);
        self.known.insert(pair, found.clone());
        found
    }

    fn check_named(&mut self, read: &'a Named, written: &'a Named, at: &str) -> Found {
        let Sides { reader, writer } = self.sides;
        let one = |reason, help: &str| vec![Incompatibility::new(at, reason, help)];
        let (name, old_name) = (read.full_name(), written.full_name());
        if !names_match(read, written) {
            let reason = format!("{reader} calls the type {name}, and {writer} {old_name}");
            return one(
                reason,
                &format!("keep the name, or give {name} the alias {old_name}"),
            );
        }
        match (&read.body, &written.body) {
            (Body::Fixed(a), Body::Fixed(b)) if a == b => Vec::new(),
            (Body::Fixed(a), Body::Fixed(b)) => one(
                format!("{name} has {a} bytes in {reader}, and {b} in {writer}"),
                "keep the size",
            ),
            (
                Body::Enum { symbols, default },
                Body::Enum {
                    symbols: theirs, ..
                },
            ) => {
                let known = std::collections::BTreeSet::from_iter(symbols);
                match theirs
                    .iter()
                    .find(|it| default.is_none() && !known.contains(it))
                {
                    Some(it) => one(
                        format!("{writer} writes the symbol {it}, which {name} lacks in {reader}"),
                        "keep the symbols, or give the enum a default before they change",
                    ),
                    None => Vec::new(),
                }
            }
            (Body::Record { fields, .. }, Body::Record { fields: theirs, .. }) => {
                let theirs = BTreeMap::from_iter(theirs.iter().map(|it| (&it.name, it)));
                fields
                    .iter()
                    .flat_map(|it| self.check_field(read, it, &theirs))
                    .collect()
            }
            _ => one(
                format!("{name} is another kind of type in {writer}"),
                "keep its kind",
            ),
        }
    }

    fn check_field(
        &mut self,
        of: &Named,
        field: &Field,
        written: &BTreeMap<&String, &Field>,
    ) -> Found {
        let Sides { reader, writer } = self.sides;
        let at = format!("{}.{}", of.name, field.name);
        let names = [&field.name].into_iter().chain(&field.aliases);
        let (reason, help) = match Vec::from_iter(names.filter_map(|it| written.get(it)))[..] {
            [written] => return self.check(&field.of, &written.of, &at),
            [] if let Some(default) = &field.default => {
                let Err(why) = self.reader.check_default(field, default) else {
                    return Vec::new();
                };
                (
                    format!("{writer} does not write this field, and in {reader} {why}"),
                    "give the field a default of its own type",
                )
            }
            [] => (
                format!("{reader} has no default for this field, and {writer} does not write it"),
                "add and remove only fields with a default; a renamed field needs an alias",
            ),
            _ => (
                format!("its name and aliases in {reader} match several fields of {writer}"),
                "remove an alias",
            ),
        };
        vec![Incompatibility::new(&at, reason, help)]
    }
}
