//! The node's identity and the controllers.

use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};

use ottla_model::admin::CreateTopic;

use super::Translation;
use super::listeners::host_name;
use super::settings::{Refusal, list};
use crate::config::Endpoint;
use crate::config::file::{ControllerEntry, RoleName};

pub(super) const VOTERS: &str = "controller.quorum.voters";
const ZOOKEEPER: &str = "zookeeper.connect";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const REPLICATION_FACTORS: [&str; 3] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
];

/// Whether connections to an address arrive at a socket that listens at `listen`.
fn leads_to(address: &Endpoint, listen: SocketAddr) -> bool {
    let found = (address.host(), address.port()).to_socket_addrs();
    let mut found = found.into_iter().flatten().map(|it| it.ip());
    address.port() == listen.port()
        && match listen.ip().is_unspecified() {
            true => {
                address.host() == host_name() || found.any(|ip| UdpSocket::bind((ip, 0)).is_ok())
            }
            false => found.any(|ip| ip == listen.ip()),
        }
}

impl Translation {
    pub(super) fn has_broker(&self) -> bool {
        self.file.node.roles.contains(&RoleName::Broker)
    }

    pub(super) fn has_controller(&self) -> bool {
        self.file.node.roles.contains(&RoleName::Controller)
    }

    pub(super) fn identity(&mut self) -> Result<(), Refusal> {
        let name = self.settings.first_of(&["node.id", "broker.id"]);
        // With -1, ZooKeeper chose an id.
        if let Some(id) = self.take(name, "node.id").filter(|it| it != "-1") {
            let wrong = |_| self.settings.refuse(name, format!("'{id}' is no node id"));
            self.file.node.id = id.parse().map_err(wrong)?;
        }
        self.file.node.rack = self.take("broker.rack", "node.rack");
        let roles = self.take("process.roles", "node.roles");
        let role = |name: &str| match name {
            "broker" => Ok(RoleName::Broker),
            "controller" => Ok(RoleName::Controller),
            _ => Err(self
                .settings
                .refuse("process.roles", "use broker, controller or both")),
        };
        let roles = list(roles.as_deref().unwrap_or("broker,controller")).map(role);
        self.file.node.roles = roles.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Leaves the controllers empty for a single node that does not list itself.
    pub(super) fn quorum(&mut self, topics: &[CreateTopic]) -> Result<(), Refusal> {
        let name = self
            .settings
            .first_of(&[VOTERS, "initial.controllers", "storage.format.args"]);
        let mut voters = self.take(name, "controllers");
        if let (Some(arguments), "storage.format.args") = (&voters, name) {
            if arguments.contains("--add-scram") {
                return Err(self.settings.refuse(name, "--add-scram is not supported; name users in sasl.jaas.config, as user_NAME=\"PASSWORD\""));
            }
            let mut words = arguments
                .split([' ', '='])
                .skip_while(|it| *it != "--initial-controllers");
            voters = words.nth(1).map(str::to_owned);
        }
        let Some(voters) = voters else {
            return self.single_node(topics);
        };
        let voter = |text: &str| {
            let (id, address) = text.split_once('@')?;
            // An initial controller ends with its directory id.
            let (place, last) = address.rsplit_once(':')?;
            let address = if last.parse::<u16>().is_ok() {
                address
            } else {
                place
            };
            Some(ControllerEntry {
                id: id.parse().ok()?,
                address: address.to_owned(),
            })
        };
        let wrong = |text| {
            self.settings
                .refuse(name, format!("'{text}' is not id@host:port"))
        };
        let voters = list(&voters).map(|text| voter(text).ok_or_else(|| wrong(text)));
        self.file.controllers = voters.collect::<Result<_, _>>()?;
        let id = self.file.node.id;
        if self.has_controller() && self.file.controllers.iter().all(|it| it.id != id) {
            let message = format!(
                "{id} is a controller, but not in {}",
                self.settings.origin(name)
            );
            return Err(self.settings.refuse("node.id", message));
        }
        self.settings.ignore(BOOTSTRAP, "the voters are listed");
        Ok(())
    }

    /// A controller that bootstraps from another one would start a second cluster.
    pub(super) fn check_own_address(
        &mut self,
        own: &Endpoint,
        listen: SocketAddr,
    ) -> Result<(), Refusal> {
        if self.is_bootstrapped && !leads_to(own, listen) {
            let message = format!(
                "{own} is not this node's controller listener; to join other nodes, list all \
                 controllers with their ids in {}",
                self.settings.origin(VOTERS)
            );
            return Err(self.settings.refuse(BOOTSTRAP, message));
        }
        if own.port() != listen.port() {
            self.warnings.push(format!(
                "{} has this node at {own}, but its controller listener has the port {}",
                self.settings.origin(VOTERS),
                listen.port()
            ));
        }
        Ok(())
    }

    /// A node without voters is a cluster of its own. What suggests that it has peers stops it.
    fn single_node(&mut self, topics: &[CreateTopic]) -> Result<(), Refusal> {
        let line = format!(
            "{}=1@host-1:9093,2@host-2:9093,3@host-3:9093",
            self.settings.origin(VOTERS)
        );
        let bootstrap = self.settings.take(BOOTSTRAP, "controllers");
        let bootstrap: Vec<_> = list(bootstrap.as_deref().unwrap_or_default()).collect();
        if bootstrap.len() > 1 || !self.has_controller() {
            return Err(self.settings.refuse(
                VOTERS,
                format!("is missing; list the controllers with their ids, as in {line}"),
            ));
        }
        let id = self.file.node.id;
        let own = bootstrap.iter().map(|it| ControllerEntry {
            id,
            address: (*it).to_owned(),
        });
        self.file.controllers = own.collect();
        self.is_bootstrapped = !bootstrap.is_empty();
        if self.settings.peek(ZOOKEEPER).is_none() {
            return Ok(());
        }
        let is_several = |name: &&str| self.settings.peek(name).is_some_and(|it| it != "1");
        let sign = match REPLICATION_FACTORS.into_iter().find(is_several) {
            Some(name) => Some(self.settings.origin(name)),
            None if id > 1 => Some(format!("the id {id}")),
            None => (topics.iter().any(|it| it.replication_factor > Some(1)))
                .then(|| self.settings.origin("create.topics")),
        };
        let remedy = format!(
            "replace it on each with {line} and {}=CONTROLLER",
            self.settings.origin("controller.listener.names")
        );
        if let Some(sign) = sign {
            return Err(self.settings.refuse(ZOOKEEPER, format!(
                "there is no ZooKeeper, and {sign} suggests several brokers, which would each form a \
                 cluster of their own; {remedy}. For a single node, remove it"
            )));
        }
        self.warnings.push(format!(
            "{}: there is no ZooKeeper, so this node is a cluster of its own. For several brokers, {remedy}",
            self.settings.origin(ZOOKEEPER)
        ));
        Ok(())
    }
}
