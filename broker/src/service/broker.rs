//! The parts of a running broker that its services share.

use std::sync::{Arc, OnceLock};

use ottla_broker_core::groups::Groups;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::Clock;
use tokio::sync::Semaphore;

use super::advertised::AddressWarning;
use super::audit::Refusals;
use super::brokers::FencedSince;
use super::identify::KnownPasswords;
use super::lag::LogEnds;
use super::logins::Logins;
use super::mirrors::Links;
use super::schemas::Schemas;
use super::share::Shares;
use super::timeseries::Recorder;
use super::validation::Validators;
use crate::base::Measures;
use crate::base::config::BrokerConfig;
use crate::base::memory::UnreadRoom;
use crate::base::meters::Meters;
use crate::cluster::controllers::Controllers;
use crate::cluster::image::ImageStore;
use crate::cluster::peers::Peers;
use crate::cluster::producer_ids::ProducerIds;
use crate::cluster::registration::Registration;
use crate::coordinators::{Coordinator, Coordinators, SchemaCoordinator};
use crate::partitions::disk_reads::DiskReads;
use crate::partitions::manager::ReplicaManager;
use crate::partitions::replication::LeaderLinks;
use crate::tier::Tiering;

/// A broker that has recovered its logs.
pub struct Broker {
    pub config: BrokerConfig,
    pub clock: Clock,
    pub image: Arc<ImageStore>,
    pub manager: Arc<ReplicaManager>,
    pub coordinators: Arc<Coordinators<Groups>>,
    pub transactions: Arc<Coordinators<Coordinator>>,
    pub schema_coordinators: Arc<Coordinators<SchemaCoordinator>>,
    pub controllers: Arc<Controllers>,
    pub registration: Arc<Registration>,
    pub leader_links: Arc<LeaderLinks>,
    pub peers: Peers,
    pub producer_ids: ProducerIds,
    /// The buffer for responses that consumers have not read yet.
    pub unread: Arc<UnreadRoom>,
    /// The buffer for requests of producers that have not arrived completely.
    pub incoming: Arc<UnreadRoom>,
    /// The buffer for responses that producers have not read yet.
    pub answers: Arc<UnreadRoom>,
    pub disk_reads: Arc<DiskReads>,
    pub mirrors: Links,
    pub shares: Shares,
    pub schemas: Schemas,
    /// `None` without an object store.
    pub tiering: Option<Arc<Tiering>>,
    pub measures: Arc<Measures>,
    /// What clients use of their quotas.
    pub meters: Meters,
    pub log_ends: LogEnds,
    pub recorder: Recorder,
    pub address_warning: AddressWarning,
    pub fenced_since: FencedSince,
    /// Bytes that producers may still have in flight.
    pub produce_bytes: Arc<Semaphore>,
    pub validators: Validators,
    pub known_passwords: KnownPasswords,
    pub logins: Logins,
    pub refusals: Refusals,
}

/// Holds the broker once it has recovered. Its ports are open earlier, and refuse calls until then.
#[derive(Clone, Default)]
pub struct BrokerCell(Arc<OnceLock<Arc<Broker>>>);

impl BrokerCell {
    pub fn set(&self, broker: Arc<Broker>) {
        // Set once, where the broker is put together.
        let _ = self.0.set(broker);
    }

    pub fn ready(&self) -> Option<&Arc<Broker>> {
        self.0.get()
    }

    /// The broker, or the refusal of a node that is still starting.
    pub fn get(&self) -> Result<&Arc<Broker>, ApiError> {
        let starting = |message| ApiError::new(ErrorCode::NodeStarting, message);
        let Some(broker) = self.0.get() else {
            let message = "the broker is starting and recovers its logs; retry in a moment";
            return Err(starting(message));
        };
        // Without metadata, the broker cannot tell whether a topic exists.
        if broker.image.current().cluster_id.is_none() {
            let message = "this broker has no cluster metadata yet, because no controller has \
                           answered it; check that a majority of the controllers is running";
            return Err(starting(message));
        }
        Ok(broker)
    }
}
