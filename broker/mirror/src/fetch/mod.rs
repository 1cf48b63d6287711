//! Copies the partitions that this broker leads from their mirror's source. A [`Link`] is one
//! mirror on this broker, with a fetcher for each broker of the source.

mod copy;
mod fetcher;
mod leaders;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use ottla_broker_base::pattern::Filter;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_core::mirror::{Rules, tombstone_limit};
use ottla_broker_replicas::disk_reads::DiskReads;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replication::RefillLimit;
use ottla_metadata::{MetadataImage, MirrorImage};
use ottla_model::mirror::{MirroredTopic, PartitionProgress};
use ottla_model::{NodeId, TopicId, TopicIdPartition};
use ottla_shell::Clock;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::source::Source;
use copy::Copy;

/// What links use of their broker.
pub struct LinkContext {
    pub node: NodeId,
    pub clock: Clock,
    pub image: Arc<ImageStore>,
    pub manager: Arc<ReplicaManager>,
    pub controllers: Arc<Controllers>,
    pub disk_reads: Arc<DiskReads>,
    /// Where fetchers run; at least one.
    pub runtimes: Vec<Handle>,
}

/// One mirror on this broker.
pub struct Link {
    pub name: String,
    pub source: Source,
    /// The bytes of batches that were copied.
    pub copied_bytes: AtomicU64,
    context: Arc<LinkContext>,
    /// The read-only partitions that this broker leads, also paused and stopped ones.
    copies: Mutex<BTreeMap<TopicIdPartition, Arc<Copy>>>,
    limit: RefillLimit,
    /// Notified when a copy needs its source's leader, or has to stop.
    trouble: Notify,
    /// Notified when copies have been given to fetchers.
    assigned: Notify,
}

impl Link {
    pub fn new(name: String, source: Source, context: Arc<LinkContext>) -> Link {
        Link {
            name,
            source,
            copied_bytes: AtomicU64::new(0),
            context,
            copies: Mutex::default(),
            limit: RefillLimit::default(),
            trouble: Notify::new(),
            assigned: Notify::new(),
        }
    }

    fn copies(&self) -> Vec<Arc<Copy>> {
        self.copies.lock().values().cloned().collect()
    }

    /// The progress of the read-only partitions that this broker leads, each with how long it has
    /// been behind as far as this broker knows.
    pub fn progress(&self) -> Vec<(PartitionProgress, Duration)> {
        let now = self.context.clock.now();
        self.copies().iter().map(|it| it.progress(now)).collect()
    }
}

/// A topic of a mirror, if it is to be fetched.
fn fetching<'a>(
    image: &'a MetadataImage,
    mirror: &MirrorImage,
    id: TopicId,
) -> Option<&'a MirroredTopic> {
    let mirrored = image.topic(id)?.read_only()?;
    (mirrored.state.is_fetching() && !mirror.definition.is_paused).then_some(mirrored)
}

/// What the metadata says of a mirror at one moment.
struct Moment {
    image: Arc<MetadataImage>,
    mirror: Arc<MirrorImage>,
    skips_deleted: Option<Filter>,
    clock: Clock,
}

impl Moment {
    /// `None` if the mirror is deleted.
    fn now(link: &Link, before: Option<Moment>) -> Option<Moment> {
        let image = link.context.image.current();
        let mirror = Arc::clone(image.mirrors.get(&link.name)?);
        let pattern = &mirror.config.topics_skip_deleted;
        let skips_deleted = match before {
            Some(it) if it.mirror.config.topics_skip_deleted == *pattern => it.skips_deleted,
            _ => Filter::new(pattern, "").ok(),
        };
        Some(Moment {
            image,
            mirror,
            skips_deleted,
            clock: link.context.clock,
        })
    }

    /// `None` if the topic is not to be fetched.
    fn rules(&self, id: TopicId) -> Option<Rules> {
        let mirrored = fetching(&self.image, &self.mirror, id)?;
        let topic = self.image.topic(id)?;
        let skips = |filter: &Filter| filter.matches(topic.name.as_str());
        let limit = tombstone_limit(&topic.config, &self.mirror.config);
        let age = self.clock.wall().0.saturating_sub(mirrored.synced_at.0);
        Some(Rules {
            skips_deleted: mirrored.accepts_loss || self.skips_deleted.as_ref().is_some_and(skips),
            tombstone_limit: limit.filter(|_| !mirrored.accepts_loss),
            checkpoint_age: Duration::from_millis(age.max(0).unsigned_abs()),
        })
    }
}
