//! Turns each call into a request of the registry, and its reply into JSON.

use std::sync::Arc;

use ottla_schema::registry::{
    Config, Found, Intent, Mode, Reply, Request, Selector, Submit, Version,
};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Code, Definition, Format, Guid, Rendering, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::parameters::Call;

pub type Output = Result<Vec<u8>>;

pub fn json(value: &impl Serialize) -> Output {
    serde_json::to_vec(value).map_err(|error| Code::STORE.with(error.to_string()))
}

/// Calls the registry, and takes its reply apart.
macro_rules! ask {
    ($call:expr, $request:expr => $reply:ident) => {
        match $call.registry.call($request).await? {
            Reply::$reply(it) => it,
            _ => return Err(Code::FORWARDING.with("the coordinator's reply is of another kind")),
        }
    };
}

#[derive(Deserialize)]
struct Submitted {
    id: Option<i32>,
    version: Option<i32>,
    guid: Option<String>,
    #[serde(flatten)]
    definition: Definition,
}

impl Call {
    pub fn cluster(&self) -> Output {
        let clusters = json!({"kafka-cluster": self.registry.cluster_id(), "schema-registry-cluster": "schema-registry"});
        json(&json!({"scope": {"path": [], "clusters": clusters}}))
    }

    pub async fn import(&self) -> Output {
        let (dump, dry_run) = (self.json(Code::INVALID_SCHEMA)?, self.flag("dryRun"));
        let request = Request::Import {
            dump,
            dry_run,
            keep_configs: true,
        };
        json(&ask!(self, request => Imported))
    }

    pub async fn subjects(&self) -> Output {
        let (prefix, deleted, page) = (self.prefix(), self.deleted(), self.page()?);
        json(&ask!(self, Request::Subjects { prefix, deleted, page } => Subjects))
    }

    pub async fn versions(&self) -> Output {
        let (subject, deleted) = (self.subject(), self.deleted());
        let versions = ask!(self, Request::Versions { subject, deleted } => Numbers);
        json(&Vec::from_iter(self.page()?.of(versions)))
    }

    pub async fn version(&self) -> Result<Version> {
        let (subject, deleted) = (self.subject(), self.deleted());
        let selector = self.selector()?.unwrap_or(Selector::Latest);
        self.formatted(ask!(self, Request::Version { subject, selector, deleted } => Version))
            .await
    }

    pub async fn with_metadata(&self) -> Output {
        let (subject, deleted) = (self.subject(), self.deleted());
        let properties = self
            .all("key")
            .cloned()
            .zip(self.all("value").cloned())
            .collect();
        let found = ask!(self, Request::WithProperties { subject, properties, deleted } => Version);
        json(&self.formatted(found).await?)
    }

    pub async fn referrers(&self) -> Output {
        let (subject, selector) = (self.subject(), self.selector()?.unwrap_or(Selector::Latest));
        let ids = ask!(self, Request::Referrers { subject, selector } => Numbers);
        json(&Vec::from_iter(self.page()?.of(ids)))
    }

    pub async fn schemas(&self) -> Output {
        let (prefix, deleted, page) = (self.prefix(), self.deleted(), self.page()?);
        if self.all("ruleType").any(|it| !it.is_empty()) {
            return Err(Code::BAD_REQUEST.with("the parameter ruleType is not supported"));
        }
        let latest_only = self.flag("latestOnly");
        json(&ask!(self, Request::Schemas { prefix, deleted, latest_only, page } => Versions))
    }

    async fn formatted(&self, mut version: Version) -> Result<Version> {
        self.format(version.id, &mut version.definition).await?;
        Ok(version)
    }

    async fn format(&self, id: i32, definition: &mut Arc<Definition>) -> Result<()> {
        let wants = |format| self.all("format").any(|it| it == format);
        let rendering = match definition.schema_type {
            Format::Protobuf if wants("serialized") => Rendering::Serialized,
            Format::Avro if wants("resolved") && !definition.references.is_empty() => {
                Rendering::Resolved
            }
            _ => return Ok(()),
        };
        Arc::make_mut(definition).schema = self
            .registry
            .render(SchemaId::Number(id), rendering)
            .await?;
        Ok(())
    }

    pub async fn found(&self) -> Result<Found> {
        let mut found = ask!(self, Request::Schema(self.schema_id()?) => Schema);
        self.format(found.id, &mut found.definition).await?;
        Ok(found)
    }

    pub async fn schema(&self) -> Output {
        let found = self.found().await?;
        let mut body = json!(found.definition);
        body["guid"] = json!(found.guid);
        if self.flag("fetchMaxId") {
            body["maxId"] = json!(found.highest_id);
        }
        json(&body)
    }

    pub async fn uses(&self, with_versions: bool) -> Output {
        let (id, deleted) = (self.schema_id()?, self.deleted());
        let uses = ask!(self, Request::Uses { id, deleted } => Uses).into_iter();
        let mut listed = Vec::from_iter(uses.map(|(subject, version)| match with_versions {
            true => json!({"subject": subject, "version": version}),
            false => json!(subject),
        }));
        listed.dedup();
        json(&Vec::from_iter(self.page()?.of(listed)))
    }

