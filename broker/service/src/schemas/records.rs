//! Validates produced batches against the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker_base::Caller;
use ottla_metadata::TopicImage;
use ottla_model::ErrorCode;
use ottla_model::config::{SchemaValidation, TopicConfig};
use ottla_model::error::ApiError;
use ottla_schema::Code;
use ottla_schema::limits::USED_SCHEMAS_BYTES_MAX;
use ottla_schema::validation::{Findings, Ids, Inspection, Modes, Reason, Use, Verdict, Violation};
use ottla_schema::worker::{Job, JobRecords, Output, Workers as _, protocol_error};
use tokio::time::Instant;

use super::cache;
use super::workers::CallerWorkers;
use crate::SchemaRegistry;
use crate::lookup::PartitionError;
use crate::records::RefusedRecord;

/// Each costs the coordinator a write. Keys or values with further ids are not looked at.
const INVALID_IDS_MAX: usize = 4;

/// Validates the batches of one request, which share a deadline.
pub struct BatchValidation<'a>(CallerWorkers<'a>);

fn only_reports(config: &TopicConfig, is_key: bool) -> bool {
    config.schema_validation(is_key).0 == SchemaValidation::Report
}

/// Every client retries this code, and knows that nothing was appended.
fn unavailable(message: String) -> ApiError {
    ApiError::new(ErrorCode::NotEnoughReplicas, message)
}

impl<'a> BatchValidation<'a> {
    pub fn begin(registry: &'a SchemaRegistry, caller: &'a Caller) -> BatchValidation<'a> {
        BatchValidation(registry.workers_for(caller))
    }

    /// Refuses a batch whose records violate the topic's schema validation. It has these `ids`.
    pub async fn check(
        &self,
        topic: &TopicImage,
        batch: &Bytes,
        ids: Ids,
    ) -> Result<(), PartitionError> {
        self.judge(topic, batch, ids, true).await
    }

    /// The same before the batch goes to its leader, which counts the violations that only report.
    pub async fn precheck(
        &self,
        topic: &TopicImage,
        batch: &Bytes,
        ids: Ids,
    ) -> Result<(), PartitionError> {
        self.judge(topic, batch, ids, false).await
    }

    async fn judge(
        &self,
        topic: &TopicImage,
        batch: &Bytes,
        ids: Ids,
        is_leader: bool,
    ) -> Result<(), PartitionError> {
        let (registry, modes) = (self.0.registry, Modes::of(&topic.config));
        let verdicts = self.verdicts(topic, &ids).await?;
        let Some(mut findings) = self.inspect(topic, batch, ids, verdicts).await? else {
            return Ok(());
        };
        for ((used, subject), records) in std::mem::take(&mut findings.subjects) {
            if let Some(Err(violation)) = self.verdict(&topic.config, used, Some(subject)).await? {
                records
                    .into_iter()
                    .for_each(|index| findings.add(modes, (used.0, index), &violation));
            }
        }
        if is_leader || !findings.refused().is_empty() {
            registry
                .violations
                .note(self.0.caller, topic, &findings, registry.clock.wall());
        }
        let refused = findings.refused().into_iter();
        let records =
            Vec::from_iter(refused.map(|(index, message)| RefusedRecord { index, message }));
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

    /// `None` if the registry is away and the topic only reports.
    async fn verdict(
        &self,
        config: &TopicConfig,
        (is_key, id): Use,
        subject: Option<String>,
    ) -> Result<Option<Verdict>, ApiError> {
        let only_reports = only_reports(config, is_key);
        let verdict = match Instant::now() < self.0.deadline {
            true => cache::verdict(self.0.registry, (id, subject), only_reports).await,
            false => Err(Code::TIMEOUT.with("the validation of the request has timed out")),
        };
        match verdict {
            Ok(verdict) => Ok(Some(verdict)),
            Err(_) if only_reports => Ok(None),
            Err(error) => Err(unavailable(format!("cannot validate schema {id}: {error}"))),
        }
    }

    async fn verdicts(
        &self,
        topic: &TopicImage,
        ids: &Ids,
    ) -> Result<BTreeMap<Use, Verdict>, ApiError> {
        let (mut verdicts, mut invalid, mut bytes) = (BTreeMap::new(), [0, 0], 0);
        for used @ (is_key, _) in ids.all.iter().copied() {
            if bytes > USED_SCHEMAS_BYTES_MAX {
                let message =
                    format!("the schemas of its batch exceed {USED_SCHEMAS_BYTES_MAX} bytes");
                verdicts.insert(
                    used,
                    Err(Violation {
                        reason: Reason::UnknownId,
                        message,
                    }),
                );
            } else if invalid[usize::from(is_key)] < INVALID_IDS_MAX {
                let strategy = topic.config.schema_validation(is_key).1;
                let subject = strategy.subject(topic.name.as_str(), is_key, None);
                let verdict = self.verdict(&topic.config, used, subject).await?;
                match &verdict {
                    Some(Ok(bundle)) => bytes += bundle.bytes(),
                    _ => invalid[usize::from(is_key)] += 1,
                }
                verdicts.extend(verdict.map(|it| (used, it)));
            }
        }
        Ok(verdicts)
    }

    /// Has a worker read the records. `None` if the batch passes without that.
    async fn inspect(
        &self,
        topic: &TopicImage,
        batch: &Bytes,
        ids: Ids,
        verdicts: BTreeMap<Use, Verdict>,
    ) -> Result<Option<Findings>, ApiError> {
        let modes = Modes::of(&topic.config);
        // If the worker fails, the stricter of the key and the value decides.
        let undecided = [false, true]
            .into_iter()
            .filter(|it| !ids.suffice(modes, *it, &verdicts));
        let Some(is_key) = undecided.min_by_key(|it| only_reports(&topic.config, *it)) else {
            return Ok(None);
        };
        let mut inspection = Inspection {
            topic: topic.name.to_string(),
            modes,
            ids,
            verdicts: BTreeMap::new(),
        };
        let mut records = JobRecords {
            bytes: batch.clone(),
            schemas: BTreeMap::new(),
        };
        for (used @ (is_key, id), verdict) in verdicts {
            let needed = verdict.iter().filter(|_| inspection.needs_schema(is_key));
            records
                .schemas
                .extend(needed.map(|it| (id, Arc::clone(it))));
            inspection.verdicts.insert(used, verdict.map(drop));
        }
        let error = match self.0.run(Job::Inspect(inspection), records).await {
            Ok(Output::Findings(findings)) => return Ok(Some(findings)),
            other => other.err().unwrap_or_else(protocol_error),
        };
        if error.error_code == Code::TOO_LARGE {
            let (mut findings, message) = (Findings::default(), format!("for this batch, {error}"));
            findings.add(
                modes,
                (is_key, 0),
                &Violation {
                    reason: Reason::Payload,
                    message,
                },
            );
            return Ok(Some(findings));
        }
        match only_reports(&topic.config, is_key) {
            true => Ok(None),
            false => Err(unavailable(format!("cannot validate the batch: {error}"))),
        }
    }
}
