//! Whether one Protobuf file reads the messages of another. The rules are those of Confluent's
//! registry, except that a string cannot read bytes: parsers refuse invalid UTF-8.

use std::collections::BTreeSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::Protobuf;
use super::aliases::declared_name;
use crate::incompatibility::{Incompatibility, Sides};

const NEW_FIELD: &str = "keep the field as it is, and add one with a new number";

struct Checker<'a> {
    sides: Sides<'a>,
    /// Pairs of a reader's message and a writer's.
    open: Vec<(MessageDescriptor, MessageDescriptor)>,
    found: Vec<Incompatibility>,
}

impl Protobuf {
    pub fn cannot_read(&self, written: &Protobuf, sides: Sides<'_>) -> Vec<Incompatibility> {
        let Sides { reader, writer } = sides;
        let (ours, theirs) = (self.file.package_name(), written.file.package_name());
        if ours != theirs {
            let reason = format!("it is '{ours}' in {reader}, and '{theirs}' in {writer}");
            return vec![Incompatibility::new("package", reason, "keep the package")];
        }
        let mut checker = Checker {
            sides,
            open: Vec::new(),
            found: Vec::new(),
        };
        let messages = written.file.parent_pool().all_messages();
        for message in messages.filter(|it| it.parent_file() == written.file && !it.is_map_entry())
        {
            match self
                .file
                .parent_pool()
                .get_message_by_name(message.full_name())
            {
                Some(read) => checker.open.push((read, message)),
                None => checker.note(
                    message.full_name(),
                    format!("{writer} has this message, and {reader} has not"),
                    "keep every message; where old schemas read new records, put a new one into an imported file",
                ),
            }
        }
        checker.open.reverse();
        let mut seen = BTreeSet::new();
        while let Some((read, written)) = checker.open.pop() {
            if seen.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
                checker.check_message(&read, &written);
            }
        }
        checker.found
    }
}

fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

/// Types of the same class have the same encoding.
fn class(kind: &Kind) -> u8 {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => 0,
        Kind::Sint32 | Kind::Sint64 => 1,
        Kind::Fixed32 | Kind::Sfixed32 => 2,
        Kind::Fixed64 | Kind::Sfixed64 => 3,
        Kind::Float => 4,
        Kind::Double => 5,
        Kind::String | Kind::Bytes => 6,
        Kind::Message(_) => 7,
    }
}

fn type_name(field: &FieldDescriptor) -> String {
    match field.kind() {
        _ if field.is_map() => "map".to_owned(),
        Kind::Message(it) if field.is_group() => format!("group {}", it.full_name()),
        Kind::Message(it) => it.full_name().to_owned(),
        Kind::Enum(it) => it.full_name().to_owned(),
        scalar => format!("{scalar:?}").to_lowercase(),
    }
}

impl Checker<'_> {
    fn note(&mut self, at: &str, reason: String, help: &str) {
        self.found.push(Incompatibility::new(at, reason, help));
    }

    fn check_message(&mut self, read: &MessageDescriptor, written: &MessageDescriptor) {
        let Sides { reader, writer } = self.sides;
        for field in read.fields() {
            let theirs = written.get_field(field.number());
            if field.is_required() && !theirs.as_ref().is_some_and(FieldDescriptor::is_required) {
                let reason = format!("{reader} requires it, and {writer} need not write it");
                self.note(
                    declared_name(field.full_name()),
                    reason,
                    "add only optional fields",
                );
            }
            if let Some(theirs) = theirs {
                self.check_field(&field, &theirs);
            }
        }
        for field in written
            .fields()
            .filter(|it| read.get_field(it.number()).is_none())
        {
            let keeps_oneof =
                oneof(&field).is_some_and(|of| read.oneofs().any(|it| it.name() == of.name()));
            if field.is_required() || keeps_oneof {
                let what = if keeps_oneof {
                    "in a oneof"
                } else {
                    "as required"
                };
                let reason = format!("{writer} has it {what}, and {reader} lacks it");
                self.note(
                    declared_name(field.full_name()),
                    reason,
                    "keep the field, and mark it as deprecated",
                );
            }
        }
        for of in read.oneofs().filter(|it| !it.is_synthetic()) {
            // The writer may set several of them, of which the reader keeps one.
            let theirs =
                Vec::from_iter(of.fields().filter_map(|it| written.get_field(it.number())));
            let is_apart = |pair: &&[FieldDescriptor]| {
                oneof(&pair[0]).is_none() || oneof(&pair[0]) != oneof(&pair[1])
            };
            if let Some(pair) = theirs.windows(2).find(is_apart) {
                let (a, b) = (declared_name(pair[0].name()), declared_name(pair[1].name()));
                let reason = format!("{writer} may set both {a} and {b}, and {reader} keeps one");
                self.note(
                    of.full_name(),
                    reason,
                    "move at most one field, and only into a new oneof",
                );
            }
        }
    }

    fn check_field(&mut self, read: &FieldDescriptor, written: &FieldDescriptor) {
        let Sides { reader, writer } = self.sides;
        let (ours, theirs) = (type_name(read), type_name(written));
        let is_readable = match (read.kind(), written.kind()) {
            (Kind::Message(a), Kind::Message(b)) if ours == theirs => {
                self.open.push((a, b));
                true
            }
            (Kind::Message(_), _) | (Kind::String, Kind::Bytes) => false,
            (a, b) => class(&a) == class(&b),
        };
        let number = read.number();
        if !is_readable {
            let reason = format!(
                "{writer} writes field {number} as {theirs}, which {reader} cannot read as {ours}"
            );
            self.note(declared_name(read.full_name()), reason, NEW_FIELD);
        } else if read.is_list() != written.is_list() && class(&read.kind()) < class(&Kind::String)
        {
            let reason = format!("field {number} is repeated in only one of {reader} and {writer}");
            self.note(declared_name(read.full_name()), reason, NEW_FIELD);
        }
    }
}
