//! Fetches the schemas that records name, and has the records decoded.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::{Client, ConsumedRecord};
use ottla_schema::decoding::{Decoded, DecodedText, Encoded, Matches, Part, Search, pack};
use ottla_schema::limits::USED_SCHEMAS_BYTES_MAX;
use ottla_schema::wire::{SchemaId, header_name};
use ottla_schema::worker::{Job, JobRecords, Output, Schemas, Workers, protocol_error};
use ottla_schema::{Bundle, Code, Json, Result, Schema};
use tokio::time::{Instant, timeout_at};

/// Beyond it, all schemas are forgotten.
const SCHEMAS_MAX: usize = 1_000;
/// Among the records of one poll. Other binary data can look like ids.
const UNKNOWN_IDS_MAX: usize = 8;

pub struct Decoder {
    registry: ottla_schema_rest::Client,
    bundles: BTreeMap<SchemaId, Result<Arc<Bundle>>>,
    bundle_bytes: usize,
    /// For [`Decoder::decode`].
    parsed: Schemas,
}

/// The key and the value.
fn encoded(record: &ConsumedRecord) -> [Encoded<'_>; 2] {
    [(true, &record.key), (false, &record.value)].map(|(is_key, content)| {
        let header = record
            .headers
            .iter()
            .rfind(|it| it.key == header_name(is_key));
        Encoded {
            content: content.as_deref(),
            header: header.and_then(|it| it.value.as_deref()),
        }
    })
}

/// Of the key and of the value.
fn schema_ids(record: &ConsumedRecord) -> [Option<SchemaId>; 2] {
    encoded(record).map(|it| Some(it.framed()?.id))
}

impl Decoder {
    pub fn new(client: &Client) -> Decoder {
        Decoder {
            registry: super::registry(client),
            bundles: BTreeMap::new(),
            bundle_bytes: 0,
            parsed: Schemas::default(),
        }
    }

    /// Fetches the schemas that these records name.
    ///
    /// # Errors
    /// If the registry is not available.
    pub async fn learn(
        &mut self,
        records: &mut (dyn Iterator<Item = &ConsumedRecord> + Send),
    ) -> Result<()> {
        if self.bundles.len() > SCHEMAS_MAX || self.bundle_bytes > USED_SCHEMAS_BYTES_MAX / 2 {
            self.bundles.clear();
            self.parsed.0.clear();
            self.bundle_bytes = 0;
        }
        let mut unknown = [0, 0];
        for record in records {
            for (id, unknown) in schema_ids(record).into_iter().zip(&mut unknown) {
                let has_room =
                    *unknown < UNKNOWN_IDS_MAX && self.bundle_bytes < USED_SCHEMAS_BYTES_MAX;
                let Some(id) = id.filter(|it| has_room && !self.bundles.contains_key(it)) else {
                    continue;
                };
                let bundle = self.fetch(id).await;
                match &bundle {
                    Ok(bundle) => self.bundle_bytes += bundle.bytes(),
                    Err(error) if matches!(error.error_code.status(), 429 | 500..) => {
                        return Err(error.clone());
                    }
                    Err(_) => *unknown += 1,
                }
                self.bundles.insert(id, bundle.map(Arc::new));
            }
        }
        Ok(())
    }

    async fn fetch(&self, id: SchemaId) -> Result<Bundle> {
        let definition = Arc::new(self.registry.definition(id).await?);
        self.registry.bundle(definition).await
    }

    /// Decodes a record that [`Decoder::learn`] has just seen. The work runs in this process, so
    /// nodes use [`Decoder::decode_page`] instead.
    pub fn decode(&mut self, record: &ConsumedRecord) -> Decoded {
        for id in schema_ids(record).into_iter().flatten() {
            if let Some(bundle) = self.bundles.get(&id) {
                let parse = || Schema::parse(&*bundle.clone()?);
                self.parsed.0.entry(id).or_insert_with(parse);
            }
        }
        Decoded::of(&self.parsed, encoded(record))
    }

