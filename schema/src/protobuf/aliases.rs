//! `prost-reflect` refuses fields whose names differ only in case and underscores, such as `_id`
//! and `id`. `protoc` takes them. Such a field is compiled under the alias `NAME#NUMBER#JSON_NAME`,
//! with its declared name as its JSON name.

use std::collections::BTreeMap;

use prost::{DecodeError, Message as _};
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};

const SEPARATOR: char = '#';

/// The name of a field as its schema has it. Also takes a full name.
pub fn declared_name(name: &str) -> &str {
    name.split(SEPARATOR).next().unwrap_or(name)
}

pub fn declared_json_name(field: &FieldDescriptorProto) -> String {
    let of_alias = field.name().splitn(3, SEPARATOR).nth(2);
    let given = of_alias.or(field.json_name.as_deref());
    given.map_or_else(|| camel_case(field.name()), str::to_owned)
}

/// The JSON name of a field that sets none.
pub fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |all, word| {
        let (initial, rest) = word.split_at_checked(1).unwrap_or(("", word));
        all + &initial.to_uppercase() + rest
    })
}

/// New names for a field of a descriptor.
pub struct Rename {
    /// The lists and indexes that lead from the file to the field.
    path: Vec<(&'static str, usize)>,
    name: String,
    json_name: String,
}

/// For each field, whether another field has the same key.
fn duplicates(
    fields: &[FieldDescriptorProto],
    key: fn(&FieldDescriptorProto) -> String,
) -> Vec<bool> {
    let keys = Vec::from_iter(fields.iter().map(key));
    let mut counts = BTreeMap::<_, usize>::new();
    keys.iter()
        .for_each(|it| *counts.entry(it).or_default() += 1);
    keys.iter().map(|it| counts[it] > 1).collect()
}

/// The aliases that a file needs. As for `protoc`, equal JSON names stay an error in proto3.
pub fn needed(file: &FileDescriptorProto) -> Vec<Rename> {
    renames(file, &|fields| {
        let same_json_name = duplicates(fields, declared_json_name);
        let clashes = match file.syntax() {
            "proto3" if same_json_name.contains(&true) => Vec::new(),
            "proto3" => duplicates(fields, |it| it.name().replace('_', "").to_lowercase()),
            _ => same_json_name,
        };
        let alias = |it: &FieldDescriptorProto| {
            let (name, number, json_name) = (it.name(), it.number(), declared_json_name(it));
            [
                format!("{name}{SEPARATOR}{number}{SEPARATOR}{json_name}"),
                name.to_owned(),
            ]
        };
        let each = fields.iter().zip(clashes);
        each.map(|(it, clashes)| clashes.then(|| alias(it)))
            .collect()
    })
}

/// Gives the fields of a compiled file their declared names again.
pub fn undone(file: &FileDescriptorProto) -> Vec<Rename> {
    let declared = |it: &FieldDescriptorProto| {
        let (name, _) = it.name().split_once(SEPARATOR)?;
        Some([name.to_owned(), declared_json_name(it)])
    };
    renames(file, &|fields| fields.iter().map(declared).collect())
}

/// For each field of a message: a new name and JSON name, if any.
type Naming<'a> = &'a dyn Fn(&[FieldDescriptorProto]) -> Vec<Option<[String; 2]>>;

fn renames(file: &FileDescriptorProto, naming: Naming<'_>) -> Vec<Rename> {
    let mut found = Vec::new();
    let mut open: Vec<(_, _, &[DescriptorProto])> =
        vec![(Vec::new(), "message_type", &file.message_type)];
    while let Some((parent, list, messages)) = open.pop() {
        for (index, message) in messages.iter().enumerate() {
            let path = [&parent[..], &[(list, index)]].concat();
            for (index, names) in naming(&message.field).into_iter().enumerate() {
                found.extend(names.map(|[name, json_name]| Rename {
                    path: [&path[..], &[("field", index)]].concat(),
                    name,
                    json_name,
                }));
            }
            open.push((path, "nested_type", &message.nested_type));
        }
    }
    found
}

/// Changes an encoded descriptor. Unlike `FileDescriptorProto`, this keeps custom options.
pub fn apply(descriptor: &[u8], renames: Vec<Rename>) -> Result<Vec<u8>, DecodeError> {
    if renames.is_empty() {
        return Ok(descriptor.to_vec());
    }
    let mut file = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), descriptor)?;
    for rename in renames {
        let field = rename
            .path
            .iter()
            .try_fold(&mut file, |parent, (list, index)| {
                let list = parent.get_field_by_name_mut(list)?.as_list_mut()?;
                list.get_mut(*index)?.as_message_mut()
            });
        if let Some(field) = field {
            field.set_field_by_name("name", Value::String(rename.name));
            field.set_field_by_name("json_name", Value::String(rename.json_name));
        }
    }
    Ok(file.encode_to_vec())
}
