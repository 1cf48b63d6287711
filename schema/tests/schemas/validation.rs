use std::collections::BTreeMap;

use ottla_model::TimestampMs;
use ottla_model::batch::{BatchBuilder, NewRecord, validate_and_visit};
use ottla_model::compression::Compression;
use ottla_model::config::TopicConfig;
use ottla_schema::validation::*;
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::Schemas;

use super::*;

/// Only schema 1 is registered. `None` if the ids suffice.
fn inspect(
    settings: &[(&str, &str)],
    compression: Compression,
    values: &[Option<&[u8]>],
) -> Option<Findings> {
    let unchecked = [("compression.validation.enable", "false")];
    let config = Arc::new(TopicConfig::resolve(
        settings.iter().copied().chain(unchecked),
    ));
    let mut builder = BatchBuilder::new(compression);
    for value in values {
        builder
            .push(&NewRecord {
                key: Some(b"plain"),
                value: *value,
                ..NewRecord::default()
            })
            .ok()?;
    }
    let (mut batch, mut ids) = (builder.build().expect("a batch"), Ids::default());
    validate_and_visit(
        &mut batch,
        &config,
        TimestampMs(0),
        Some(&mut |it| ids.note(&config, it)),
    )
    .expect("valid");
    let text = r#"{"type":"enum","name":"x.E","symbols":["A"]}"#;
    let verdicts = BTreeMap::from_iter(ids.all.iter().map(|it| match it.1 {
        SchemaId::Number(1) => (
            *it,
            Ok(Arc::new(Definition::new(Format::Avro, text).into())),
        ),
        _ => (
            *it,
            Err(Violation {
                reason: Reason::UnknownId,
                message: String::new(),
            }),
        ),
    }));
    let modes = Modes::of(&config);
    if ids.suffice(modes, false, &verdicts) && ids.suffice(modes, true, &verdicts) {
        return None;
    }
    let verdicts = verdicts
        .into_iter()
        .map(|(used, it)| (used, it.map(drop)))
        .collect();
    let inspection = Inspection {
        topic: "t".into(),
        modes,
        ids,
        verdicts,
    };
    let schemas = Schemas([(SchemaId::Number(1), Ok(parse(Format::Avro, text)))].into());
    Some(inspection.run(&schemas, &batch).expect("valid"))
}

const VALID: Option<&[u8]> = Some(b"\0\0\0\0\x01\0");
const CORRUPT: Option<&[u8]> = Some(b"\0\0\0\0\x01\x02");

#[test]
fn each_step_refuses_more_however_the_batch_is_compressed() {
    let values = [VALID, None, Some(b""), Some(b"\0\0\0\0\x02\0"), CORRUPT];
    for compression in Compression::ALL {
        let found =
            |step, values| inspect(&[("value.schema.validation", step)], compression, values);
        let refused = |step| Vec::from_iter(found(step, &values).unwrap().refused().into_keys());
        assert_eq!(
            ["report", "id", "payload"].map(refused),
            [vec![], vec![2, 3], vec![2, 3, 4]]
        );
        assert_eq!(found("report", &values).unwrap().violations.len(), 3);
        assert!(found("off", &values).is_none() && found("id", &[VALID, None, CORRUPT]).is_none());
    }
}

#[test]
fn record_names_lead_to_subjects_that_the_registry_must_confirm() {
    let strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    let settings = [
        ("confluent.value.schema.validation", "true"),
        ("confluent.value.subject.name.strategy", strategy),
    ];
    let subjects = inspect(&settings, Compression::None, &[VALID, CORRUPT])
        .unwrap()
        .subjects;
    assert_eq!(
        subjects,
        BTreeMap::from([(
            ((false, SchemaId::Number(1)), "t-x.E".to_owned()),
            vec![0, 1]
        )])
    );
}
