//! Mirrors of other clusters (`docs/adr/0036`). Leaders copy their partitions; one broker for each
//! mirror syncs topics, ACLs and groups; the broker that a client calls promotes.

pub mod check;
pub mod commits;
mod fetch;
pub mod groups;
mod links;
mod schemas;
mod source;
pub mod status;
mod survey;
pub mod switch;
mod sync;
pub mod verify;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use ottla_access::{Operation, Resource};
use ottla_metadata::{MetadataImage, MirrorImage, TopicImage};
use ottla_model::admin::AdminRequest;
use ottla_model::config::{MirrorConfig, Overrides, Scope};
use ottla_model::error::ApiError;
use ottla_model::mirror::{MirrorChange, MirrorRequest, MirrorState, Transition};
use ottla_model::{ErrorCode, TopicId};
use ottla_shell::tasks::Task;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::source::Source;
pub use links::Links;
use ottla_broker_base::Caller;
use ottla_broker_base::pattern::Filter;
use ottla_broker_replicas::disk_reads::DiskReads;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_service::admin::change_permitted;
use ottla_broker_service::audit::audit;
use ottla_broker_service::{
    BrokerContext, DataPlane, GroupCoordinator, SchemaRegistry, TransactionCoordinator,
};

/// The mirrors of a broker, and what they use of it.
pub struct Mirrors {
    context: Arc<BrokerContext>,
    manager: Arc<ReplicaManager>,
    disk_reads: Arc<DiskReads>,
    groups: Arc<GroupCoordinator>,
    transactions: Arc<TransactionCoordinator>,
    schemas: Arc<SchemaRegistry>,
    pub mirrors: Links,
}

impl Mirrors {
    pub fn new(data: &DataPlane) -> Arc<Mirrors> {
        Arc::new(Mirrors {
            context: Arc::clone(&data.context),
            manager: Arc::clone(&data.manager),
            disk_reads: Arc::clone(&data.disk_reads),
            groups: Arc::clone(&data.groups),
            transactions: Arc::clone(&data.transactions),
            schemas: Arc::clone(&data.schemas),
            mirrors: Links::default(),
        })
    }

    /// The task that runs the mirrors, for the life of the broker. They fetch on `runtimes`.
    pub fn task(self: &Arc<Self>, runtimes: Vec<Handle>) -> Task {
        Task::lasting("mirrors", Links::run(Arc::clone(self), runtimes))
    }
}

impl Deref for Mirrors {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

fn refusal(message: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message)
}

fn find<'a>(image: &'a MetadataImage, name: &str) -> Result<&'a Arc<MirrorImage>, ApiError> {
    image.mirrors.get(name).ok_or_else(|| {
        let message = format!("there is no mirror '{name}'");
        ApiError::new(ErrorCode::ResourceNotFound, message).in_field("name")
    })
}

/// The topics, the groups and the subjects that a mirror selects.
struct Filters {
    topics: Filter,
    groups: Filter,
    subjects: Filter,
}

impl Filters {
    fn of(config: &MirrorConfig) -> Result<Filters, ApiError> {
        let filter = |what: &str, include: &str, exclude: &str| {
            let invalid = |why| ApiError::new(ErrorCode::InvalidConfig, format!("{what}: {why}"));
            Filter::new(include, exclude).map_err(invalid)
        };
        filter("topics.skip.deleted", &config.topics_skip_deleted, "")?;
        let topics = "topics.include or topics.exclude";
        let groups = "groups.include or groups.exclude";
        Ok(Filters {
            topics: filter(topics, &config.topics_include, &config.topics_exclude)?,
            groups: filter(groups, &config.groups_include, &config.groups_exclude)?,
            subjects: filter(
                "subjects.include or subjects.exclude",
                &config.subjects_include,
                &config.subjects_exclude,
            )?,
        })
    }
}

