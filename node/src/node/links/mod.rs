//! Links between nodes, secured as Kafka's controller listener and its listener between brokers
//! say. Both links share the internal port (ADR 0050).

mod access;
mod client;
mod controller_listener;
mod server;
mod wire;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_access::{Access, Policy};
use ottla_metadata::MetadataImage;
use ottla_model::NodeId;
use ottla_shell::env;
use ottla_shell::link::Link;
use ottla_tls::{ClientTls, RevocationList, ServerOptions, ServerTls, TlsError};
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::server::{Gate, restricted};
use super::{Inspector, local_address};
use crate::config::node_config::Roles;
use crate::config::{LinkSecurity, LinkSettings, NodeConfig};

/// A node that keeps failing costs one warning in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const WARNINGS_MAX: usize = 64;

/// What both ends of a node's links need.
pub struct Links {
    me: NodeId,
    roles: Roles,
    own_port: SocketAddr,
    /// Random. With it, this process connects to itself.
    own_token: String,
    /// Random. The answers for unknown users are made of it.
    decoy_secret: [u8; 32],
    pub is_secured: bool,
    controller: End,
    broker: End,
    policy: Policy,
    /// The users of `--add-scram`.
    initial_users: Access,
    revoked: Arc<RevocationList>,
    /// Set before the internal port is served.
    pub node: OnceLock<Inspector>,
    warned: Mutex<BTreeMap<String, Instant>>,
}

/// This node's end of a link.
struct End {
    settings: LinkSecurity,
    client_tls: Option<ClientTls>,
    server_tls: Option<Arc<ServerTls>>,
}

impl End {
    fn load(settings: &LinkSecurity, revoked: &Arc<RevocationList>) -> Result<End, TlsError> {
        let tls = settings.tls.as_ref();
        let client = tls.map(|it| ClientTls::load_trusting(it.files.clone(), None, it.host_names));
        let server = tls.filter(|it| it.files.certificate.is_some()).map(|it| {
            let options = ServerOptions {
                principal_mapping: Some(it.principal_mapping.clone()),
                prefers_http2: true,
                ignores_subjects: settings.sasl.is_some(),
                ignores_nodes: true,
                revoked: Arc::clone(revoked),
            };
            ServerTls::load_with(it.files.clone(), it.client_auth.into(), options).map(Arc::new)
        });
        Ok(End {
            settings: settings.clone(),
            client_tls: client.transpose()?,
            server_tls: server.transpose()?,
        })
    }
}

impl Links {
    pub fn load(
        config: &NodeConfig,
        settings: &LinkSettings,
        revoked: &Arc<RevocationList>,
    ) -> Result<Links, String> {
        let end = |link, settings| {
            End::load(settings, revoked)
                .map_err(|it| format!("the {} listener: {it}", wire::name(link)))
        };
        let mut initial_users = Access::default();
        config
            .kafka
            .iter()
            .flat_map(|it| &it.initial_users)
            .for_each(|it| initial_users.apply(it));
        Ok(Links {
            me: config.id,
            roles: config.roles,
            own_port: local_address(config.listen.internal),
            own_token: format!("{:x}", env::random::<u128>()),
            decoy_secret: env::random(),
            is_secured: settings.is_secured(),
            controller: end(Link::Controller, &settings.controller)?,
            broker: end(Link::Broker, &settings.broker)?,
            policy: config.acl_policy(),
            initial_users,
            revoked: Arc::clone(revoked),
            node: OnceLock::new(),
            warned: Mutex::default(),
        })
    }

    pub fn server_tls(&self) -> impl Iterator<Item = &Arc<ServerTls>> {
        self.controller
            .server_tls
            .iter()
            .chain(&self.broker.server_tls)
    }

    pub fn client_tls(&self) -> impl Iterator<Item = &ClientTls> {
        self.controller
            .client_tls
            .iter()
            .chain(&self.broker.client_tls)
    }

    /// Says who can act as a node without being one.
    pub fn warn_of_gaps(&self) {
        for link in [Link::Controller, Link::Broker]
            .into_iter()
            .filter(|it| self.serves(*it))
        {
            if let Some(who) = access::gap(&self.end(link).settings, &self.policy) {
                tracing::warn!(listener = wire::name(link), "on the internal port, {who}");
            }
        }
    }

    /// Whether this node has the role that a link is for.
    fn serves(&self, link: Link) -> bool {
        match link {
            Link::Controller => self.roles.controller,
            Link::Broker => self.roles.broker,
        }
    }

    fn end(&self, link: Link) -> &End {
        match link {
            Link::Controller => &self.controller,
            Link::Broker => &self.broker,
        }
    }

    /// `None` until the node has metadata.
    fn image(&self) -> Option<Arc<MetadataImage>> {
        self.node
            .get()?
            .image()
            .filter(|it| it.cluster_id.is_some())
    }

    fn warn(&self, warning: String) {
        let mut warned = self.warned.lock();
        warned.retain(|_, at| at.elapsed() < WARNING_INTERVAL);
        if warned.len() < WARNINGS_MAX && !warned.contains_key(&warning) {
            tracing::warn!("{}", warning.replace(char::is_control, " "));
            warned.insert(warning, Instant::now());
        }
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").finish_non_exhaustive()
    }
}
