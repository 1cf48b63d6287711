//! Prints a compiled Protobuf file. Messages keep their positions, by which records name them.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::aliases::{camel_case, declared_json_name, declared_name};

const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

struct Printer<'a> {
    file: &'a FileDescriptor,
    /// Whether imports and fields are sorted, for comparisons.
    is_sorted: bool,
    text: String,
    depth: usize,
}

pub fn file(file: &FileDescriptor, is_sorted: bool) -> String {
    let mut printer = Printer {
        file,
        is_sorted,
        text: String::new(),
        depth: 0,
    };
    printer.head();
    let extensions = Vec::from_iter(file.extensions());
    let mut messages = VecDeque::from_iter(file.messages());
    printer.extensions(&extensions, &mut messages, file.package_name());
    messages.iter().for_each(|it| printer.message(it));
    file.enums().for_each(|it| printer.enumeration(&it));
    file.services().for_each(|it| printer.service(&it));
    printer.text
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for it in chunk.valid().chars() {
            match it {
                '"' | '\\' => text.extend(['\\', it]),
                _ if it.is_ascii_control() => text += &format!("\\{:03o}", it as u32),
                _ => text.push(it),
            }
        }
        text.extend(chunk.invalid().iter().map(|it| format!("\\{it:03o}")));
    }
    text + "\""
}

/// What is set in a message: names and values, a pair for each element of a list or a map.
/// Extensions have their names in these brackets.
fn pairs(message: &DynamicMessage, [open, close]: [char; 2]) -> Vec<(String, String)> {
    let fields = message
        .fields()
        .map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let extensions = message.extensions();
    let extensions = extensions
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let each = fields.chain(extensions).flat_map(|(name, kind, value)| {
        let values = match (value, kind.as_message()) {
            (Value::Map(entries), Some(entry)) => {
                let (of_key, of_value) = (
                    entry.map_entry_key_field().kind(),
                    entry.map_entry_value_field().kind(),
                );
                let entries = entries.iter().map(|(key, value)| {
                    let key = option_value(&of_key, &key.clone().into());
                    format!("{{ key: {key} value: {} }}", option_value(&of_value, value))
                });
                BTreeSet::from_iter(entries).into_iter().collect()
            }
            (Value::List(all), _) => all.iter().map(|it| option_value(&kind, it)).collect(),
            _ => vec![option_value(&kind, value)],
        };
        values.into_iter().map(move |it| (name.clone(), it))
    });
    each.collect()
}

/// Each as `name = value`.
fn options(message: &DynamicMessage) -> Vec<String> {
    let set = pairs(message, ['(', ')']).into_iter();
    let set = set.filter(|it| it.0 != "map_entry" && it.0 != "uninterpreted_option");
    set.map(|(name, value)| format!("{name} = {value}"))
        .collect()
}

fn option_value(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F32(it) => format!("{it:?}").to_lowercase(),
        Value::F64(it) => format!("{it:?}").to_lowercase(),
        Value::String(it) => quoted(it.as_bytes()),
        Value::Bytes(it) => quoted(it),
        Value::EnumNumber(number) => {
            let value = kind.as_enum().and_then(|it| it.get_value(*number));
            value.map_or(number.to_string(), |it| it.name().to_owned())
        }
        Value::Message(it) => {
            let set = pairs(it, ['[', ']']).into_iter();
            format!(
                "{{ {}}}",
                String::from_iter(set.map(|(name, value)| format!("{name}: {value} ")))
            )
        }
        // No option is a list of lists, or a map.
        Value::List(_) | Value::Map(_) => "{}".to_owned(),
    }
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() {
        String::new()
    } else {
        format!(" [{}]", options.join(", "))
    }
}

fn range(first: i64, last: i64, max: i64) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn numbers(it: Range<u32>) -> String {
    range(
        it.start.into(),
        i64::from(it.end) - 1,
        FIELD_NUMBER_MAX.into(),
    )
}