    fn submit(&self, intent: Intent, definition: Definition) -> Request {
        let (subject, normalize) = (self.subject(), self.flag("normalize"));
        Request::Submit(Submit {
            subject,
            intent,
            definition,
            normalize,
        })
    }

    pub async fn register(&self) -> Output {
        let Submitted {
            id,
            version,
            guid,
            definition,
        } = self.json(Code::INVALID_SCHEMA)?;
        // Clients send 0, -1 and "" for none.
        let (id, version) = (id.filter(|it| *it > 0), version.filter(|it| *it > 0));
        let guid = guid
            .filter(|it| !it.is_empty())
            .map(|it| it.parse::<Guid>())
            .transpose();
        let guid = guid.map_err(|it| Code::INVALID_SCHEMA.with(it))?;
        let request = self.submit(Intent::Register { id, version, guid }, definition);
        json(&self.formatted(ask!(self, request => Version)).await?)
    }

    pub async fn look_up(&self) -> Output {
        let request = self.submit(
            Intent::Lookup(self.deleted()),
            self.json(Code::INVALID_SCHEMA)?,
        );
        json(&self.formatted(ask!(self, request => Version)).await?)
    }

    pub async fn check(&self) -> Output {
        let request = self.submit(
            Intent::Check(self.selector()?),
            self.json(Code::INVALID_SCHEMA)?,
        );
        let messages = ask!(self, request => Incompatibilities);
        let mut body = json!({"is_compatible": messages.is_empty()});
        if self.flag("verbose") {
            body["messages"] = json!(messages);
        }
        json(&body)
    }

    pub async fn delete(&self) -> Output {
        let (subject, selector, is_permanent) =
            (self.subject(), self.selector()?, self.flag("permanent"));
        let versions = ask!(self, Request::Delete { subject, selector, is_permanent } => Numbers);
        if selector.is_some() {
            json(&versions.first())
        } else {
            json(&versions)
        }
    }

    pub async fn config(&self) -> Output {
        let (subject, inherits) = (self.subject(), self.flag("defaultToGlobal"));
        json(&ask!(self, Request::Config { subject, inherits } => Config))
    }

    /// The members that are set, with these in upper case.
    fn settings(&self, code: Code, names: &[&str]) -> Result<Map<String, Value>> {
        let mut body: Map<String, Value> = self.json(code)?;
        body.retain(|_, it| !it.is_null() && *it != "");
        for (_, value) in body.iter_mut().filter(|it| names.contains(&it.0.as_str())) {
            *value = value
                .as_str()
                .map_or(value.clone(), |it| it.to_uppercase().into());
        }
        Ok(body)
    }

    /// Here the level is called `compatibility`.
    pub async fn set_config(&self) -> Output {
        let code = Code::INVALID_CONFIG;
        let mut body = self.settings(
            code,
            &["compatibility", "compatibilityLevel", "compatibilityPolicy"],
        )?;
        if let Some(name) = Config::UNSUPPORTED
            .iter()
            .find(|it| body.contains_key(**it))
        {
            return Err(code.with(format!("the setting {name} is not supported")));
        }
        if body.get("validateFields") == Some(&Value::Bool(true)) {
            return Err(code.with("the setting validateFields is not supported"));
        }
        let level = body.remove("compatibility");
        body.extend(level.map(|it| ("compatibilityLevel".to_owned(), it)));
        let config: Config = serde_json::from_value(body.into())
            .map_err(|it| code.with(format!("Invalid compatibility level or policy: {it}")))?;
        if config == Config::default() {
            return Err(code.with("Invalid compatibility level: the request sets nothing."));
        }
        let (subject, config) = (self.subject(), Some(config));
        let mut set = ask!(self, Request::SetConfig { subject, config } => Config);
        let level = set.compatibility_level.take();
        let mut body = json!(set);
        if let Some(level) = level {
            body["compatibility"] = json!(level);
        }
        json(&body)
    }

    pub async fn delete_config(&self) -> Output {
        json(&ask!(self, Request::SetConfig { subject: self.subject(), config: None } => Config))
    }

    pub async fn mode(&self) -> Output {
        let (subject, inherits) = (self.subject(), self.flag("defaultToGlobal"));
        json(&json!({"mode": ask!(self, Request::Mode { subject, inherits } => Mode)}))
    }

    pub async fn set_mode(&self) -> Output {
        let mode = self
            .settings(Code::INVALID_MODE, &["mode"])?
            .remove("mode")
            .unwrap_or_default();
        let mode = serde_json::from_value(mode);
        let invalid = |_| {
            Code::INVALID_MODE
                .with("Invalid mode. Valid values are READWRITE, READONLY and IMPORT.")
        };
        self.change_mode(Some(mode.map_err(invalid)?)).await
    }

    pub async fn delete_mode(&self) -> Output {
        self.change_mode(None).await
    }

    async fn change_mode(&self, mode: Option<Mode>) -> Output {
        let (subject, force) = (self.subject(), self.flag("force"));
        json(&json!({"mode": ask!(self, Request::SetMode { subject, mode, force } => Mode)}))
    }
}