    fn job_records(&self, records: &[ConsumedRecord]) -> JobRecords {
        let ids = records.iter().flat_map(schema_ids).flatten();
        let fetched = |id| Some((id, self.bundles.get(&id)?.clone().ok()?));
        JobRecords {
            bytes: pack(&Vec::from_iter(records.iter().map(encoded))),
            schemas: ids.filter_map(fetched).collect(),
        }
    }

    /// The registry's error, if an ACL has denied a schema.
    pub fn denial(&self) -> Option<String> {
        let mut errors = self.bundles.values().filter_map(|it| it.as_ref().err());
        Some(
            errors
                .find(|it| it.error_code.status() == 403)?
                .message
                .clone(),
        )
    }

    fn has_schemas(&self) -> bool {
        self.bundles.values().any(Result::is_ok)
    }

    /// Has a worker decode records that [`Decoder::learn`] has just seen.
    pub async fn decode_page(
        &self,
        workers: &dyn Workers,
        records: &[ConsumedRecord],
        deadline: Instant,
    ) -> Vec<Decoded> {
        let output = match self.has_schemas() {
            true => {
                let output = timeout_at(
                    deadline,
                    workers.run(Job::Decode, self.job_records(records)),
                )
                .await;
                Some(
                    output
                        .unwrap_or_else(|_| Err(Code::TIMEOUT.with("decoding the page timed out"))),
                )
            }
            false => None,
        };
        let (texts, failure) = match output {
            Some(Ok(Output::Decoded(texts))) => (texts, None),
            other => (Vec::new(), other.and_then(Result::err)),
        };
        let part = |id, text: DecodedText| {
            let refusal = self.bundles.get(&id).and_then(|it| it.as_ref().err());
            let json = match (refusal.or(failure.as_ref()), text) {
                (Some(error), _) => Err(error.to_string()),
                (None, Some(text)) => text.and_then(|it| Json::parse(it.as_bytes())),
                (None, None) => Err(format!("schema {id} could not be fetched")),
            };
            Part { id, json }
        };
        let mut texts = texts.into_iter();
        let decoded = records.iter().map(schema_ids).map(|[key_id, value_id]| {
            let [key, value] = texts.next().unwrap_or_default();
            Decoded {
                key: key_id.map(|id| part(id, key)),
                value: value_id.map(|id| part(id, value)),
            }
        });
        decoded.collect()
    }

    /// Has a worker search records that [`Decoder::learn`] has just seen.
    ///
    /// # Errors
    /// If the search exceeds its budget, or no worker is free.
    pub async fn search(
        &self,
        workers: &dyn Workers,
        search: Search,
        records: &[ConsumedRecord],
    ) -> Result<Vec<Matches>> {
        if search.field.is_none() && search.conditions.is_empty() && !self.has_schemas() {
            return Ok(vec![Matches::default(); records.len()]);
        }
        match workers
            .run(Job::Search(search), self.job_records(records))
            .await?
        {
            Output::Matches(matches) => Ok(matches),
            _ => Err(protocol_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_schema::decoding::FieldFilter;

    use super::*;

    #[test]
    fn a_filter_follows_objects_and_arrays() {
        let json = br#"{"a":{"b":[{"c":"x=y"},{"c":7}]},"n":null,"f":2.0,"big":9007199254740993}"#;
        let matches = |text: &str| {
            let filter: FieldFilter = text.parse().unwrap();
            filter.matches(Some(json), &Decoded::default())
        };
        assert!(
            [
                "a.b.c=x=y",
                "a.b.c=7",
                "n=null",
                "f=2",
                "big=9007199254740993"
            ]
            .into_iter()
            .all(matches)
        );
        assert!(
            !["a.b.c=x", "a.c=7", "m=null", "big=9007199254740992"]
                .into_iter()
                .any(matches)
        );
        assert!(
            ["=1", "a", "a!=1", "a >= 1"]
                .iter()
                .all(|it| it.parse::<FieldFilter>().is_err())
        );
    }
}
