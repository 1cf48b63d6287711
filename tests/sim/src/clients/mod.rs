//! The clients. They speak the wire protocols, and treat error codes as Apache's Java client does:
//! an error that would end such a client is a violation, unless the client has deserved it.

pub mod access;
pub mod admin;
pub mod bucket;
mod burst;
pub mod commits;
mod connection;
pub mod drills;
pub mod grpc;
pub mod idle_producers;
pub mod members;
pub mod metadata;
pub mod mirror;
pub mod produce;
pub mod publisher;
pub mod read;
pub mod recreating;
pub mod restore;
pub mod schemas;
pub mod share;
pub mod subscribers;
pub mod tiering;
pub mod topic_restore;
pub mod transactions;

use std::collections::BTreeMap;
use std::rc::Rc;

use ottla_kafka::messages::groups::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};
use ottla_kafka::{Message, Text};
use ottla_log::SimDisk;
use ottla_model::ErrorCode as E;

use crate::check::Partition;
use crate::plan::CLIENT_HOSTS;
use crate::run::Run;
use crate::world::net::{Host, Interface};
use crate::world::{dice, sleep_ms, trace};
pub use burst::Burst;
use connection::Connection;

/// The codes after which a client looks for the coordinator again.
pub const COORDINATOR_MOVED: [E; 3] = [
    E::NotCoordinator,
    E::CoordinatorNotAvailable,
    E::CoordinatorLoadInProgress,
];

