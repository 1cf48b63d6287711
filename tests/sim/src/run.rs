//! One seed from start to end: workloads under faults, then healing, then the last checks.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures::future::{FutureExt as _, LocalBoxFuture, join_all};
use tokio::task::spawn_local;
use tracing_subscriber::filter::Targets;

use crate::check::{Commits, Copies, Leaders, Records, Shares, TopicKind, Topics};
use crate::clients::{
    Burst, Client, access, admin, bucket, commits, drills, grpc, idle_producers, members, metadata,
    mirror, produce, publisher, read, recreating, restore, schemas, share, subscribers, tiering,
    transactions,
};
use crate::plan::{Plan, Workload};
use crate::world::machine::Machine;
use crate::world::net::Net;
use crate::world::process::Clock;
use crate::world::trace::{self, Outcome};
use crate::world::{ClusterClone, World, dice, os};
use crate::{faults, heal, replicas, restore_points};

/// What the clients, the faults and the checks of a run share.
pub struct Run {
    pub plan: Plan,
    pub world: World,
    /// The clients' time of day.
    pub clock: Clock,
    /// The furthest that any clock has been ahead.
    pub latest_clock: Cell<i64>,
    pub clocks_jumped: Cell<bool>,
    /// Internal topics that were created before all brokers had joined have got all their replicas.
    pub is_replicated: Cell<bool>,
    /// Whether the workload `Upgrade` has raised the feature level.
    pub is_upgraded: Cell<bool>,
    pub topics: RefCell<Topics>,
    pub records: RefCell<Records>,
    pub commits: RefCell<Commits>,
    pub leaders: RefCell<Leaders>,
    pub copies: RefCell<Copies>,
    pub shares: RefCell<Shares>,
    pub schemas: RefCell<schemas::Schemas>,
    pub users: RefCell<access::Users>,
    pub subscribed: RefCell<subscribers::Subscribed>,
    pub burst: Burst,
    /// The disks of the cluster at some moment during the faults.
    pub snapshot: RefCell<Option<ClusterClone>>,
}

impl Run {
    /// Whether workloads and faults are to end.
    pub fn is_over(&self) -> bool {
        os::now() >= self.plan.duration_ms
    }

    /// A fault or an admin request begins.
    pub fn disturb(&self) {
        if dice::percent(self.plan.bursts) {
            self.burst.begin();
        }
    }
}

/// Runs a seed. A process can do so once.
pub fn simulate(seed: u64, log: Option<Targets>) -> Outcome {
    os::take_over(seed);
    let simulation = move || {
        dice::seed(seed);
        trace::begin(log);
        let plan = Plan::draw();
        trace::note(format_args!("{plan:?}"));
        let net = Net::new(plan.latency, plan.window);
        let machine = |host| RefCell::new(Machine::new(host, plan.config(host), plan.timing, &net));
        let machines = plan.machines().into_iter().map(machine).collect();
        // Never dropped, like the processes that it has.
        let run = &*Box::leak(Box::new(Rc::new(Run {
            plan,
            world: World {
                net,
                machines,
                clone: RefCell::default(),
            },
            clock: Clock::default(),
            latest_clock: Cell::default(),
            clocks_jumped: Cell::default(),
            is_replicated: Cell::default(),
            is_upgraded: Cell::default(),
            topics: RefCell::default(),
            records: RefCell::default(),
            commits: RefCell::default(),
            leaders: RefCell::default(),
            copies: RefCell::default(),
            shares: RefCell::default(),
            schemas: RefCell::default(),
            users: RefCell::default(),
            subscribed: RefCell::default(),
            burst: Burst::default(),
            snapshot: RefCell::default(),
        })));
        // A panic is noted as a violation.
        let world = std::panic::AssertUnwindSafe(|| run.world.run(scenario(Rc::clone(run))));
        let _ = std::panic::catch_unwind(world);
        trace::end()
    };
    // A new thread has drawn no entropy for its hash maps yet.
    let thread = std::thread::Builder::new()
        .stack_size(64 << 20)
        .spawn(simulation);
    thread
        .expect("a thread")
        .join()
        .expect("a plan and its machines")
}

