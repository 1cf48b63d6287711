//! The schema registry: subjects, the differences of their versions, violations, and records that
//! are decoded with their schemas.

mod decode;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_client::v1::SchemaViolation;
use ottla_client::{Client, ClientError, ErrorCode};
use ottla_schema::registry::Version;
use ottla_schema::{Code, Definition, Result};
use ottla_schema_rest::{Method, Transport, segment};
use serde::Serialize;
use similar::TextDiff;

pub use self::decode::Decoder;
use crate::everywhere::{self, Silent};
pub use ottla_schema::decoding::{Decoded, FieldFilter, Part};

/// How long a broker may take to list its violations.
const VIOLATIONS_TIMEOUT: Duration = Duration::from_secs(3);
/// After it, a diff is correct but not the shortest.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

struct OverGrpc(Client);

impl Transport for OverGrpc {
    fn exchange<'a>(
        &'a self,
        method: Method,
        target: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<(u16, Bytes)>> {
        Box::pin(async move {
            let response = self.0.schemas().call(method.as_str(), target, body).await;
            let response = response.map_err(|error| match (error.code(), &error) {
                (Some(ErrorCode::SaslAuthenticationFailed), _) => {
                    Code::UNAUTHENTICATED.with(error.to_string())
                }
                (_, ClientError::TimedOut { .. }) => Code::TIMEOUT.with(error.to_string()),
                _ => Code::NO_LEADER.with(error.to_string()),
            })?;
            Ok((response.status.try_into().unwrap_or(500), response.body))
        })
    }
}

/// The cluster's registry.
pub fn registry(client: &Client) -> ottla_schema_rest::Client {
    ottla_schema_rest::Client(Arc::new(OverGrpc(client.clone())))
}

/// A subject with its latest version.
#[derive(Debug, Serialize)]
pub struct Listed {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub format: &'static str,
    pub deleted: bool,
}

impl From<Version> for Listed {
    fn from(it: Version) -> Listed {
        let format = it.definition.schema_type.name();
        Listed {
            subject: it.subject,
            version: it.version,
            id: it.id,
            format,
            deleted: it.deleted,
        }
    }
}

/// The subjects that the caller may read, from the one at `offset`.
pub async fn list(
    client: &Client,
    prefix: &str,
    deleted: bool,
    (offset, limit): (usize, usize),
) -> Result<Vec<Listed>> {
    let (registry, prefix) = (registry(client), segment(prefix));
    let (mut all, mut page) = (Vec::new(), 1_000);
    while all.len() < limit {
        let (from, count) = (offset + all.len(), page.min(limit - all.len()));
        let query = format!(
            "latestOnly=true&deleted={deleted}&subjectPrefix={prefix}&offset={from}&limit={count}"
        );
        match registry
            .get::<Vec<Version>>(&format!("/schemas?{query}"))
            .await
        {
            Ok(found) => {
                let is_last = found.len() < count;
                all.extend(found.into_iter().map(Listed::from));
                if is_last {
                    break;
                }
            }
            Err(error) if error.error_code == Code::TOO_LARGE && page > 1 => page /= 10,
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// A schema in lines, with all that tells it from another.
fn lines(definition: &Definition) -> String {
    let references = definition.references.iter();
    let references = references.map(|it| {
        format!(
            "reference {}: {} version {}\n",
            it.name, it.subject, it.version
        )
    });
    let others = [
        ("metadata", &definition.metadata),
        ("ruleSet", &definition.rule_set),
    ]
    .into_iter();
    let others = others.filter_map(|(name, it)| Some(format!("{name}: {:#}\n", it.as_ref()?)));
    references
        .chain(others)
        .chain([definition.pretty()])
        .collect()
}

/// A unified diff without file names; empty for equal schemas.
pub fn diff(old: &Definition, new: &Definition) -> String {
    let (old, new) = (lines(old), lines(new));
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(&old, &new);
    diff.unified_diff().missing_newline_hint(false).to_string()
}

#[derive(Debug, Serialize)]
pub struct Violations {
    /// The most recent first.
    pub violations: Vec<SchemaViolation>,
    pub silent: Vec<Silent>,
}

/// Those of all brokers, added up.
pub async fn violations(client: &Client, topic: Option<&str>) -> Violations {
    let schemas = client.schemas();
    let (answers, silent) =
        everywhere::ask(client, VIOLATIONS_TIMEOUT, |it| schemas.violations(it)).await;
    let mut all = Vec::from_iter(answers.into_iter().flat_map(|it| it.1));
    all.retain(|it| topic.is_none_or(|topic| topic == it.topic));
    let key = |it: &SchemaViolation| {
        let names = [&it.topic, &it.client_id, &it.user, &it.address, &it.reason];
        (names.map(String::clone), it.refused)
    };
    all.sort_by_cached_key(|it| (key(it), -it.last_timestamp_ms));
    all.dedup_by(|older, kept| {
        let is_same = key(older) == key(kept);
        kept.records += if is_same { older.records } else { 0 };
        is_same
    });
    all.sort_by_key(|it| -it.last_timestamp_ms);
    Violations {
        violations: all,
        silent,
    }
}