/// Why a request did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// There was no response, or nobody to ask. The request may still arrive.
    NoResponse,
    Code(E),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coordinator {
    OfGroup(&'static str),
    OfTransaction(Text),
}

#[derive(Debug, Clone, Copy)]
pub struct Leader {
    pub node: i32,
    pub epoch: i32,
}

pub struct Client {
    pub run: Rc<Run>,
    /// How many requests were sent and not answered.
    pub unanswered: usize,
    pub timeout_ms: u64,
    /// Those of its cluster.
    brokers: Vec<Host>,
    interface: Interface,
    port: u16,
    connections: BTreeMap<i32, Connection>,
    /// The last known epoch stays when the leader is in doubt.
    leaders: BTreeMap<Partition, (Leader, bool)>,
    coordinators: BTreeMap<Coordinator, i32>,
}

impl Client {
    pub fn new(run: &Rc<Run>) -> Client {
        Client {
            run: Rc::clone(run),
            unanswered: 0,
            port: crate::plan::CLIENT_PORT,
            timeout_ms: run.plan.request_timeout_ms,
            brokers: run.plan.brokers.clone(),
            interface: run
                .world
                .net
                .interface(dice::pick(&CLIENT_HOSTS), SimDisk::new()),
            connections: BTreeMap::new(),
            leaders: BTreeMap::new(),
            coordinators: BTreeMap::new(),
        }
    }

    /// A client of the mirror's cluster.
    pub fn of_mirror(run: &Rc<Run>) -> Client {
        Client {
            brokers: run.plan.mirror_nodes.clone(),
            ..Client::new(run)
        }
    }

    /// The same client, which asks for metadata and coordinators only at these hosts.
    pub fn through(mut self, hosts: &[Host]) -> Client {
        self.brokers.retain(|it| hosts.contains(it));
        self
    }

    /// Unique in the run.
    pub fn number(&self) -> u64 {
        self.interface.process
    }

    pub fn any_broker(&self) -> i32 {
        dice::pick(&self.brokers).into()
    }

    /// Pauses, and says whether the workload goes on.
    pub async fn think(&self) -> bool {
        let ms = dice::range(0..self.run.plan.think_ms);
        self.run.burst.pause(ms).await;
        !self.run.is_over()
    }

    /// Sends requests without waiting in between, and returns the responses that came in time.
    /// The broker may hold each for `wait_ms`.
    pub async fn pipeline<R: Message>(
        &mut self,
        node: i32,
        version: i16,
        requests: &[impl Message],
        wait_ms: u64,
    ) -> Vec<R> {
        let (mut responses, mut is_sent) = (Vec::new(), false);
        let exchange = async {
            let mut connection = match self.connections.remove(&node) {
                Some(connection) => connection,
                None => Connection::open(&self.interface, node, self.port).await?,
            };
            is_sent = true;
            connection
                .exchange(version, requests, &mut responses)
                .await?;
            std::io::Result::Ok(connection)
        };
        let timeout = std::time::Duration::from_millis(self.timeout_ms + wait_ms);
        match tokio::time::timeout(timeout, exchange).await {
            Ok(Ok(connection)) => drop(self.connections.insert(node, connection)),
            _ => self.unanswered += usize::from(is_sent),
        }
        responses
    }

    pub async fn call<R: Message>(
        &mut self,
        node: i32,
        version: i16,
        request: impl Message,
    ) -> Result<R, Failure> {
        let response = self.pipeline(node, version, &[request], 0).await.pop();
        response.ok_or(Failure::NoResponse)
    }

    pub async fn metadata(&mut self, node: i32) -> Result<MetadataResponse, Failure> {
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.call(node, 12, request).await
    }

    pub async fn leader(&mut self, partition: Partition) -> Result<Leader, Failure> {
        let known = self.leaders.get(&partition).copied();
        if let Some((leader, true)) = known {
            return Ok(leader);
        }
        let metadata = self.metadata(self.any_broker()).await?;
        let topics = metadata
            .topics
            .iter()
            .filter(|it| it.topic_id == partition.id());
        let found = topics
            .flat_map(|it| &it.partitions)
            .find(|it| it.partition_index == partition.index);
        let leader = found.map(|it| Leader {
            node: it.leader_id,
            epoch: it.leader_epoch,
        });
        let leader = leader
            .filter(|it| it.node >= 0 && known.is_none_or(|(known, _)| known.epoch <= it.epoch));
        self.leaders
            .extend(leader.map(|it| (partition, (it, true))));
        leader.ok_or(Failure::NoResponse)
    }

    pub fn doubt_leader(&mut self, partition: Partition) {
        self.leaders.entry(partition).and_modify(|it| it.1 = false);
    }

    pub async fn coordinator(&mut self, of: &Coordinator) -> Result<i32, Failure> {
        if let Some(node) = self.coordinators.get(of) {
            return Ok(*node);
        }
        let (key_type, key) = match of {
            Coordinator::OfGroup(group) => (0, Text::from_static(group)),
            Coordinator::OfTransaction(id) => (1, id.clone()),
        };
        let request = FindCoordinatorRequest {
            key_type,
            key,
            ..Default::default()
        };
        let response: FindCoordinatorResponse = self.call(self.any_broker(), 3, request).await?;
        expect(
            "FindCoordinator",
            response.error_code,
            &[&COORDINATOR_MOVED],
        )?;
        self.coordinators.insert(of.clone(), response.node_id);
        Ok(response.node_id)
    }

    /// Calls a coordinator, and forgets it unless it answers as one.
    pub async fn coordinate<R: Message>(
        &mut self,
        of: &Coordinator,
        version: i16,
        request: impl Message,
        wait_ms: u64,
    ) -> Result<R, Failure> {
        let node = self.coordinator(of).await?;
        let response: Option<R> = self
            .pipeline(node, version, &[request], wait_ms)
            .await
            .pop();
        let moved = [
            E::NotCoordinator.number(),
            E::CoordinatorNotAvailable.number(),
        ];
        let mut has_moved = response.is_none();
        response.iter().for_each(|it| {
            it.each_error_code("", None, &mut |code, _| has_moved |= moved.contains(&code))
        });
        if has_moved {
            self.coordinators.remove(of);
        }
        response.ok_or(Failure::NoResponse)
    }
}

/// Counts an error code, which must be in one of the lists that clients of the API get over.
pub fn expect(api: &str, code: i16, survivable: &[&[E]]) -> Result<(), Failure> {
    if code == 0 {
        trace::count(&format!("{api}: ok"));
        return Ok(());
    }
    let error = E::from_number(code).unwrap_or(E::UnknownServerError);
    trace::count(&format!("{api}: {}", error.name()));
    if !survivable.iter().any(|list| list.contains(&error)) {
        trace::violation(
            "fatal to a client",
            format_args!("{api} failed with {} ({code})", error.name()),
        );
    }
    Err(Failure::Code(error))
}

/// The pause before a request is repeated.
pub async fn back_off() {
    sleep_ms(dice::range(20..200)).await;
}
