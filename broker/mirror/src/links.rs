//! The mirrors that run on this broker: one link and one sync for each mirror in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker_core::mirror::MirrorSync;
use ottla_metadata::MirrorImage;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::fetch::{Link, LinkContext};
use crate::source::Source;
use crate::{Mirrors, sync};

/// One mirror on this broker.
pub struct RunningMirror {
    pub link: Arc<Link>,
    /// Only the task in `sync.rs` steps it. Reports read its findings.
    pub sync: Mutex<MirrorSync>,
    source_cluster: String,
}

impl RunningMirror {
    fn is_for(&self, mirror: &MirrorImage) -> bool {
        self.source_cluster == mirror.definition.source_cluster
            && self.link.source.is_for(&mirror.config)
    }
}

/// Starts and ends links, for the life of the broker. They fetch on `runtimes`.
pub async fn run(mirrors: Arc<Mirrors>, runtimes: Vec<Handle>) {
    let context = Arc::new(LinkContext {
        node: mirrors.config.node_id,
        clock: mirrors.clock,
        image: Arc::clone(&mirrors.image),
        manager: Arc::clone(&mirrors.manager),
        controllers: Arc::clone(&mirrors.controllers),
        disk_reads: Arc::clone(&mirrors.disk_reads),
        runtimes,
    });
    let mut tasks: BTreeMap<String, JoinSet<()>> = BTreeMap::new();
    let mut applied = mirrors.image.applied();
    loop {
        let image = mirrors.image.current();
        {
            let mut running = mirrors.running.lock();
            running.retain(|name, known| image.mirror(name).is_some_and(|now| known.is_for(now)));
            tasks.retain(|name, _| running.contains_key(name));
            for (name, mirror) in &image.mirrors {
                running.entry(name.clone()).or_insert_with(|| {
                    let tasks = tasks.entry(name.clone()).or_default();
                    start(&mirrors, &context, name, mirror, tasks)
                });
            }
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

fn start(
    mirrors: &Arc<Mirrors>,
    context: &Arc<LinkContext>,
    name: &str,
    mirror: &MirrorImage,
    tasks: &mut JoinSet<()>,
) -> Arc<RunningMirror> {
    let source_cluster = mirror.definition.source_cluster.clone();
    let dir = &mirrors.config.mirror_config_dir;
    let source = Source::new(&mirror.config, dir, Some(source_cluster.clone()));
    let running = Arc::new(RunningMirror {
        link: Arc::new(Link::new(name.to_owned(), source, Arc::clone(context))),
        sync: Mutex::new(MirrorSync::new(mirrors.config.node_id)),
        source_cluster,
    });
    Task::lasting("mirror-link", Arc::clone(&running.link).run()).start_in(tasks);
    let syncing = sync::run(Arc::clone(mirrors), Arc::clone(&running));
    Task::lasting("mirror-sync", syncing).start_in(tasks);
    running
}
