//! Watches the cluster through every broker, so that a change is noted when the first surviving
//! broker knows of it.

use std::time::Duration;

use ottla_client::Client;
use ottla_client::v1::WatchClusterRequest;
use ottla_client::v1::cluster_service_client::ClusterServiceClient;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::measure::Observer;
use super::scene::Scene;

/// The pause before a broker that is gone is tried again.
const RETRY: Duration = Duration::from_millis(100);

/// Watchers of every broker, until dropped.
pub struct Watchers {
    _tasks: JoinSet<()>,
}

impl Watchers {
    /// Starts a watcher for each broker, given by id and address.
    pub fn start(
        brokers: Vec<(i32, String)>,
        client: &Client,
        topic: &str,
        scene: &Scene,
    ) -> Watchers {
        let mut tasks = JoinSet::new();
        for (id, address) in brokers {
            let (client, topic, scene) = (client.clone(), topic.to_owned(), scene.clone());
            tasks.spawn(async move {
                loop {
                    if let Err(error) = watch(id, &address, &client, &topic, &scene).await {
                        tracing::debug!(broker = id, %error, "the watch ended");
                    }
                    sleep(RETRY).await;
                }
            });
        }
        Watchers { _tasks: tasks }
    }
}

async fn watch(
    id: i32,
    address: &str,
    client: &Client,
    topic: &str,
    scene: &Scene,
) -> anyhow::Result<()> {
    let mut client = ClusterServiceClient::new(client.connection(address)?);
    let request = WatchClusterRequest {
        topics: vec![topic.to_owned()],
    };
    let mut changes = client.watch_cluster(request).await?.into_inner();
    // The first message describes the whole cluster and replaces the earlier view.
    let mut observer = Observer::default();
    while let Some(message) = changes.message().await? {
        if let Some(change) = &message.change {
            scene.observed(id, topic, &mut observer, change);
        }
    }
    Ok(())
}
