//! Watches the resources, and starts a pass for each change.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::runtime::controller::{Action, Config};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, ResourceExt as _};

use crate::kubernetes::Kind;
use crate::names::{CLUSTER, DRILL, MANAGED};
use crate::reconcile::{self, Failed, Shared, on_error};
use crate::resources::{OttlaCluster, OttlaDrill, OttlaMirror, OttlaTopic, OttlaUser};

/// Changes within this time start one pass.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// The most passes over resources of one kind at the same time.
const PASSES: u16 = 8;

/// Options of `ottla-operator run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Look only at this namespace; by default at all
    #[arg(long, env = "OTTLA_NAMESPACE", value_name = "NAME")]
    namespace: Option<String>,
    /// The repository of the nodes' images, to which a cluster's version is added as the tag
    #[arg(
        long,
        env = "OTTLA_REPOSITORY",
        value_name = "NAME",
        default_value = "ottla"
    )]
    repository: String,
}

/// Runs until a signal stops it, or a watch cannot continue.
pub async fn run(args: RunArgs) -> anyhow::Result<()> {
    let client = Client::try_default().await?;
    let namespace = args.namespace.filter(|it| !it.is_empty());
    let shared = Arc::new(Shared {
        client: client.clone(),
        repository: args.repository,
    });
    let scope = Scope { client, namespace };
    tracing::info!(namespace = scope.namespace, "watches the resources");
    let clusters = scope.controller::<OttlaCluster>();
    let clusters = scope.watch::<StatefulSet>(clusters);
    let clusters = scope.watch::<Pod>(clusters);
    let clusters = scope.watch::<PersistentVolumeClaim>(clusters);
    let clusters = scope.watch::<Secret>(clusters);
    let clusters = scope.watch::<Service>(clusters);
    let clusters = scope.watch::<PodDisruptionBudget>(clusters);
    let clusters = scope.watch::<NetworkPolicy>(clusters);
    let managed = watcher::Config::default().labels(MANAGED);
    let users = scope.controller::<OttlaUser>();
    let users = users.owns(scope.api::<Secret>(), managed.clone());
    let drills = scope.controller::<OttlaDrill>();
    let drills = drills.owns(scope.api::<CronJob>(), managed.clone());
    let drills = drills.watches(scope.api::<Job>(), managed, |job| {
        Some(ObjectRef::new(job.labels().get(DRILL)?).within(&job.namespace()?))
    });
    tokio::join!(
        passes(clusters, reconcile::cluster, &shared),
        passes(scope.controller::<OttlaTopic>(), reconcile::topic, &shared),
        passes(users, reconcile::user, &shared),
        passes(drills, reconcile::drill, &shared),
        passes(
            scope.controller::<OttlaMirror>(),
            reconcile::mirror,
            &shared
        ),
    );
    Ok(())
}

/// Where the operator looks.
struct Scope {
    client: Client,
    namespace: Option<String>,
}

impl Scope {
    fn api<K: Kind>(&self) -> Api<K> {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    fn controller<K: Kind + Send + Sync + 'static>(&self) -> Controller<K> {
        let config = Config::default().debounce(DEBOUNCE).concurrency(PASSES);
        Controller::new(self.api::<K>(), watcher::Config::default())
            .with_config(config)
            .shutdown_on_signal()
    }

    /// Starts a pass over a cluster whenever one of its objects changes.
    fn watch<K: Kind + Send + Sync + 'static>(
        &self,
        controller: Controller<OttlaCluster>,
    ) -> Controller<OttlaCluster> {
        let managed = watcher::Config::default().labels(MANAGED);
        controller.watches(self.api::<K>(), managed, |object| {
            let cluster = object.labels().get(CLUSTER)?;
            let namespace = object.namespace()?;
            Some(ObjectRef::new(cluster).within(&namespace))
        })
    }
}

async fn passes<K, F>(
    controller: Controller<K>,
    pass: impl FnMut(Arc<K>, Arc<Shared>) -> F,
    shared: &Arc<Shared>,
) where
    K: Kind + Send + Sync + 'static,
    F: Future<Output = Result<Action, Failed>> + Send + 'static,
{
    let passes = controller.run(pass, on_error, Arc::clone(shared));
    passes
        .for_each(|pass| async move {
            if let Err(error) = pass {
                tracing::debug!(%error, "a pass or a watch failed");
            }
        })
        .await;
}
