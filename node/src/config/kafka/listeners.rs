//! Kafka's listeners. The one between brokers becomes the client port, and that of the controller
//! the internal port.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};

use super::Translation;
use super::settings::{Refusal, list};
use crate::config::Endpoint;
use crate::config::file::ControllerEntry;
use crate::config::listener::{ListenerEntry, Protocol};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
/// Without a controller listener, the internal port lies this far above that between brokers.
const INTERNAL_PORT_OFFSET: u16 = 1_000;

/// `NAME://host:port`. The host may be empty.
#[derive(Debug, Clone)]
struct Address {
    name: String,
    host: String,
    port: u16,
}

impl Address {
    fn parse(text: &str) -> Option<Address> {
        let (name, rest) = text.split_once("://")?;
        let (host, port) = rest.rsplit_once(':')?;
        Some(Address {
            name: name.to_uppercase(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().ok()?,
        })
    }

    fn is_wildcard(&self) -> bool {
        self.host.is_empty()
            || self
                .host
                .parse()
                .is_ok_and(|it: IpAddr| it.is_unspecified())
    }
}

/// How Kafka would protect the traffic between nodes.
pub(super) struct BetweenNodes {
    /// The name of the controller listener.
    pub controller_name: String,
    pub controllers: Protocol,
}

fn joined(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

pub(super) fn host_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

impl Translation {
    fn addresses(&mut self, name: &str) -> Result<Vec<Address>, Refusal> {
        let given = self.settings.take(name, "listeners").unwrap_or_default();
        let wrong = |text| {
            self.settings
                .refuse(name, format!("'{text}' is not NAME://host:port"))
        };
        let mut all: Vec<Address> = Vec::new();
        for text in list(&given) {
            let address = Address::parse(text).ok_or_else(|| wrong(text))?;
            if all.iter().any(|it| it.name == address.name) {
                let message = format!("has the listener {} twice", address.name);
                return Err(self.settings.refuse(name, message));
            }
            if address.port == 0 {
                let message = format!("'{text}' has the port 0; choose a fixed port");
                return Err(self.settings.refuse(name, message));
            }
            all.push(address);
        }
        Ok(all)
    }

    fn port(&mut self, name: &str) -> Result<Option<u16>, Refusal> {
        let port = self.settings.take(name, "listeners").map(|it| it.parse());
        port.transpose()
            .map_err(|_| self.settings.refuse(name, "is no port"))
    }

    /// The listeners and their advertised addresses, with the defaults of Kafka's images.
    fn given_addresses(&mut self) -> Result<(Vec<Address>, Vec<Address>), Refusal> {
        let (mut listeners, mut advertised) =
            (self.addresses(LISTENERS)?, self.addresses(ADVERTISED)?);
        let plaintext = |host, port| Address {
            name: "PLAINTEXT".to_owned(),
            host,
            port,
        };
        if advertised.is_empty()
            && self.has_broker()
            && listeners.iter().all(|it| it.name == "PLAINTEXT")
        {
            let port = match listeners.first() {
                Some(listener) => listener.port,
                None => self.port("port")?.unwrap_or(9092),
            };
            let host = self.settings.take("advertised.host.name", "listeners");
            // A container without any listener is reached through a published port.
            if let Some(host) =
                host.or_else(|| listeners.is_empty().then(|| "localhost".to_owned()))
            {
                advertised.push(plaintext(
                    host,
                    self.port("advertised.port")?.unwrap_or(port),
                ));
                listeners.extend(listeners.is_empty().then(|| plaintext(String::new(), port)));
            }
        }
        if listeners.is_empty() {
            let any = |it: &Address| Address {
                host: String::new(),
                ..it.clone()
            };
            listeners = advertised.iter().map(any).collect();
        }
        // As in Kafka, a broker may advertise the controller listener without having it.
        let of_controllers = self
            .settings
            .peek("controller.listener.names")
            .unwrap_or_default()
            .to_uppercase();
        advertised.retain(|it| {
            self.has_controller() || !list(&of_controllers).any(|name| name == it.name)
        });
        if let Some(unknown) = advertised
            .iter()
            .find(|it| listeners.iter().all(|known| known.name != it.name))
        {
            let message = format!(
                "{} has no listener {}",
                self.settings.origin(LISTENERS),
                unknown.name
            );
            return Err(self.settings.refuse(ADVERTISED, message));
        }
        Ok((listeners, advertised))
    }

    fn protocols(&mut self) -> Result<BTreeMap<String, Protocol>, Refusal> {
        let named = |name: &str| {
            Protocol::ALL
                .into_iter()
                .find(|it| it.name().eq_ignore_ascii_case(name.trim()))
        };
        let mut all: BTreeMap<_, _> = Protocol::ALL.map(|it| (it.name().to_owned(), it)).into();
        for entry in list(
            &self
                .settings
                .take(PROTOCOLS, "listeners")
                .unwrap_or_default(),
        ) {
            let parsed = entry
                .split_once(':')
                .and_then(|(name, it)| Some((name.trim().to_uppercase(), named(it)?)));
            let wrong = || {
                self.settings.refuse(
                    PROTOCOLS,
                    format!("'{entry}' is not NAME:PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
                )
            };
            all.extend([parsed.ok_or_else(wrong)?]);
        }
        Ok(all)
    }

    fn bound(&self, address: &Address) -> Result<SocketAddr, Refusal> {
        // As in Java, any wildcard stands for both IPv4 and IPv6.
        let host = match (address.is_wildcard(), self.has_ipv6) {
            (true, true) => "::",
            (true, false) => "0.0.0.0",
            (false, _) => &address.host,
        };
        let found = (host, address.port).to_socket_addrs().into_iter().flatten();
        // As Java does, prefer IPv4.
        let found = found.min_by_key(SocketAddr::is_ipv6);
        found.ok_or_else(|| {
            self.settings.refuse(
                LISTENERS,
                format!(
                    "the host {host} of the listener {} has no address",
                    address.name
                ),
            )
        })
    }

    pub(super) fn listeners(&mut self) -> Result<BetweenNodes, Refusal> {
        let (listeners, advertised) = self.given_addresses()?;
        let protocols = self.protocols()?;
        let names = self
            .settings
            .take("controller.listener.names", "listen.internal");
        let names = names
            .unwrap_or_else(|| "CONTROLLER".to_owned())
            .to_uppercase();
        let names: Vec<_> = list(&names).collect();
        let (of_controller, mut of_clients): (Vec<_>, Vec<_>) = listeners
            .iter()
            .partition(|it| names.contains(&it.name.as_str()));
        of_clients.retain(|_| self.has_broker());
        let name = self.settings.first_of(&[
            "inter.broker.listener.name",
            "security.inter.broker.protocol",
        ]);
        let wanted = self
            .settings
            .take(name, "the client port")
            .map(|it| it.to_uppercase());
        let main = of_clients
            .iter()
            .position(|it| it.name == wanted.as_deref().unwrap_or("PLAINTEXT"));
        if self.has_broker() && main.is_none() && (wanted.is_some() || of_clients.is_empty()) {
            return Err(self.settings.refuse(
                name,
                format!(
                    "{} has no such listener for brokers",
                    self.settings.origin(LISTENERS)
                ),
            ));
        }
        let main = main.unwrap_or(0);
        for (index, listener) in of_clients.iter().enumerate() {
            self.add_listener(listener, &advertised, &protocols, index == main)?;
        }
        let own = of_controller
            .first()
            .copied()
            .filter(|_| self.has_controller());
        self.dynamic_controller(own, &advertised)?;
        self.internal_port(own, of_clients.get(main).copied(), &listeners)?;

        let controllers = names.first().and_then(|it| protocols.get(*it)).copied();
        Ok(BetweenNodes {
            controllers: controllers.unwrap_or(Protocol::Plaintext),
            controller_name: names.first().copied().unwrap_or_default().to_owned(),
        })
    }

    fn dynamic_controller(
        &mut self,
        own: Option<&Address>,
        advertised: &[Address],
    ) -> Result<(), Refusal> {
        if let Some(own) = own {
            let given = advertised
                .iter()
                .find(|it| it.name == own.name && !it.is_wildcard());
            let host = if own.is_wildcard() {
                host_name()
            } else {
                own.host.clone()
            };
            self.list_itself(
                self.bound(own)?,
                given.map(|it| joined(&it.host, it.port)),
                joined(&host, own.port),
            );
        } else if self.has_controller()
            && self.file.controllers.is_empty()
            && let Some(first) = self.servers.first()
        {
            let listen = SocketAddr::from((Ipv4Addr::UNSPECIFIED, first.port()));
            self.list_itself(listen, None, joined(&host_name(), listen.port()));
        }
        Ok(())
    }

    fn add_listener(
        &mut self,
        listener: &Address,
        advertised: &[Address],
        protocols: &BTreeMap<String, Protocol>,
        client_port: bool,
    ) -> Result<(), Refusal> {
        let index = self.file.listeners.len();
        let own = advertised.iter().find(|it| it.name == listener.name);
        let host = match own {
            Some(own) if !own.host.is_empty() => own.host.clone(),
            None if !listener.is_wildcard() => listener.host.clone(),
            _ => host_name(),
        };
        let lacks = || {
            self.settings.refuse(
                PROTOCOLS,
                format!("has no protocol for the listener {}", listener.name),
            )
        };
        self.file.listeners.push(ListenerEntry {
            name: listener.name.clone(),
            listen: self.bound(listener)?.to_string(),
            advertise: Some(joined(&host, own.unwrap_or(listener).port)),
            client_port,
            protocol: Some(*protocols.get(&listener.name).ok_or_else(lacks)?),
            ..ListenerEntry::default()
        });
        self.origins.insert(
            format!("listeners[{index}]"),
            self.settings.origin(LISTENERS),
        );
        self.origins.insert(
            format!("listeners[{index}].advertise"),
            self.settings.origin(ADVERTISED),
        );
        Ok(())
    }

    fn internal_port(
        &mut self,
        of_controller: Option<&Address>,
        of_broker: Option<&Address>,
        all: &[Address],
    ) -> Result<(), Refusal> {
        let id = self.file.node.id;
        let voter = self.file.controllers.iter().find(|it| it.id == id);
        let voter = voter.and_then(|it| it.address.parse::<Endpoint>().ok());
        let is_alone = self.file.controllers.is_empty() && self.has_controller();
        let (mut listen, host) = match (of_controller, &voter, of_broker) {
            (Some(own), ..) => (self.bound(own)?, None),
            (None, Some(voter), _) => (
                SocketAddr::from((Ipv4Addr::UNSPECIFIED, voter.port())),
                None,
            ),
            (None, None, Some(main)) => {
                let mut listen = self.bound(main)?;
                let mut ports = (main.port.wrapping_add(INTERNAL_PORT_OFFSET).max(1_024)
                    ..=u16::MAX)
                    .filter(|port| all.iter().all(|it| it.port != *port));
                listen.set_port(ports.next().unwrap_or(0));
                let main = self.file.listeners.iter().find(|it| it.client_port);
                (
                    listen,
                    main.and_then(|it| it.advertise.as_ref()?.parse::<Endpoint>().ok()),
                )
            }
            (None, None, None) => {
                return Err(self
                    .settings
                    .refuse(LISTENERS, "has no listener for the controller"));
            }
        };
        if let Some(voter) = &voter {
            self.check_own_address(voter, listen);
        }
        if is_alone && listen.ip().is_unspecified() {
            listen.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let advertised = match (voter, host) {
            // Kafka reaches a voter at 0.0.0.0 on loopback.
            (Some(voter), _) if voter.is_unspecified() => {
                Endpoint::loopback(voter.port()).to_string()
            }
            (Some(voter), _) => voter.to_string(),
            (None, Some(host)) if !is_alone => joined(host.host(), listen.port()),
            (None, _) => listen.to_string(),
        };
        self.serve_nodes_at(listen, advertised);
        Ok(())
    }

    /// Sets the internal port, also among the controllers if this is one.
    pub(super) fn serve_nodes_at(&mut self, listen: SocketAddr, advertised: String) {
        let id = self.file.node.id;
        let is_alone = self.file.controllers.is_empty() && self.has_controller();
        match self.file.controllers.iter_mut().find(|it| it.id == id) {
            Some(own) => own.address.clone_from(&advertised),
            None if is_alone => {
                self.file.controllers.push(ControllerEntry {
                    id,
                    address: advertised.clone(),
                });
            }
            None => {}
        }
        self.file.listen.internal = listen.to_string();
        self.file.advertise.internal = Some(advertised);
        self.origins.insert(
            "listen.internal".to_owned(),
            self.settings.origin(LISTENERS),
        );
    }
}
