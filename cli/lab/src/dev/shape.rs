//! The number and roles of the nodes of a cluster on this machine, and their configuration. Pure.

use std::fmt;
use std::path::Path;

use ottla_node::config::{ConfigFile, Endpoint};
use ottla_node::config::{ControllerEntry, NodeSection, RoleName, TieredStorageSection};
use ottla_views::text::counted;

use super::certificates;
use super::manifest::{DATA, Manifest, ManifestNode, node_home};

/// Which nodes there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Each node is both controller and broker.
    Combined { nodes: u16 },
    /// Each node is either a controller or a broker.
    Isolated { controllers: u16, brokers: u16 },
}

impl Shape {
    /// The ids and roles, brokers and combined nodes first, so that they get the first ports.
    pub fn nodes(self) -> Vec<(i32, Vec<RoleName>)> {
        let ids = |from: u16, count: u16| (from..from + count).map(i32::from);
        match self {
            Shape::Combined { nodes } => ids(1, nodes)
                .map(|id| (id, vec![RoleName::Controller, RoleName::Broker]))
                .collect(),
            Shape::Isolated {
                controllers,
                brokers,
            } => {
                let brokers = ids(controllers + 1, brokers).map(|id| (id, vec![RoleName::Broker]));
                let controllers = ids(1, controllers).map(|id| (id, vec![RoleName::Controller]));
                brokers.chain(controllers).collect()
            }
        }
    }

    /// How many nodes there are.
    pub fn count(self) -> usize {
        match self {
            Shape::Combined { nodes } => usize::from(nodes),
            Shape::Isolated {
                controllers,
                brokers,
            } => usize::from(controllers) + usize::from(brokers),
        }
    }

    /// The shape that a cluster has.
    pub fn of(manifest: &Manifest) -> Shape {
        let count = |wanted: fn(&ManifestNode) -> bool| {
            let count = manifest.nodes.iter().filter(|node| wanted(node)).count();
            u16::try_from(count).unwrap_or(u16::MAX)
        };
        match count(|node| node.is_controller() && node.is_broker()) {
            0 => Shape::Isolated {
                controllers: count(ManifestNode::is_controller),
                brokers: count(ManifestNode::is_broker),
            },
            nodes => Shape::Combined { nodes },
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Shape::Combined { nodes } => f.write_str(&counted(nodes, "node")),
            Shape::Isolated {
                controllers,
                brokers,
            } => {
                let controllers = counted(controllers, "controller");
                write!(f, "{controllers} and {}", counted(brokers, "broker"))
            }
        }
    }
}

/// Describes a new cluster in a directory. Each node gets a client and an internal port.
pub fn describe(shape: Shape, ports: &[(u16, u16)], directory: &Path) -> Manifest {
    let nodes = shape.nodes();
    assert_eq!(nodes.len(), ports.len(), "each node has its pair of ports");
    let node = |((id, roles), (client, internal)): ((i32, Vec<RoleName>), &(u16, u16))| {
        let home = directory.join(node_home(id));
        let is_broker = roles.contains(&RoleName::Broker);
        ManifestNode {
            id,
            roles,
            pid: None,
            client: is_broker.then(|| Endpoint::loopback(*client)),
            internal: Endpoint::loopback(*internal),
            relay: None,
            config: home.join("ottla.toml"),
            data_dir: home.join(DATA),
            log: home.join("node.log"),
        }
    };
    let mut nodes: Vec<ManifestNode> = nodes.into_iter().zip(ports).map(node).collect();
    nodes.sort_by_key(|node| node.id);
    Manifest::new(nodes)
}