impl Printer<'_> {
    fn line(&mut self, line: &str) {
        if self.depth == 0 && line.ends_with('{') {
            self.text.push('\n');
        }
        self.text
            .extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
    }

    fn block(&mut self, head: &str, of: Option<DynamicMessage>, body: &mut dyn FnMut(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        for option in of.iter().flat_map(options) {
            self.line(&format!("option {option};"));
        }
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn head(&mut self) {
        let (file, proto) = (self.file, self.file.file_descriptor_proto());
        let syntax = if file.syntax() == Syntax::Proto3 {
            "proto3"
        } else {
            "proto2"
        };
        self.line(&format!("syntax = \"{syntax}\";"));
        if !file.package_name().is_empty() {
            self.line(&format!("package {};", file.package_name()));
        }
        let imports = (0..).zip(&proto.dependency).map(|(index, name)| {
            let public = if proto.public_dependency.contains(&index) {
                "public "
            } else {
                ""
            };
            format!("import {public}{};", quoted(name.as_bytes()))
        });
        let mut imports = Vec::from_iter(imports);
        if self.is_sorted {
            imports.sort();
        }
        let options = options(&file.options())
            .into_iter()
            .map(|it| format!("option {it};"));
        for lines in [imports, options.collect()] {
            if !lines.is_empty() {
                self.line(&format!("\n{}", lines.join("\n")));
            }
        }
    }

    /// A name relative to `scope` or its package, unless something nearer would hide it.
    fn type_name(&self, full_name: &str, scope: &str) -> String {
        let (package, pool) = (self.file.package_name(), self.file.parent_pool());
        let within = |home| Some((full_name.strip_prefix(home)?.strip_prefix('.')?, home));
        let (name, home): (&str, &str) =
            within(scope).or(within(package)).unwrap_or((full_name, ""));
        let first = name.split('.').next().unwrap_or_default();
        let scopes = std::iter::successors(Some(scope), |it| Some(it.rsplit_once('.')?.0));
        let is_hidden = scopes.take_while(|it| it.len() > home.len()).any(|scope| {
            let nearer = format!("{scope}.{first}");
            let is_package = |it: FileDescriptor| {
                format!("{}.", it.package_name()).starts_with(&format!("{nearer}."))
            };
            pool.get_message_by_name(&nearer).is_some()
                || pool.get_enum_by_name(&nearer).is_some()
                || pool.files().any(is_package)
        });
        let is_keyword = first.starts_with(char::is_lowercase) && !name.contains('.');
        if is_hidden || is_keyword {
            format!(".{full_name}")
        } else {
            name.to_owned()
        }
    }

    fn kind_name(&self, kind: &Kind, scope: &str) -> String {
        match kind {
            Kind::Message(it) if it.is_map_entry() => {
                let (key, value) = (
                    it.map_entry_key_field().kind(),
                    it.map_entry_value_field().kind(),
                );
                format!(
                    "map<{}, {}>",
                    self.kind_name(&key, scope),
                    self.kind_name(&value, scope)
                )
            }
            Kind::Message(it) => self.type_name(it.full_name(), scope),
            Kind::Enum(it) => self.type_name(it.full_name(), scope),
            scalar => format!("{scalar:?}").to_lowercase(),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        let head = format!("message {}", message.name());
        self.block(&head, Some(message.options()), &mut |it| {
            it.members(message)
        });
    }

    fn members(&mut self, message: &MessageDescriptor) {
        let mut nested = VecDeque::from_iter(message.child_messages());
        let declared = message.descriptor_proto().field.iter();
        let mut fields =
            Vec::from_iter(declared.filter_map(|it| message.get_field(it.number() as u32)));
        if self.is_sorted {
            fields.sort_by_key(FieldDescriptor::number);
        }
        let oneof_of = |it: &FieldDescriptor| it.containing_oneof().filter(|it| !it.is_synthetic());
        let mut printed = BTreeSet::new();
        for field in &fields {
            let Some(oneof) = oneof_of(field) else {
                self.make_way(field.field_descriptor_proto(), &field.kind(), &mut nested);
                self.field(field, message.full_name());
                continue;
            };
            if printed.insert(oneof.name().to_owned()) {
                let members = Vec::from_iter(
                    fields
                        .iter()
                        .filter(|it| oneof_of(it).as_ref() == Some(&oneof)),
                );
                members.iter().for_each(|it| {
                    self.make_way(it.field_descriptor_proto(), &it.kind(), &mut nested)
                });
                self.block(
                    &format!("oneof {}", oneof.name()),
                    Some(oneof.options()),
                    &mut |printer| {
                        members
                            .iter()
                            .for_each(|it| printer.field(it, message.full_name()));
                    },
                );
            }
        }
        self.extensions(
            &Vec::from_iter(message.child_extensions()),
            &mut nested,
            message.full_name(),
        );
        nested.iter().for_each(|it| self.message(it));
        message.child_enums().for_each(|it| self.enumeration(&it));
        message
            .extension_ranges()
            .for_each(|it| self.line(&format!("extensions {};", numbers(it))));
        self.reserved(
            message.reserved_ranges().map(numbers).collect(),
            message.reserved_names().collect(),
        );
    }

    /// A map or a group declares a message. Prints the messages that come before that.
    fn make_way(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        nested: &mut VecDeque<MessageDescriptor>,
    ) {
        let declared = kind
            .as_message()
            .filter(|it| it.is_map_entry() || field.r#type() == Type::Group);
        if let Some(position) = nested.iter().position(|it| Some(it) == declared) {
            nested.remove(position);
            let before = if self.is_sorted { 0 } else { position };
            nested.drain(..before).for_each(|it| self.message(&it));
        }
    }

    fn reserved(&mut self, ranges: Vec<String>, names: Vec<&str>) {
        let names = Vec::from_iter(names.into_iter().map(|it| quoted(it.as_bytes())));
        for mut all in [ranges, names].into_iter().filter(|it| !it.is_empty()) {
            if self.is_sorted {
                all.sort();
            }
            self.line(&format!("reserved {};", all.join(", ")));
        }
    }

    fn field(&mut self, field: &FieldDescriptor, scope: &str) {
        self.declare(
            field.field_descriptor_proto(),
            &field.kind(),
            &field.options(),
            scope,
        );
    }

    fn declare(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        set: &DynamicMessage,
        scope: &str,
    ) {
        let is_proto2 = self.file.syntax() == Syntax::Proto2;
        let label = match field.label() {
            _ if kind
                .as_message()
                .is_some_and(MessageDescriptor::is_map_entry) =>
            {
                ""
            }
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            _ if field.proto3_optional() || is_proto2 && field.oneof_index.is_none() => "optional ",
            Label::Optional => "",
        };
        let default = field.default_value.as_ref().map(|it| match field.r#type() {
            Type::String => format!("default = {}", quoted(it.as_bytes())),
            // The descriptor has it escaped.
            Type::Bytes => format!("default = \"{it}\""),
            _ => format!("default = {it}"),
        });
        let name = declared_name(field.name());
        let json_name = Some(declared_json_name(field))
            .filter(|it| *it != camel_case(name) && field.extendee.is_none());
        let json_name = json_name.map(|it| format!("json_name = {}", quoted(it.as_bytes())));
        let all = Vec::from_iter(default.into_iter().chain(json_name).chain(options(set)));
        let rest = format!("= {}{}", field.number(), bracketed(&all));
        match kind.as_message().filter(|_| field.r#type() == Type::Group) {
            Some(group) => {
                let head = format!("{label}group {} {rest}", group.name());
                self.block(&head, Some(group.options()), &mut |it| it.members(group));
            }
            None => self.line(&format!(
                "{label}{} {name} {rest};",
                self.kind_name(kind, scope)
            )),
        }
    }

    fn extensions(
        &mut self,
        all: &[ExtensionDescriptor],
        nested: &mut VecDeque<MessageDescriptor>,
        scope: &str,
    ) {
        for run in all.chunk_by(|a, b| a.containing_message() == b.containing_message()) {
            run.iter()
                .for_each(|it| self.make_way(it.field_descriptor_proto(), &it.kind(), nested));
            let extended = self.type_name(run[0].containing_message().full_name(), scope);
            self.block(&format!("extend {extended}"), None, &mut |printer| {
                for it in run {
                    printer.declare(
                        it.field_descriptor_proto(),
                        &it.kind(),
                        &it.options(),
                        scope,
                    );
                }
            });
        }
    }

    fn enumeration(&mut self, of: &EnumDescriptor) {
        self.block(
            &format!("enum {}", of.name()),
            Some(of.options()),
            &mut |printer| {
                let declared = of.enum_descriptor_proto().value.iter();
                for it in declared.filter_map(|it| of.get_value_by_name(it.name())) {
                    printer.line(&format!(
                        "{} = {}{};",
                        it.name(),
                        it.number(),
                        bracketed(&options(&it.options()))
                    ));
                }
                let ranges = of
                    .reserved_ranges()
                    .map(|it| range((*it.start()).into(), (*it.end()).into(), i32::MAX.into()));
                printer.reserved(ranges.collect(), of.reserved_names().collect());
            },
        );
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.block(
            &format!("service {}", service.name()),
            Some(service.options()),
            &mut |printer| {
                for it in service.methods() {
                    let side = |streams: bool, of: MessageDescriptor| {
                        let name = printer.type_name(of.full_name(), service.full_name());
                        if streams {
                            format!("stream {name}")
                        } else {
                            name
                        }
                    };
                    let (input, output) = (
                        side(it.is_client_streaming(), it.input()),
                        side(it.is_server_streaming(), it.output()),
                    );
                    let head = format!("rpc {}({input}) returns ({output})", it.name());
                    printer.block(&head, Some(it.options()), &mut |_| ());
                }
            },
        );
    }
}
