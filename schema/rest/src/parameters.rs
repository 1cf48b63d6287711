//! The parameters of a request: its path, its query and its body.

use std::sync::Arc;

use bytes::Bytes;
use ottla_schema::registry::{Deleted, GLOBAL, Page, Selector};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Code, Result};
use serde::de::DeserializeOwned;

use crate::routes::Registry;

pub struct Call {
    pub registry: Arc<dyn Registry>,
    pub path: Vec<(String, String)>,
    pub query: Vec<(String, String)>,
    pub body: Bytes,
}

/// The default context is the only one, and need not be named.
fn in_default_context(name: &str) -> String {
    name.strip_prefix(":.:")
        .or(name.strip_prefix(":*:"))
        .unwrap_or(name)
        .to_owned()
}

impl Call {
    fn part(&self, name: &str) -> Option<&str> {
        self.path
            .iter()
            .find(|it| it.0 == name)
            .map(|it| it.1.as_str())
    }

    pub fn all<'c>(&'c self, name: &'c str) -> impl Iterator<Item = &'c String> {
        self.query
            .iter()
            .filter(move |it| it.0 == name)
            .map(|it| &it.1)
    }

    pub fn flag(&self, name: &str) -> bool {
        self.all(name).any(|it| it.eq_ignore_ascii_case("true"))
    }

    pub fn subject(&self) -> String {
        in_default_context(self.part("subject").unwrap_or(GLOBAL))
    }

    pub fn prefix(&self) -> String {
        in_default_context(self.all("subjectPrefix").next().map_or("", String::as_str))
    }

    pub fn deleted(&self) -> Deleted {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => Deleted::Only,
            (false, true) => Deleted::Also,
            (false, false) => Deleted::No,
        }
    }

    /// A negative limit is none.
    pub fn page(&self) -> Result<Page> {
        let number =
            |name: &str, default: usize| match self.all(name).next().map(|it| it.parse::<i64>()) {
                Some(Ok(number)) => Ok(usize::try_from(number).unwrap_or(default)),
                Some(Err(_)) => Err(Code::BAD_REQUEST.with(format!("{name} is no number"))),
                None => Ok(default),
            };
        Ok(Page {
            offset: number("offset", 0)?,
            limit: number("limit", usize::MAX)?,
        })
    }

    /// `None` if the path has no version.
    pub fn selector(&self) -> Result<Option<Selector>> {
        let parse = |text: &str| {
            match text.trim().parse() {
            Ok(number @ 1..) => Ok(Selector::Number(number)),
            Ok(-1) => Ok(Selector::Latest),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
            _ => Err(Code::INVALID_VERSION.with(format!(
                "The specified version '{text}' is not a valid version id. Use a number from 1, or \"latest\"."
            ))),
        }
        };
        self.part("version").map(parse).transpose()
    }

    pub fn schema_id(&self) -> Result<SchemaId> {
        let id = match self.part("guid") {
            Some(guid) => guid.parse().ok().map(SchemaId::Guid),
            None => self
                .part("id")
                .and_then(|it| it.parse().ok())
                .map(SchemaId::Number),
        };
        id.ok_or_else(|| Code::NO_SCHEMA.with("Schema not found: that is no id."))
    }

    /// JSON of the wrong shape gets this code.
    pub fn json<T: DeserializeOwned>(&self, code: Code) -> Result<T> {
        let body = self
            .body
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(&self.body);
        serde_json::from_slice(body).map_err(|error| {
            let code = if error.is_data() {
                code
            } else {
                Code::BAD_REQUEST
            };
            code.with(format!("invalid request: {error}"))
        })
    }
}
