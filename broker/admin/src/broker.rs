//! A running broker, as its protocol handlers see it.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use ottla_broker_backup::Backups;
use ottla_broker_cluster::registration::Registration;
use ottla_broker_mirror::Mirrors;
use ottla_broker_replicas::recovery::Recovered;
use ottla_broker_service::DataPlane;
use ottla_broker_share::ShareGroups;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::tasks::Task;
use tokio::task::JoinSet;

use super::advertised::AddressWarning;
use super::brokers::FencedSince;
use super::identify::KnownPasswords;
use super::lag::LogEnds;
use super::timeseries::{self, Recorder};

/// A broker that has recovered its logs: the data plane, to which it dereferences, and the
/// features on top of it.
pub struct Broker {
    pub data: Arc<DataPlane>,
    pub registration: Arc<Registration>,
    pub mirrors: Arc<Mirrors>,
    pub shares: Arc<ShareGroups>,
    pub backups: Arc<Backups>,
    pub log_ends: LogEnds,
    pub(crate) recorder: Recorder,
    pub(crate) address_warning: AddressWarning,
    pub(crate) fenced_since: FencedSince,
    pub(crate) known_passwords: KnownPasswords,
}

impl Deref for Broker {
    type Target = DataPlane;

    fn deref(&self) -> &DataPlane {
        &self.data
    }
}

impl Broker {
    /// Puts the broker together, and starts the tasks of its parts in `tasks`.
    pub fn start(recovered: &Recovered, tasks: &mut JoinSet<()>) -> Arc<Broker> {
        let data = DataPlane::start(recovered, tasks);
        let broker = Arc::new(Broker {
            registration: Arc::clone(&recovered.registration),
            mirrors: Mirrors::new(&data),
            shares: ShareGroups::new(&data),
            backups: Backups::new(&data),
            log_ends: LogEnds::default(),
            recorder: Recorder::new(data.clock),
            address_warning: AddressWarning::default(),
            fenced_since: FencedSince::default(),
            known_passwords: KnownPasswords::default(),
            data,
        });
        let always = [
            Task::lasting("consumer-lag", LogEnds::run(Arc::clone(&broker))),
            Task::lasting("time-series", timeseries::run(Arc::clone(&broker))),
            broker.shares.task(),
            broker.mirrors.task(recovered.runtimes.shards.clone()),
        ];
        for task in always.into_iter().chain(broker.backups.task()) {
            task.start_in_on(tasks, &recovered.runtimes.background);
        }
        broker
    }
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

#[cfg(test)]
mod coordinator_tests;
#[cfg(test)]
mod tests;
