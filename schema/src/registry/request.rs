//! What the registry is asked, and what it replies. Brokers forward both to each other as JSON,
//! so names may be added, and none may change.

use std::sync::Arc;

use ottla_access::{Operation, Resource};
use serde::{Deserialize, Serialize};

use super::GLOBAL;
use super::dump::{Dump, Imported};
use super::settings::{Config, Mode};
use crate::definition::{Bundle, Definition, Guid};
use crate::error::{Code, Result};
use crate::limits::SUBJECT_BYTES_MAX;
use crate::wire::SchemaId;

/// Whether a list has soft-deleted entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deleted {
    No,
    Also,
    Only,
}

impl Deleted {
    pub(super) fn admits(self, is_deleted: bool) -> bool {
        self == Deleted::Also || is_deleted == (self == Deleted::Only)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub offset: usize,
    pub limit: usize,
}

impl Page {
    pub fn of<T>(self, all: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        all.into_iter().skip(self.offset).take(self.limit)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    Latest,
    Number(i32),
}

/// What a schema is submitted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// Id and GUID are for the mode IMPORT.
    Register {
        id: Option<i32>,
        version: Option<i32>,
        guid: Option<Guid>,
    },
    Lookup(Deleted),
    /// Against one version, or against those that the level names.
    Check(Option<Selector>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submit {
    pub subject: String,
    pub intent: Intent,
    pub definition: Definition,
    pub normalize: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    Subjects {
        prefix: String,
        deleted: Deleted,
        page: Page,
    },
    Versions {
        subject: String,
        deleted: Deleted,
    },
    Version {
        subject: String,
        selector: Selector,
        deleted: Deleted,
    },
    /// The latest version whose metadata has these properties.
    WithProperties {
        subject: String,
        properties: Vec<(String, String)>,
        deleted: Deleted,
    },
    Referrers {
        subject: String,
        selector: Selector,
    },
    Schemas {
        prefix: String,
        deleted: Deleted,
        latest_only: bool,
        page: Page,
    },
    Schema(SchemaId),
    /// Subjects and versions with a schema.
    Uses {
        id: SchemaId,
        deleted: Deleted,
    },
    /// With a subject, fails with `NO_VERSION` unless the schema is one of its versions.
    Resolve {
        id: SchemaId,
        subject: Option<String>,
    },
    Config {
        subject: String,
        inherits: bool,
    },
    Mode {
        subject: String,
        inherits: bool,
    },
    /// What follows a version of a subject.
    Export {
        after: Option<(String, i32)>,
    },
    Submit(Submit),
    /// Without a selector, the whole subject.
    Delete {
        subject: String,
        selector: Option<Selector>,
        is_permanent: bool,
    },
    /// Sets what the configuration has, or deletes all.
    SetConfig {
        subject: String,
        config: Option<Config>,
    },
    SetMode {
        subject: String,
        mode: Option<Mode>,
        force: bool,
    },
    /// Copies from another registry, whatever the mode.
    Import {
        dump: Dump,
        dry_run: bool,
        /// Whether a configuration that is set here stays.
        keep_configs: bool,
    },
}

/// A version of a subject, with the field names of the REST API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    /// Older registries have neither GUIDs nor timestamps.
    #[serde(default)]
    pub guid: Option<Guid>,
    #[serde(default)]
    pub ts: Option<i64>,
    #[serde(default)]
    pub deleted: bool,
    #[serde(flatten)]
    pub definition: Arc<Definition>,
}

/// A schema by its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    pub id: i32,
    pub guid: Guid,
    pub definition: Arc<Definition>,
    pub highest_id: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Subjects(Vec<String>),
    Numbers(Vec<i32>),
    Version(Version),
    Versions(Vec<Version>),
    Schema(Found),
    Uses(Vec<(String, i32)>),
    Bundle(Bundle),
    /// Empty if the schema is compatible.
    Incompatibilities(Vec<String>),
    Config(Config),
    Mode(Mode),
    /// `next` is where the next page begins.
    Dump {
        dump: Dump,
        revision: u64,
        next: Option<(String, i32)>,
    },
    Imported(Imported),
}

impl Request {
    /// The ACLs that it needs. Lists, and schemas by their ids, are filtered instead.
    pub fn needs(&self) -> Vec<(Operation, Resource<'_>)> {
        use Operation as Op;
        let cluster = |operation| vec![(operation, Resource::cluster())];
        let (operation, subject) = match self {
            Request::Config { subject, .. } | Request::Mode { subject, .. }
                if subject == GLOBAL =>
            {
                return Vec::new();
            }
            Request::Subjects { .. }
            | Request::Schemas { .. }
            | Request::Schema(_)
            | Request::Uses { .. }
            | Request::Resolve { .. } => return Vec::new(),
            Request::SetConfig { subject, .. } | Request::SetMode { subject, .. }
                if subject == GLOBAL =>
            {
                return cluster(Op::AlterConfigs);
            }
            Request::Export { .. } | Request::Import { .. } => return cluster(Op::Alter),
            Request::Submit(submit) => return submit.needs(),
            Request::Versions { subject, .. } => (Op::Describe, subject),
            Request::Version { subject, .. }
            | Request::WithProperties { subject, .. }
            | Request::Referrers { subject, .. } => (Op::Read, subject),
            Request::Config { subject, .. } | Request::Mode { subject, .. } => {
                (Op::Describe, subject)
            }
            Request::SetConfig { subject, .. } | Request::SetMode { subject, .. } => {
                (Op::AlterConfigs, subject)
            }
            Request::Delete { subject, .. } => (Op::Delete, subject),
        };
        vec![(operation, Resource::subject(subject))]
    }

    /// Whether it deletes, imports or changes settings.
    pub fn is_administrative(&self) -> bool {
        matches!(
            self,
            Request::Delete { .. }
                | Request::SetConfig { .. }
                | Request::SetMode { .. }
                | Request::Import { .. }
        )
    }

    /// Whether it may be sent again when its outcome is unknown.
    pub fn is_repeatable(&self) -> bool {
        !matches!(
            self,
            Request::Delete { .. }
                | Request::SetConfig { config: None, .. }
                | Request::SetMode { mode: None, .. }
        )
    }
}

impl Submit {
    fn needs(&self) -> Vec<(Operation, Resource<'_>)> {
        let own = Resource::subject(&self.subject);
        let mut needs = match self.intent {
            // Ids are common to all subjects.
            Intent::Register { id: Some(_), .. } => vec![
                (Operation::Write, own),
                (Operation::Alter, Resource::cluster()),
            ],
            Intent::Register { .. } => vec![(Operation::Write, own)],
            Intent::Lookup(_) | Intent::Check(_) => vec![(Operation::Read, own)],
        };
        // The reply has the text of the latest schema.
        needs.extend(
            self.definition
                .amends_latest()
                .then_some((Operation::Read, own)),
        );
        let references = self.definition.references.iter();
        needs.extend(references.map(|it| (Operation::Read, Resource::subject(&it.subject))));
        needs
    }
}

pub(super) fn check_subject(subject: &str) -> Result<()> {
    let reason = if subject.is_empty() || subject == "*" {
        "a subject is not empty, and not '*'".to_owned()
    } else if subject.len() > SUBJECT_BYTES_MAX {
        format!("a subject has at most {SUBJECT_BYTES_MAX} bytes")
    } else if subject.contains(char::is_control) {
        "a subject has no control characters".to_owned()
    } else if subject.starts_with(":.") {
        "contexts are not supported; use a prefix for the subject's name".to_owned()
    } else {
        return Ok(());
    };
    Err(Code::INVALID_SUBJECT.with(reason))
}