/// The configuration file of one node of a cluster.
pub fn config_file(manifest: &Manifest, node: &ManifestNode) -> ConfigFile {
    let mut file = ConfigFile::for_node(NodeSection {
        cores: None,
        memory_bytes: None,
        id: node.id,
        roles: node.roles.clone(),
        // Relative to the file, so that the cluster's directory can be moved.
        data_dir: Some(DATA.into()),
        rack: None,
    });
    if let Some(client) = &node.client {
        file.listen.client = client.to_string();
    }
    file.listen.internal = node.internal.to_string();
    file.advertise.internal = node.relay.as_ref().map(Endpoint::to_string);
    // The cluster's directory, as seen from the file in that of the node.
    file.console.drills = Some("..".into());
    file.tiered_storage = node.client.is_some().then(|| TieredStorageSection {
        url: "file://../objects".to_owned(),
        ..TieredStorageSection::default()
    });
    let is_closed = manifest.client_config.is_some();
    file.security = is_closed.then(|| certificates::section(node));
    let controllers = manifest.nodes.iter().filter(|node| node.is_controller());
    file.controllers = controllers
        .map(|node| ControllerEntry {
            id: node.id,
            address: node.reached_at().to_string(),
        })
        .collect();
    // Several nodes share this machine, so each uses less than a server by default.
    file.log.journal_file_bytes = 32 << 20;
    file.log.checkpoint_bytes = 128 << 20;
    file.log.tail_cache_bytes = Some(16 << 20);
    // They also share a file system, so the reserve covers the journals of all.
    let journals = manifest.brokers() as u64 * (2 * file.log.journal_file_bytes + (128 << 20));
    file.log.disk_reserve_bytes = journals.max(512 << 20);
    file
}

#[cfg(test)]
mod tests {
    use ottla_node::config::{NodeConfig, Overrides};

    use super::*;

    #[test]
    fn every_node_of_every_shape_gets_a_valid_configuration() {
        let shapes = [
            Shape::Combined { nodes: 1 },
            Shape::Combined { nodes: 3 },
            Shape::Isolated {
                controllers: 3,
                brokers: 4,
            },
        ];
        for shape in shapes {
            let ports: Vec<_> = (0..shape.count() as u16)
                .map(|n| (9092 + 2 * n, 9093 + 2 * n))
                .collect();
            let manifest = describe(shape, &ports, Path::new("/tmp/cluster"));
            assert_eq!(Shape::of(&manifest), shape);
            for node in &manifest.nodes {
                let text = toml::to_string(&config_file(&manifest, node)).unwrap();
                let config = NodeConfig::parse(&node.config, &text, Overrides::default()).unwrap();
                assert_eq!(config.id.0, node.id);
                if let Some(client) = &node.client {
                    assert_eq!(config.advertise.client, *client);
                }
            }
        }
    }

    #[test]
    fn nodes_reach_each_other_through_relays_if_there_are_any() {
        let shape = Shape::Combined { nodes: 2 };
        let mut manifest = describe(shape, &[(9092, 9093), (9094, 9095)], Path::new("d"));
        manifest.nodes[1].relay = Some(Endpoint::loopback(9));
        let file = config_file(&manifest, &manifest.nodes[1]);
        assert_eq!(file.listen.internal, "127.0.0.1:9095");
        assert_eq!(file.advertise.internal.as_deref(), Some("127.0.0.1:9"));
        let controllers = file.controllers.iter().map(|it| it.address.as_str());
        assert!(controllers.eq(["127.0.0.1:9093", "127.0.0.1:9"]));
    }

    #[test]
    fn the_first_broker_has_the_first_port() {
        let shape = Shape::Isolated {
            controllers: 1,
            brokers: 1,
        };
        let manifest = describe(shape, &[(9092, 9093), (9094, 9095)], Path::new("d"));
        assert_eq!(manifest.bootstrap(), ["127.0.0.1:9092"]);
        assert_eq!(
            manifest.nodes[0].internal.port(),
            9095,
            "node 1 is the controller"
        );
        assert_eq!(manifest.nodes[0].client, None, "clients cannot use it");
        let json = serde_json::to_value(&manifest).unwrap();
        assert!(json["nodes"][0].get("client").is_none(), "{json}");
    }
}
