//! The node's identity and the controllers.

use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};

use ottla_controller::bootstrap::Mode;
use ottla_model::admin::CreateTopic;

use super::Translation;
use super::format::{Format, check_cluster_id};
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

/// Reads a list of `id@host:port`. An initial controller ends with its directory id.
pub(super) fn voters(text: &str) -> Result<Vec<ControllerEntry>, String> {
    let voter = |text: &str| {
        let (id, address) = text.split_once('@')?;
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
    list(text)
        .map(|text| voter(text).ok_or_else(|| format!("'{text}' is not id@host:port")))
        .collect()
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

    /// What the directory was formatted with, and the variables that stand for those flags.
    pub(super) fn format(&mut self, dir: &std::path::Path) -> Result<Format, Refusal> {
        const ARGUMENTS: &str = "storage.format.args";
        let mut format = Format::load(dir).map_err(|it| self.settings.refuse("log.dirs", it))?;
        let arguments = self
            .settings
            .take(ARGUMENTS, "the flags of kafka-storage format")
            .unwrap_or_default();
        format
            .add_arguments(&arguments)
            .map_err(|it| self.settings.refuse(ARGUMENTS, it))?;
        let name = self.settings.first_of(&["cluster.id", "kraft.cluster.id"]);
        if let Some(id) = self
            .settings
            .take(name, "the id of a new cluster")
            .or(format.cluster_id.take())
        {
            check_cluster_id(&id).map_err(|it| self.settings.refuse(name, it))?;
            self.bootstrap.cluster_id = id;
        }
        Ok(format)
    }

    /// Leaves the controllers empty for a single node that does not list itself, and for a node
    /// that knows only bootstrap servers.
    pub(super) fn quorum(
        &mut self,
        format: &Format,
        topics: &[CreateTopic],
    ) -> Result<(), Refusal> {
        let name = self.settings.first_of(&[VOTERS, "initial.controllers"]);
        if self.settings.peek(VOTERS).is_some() {
            self.settings.ignore(BOOTSTRAP, "the voters are listed");
        } else {
            for server in list(
                &self
                    .settings
                    .take(BOOTSTRAP, "controllers")
                    .unwrap_or_default(),
            ) {
                let server = server.rsplit("://").next().unwrap_or(server);
                // Java resolves an empty host to loopback.
                let host = if server.starts_with(':') {
                    "localhost"
                } else {
                    ""
                };
                let server = format!("{host}{server}").parse::<Endpoint>();
                self.servers
                    .push(server.map_err(|it| self.settings.refuse(BOOTSTRAP, it.to_string()))?);
            }
        }
        let listed = self
            .take(name, "controllers")
            .or(format.initial_controllers.clone());
        let listed =
            voters(&listed.unwrap_or_default()).map_err(|it| self.settings.refuse(name, it))?;
        let id = self.file.node.id;
        if !listed.is_empty() && (!self.has_controller() || listed.iter().any(|it| it.id == id)) {
            self.file.controllers = listed;
        } else if !self.servers.is_empty() {
            self.bootstrap.mode = if format.is_standalone {
                Mode::Standalone
            } else {
                Mode::Join
            };
        } else if listed.is_empty() {
            self.single_node(topics)?;
        } else {
            let message = format!(
                "{id} is a controller, but not in {}",
                self.settings.origin(name)
            );
            return Err(self.settings.refuse("node.id", message));
        }
        Ok(())
    }

    /// Lists this controller, if it knows only bootstrap servers. Its address is the advertised
    /// one, or else its entry among those servers, or else `fallback`.
    pub(super) fn list_itself(
        &mut self,
        listen: SocketAddr,
        advertised: Option<String>,
        fallback: String,
    ) {
        if self.bootstrap.mode == Mode::Voters {
            return;
        }
        let is_own = |it: &&Endpoint| Some(it.to_string()) == advertised || leads_to(it, listen);
        let own = self.servers.iter().find(is_own).map(ToString::to_string);
        if own.is_some() && self.servers.len() == 1 {
            self.bootstrap.mode = Mode::Standalone;
        }
        let address = advertised.or(own).unwrap_or(fallback);
        self.file.controllers = vec![ControllerEntry {
            id: self.file.node.id,
            address,
        }];
    }

    pub(super) fn check_own_address(&mut self, own: &Endpoint, listen: SocketAddr) {
        if own.port() != listen.port() {
            self.warnings.push(format!(
                "{} has this node at {own}, but its controller listener has the port {}",
                self.settings.origin(VOTERS),
                listen.port()
            ));
        }
    }

    /// A node without voters is a cluster of its own. What suggests that it has peers stops it.
    fn single_node(&mut self, topics: &[CreateTopic]) -> Result<(), Refusal> {
        let line = format!(
            "{}=1@host-1:9093,2@host-2:9093,3@host-3:9093",
            self.settings.origin(VOTERS)
        );
        if !self.has_controller() {
            return Err(self.settings.refuse(
                VOTERS,
                format!("is missing; list the controllers with their ids, as in {line}"),
            ));
        }
        let id = self.file.node.id;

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