/// Refuses invalid settings before anything is done with them.
fn checked(given: &Overrides<'_>) -> Result<MirrorConfig, ApiError> {
    for (name, value) in given {
        let invalid = |why| ApiError::new(ErrorCode::InvalidConfig, format!("{why}"));
        Scope::Mirror.check(name, value).map_err(invalid)?;
    }
    let config = MirrorConfig::resolve(given);
    Filters::of(&config)?;
    if !config.registry_url.is_empty() {
        let invalid = |why| {
            ApiError::new(
                ErrorCode::InvalidConfig,
                format!("schema.registry.url: {why}"),
            )
        };
        ottla_schema_rest::Url::parse(&config.registry_url).map_err(invalid)?;
    }
    Ok(config)
}

fn borrowed(configs: &BTreeMap<String, String>) -> Overrides<'_> {
    let pairs = configs.iter();
    pairs.map(|(name, value)| (&**name, &**value)).collect()
}

/// The calls of one caller for one mirror.
pub struct Mirror<'a> {
    broker: &'a Arc<Mirrors>,
    caller: &'a Caller,
    deadline: Instant,
    name: &'a str,
}

impl<'a> Mirror<'a> {
    /// Refuses a caller without Alter on the cluster.
    pub fn permit(
        broker: &'a Arc<Mirrors>,
        caller: &'a Caller,
        deadline: Instant,
        name: &'a str,
    ) -> Result<Mirror<'a>, ApiError> {
        broker.permit(caller, Operation::Alter, Resource::cluster())?;
        Ok(Mirror {
            broker,
            caller,
            deadline,
            name,
        })
    }

    async fn change(&self, change: MirrorChange) -> Result<(), ApiError> {
        let name = self.name.to_owned();
        let request = AdminRequest::Mirror(MirrorRequest { name, change });
        let changed = change_permitted(self.broker, self.caller, self.deadline, request).await;
        changed.map(drop).map_err(|refused| refused.error)
    }

    fn audit(&self, what: std::fmt::Arguments<'_>) {
        let change = format!("mirror {}: {what}", self.name);
        audit!(self.caller, change, "changed");
    }

    /// Has all of these topics take one step, or none.
    async fn step(&self, topics: &[&TopicImage], step: Transition) -> Result<(), ApiError> {
        let steps: Vec<(TopicId, _)> = topics.iter().map(|it| (it.id, step.clone())).collect();
        self.change(MirrorChange::Transition(steps)).await
    }

    /// Ends a call to the source at the deadline.
    async fn timely<T, E: Into<ApiError>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        let late = |_| refusal("timed out waiting for the source".to_owned());
        (timeout_at(self.deadline, call).await.map_err(late)?).map_err(Into::into)
    }

    fn source(&self, config: &MirrorConfig, cluster_id: Option<String>) -> Source {
        Source::new(config, &self.broker.config.mirror_config_dir, cluster_id)
    }

    /// The named topics of the mirror, or with no names its read-only ones.
    fn topics<'i>(
        &self,
        image: &'i MetadataImage,
        names: &[String],
    ) -> Result<Vec<&'i TopicImage>, ApiError> {
        let mirror = find(image, self.name)?;
        let named = names.iter().map(|name| {
            let topic = image.topic_by_name(name);
            let topic = topic.filter(|it| mirror.topics.contains(&it.id));
            topic.ok_or_else(|| {
                let message = format!("the mirror '{}' has no topic '{name}'", self.name);
                ApiError::new(ErrorCode::ResourceNotFound, message).in_field("topics")
            })
        });
        let mut topics: Vec<&TopicImage> = named.collect::<Result<_, _>>()?;
        if names.is_empty() {
            let all = image.topics_of(mirror).map(|(topic, _)| topic);
            topics.extend(all.filter(|it| it.read_only().is_some()));
        }
        topics.sort_by_key(|it| &it.name);
        topics.dedup_by_key(|it| it.id);
        Ok(topics)
    }

    /// Creates the mirror if its source can be reached, and pins the source's cluster id.
    pub async fn create(&self, configs: BTreeMap<String, String>) -> Result<(), ApiError> {
        (self.broker).permit(self.caller, Operation::AlterConfigs, Resource::cluster())?;
        let source = self.source(&checked(&borrowed(&configs))?, None);
        let source_cluster = self.timely(source.cluster_id()).await?;
        if source_cluster == self.broker.image.cluster_text() {
            return Err(refusal("the source is this cluster itself".to_owned()));
        }
        let what = format!("created for the cluster {source_cluster}, {configs:?}");
        let configs = configs.into_iter().collect();
        self.change(MirrorChange::Create {
            source_cluster,
            configs,
        })
        .await?;
        self.audit(format_args!("{what}"));
        Ok(())
    }

    /// A new address or file must lead to the same cluster.
    pub async fn alter(
        &self,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<(), ApiError> {
        (self.broker).permit(self.caller, Operation::AlterConfigs, Resource::cluster())?;
        let image = self.broker.image.current();
        let mirror = find(&image, self.name)?;
        let mut after = mirror.definition.overrides();
        after.retain(|name, _| !unset.iter().any(|it| it == name));
        after.extend(borrowed(&set));
        let cluster_id = mirror.definition.source_cluster.clone();
        let source = self.source(&checked(&after)?, Some(cluster_id));
        if !source.is_for(&mirror.config) {
            self.timely(source.cluster_id()).await?;
        }
        let what = format!("set {set:?}, unset {unset:?}");
        let set = set.into_iter().collect();
        self.change(MirrorChange::Alter { set, unset }).await?;
        self.audit(format_args!("{what}"));
        Ok(())
    }

    pub async fn delete(&self) -> Result<(), ApiError> {
        find(&self.broker.image.current(), self.name)?;
        self.change(MirrorChange::Delete).await?;
        self.audit(format_args!("deleted"));
        Ok(())
    }

    /// Pauses these topics, or with no names the whole mirror.
    pub async fn pause(&self, names: &[String]) -> Result<(), ApiError> {
        let image = self.broker.image.current();
        let topics = self.topics(&image, names)?;
        match names.is_empty() {
            true => self.change(MirrorChange::SetPaused(true)).await?,
            false => self.step(&topics, Transition::Pause).await?,
        }
        self.audit(format_args!("paused {}", listed(names)));
        Ok(())
    }

    /// Resumes these topics, or with no names the whole mirror and its paused and stopped topics.
    pub async fn resume(&self, names: &[String], accepts_loss: bool) -> Result<(), ApiError> {
        let image = self.broker.image.current();
        let mut topics = self.topics(&image, names)?;
        if names.is_empty() {
            let is_promoting = |it: &TopicImage| state_of(it) == Some(MirrorState::Promoting);
            topics.retain(|it| !is_promoting(it));
        } else if find(&image, self.name)?.definition.is_paused {
            return Err(refusal(
                "the whole mirror is paused; resume it first".to_owned(),
            ));
        }
        self.step(&topics, Transition::Resume { accepts_loss })
            .await?;
        self.change(MirrorChange::SetPaused(false)).await?;
        let loss = if accepts_loss { ", accepting loss" } else { "" };
        self.audit(format_args!("resumed {}{loss}", listed(names)));
        Ok(())
    }
}

fn state_of(topic: &TopicImage) -> Option<MirrorState> {
    topic.mirrored.as_ref().map(|it| it.state)
}

fn listed(names: &[String]) -> String {
    match names.is_empty() {
        true => "all topics".to_owned(),
        false => names.join(", "),
    }
}

/// The first few of many things, for a message.
fn some_of(mut all: Vec<String>) -> String {
    const SHOWN: usize = 5;
    let more = all.len().saturating_sub(SHOWN);
    all.truncate(SHOWN);
    all.extend((more > 0).then(|| format!("and {more} more")));
    all.join(", ")
}
