//! In Protobuf's JSON, null means unset, and an unset value of a record is empty. But a script that
//! writes `"value": null` means a tombstone.

use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

const NULLABLE: [&str; 2] = ["ottla.v1.PlainRecord", "ottla.v1.PlainHeader"];
const VALUES: [&str; 3] = ["value", "valueBytes", "value_bytes"];
const FLAGS: [&str; 2] = ["nullValue", "null_value"];

/// Sets `nullValue` in the records and headers whose value is null.
pub fn mark(message: &MessageDescriptor, json: &mut Value) {
    let fields = match json {
        Value::Array(items) => return items.iter_mut().for_each(|it| mark(message, it)),
        Value::Object(fields) => fields,
        _ => return,
    };
    for (name, inner) in fields.iter_mut() {
        let field =
            (message.get_field_by_json_name(name)).or_else(|| message.get_field_by_name(name));
        if let Some(Kind::Message(kind)) = field.map(|it| it.kind()) {
            mark(&kind, inner);
        }
    }
    let are_null = |names: &[&str]| {
        let mut given = names.iter().filter_map(|it| fields.get(*it));
        given.all(Value::is_null)
    };
    let has_value = VALUES.iter().any(|it| fields.contains_key(*it));
    if NULLABLE.contains(&message.full_name()) && has_value && are_null(&VALUES) && are_null(&FLAGS)
    {
        fields.remove(FLAGS[1]);
        fields.insert(FLAGS[0].to_owned(), true.into());
    }
}
