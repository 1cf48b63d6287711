//! The parts of a broker that produce and fetch requests use.

use std::ops::Deref;
use std::sync::Arc;

use ottla_broker_base::Measures;
use ottla_broker_base::memory::UnreadRoom;
use ottla_broker_base::meters::Meters;
use ottla_broker_cluster::producer_ids::ProducerIds;
use ottla_broker_cluster::router::Router;
use ottla_broker_coordinators::Coordinators;
use ottla_broker_replicas::disk_reads::DiskReads;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::recovery::Recovered;
use ottla_broker_tier::Tiering;
use ottla_shell::tasks::Task;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::audit::Refusals;
use super::produce::BYTES_IN_FLIGHT;
use super::validation::Validators;
use super::{BrokerContext, GroupCoordinator, SchemaRegistry, TransactionCoordinator, markers};

/// A broker's replicas, the coordinators that writes depend on, and the buffers of requests.
pub struct DataPlane {
    pub context: Arc<BrokerContext>,
    pub manager: Arc<ReplicaManager>,
    pub disk_reads: Arc<DiskReads>,
    /// `None` without an object store.
    pub tiering: Option<Arc<Tiering>>,
    pub groups: Arc<GroupCoordinator>,
    pub transactions: Arc<TransactionCoordinator>,
    pub schemas: Arc<SchemaRegistry>,
    pub measures: Arc<Measures>,
    /// The buffer for responses that consumers have not read yet.
    pub unread: Arc<UnreadRoom>,
    /// The buffer for requests of producers that have not arrived completely.
    pub incoming: Arc<UnreadRoom>,
    /// The buffer for the calls of publishers, which the broker keeps until they have finished.
    pub publishing: Arc<UnreadRoom>,
    /// The buffer for responses that producers have not read yet.
    pub answers: Arc<UnreadRoom>,
    /// Bytes that producers may still have in flight.
    pub produce_bytes: Arc<Semaphore>,
    pub leases: parking_lot::Mutex<ottla_broker_core::gateway::LeaseCache>,
    pub(crate) shards: Vec<tokio::runtime::Handle>,
    pub(crate) validators: Validators,
    pub(crate) refused_bytes: crate::in_place::RefusedBytes,
}

impl Deref for DataPlane {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

impl DataPlane {
    /// Puts the data plane together, and starts its tasks in `tasks`.
    pub fn start(recovered: &Recovered, tasks: &mut JoinSet<()>) -> Arc<DataPlane> {
        let broker = Arc::new(DataPlane::new(recovered));
        let (transactions, registration) = (
            Arc::clone(&broker.transactions),
            Arc::clone(&recovered.registration),
        );
        let producer_ids = async move {
            let controllers = Arc::clone(&transactions.controllers);
            transactions
                .producer_ids
                .run(controllers, registration)
                .await;
        };
        let (groups, schemas) = (&broker.groups.shards, &broker.schemas.shards);
        let transactions = &broker.transactions.shards;
        for task in [
            Task::lasting("producer-ids", producer_ids),
            Task::lasting("group-coordinators", Arc::clone(groups).run()),
            Task::lasting("transaction-coordinators", Arc::clone(transactions).run()),
            Task::lasting("schema-coordinators", Arc::clone(schemas).run()),
            Task::lasting("transaction-markers", markers::run(Arc::clone(&broker))),
        ] {
            task.start_in_on(tasks, &recovered.runtimes.background);
        }
        if let Some(tiering) = &broker.tiering {
            tiering.start(&broker.manager, &broker.config, tasks);
        }
        broker
    }

    fn new(recovered: &Recovered) -> DataPlane {
        let Recovered {
            config,
            image,
            manager,
            controllers,
            ..
        } = recovered;
        let clock = recovered.replicas.clock;
        let context = Arc::new(BrokerContext {
            config: config.clone(),
            clock,
            image: Arc::clone(image),
            controllers: Arc::clone(controllers),
            router: Router::new(config.node_id, Arc::clone(image), config.dialer.clone()),
            meters: Meters::default(),
            refusals: Refusals::default(),
        });
        let transactions = Arc::new(TransactionCoordinator {
            context: Arc::clone(&context),
            shards: Coordinators::new(clock, image, manager),
            producer_ids: ProducerIds::new(image),
        });
        let groups = Arc::new(GroupCoordinator {
            creators: Default::default(),
            context: Arc::clone(&context),
            shards: Coordinators::new(clock, image, manager),
            transactions: Arc::clone(&transactions),
        });
        let shards = Coordinators::new(clock, image, manager);
        let schemas = Arc::new(SchemaRegistry::new(Arc::clone(&context), shards));
        let disk_reads = Arc::new(DiskReads::new(config.machine.disk_reads()));
        let store = Option::zip(
            config.object_store.clone(),
            recovered.runtimes.tiering.clone(),
        );
        let tiering =
            store.map(|store| Tiering::new(store, config, clock, image, controllers, &disk_reads));
        DataPlane {
            context,
            leases: Default::default(),
            shards: recovered.runtimes.shards.clone(),
            manager: Arc::clone(manager),
            disk_reads,
            tiering,
            groups,
            transactions,
            schemas,
            measures: Arc::clone(&recovered.replicas.measures),
            unread: Arc::default(),
            incoming: Arc::new(UnreadRoom::of_requests()),
            publishing: Arc::new(UnreadRoom::of_requests()),
            answers: Arc::new(UnreadRoom::of_answers()),
            produce_bytes: Arc::new(Semaphore::new(BYTES_IN_FLIGHT)),
            validators: Validators::default(),
            refused_bytes: Default::default(),
        }
    }
}
