//! The threads of a node that run tasks. Heartbeats and Raft share none with records or HTTP.

use ottla_broker::Runtimes;
use ottla_shell::env::{self, Runtime};
use tokio::runtime::Handle;

use super::NodeError;
use crate::config::NodeConfig;

pub struct Threads {
    /// The internal port with the calls to a controller, and a broker's heartbeats.
    pub internal: Handle,
    /// Probes and metrics. It accepts all client connections, so that no probe waits for records.
    pub monitoring: Handle,
    /// The console and the schema registry, and following certificates and keys.
    pub http: Handle,
    /// `None` unless the node is a broker.
    pub broker: Option<Runtimes>,
    pub clients: Vec<Handle>,
    all: Vec<Runtime>,
}

impl Threads {
    pub fn start(config: &NodeConfig, has_object_store: bool) -> Result<Threads, NodeError> {
        let mut all = Vec::new();
        let count = if config.roles.broker {
            config.machine.shards()
        } else {
            0
        };
        for number in 0..count {
            let failed = |error| NodeError(format!("cannot start shard {number}: {error}"));
            all.push(env::start_shard(&format!("shard-{number}")).map_err(failed)?);
        }
        let shards = all.iter().map(|it| it.handle().clone()).collect();
        let mut start = |name: String| {
            let runtime = start_thread(&name).map_err(NodeError)?;
            let handle = runtime.handle().clone();
            all.push(runtime);
            Ok::<_, NodeError>(handle)
        };
        let (internal, http) = (start("internal".into())?, start("http".into())?);
        let mut monitoring = http.clone();
        let (mut broker, mut clients) = (None, Vec::new());
        if config.roles.broker {
            monitoring = start("monitoring".into())?;
            let background = start("background".into())?;
            let tiering = has_object_store
                .then(|| start("tiered-storage".into()))
                .transpose()?;

            broker = Some(Runtimes {
                control: internal.clone(),
                background,
                tiering,
                shards,
            });
            clients = (0..config.broker.threads.max(1))
                .map(|it| start(format!("client-{it}")))
                .collect::<Result<_, _>>()?;
        }
        Ok(Threads {
            internal,
            http,
            monitoring,
            broker,
            clients,
            all,
        })
    }

    pub fn for_http(&self) -> ottla_http::HttpRuntimes {
        ottla_http::HttpRuntimes {
            monitoring: self.monitoring.clone(),
            pages: self.http.clone(),
        }
    }

    pub async fn stop(self) {
        for thread in self.all {
            thread.stop().await;
        }
    }
}

pub(super) fn start_thread(name: &str) -> Result<Runtime, String> {
    env::start_runtime(name).map_err(|error| format!("cannot start the thread '{name}': {error}"))
}
