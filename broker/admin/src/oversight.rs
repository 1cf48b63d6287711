//! What only those learn who may describe the cluster: its nodes, its clients and its past.

use std::ops::Deref;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::controllers::Controllers;
use ottla_model::error::ApiError;
use ottla_shell::metrics::Clients;

use super::Broker;
use super::brokers::{ReplicaStatus, replicas};
use super::log_dirs::{self, DirStatus};

/// A broker, for somebody who may describe the cluster. The controllers' state and history are in
/// what it dereferences to.
#[derive(Clone, Copy)]
pub struct Oversight<'a>(&'a Broker);

impl Broker {
    /// Refuses a caller that may not describe the cluster.
    pub fn oversee(&self, caller: &Caller) -> Result<Oversight<'_>, ApiError> {
        self.permit(caller, Operation::Describe, Resource::cluster())?;
        Ok(Oversight(self))
    }
}

impl Oversight<'_> {
    /// All replicas of this broker.
    pub fn replicas(&self) -> Vec<ReplicaStatus> {
        replicas(self.0)
    }

    pub fn log_dirs(&self) -> Vec<DirStatus> {
        log_dirs::describe(self.0)
    }

    /// The clients that are connected to this broker.
    pub fn clients(&self) -> &Clients {
        &self.0.measures.clients
    }
}

impl Deref for Oversight<'_> {
    type Target = Controllers;

    fn deref(&self) -> &Controllers {
        &self.0.controllers
    }
}