async fn scenario(run: Rc<Run>) {
    let client = || Client::new(&run);
    let watching = spawn_local(replicas::watch(Rc::clone(&run)));
    let mut tasks = vec![
        faults::inject(Rc::clone(&run)).boxed_local(),
        metadata::observe(client()).boxed_local(),
    ];
    for kind in &run.plan.topics {
        tasks.push(admin::keep_topic(client(), *kind).boxed_local());
        if *kind == TopicKind::Trimmed {
            tasks.push(admin::trim(client()).boxed_local());
        }
    }
    tasks.push(admin::shorten_internal_segments(client()).boxed_local());
    for workload in &run.plan.workloads {
        trace::count(&format!("workload: {workload:?}"));
        tasks.extend((0..copies(*workload)).map(|number| start(*workload, number, client())));
    }
    join_all(tasks.into_iter().map(spawn_local).collect::<Vec<_>>()).await;
    heal::check(&run).await;
    access::check(client()).await;
    restore_points::check(&run);
    // A restored cluster has another metadata log.
    watching.abort();
    restore::check(client()).await;
}

fn copies(workload: Workload) -> usize {
    use Workload::*;
    match workload {
        ClassicGroup | ConsumerGroup | StreamsGroup | Schemas => dice::range(2..=3),
        IdempotentProducer | TransactionalProducer | CommittedReader | Commits => {
            dice::range(1..=3)
        }
        Publisher => 2,
        ShareGroup => dice::range(2..=4),
        Subscribers | IdleProducers => dice::range(3..=5),
        _ => 1,
    }
}

fn start(workload: Workload, number: usize, client: Client) -> LocalBoxFuture<'static, ()> {
    match workload {
        Workload::IdempotentProducer => produce::run(client).boxed_local(),
        Workload::TransactionalProducer => transactions::run(client).boxed_local(),
        Workload::UncommittedReader => read::run(client, false).boxed_local(),
        Workload::CommittedReader => read::run(client, true).boxed_local(),
        Workload::ClassicGroup => members::classic::run(client, number).boxed_local(),
        Workload::ConsumerGroup => members::consumer::run(client, number).boxed_local(),
        Workload::StreamsGroup => members::streams::run(client, number).boxed_local(),
        Workload::Commits => commits::run(client).boxed_local(),
        Workload::GrpcProducer => grpc::publish(client).boxed_local(),
        Workload::GrpcReader => grpc::subscribe(client).boxed_local(),
        Workload::Reassignments => admin::reassign(client).boxed_local(),
        Workload::LogDirMoves => admin::move_between_dirs(client).boxed_local(),
        Workload::Elections => admin::elect(client).boxed_local(),
        Workload::QuorumChanges => admin::change_quorum(client).boxed_local(),
        Workload::Drills => drills::run(client).boxed_local(),
        Workload::Mirror => mirror::run(client).boxed_local(),
        Workload::Tiering => tiering::run(client).boxed_local(),
        Workload::Restore => restore::copy_bucket(client).boxed_local(),
        Workload::Backup => std::future::ready(()).boxed_local(),
        Workload::BucketFaults => bucket::run(client).boxed_local(),
        Workload::ShareGroup => share::run(client, number).boxed_local(),
        Workload::Schemas => schemas::run(client).boxed_local(),
        Workload::Access => access::run(client).boxed_local(),
        Workload::Publisher if number == 0 => publisher::run(client).boxed_local(),
        Workload::Publisher => recreating::run(client).boxed_local(),
        Workload::Subscribers => subscribers::run(client, number).boxed_local(),
        Workload::IdleProducers => idle_producers::run(client).boxed_local(),
        Workload::Upgrade => grpc::upgrade(client).boxed_local(),
    }
}
