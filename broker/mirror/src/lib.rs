//! Mirrors of other clusters (`docs/adr/0036`). Leaders copy their partitions; one broker for each
//! mirror syncs topics, ACLs and groups; the broker that a client calls promotes.

pub mod check;
pub mod commits;
mod fetch;
mod groups;
mod links;
pub mod promotion;
mod schemas;
mod source;
pub mod status;
mod survey;
mod sync;
mod topics;
pub mod verify;
mod view;
pub mod way_back;
mod writable_ends;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::pattern::Filter;
use ottla_broker_core::mirror::{MirrorTopicView, no_such_mirror, refusal, source_timeout};
use ottla_broker_replicas::disk_reads::DiskReads;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_service::admin::change_permitted;
use ottla_broker_service::audit::audit;
use ottla_broker_service::{
    BrokerContext, DataPlane, GroupCoordinator, SchemaRegistry, TransactionCoordinator,
};
use ottla_metadata::{MetadataImage, MirrorImage};
use ottla_model::admin::AdminRequest;
use ottla_model::config::{MirrorConfig, Overrides, Scope};
use ottla_model::error::ApiError;
use ottla_model::mirror::{MirrorChange, MirrorRequest, MirrorState, Transition};
use ottla_model::{ErrorCode, TopicId};
use ottla_shell::Clock;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::fetch::Link;
use crate::links::RunningMirror;
use crate::source::Source;

const SAME_CLUSTER: &str = "the source is this cluster itself, or has the same CLUSTER_ID";

/// How many partitions a broker verifies at once.
const VERIFICATIONS_MAX: usize = 2;

/// The mirrors of a broker, and what they use of it.
pub struct Mirrors {
    context: Arc<BrokerContext>,
    manager: Arc<ReplicaManager>,
    disk_reads: Arc<DiskReads>,
    groups: Arc<GroupCoordinator>,
    transactions: Arc<TransactionCoordinator>,
    schemas: Arc<SchemaRegistry>,
    running: Mutex<BTreeMap<String, Arc<RunningMirror>>>,
    verifications: Semaphore,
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
            running: Mutex::default(),
            verifications: Semaphore::new(VERIFICATIONS_MAX),
        })
    }

    /// The task that runs the mirrors, for the life of the broker. They fetch on `runtimes`.
    pub fn task(self: &Arc<Self>, runtimes: Vec<Handle>) -> Task {
        Task::lasting("mirrors", links::run(Arc::clone(self), runtimes))
    }

    /// What copies the partitions of a mirror that this broker leads.
    pub fn link(&self, name: &str) -> Option<Arc<Link>> {
        self.running(name).map(|running| Arc::clone(&running.link))
    }

    fn running(&self, name: &str) -> Option<Arc<RunningMirror>> {
        self.running.lock().get(name).cloned()
    }
}

impl Deref for Mirrors {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

fn find<'a>(image: &'a MetadataImage, name: &str) -> Result<&'a Arc<MirrorImage>, ApiError> {
    image.mirrors.get(name).ok_or_else(|| no_such_mirror(name))
}

/// Waits for a core's next deadline; forever if it has none.
async fn wait_for_deadline(clock: Clock, deadline: Option<ottla_model::Instant>) {
    match deadline {
        Some(deadline) => sleep_until(clock.at(deadline)).await,
        None => std::future::pending().await,
    }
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
    mirrors: &'a Arc<Mirrors>,
    caller: &'a Caller,
    deadline: Instant,
    name: &'a str,
}

