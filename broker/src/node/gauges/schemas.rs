//! The schema registry, and the validation of records against it.

use ottla_broker_admin::Broker;
use ottla_shell::metrics::{Family, Sheet};

const BYTES: Family = Family::gauge(
    "ottla_schema_registry_bytes",
    "What counts against schema.registry.max.bytes; 0 except on the registry's coordinator.",
    &[],
);
const SCHEMAS: Family = Family::gauge(
    "ottla_schema_registry_schemas",
    "Registered schemas; 0 except on the registry's coordinator.",
    &[],
);
const VIOLATIONS: Family = Family::counter(
    "ottla_schema_violations_total",
    "Keys and values that have failed schema validation.",
    &["outcome", "reason", "topic"],
);

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let shard = broker.schemas.shards.serving().pop();
    let sizes = shard.and_then(|it| {
        it.look(|it| (it.registry.bytes(), it.registry.schema_count()))
            .ok()
    });
    let (bytes, schemas) = sizes.unwrap_or_default();
    sheet.open(&BYTES).put(&[], bytes);
    sheet.open(&SCHEMAS).put(&[], schemas);
    let (image, violations) = (broker.image.current(), sheet.open(&VIOLATIONS));
    for ((topic, reason, is_refused), records) in broker.schemas.violations.counts(&image) {
        let outcome = if is_refused { "refused" } else { "reported" };
        if let Some(topic) = image.topic(topic) {
            violations.put(&[&outcome, &reason.name(), &topic.name], records);
        }
    }
}
