//! The mirrors that run on this broker: one link and one sync for each in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::MirrorImage;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::sync::{self, Rounds};
use crate::Mirrors;
use crate::fetch::{Link, LinkContext};
use crate::source::Source;

/// How many partitions a broker verifies at once.
const VERIFICATIONS_MAX: usize = 2;

/// One mirror on this broker.
pub struct Running {
    pub link: Arc<Link>,
    /// Empty unless this broker syncs the mirror.
    pub(super) rounds: Mutex<Rounds>,
    source_cluster: String,
}

pub struct Links {
    running: Mutex<BTreeMap<String, Arc<Running>>>,
    pub(super) verifications: Semaphore,
}

impl Default for Links {
    fn default() -> Links {
        Links {
            running: Mutex::default(),
            verifications: Semaphore::new(VERIFICATIONS_MAX),
        }
    }
}

impl Running {
    fn is_for(&self, mirror: &MirrorImage) -> bool {
        self.source_cluster == mirror.definition.source_cluster
            && self.link.source.is_for(&mirror.config)
    }
}

impl Links {
    pub fn get(&self, name: &str) -> Option<Arc<Running>> {
        self.running.lock().get(name).cloned()
    }

    /// Starts and ends links, for the life of the broker. They fetch on `runtimes`.
    pub async fn run(broker: Arc<Mirrors>, runtimes: Vec<Handle>) {
        let context = Arc::new(LinkContext {
            node: broker.config.node_id,
            clock: broker.clock,
            image: Arc::clone(&broker.image),
            manager: Arc::clone(&broker.manager),
            controllers: Arc::clone(&broker.controllers),
            disk_reads: Arc::clone(&broker.disk_reads),
            runtimes,
        });
        let mut tasks: BTreeMap<String, JoinSet<()>> = BTreeMap::new();
        let mut applied = broker.image.applied();
        loop {
            let image = broker.image.current();
            {
                let mut running = broker.mirrors.running.lock();
                running.retain(|name, it| image.mirror(name).is_some_and(|now| it.is_for(now)));
                tasks.retain(|name, _| running.contains_key(name));
                for (name, mirror) in &image.mirrors {
                    running.entry(name.clone()).or_insert_with(|| {
                        let tasks = tasks.entry(name.clone()).or_default();
                        start(&broker, &context, (name, mirror), tasks)
                    });
                }
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }
}

fn start(
    broker: &Arc<Mirrors>,
    context: &Arc<LinkContext>,
    (name, mirror): (&str, &MirrorImage),
    tasks: &mut JoinSet<()>,
) -> Arc<Running> {
    let source_cluster = mirror.definition.source_cluster.clone();
    let dir = &broker.config.mirror_config_dir;
    let source = Source::new(&mirror.config, dir, Some(source_cluster.clone()));
    let running = Arc::new(Running {
        link: Arc::new(Link::new(name.to_owned(), source, Arc::clone(context))),
        rounds: Mutex::default(),
        source_cluster,
    });
    tasks.spawn(Arc::clone(&running.link).run());
    tasks.spawn(sync::run(Arc::clone(broker), Arc::clone(&running)));
    running
}
