//! Validates a produced batch against the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker_base::Caller;
use ottla_metadata::TopicImage;
use ottla_model::batch::validate_and_visit;
use ottla_model::config::{SchemaValidation, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TimestampMs};
use ottla_schema::validation::{Findings, Ids, Inspection, Use, Verdict};

use super::cache;
use crate::SchemaRegistry;
use crate::lookup::PartitionError;
use crate::records::RefusedRecord;

/// Each costs the coordinator a write. Keys or values with further ids are not looked at.
const INVALID_IDS_MAX: usize = 4;

/// `None` if the registry is away and the topic only reports.
async fn verdict(
    registry: &SchemaRegistry,
    config: &TopicConfig,
    (is_key, id): Use,
    subject: Option<String>,
) -> Result<Option<Verdict>, ApiError> {
    let only_reports = config.schema_validation(is_key).0 == SchemaValidation::Report;
    match cache::verdict(registry, (id, subject), only_reports).await {
        Ok(verdict) => Ok(Some(verdict)),
        Err(_) if only_reports => Ok(None),
        // Every client retries this code, and knows that nothing was appended.
        Err(error) => Err(ApiError::new(
            ErrorCode::NotEnoughReplicas,
            format!("cannot validate schema {id}: {error}"),
        )),
    }
}

/// Refuses a batch whose records violate the topic's schema validation. It has these `ids`.
pub async fn check_batch(
    registry: &SchemaRegistry,
    caller: &Caller,
    topic: &TopicImage,
    (batch, ids): (&Bytes, Ids),
    now: TimestampMs,
) -> Result<(), PartitionError> {
    let (name, config) = (topic.name.as_str(), &topic.config);
    let (mut verdicts, mut invalid) = (BTreeMap::new(), [0, 0]);
    for used @ (is_key, _) in ids.all.iter().copied() {
        if invalid[usize::from(is_key)] < INVALID_IDS_MAX {
            let subject = config
                .schema_validation(is_key)
                .1
                .subject(name, is_key, None);
            let verdict = verdict(registry, config, used, subject).await?;
            invalid[usize::from(is_key)] += usize::from(!matches!(verdict, Some(Ok(_))));
            verdicts.extend(verdict.map(|it| (used, it)));
        }
    }
    if ids.suffice(config, &verdicts) {
        return Ok(());
    }
    let mut inspection = Inspection {
        topic: name.to_owned(),
        config: Arc::clone(config),
        ids,
        verdicts,
        findings: Findings::default(),
    };
    let mut batch = batch.clone();
    let inspect = move |_worker| {
        let config = Arc::clone(&inspection.config);
        let walked = validate_and_visit(
            &mut batch,
            &config,
            now,
            Some(&mut |it| inspection.inspect(it)),
        );
        walked
            .map(|_| inspection.findings)
            .map_err(|it| ApiError::new(it.code(), it.to_string()))
    };
    let mut findings = registry.inspectors.run(inspect).await??;
    for ((used, subject), records) in std::mem::take(&mut findings.subjects) {
        if let Some(Err(violation)) = verdict(registry, config, used, Some(subject)).await? {
            records
                .into_iter()
                .for_each(|index| findings.add(config, (used.0, index), &violation));
        }
    }
    registry.violations.note(caller, topic, &findings, now);
    let refused = findings.refused().into_iter();
    let records = Vec::from_iter(refused.map(|(index, message)| RefusedRecord { index, message }));
    let Some(first) = records.first() else {
        return Ok(());
    };
    let error = ApiError::new(
        ErrorCode::InvalidRecord,
        format!("record {} of the batch: {}", first.index, first.message),
    );
    Err(PartitionError {
        records,
        ..error.into()
    })
}
