//! The clients whose records have failed schema validation at this broker.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_access::{Operation, Principal, Resource};
use ottla_broker_base::Caller;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::error::ApiError;
use ottla_model::{TimestampMs, TopicId};
use ottla_schema::validation::{Findings, Reason};
use parking_lot::Mutex;

use crate::SchemaRegistry;

/// Beyond it, the one that was seen longest ago is forgotten.
const OFFENDERS_MAX: usize = 1_000;
/// The most counters, one for each topic, reason and outcome.
const COUNTERS_MAX: usize = 4_000;
const LOG_INTERVAL_MS: u64 = 60_000;
const CLIENT_ID_BYTES_MAX: usize = 256;

/// One client's violations of one kind.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Offender {
    pub topic: TopicId,
    pub client_id: Arc<str>,
    pub principal: Option<Principal>,
    pub address: Option<IpAddr>,
    pub reason: Reason,
    pub is_refused: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Tally {
    pub records: u64,
    pub last: TimestampMs,
    pub message: String,
}

#[derive(Default)]
pub struct Violations(Mutex<State>);

#[derive(Default)]
struct State {
    offenders: BTreeMap<Offender, Tally>,
    /// By topic, reason, and whether they were refused: the records, and the last line in the log.
    counters: BTreeMap<(TopicId, Reason, bool), (u64, i64)>,
}

impl Violations {
    pub(super) fn note(
        &self,
        caller: &Caller,
        topic: &TopicImage,
        findings: &Findings,
        now: TimestampMs,
    ) {
        for (&(is_refused, reason), found) in &findings.violations {
            let message = found
                .named
                .first()
                .map(|it| it.1.clone())
                .unwrap_or_default();
            let (mut state, key) = (self.0.lock(), (topic.id, reason, is_refused));
            if state.counters.len() < COUNTERS_MAX || state.counters.contains_key(&key) {
                let (records, logged) = state.counters.entry(key).or_default();
                *records += found.count;
                if now.0.abs_diff(*logged) >= LOG_INTERVAL_MS {
                    *logged = now.0;
                    tracing::warn!(topic = %topic.name, %caller, is_refused, reason = ?message, "schema violation");
                }
            }
            let id = &caller.client_id;
            let offender = Offender {
                topic: topic.id,
                client_id: id[..id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].into(),
                principal: caller.principal.clone(),
                address: caller.address,
                reason,
                is_refused,
            };
            let before = state.offenders.remove(&offender).unwrap_or_default();
            let is_full = state.offenders.len() >= OFFENDERS_MAX;
            let oldest = state
                .offenders
                .iter()
                .take_while(|_| is_full)
                .min_by_key(|it| it.1.last);
            if let Some(oldest) = oldest.map(|it| it.0.clone()) {
                state.offenders.remove(&oldest);
            }
            let records = before.records + found.count;
            state.offenders.insert(
                offender,
                Tally {
                    records,
                    last: now,
                    message,
                },
            );
        }
    }

    /// The records by topic, reason and outcome. Forgets the topics that are deleted.
    pub fn counts(&self, image: &MetadataImage) -> Vec<((TopicId, Reason, bool), u64)> {
        let mut state = self.0.lock();
        state.counters.retain(|key, _| image.topic(key.0).is_some());
        state
            .counters
            .iter()
            .map(|(key, it)| (*key, it.0))
            .collect()
    }
}

/// Each with the name of its topic.
pub fn list_violations(
    registry: &SchemaRegistry,
    caller: &Caller,
) -> Result<Vec<(String, Offender, Tally)>, ApiError> {
    registry.permit(caller, Operation::Describe, Resource::cluster())?;
    let (image, all) = (
        registry.image.current(),
        registry.violations.0.lock().offenders.clone(),
    );
    let named = all
        .into_iter()
        .filter_map(|(it, tally)| Some((image.topic(it.topic)?.name.to_string(), it, tally)));
    Ok(named
        .filter(|it| registry.permits(caller, Operation::Describe, Resource::topic(&it.0)))
        .collect())
}
