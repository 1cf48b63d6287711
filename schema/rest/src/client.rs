//! A client of the REST API, over any transport.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Method;
use ottla_schema::limits::{IMPORT_DEPTH_MAX, IMPORTS_MAX};
use ottla_schema::registry::{Config, Dump, GLOBAL, Imported, Version};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Bundle, Code, Definition, Error, Import, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub trait Transport: Send + Sync {
    /// Returns the status and the body.
    fn exchange<'a>(
        &'a self,
        method: Method,
        target: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<(u16, Bytes)>>;
}

#[derive(Clone)]
pub struct Client(pub Arc<dyn Transport>);

/// A subject as a segment of a path.
pub fn segment(subject: &str) -> String {
    utf8_percent_encode(subject, NON_ALPHANUMERIC).to_string()
}

#[derive(Deserialize)]
struct Verdict {
    #[serde(default)]
    messages: Vec<String>,
}

fn body_of(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}

impl Client {
    async fn exchange(&self, method: Method, target: &str, body: Bytes) -> Result<Bytes> {
        let (status, body) = self.0.exchange(method, target, body).await?;
        if status == 200 {
            return Ok(body);
        }
        let error = serde_json::from_slice::<Error>(&body).ok();
        Err(error.unwrap_or_else(|| {
            Code(status.into()).with(format!("{target} has the HTTP status {status}"))
        }))
    }

    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        target: &str,
        body: Bytes,
    ) -> Result<T> {
        let parsed = serde_json::from_slice(&self.exchange(method, target, body).await?);
        parsed.map_err(|it| {
            Code::FORWARDING.with(format!(
                "the response to {target} is not that of a schema registry: {it}"
            ))
        })
    }

    pub async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T> {
        self.call(Method::GET, target, Bytes::new()).await
    }

    pub async fn subjects(&self, deleted: bool) -> Result<Vec<String>> {
        self.get(&format!("/subjects?deleted={deleted}")).await
    }

    pub async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        self.get(&format!(
            "/subjects/{}/versions?deleted={deleted}",
            segment(subject)
        ))
        .await
    }

    /// A version by its number, even if it is soft-deleted; or the latest one that is not.
    pub async fn version(&self, subject: &str, number: Option<i32>) -> Result<Version> {
        let version = number.map_or("latest".to_owned(), |it| format!("{it}?deleted=true"));
        self.get(&format!(
            "/subjects/{}/versions/{version}",
            segment(subject)
        ))
        .await
    }

    pub async fn definition(&self, id: SchemaId) -> Result<Definition> {
        match id {
            SchemaId::Number(id) => self.get(&format!("/schemas/ids/{id}")).await,
            SchemaId::Guid(guid) => self.get(&format!("/schemas/guids/{guid}")).await,
        }
    }

    /// The settings in effect.
    pub async fn config(&self, subject: &str) -> Result<Config> {
        self.get(&format!(
            "/config/{}?defaultToGlobal=true",
            segment(subject)
        ))
        .await
    }

    /// `None` if the subject inherits all its settings.
    pub async fn own_config(&self, subject: &str) -> Result<Option<Config>> {
        match self
            .get::<Config>(&format!("/config/{}", segment(subject)))
            .await
        {
            Err(error) if error.is_not_found() => Ok(None),
            own => Ok(Some(own?).filter(|it| subject != GLOBAL || !it.is_default())),
        }
    }

    pub async fn delete_config(&self, subject: &str) -> Result<()> {
        let target = format!("/config/{}", segment(subject));
        self.exchange(Method::DELETE, &target, Bytes::new())
            .await
            .map(drop)
    }

    pub async fn set_config(&self, subject: &str, config: &Config) -> Result<()> {
        let target = format!("/config/{}", segment(subject));
        self.exchange(Method::PUT, &target, body_of(config))
            .await
            .map(drop)
    }

    pub async fn register(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Version> {
        let target = format!(
            "/subjects/{}/versions?normalize={normalize}",
            segment(subject)
        );
        self.call(Method::POST, &target, body_of(definition)).await
    }

    /// Why a registration would be refused as incompatible.
    pub async fn check(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Vec<String>> {
        let target = format!(
            "/compatibility/subjects/{}/versions?verbose=true&normalize={normalize}",
            segment(subject)
        );
        Ok(self
            .call::<Verdict>(Method::POST, &target, body_of(definition))
            .await?
            .messages)
    }

    /// Deletes a version or the whole subject, and returns the numbers.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<i32>,
        is_permanent: bool,
    ) -> Result<Vec<i32>> {
        let part = version
            .map(|it| format!("/versions/{it}"))
            .unwrap_or_default();
        let target = format!(
            "/subjects/{}{part}?permanent={is_permanent}",
            segment(subject)
        );
        match version {
            Some(_) => Ok(vec![
                self.call(Method::DELETE, &target, Bytes::new()).await?,
            ]),
            None => self.call(Method::DELETE, &target, Bytes::new()).await,
        }
    }

    pub async fn import(&self, dump: &Dump, dry_run: bool) -> Result<Imported> {
        self.call(
            Method::POST,
            &format!("/v1/import?dryRun={dry_run}"),
            body_of(dump),
        )
        .await
    }

    /// Fetches the references of a schema.
    pub async fn bundle(&self, definition: Arc<Definition>) -> Result<Bundle> {
        let (mut imports, mut seen) = (Vec::new(), BTreeSet::new());
        // Each with the number of its references that are done.
        let mut open = vec![(
            Import {
                name: String::new(),
                definition: Arc::clone(&definition),
            },
            0,
        )];
        while let Some((import, done)) = open.pop() {
            let Some(next) = import.definition.references.get(done).cloned() else {
                imports.extend((!open.is_empty()).then_some(import));
                continue;
            };
            open.push((import, done + 1));
            if open.len() > IMPORT_DEPTH_MAX || seen.len() > IMPORTS_MAX {
                return Err(Code::TOO_LARGE.with("the schema has too many references"));
            }
            if seen.insert(next.clone()) {
                let definition = self
                    .version(&next.subject, Some(next.version))
                    .await?
                    .definition;
                open.push((
                    Import {
                        name: next.name,
                        definition,
                    },
                    0,
                ));
            }
        }
        Ok(Bundle {
            definition,
            imports,
        })
    }
}