impl<'a> Mirror<'a> {
    /// Refuses a caller without Alter on the cluster.
    pub fn permit(
        mirrors: &'a Arc<Mirrors>,
        caller: &'a Caller,
        deadline: Instant,
        name: &'a str,
    ) -> Result<Mirror<'a>, ApiError> {
        mirrors.permit(caller, Operation::Alter, Resource::cluster())?;
        Ok(Mirror {
            mirrors,
            caller,
            deadline,
            name,
        })
    }

    async fn change(&self, change: MirrorChange) -> Result<(), ApiError> {
        let name = self.name.to_owned();
        let request = AdminRequest::Mirror(MirrorRequest { name, change });
        let changed = change_permitted(self.mirrors, self.caller, self.deadline, request).await;
        changed.map(drop).map_err(|refused| refused.error)
    }

    fn audit(&self, what: std::fmt::Arguments<'_>) {
        let change = format!("mirror {}: {what}", self.name);
        audit!(self.caller, change, "changed");
    }

    /// Applies a transition to all of these topics, or to none.
    async fn record_transition(
        &self,
        topics: Vec<TopicId>,
        transition: Transition,
    ) -> Result<(), ApiError> {
        let transitions = topics.into_iter().map(|id| (id, transition.clone()));
        let change = MirrorChange::Transition(transitions.collect());
        self.change(change).await
    }

    /// Ends a call to the source at the deadline.
    async fn timely<T, E: Into<ApiError>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ApiError> {
        let late = |_| source_timeout();
        (timeout_at(self.deadline, call).await.map_err(late)?).map_err(Into::into)
    }

    fn source(&self, config: &MirrorConfig, cluster_id: Option<String>) -> Source {
        Source::new(config, &self.mirrors.config.mirror_config_dir, cluster_id)
    }

    /// The named topics of the mirror, or with no names its read-only ones.
    fn topics(
        &self,
        image: &MetadataImage,
        names: &[String],
    ) -> Result<Vec<MirrorTopicView>, ApiError> {
        let mirror = view::view_of(image, self.name).ok_or_else(|| no_such_mirror(self.name))?;
        mirror.select(names)
    }

    /// Creates the mirror if its source can be reached, and pins the source's cluster id.
    pub fn create(&self, configs: BTreeMap<String, String>) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            (self.mirrors).permit(self.caller, Operation::AlterConfigs, Resource::cluster())?;
            let source = self.source(&checked(&borrowed(&configs))?, None);
            let source_cluster = self.timely(source.cluster_id()).await?;
            if source_cluster == self.mirrors.image.current().public_cluster_id() {
                return Err(refusal(SAME_CLUSTER.to_owned()));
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
        })
    }

    /// A new address or file must lead to the same cluster.
    pub fn alter(
        &self,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            (self.mirrors).permit(self.caller, Operation::AlterConfigs, Resource::cluster())?;
            let image = self.mirrors.image.current();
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
        })
    }

    pub fn delete(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            find(&self.mirrors.image.current(), self.name)?;
            self.change(MirrorChange::Delete).await?;
            self.audit(format_args!("deleted"));
            Ok(())
        })
    }

    /// Pauses these topics, or with no names the whole mirror.
    pub fn pause<'b>(&'b self, names: &'b [String]) -> BoxFuture<'b, Result<(), ApiError>> {
        Box::pin(async move {
            let image = self.mirrors.image.current();
            let topics = self.topics(&image, names)?;
            match names.is_empty() {
                true => self.change(MirrorChange::SetPaused(true)).await?,
                false => {
                    self.record_transition(ids_of(&topics), Transition::Pause)
                        .await?
                }
            }
            self.audit(format_args!("paused {}", listed(names)));
            Ok(())
        })
    }

    /// Resumes these topics, or with no names the whole mirror and its paused and stopped topics.
    pub fn resume<'b>(
        &'b self,
        names: &'b [String],
        accepts_loss: bool,
    ) -> BoxFuture<'b, Result<(), ApiError>> {
        Box::pin(async move {
            let image = self.mirrors.image.current();
            let mut topics = self.topics(&image, names)?;
            if names.is_empty() {
                topics.retain(|topic| topic.state() != MirrorState::Promoting);
            } else if find(&image, self.name)?.definition.is_paused {
                return Err(refusal(
                    "the whole mirror is paused; resume it first".to_owned(),
                ));
            }
            // Nobody has seen what a topic would lose that has not stopped.
            let transitions = topics.iter().map(|topic| {
                let accepts_loss =
                    accepts_loss && (!names.is_empty() || topic.state() == MirrorState::Stopped);
                (topic.id, Transition::Resume { accepts_loss })
            });
            self.change(MirrorChange::Transition(transitions.collect()))
                .await?;
            self.change(MirrorChange::SetPaused(false)).await?;
            let loss = if accepts_loss { ", accepting loss" } else { "" };
            self.audit(format_args!("resumed {}{loss}", listed(names)));
            Ok(())
        })
    }
}

fn ids_of(topics: &[MirrorTopicView]) -> Vec<TopicId> {
    topics.iter().map(|topic| topic.id).collect()
}

fn listed(names: &[String]) -> String {
    match names.is_empty() {
        true => "all topics".to_owned(),
        false => names.join(", "),
    }
}
