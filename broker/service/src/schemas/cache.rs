//! What a broker knows of the schemas that records name. It asks the coordinator before it refuses
//! a record, and keeps what is valid for as long as the coordinator is away.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Caller;
use ottla_schema::registry::{Reply, Request};
use ottla_schema::validation::{Reason, Verdict, Violation};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Code, Error};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{call, other_reply};
use crate::SchemaRegistry;

/// A permanent deletion reaches every broker after this time.
const VALID_FOR: Duration = Duration::from_secs(30);
/// For topics that only report: how long a violation, or the coordinator's absence, is remembered.
const REPORTED_FOR: Duration = Duration::from_secs(2);
/// The producer's connection waits meanwhile.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Where the batch is appended in any case.
const OPTIONAL_TIMEOUT: Duration = Duration::from_millis(200);
/// Of schema texts. Beyond it, all is forgotten.
const BYTES_MAX: usize = 32 << 20;
const ENTRY_BYTES: usize = 2 << 10;

/// An id, and the subject that it must be registered under.
type Key = (SchemaId, Option<String>);

#[derive(Default)]
pub struct Cache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    all: BTreeMap<Key, (Verdict, Instant)>,
    bytes: usize,
    failed_at: Option<Instant>,
}

impl Entries {
    fn insert(&mut self, key: Key, verdict: &Verdict) {
        let bytes = |it: &Verdict| ENTRY_BYTES + it.as_ref().map_or(0, |it| it.bytes());
        if self.bytes > BYTES_MAX {
            *self = Entries::default();
        }
        self.bytes += bytes(verdict);
        if let Some((replaced, _)) = self.all.insert(key, (verdict.clone(), Instant::now())) {
            self.bytes -= bytes(&replaced);
        }
    }
}

/// Fails if the registry cannot tell now.
pub async fn verdict(
    registry: &SchemaRegistry,
    key: Key,
    only_reports: bool,
) -> Result<Verdict, Error> {
    let entries = &registry.cache.0;
    let known = {
        let entries = entries.lock();
        let is_away = entries
            .failed_at
            .is_some_and(|it| it.elapsed() < REPORTED_FOR);
        match entries.all.get(&key) {
            Some((valid @ Ok(_), at)) if at.elapsed() < VALID_FOR || is_away => {
                return Ok(valid.clone());
            }
            Some((Ok(known), _)) => Some(Arc::clone(known)),
            Some((violation, at)) if only_reports && at.elapsed() < REPORTED_FOR => {
                return Ok(violation.clone());
            }
            _ if only_reports && is_away => return Err(Code::NO_LEADER.with("it has just failed")),
            _ => None,
        }
    };
    let timeout = if known.is_some() || only_reports {
        OPTIONAL_TIMEOUT
    } else {
        LOOKUP_TIMEOUT
    };
    let request = Request::Resolve {
        id: key.0,
        subject: key.1.clone(),
    };
    let violation = |reason, message| Err(Violation { reason, message });
    let verdict = match call(
        registry,
        &Caller::this_broker("validation"),
        &request,
        timeout,
    )
    .await
    {
        Ok(Reply::Bundle(bundle)) => Ok(known.unwrap_or_else(|| Arc::new(bundle))),
        Ok(_) => return Err(other_reply()),
        Err(error) => match error.error_code {
            Code::NO_SCHEMA => violation(
                Reason::UnknownId,
                format!("schema {} is not registered", key.0),
            ),
            Code::NO_VERSION => violation(Reason::WrongSubject, error.message),
            Code::INVALID_SCHEMA | Code::TOO_LARGE => violation(Reason::UnknownId, error.message),
            _ => {
                entries.lock().failed_at = Some(Instant::now());
                return known.map(Ok).ok_or(error);
            }
        },
    };
    entries.lock().insert(key, &verdict);
    Ok(verdict)
}
