//! What the HTTP door is told of the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_access::Principal;
use ottla_broker::{BrokerNode, LogFilter, Visit};

use ottla_http::{Denied, Session, Site, Visitor};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::metrics::Metrics;
use tokio::sync::watch;

use super::Node;
use super::security::{Security, console_ca};
use crate::config::{Listener, NodeConfig};
use crate::hooks::Hooks;

/// The state of the node's parts.
pub struct NodeState {
    broker: Option<Arc<BrokerNode>>,
    quorum: Arc<super::QuorumClient>,
    /// Whether nodes need credentials on the internal port, which HTTP cannot show.
    has_secured_links: bool,
    metrics: Metrics,
    log_filter: Option<Arc<dyn LogFilter>>,
    stop: watch::Receiver<bool>,
    /// Whether the node has a `[security]` section.
    is_secured: bool,
    /// Who may change the node while no rules are known; `None` for everybody.
    super_users: Option<BTreeSet<Principal>>,
}

impl NodeState {
    pub fn new(node: &Node, security: &Security) -> NodeState {
        let super_users = &security.policy.super_users;
        NodeState {
            broker: node.broker.clone(),
            quorum: Arc::clone(&node.quorum),
            has_secured_links: security.links.as_ref().is_some_and(|it| it.is_secured),
            metrics: node.metrics.clone(),
            log_filter: node.hooks.log_filter.clone(),
            stop: node.stop.subscribe(),
            is_secured: security.policy.is_closed,
            super_users: security.is_closed().then(|| super_users.clone()),
        }
    }
}

impl ottla_http::Node for NodeState {
    fn started(&self) -> Result<(), String> {
        match &self.broker {
            Some(broker) if !*broker.recovered().borrow() => {
                Err("the broker recovers its logs".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn ready(&self) -> Result<(), String> {
        if *self.stop.borrow() {
            return Err("the node is stopping".to_owned());
        }
        self.started()?;
        if !self.quorum.has_current_metadata() && !self.quorum.waits_to_be_added() {
            return Err("no controller is active".to_owned());
        }
        match &self.broker {
            Some(broker) => broker.ready(),
            None => Ok(()),
        }
    }

    fn log_filter(&self) -> String {
        self.log_filter
            .as_ref()
            .map(|it| it.get())
            .unwrap_or_default()
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        self.log_filter
            .as_ref()
            .ok_or("this process has no log")?
            .set(filter)
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn identify<'a>(
        &'a self,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, Result<Option<String>, Denied>> {
        Box::pin(async {
            let visit = self.visit(visitor).await?;
            let needs_login = match &self.broker {
                Some(broker) => broker.needs_login(&visitor.connection),
                None => self.super_users.is_some(),
            };
            if needs_login && visitor.authorization.is_none() {
                // The console's calls have the credentials of the visitor, but not its key.
                let message =
                    "the console needs a login with a password; a certificate is not enough";
                return Err(Denied::Unknown(message.to_owned()));
            }
            Ok(visit.and_then(|it| it.user()))
        })
    }

    fn admit<'a>(
        &'a self,
        visitor: &'a Visitor,
        changes: bool,
    ) -> BoxFuture<'a, Result<(), Denied>> {
        Box::pin(async move {
            match self.visit(visitor).await? {
                Some(visit) => visit.admit(changes).map_err(|error| denied(&error)),
                None if changes && (self.has_secured_links || !self.is_super_user(visitor)) => {
                    let message = "only super users may change a node that knows no ACLs";
                    Err(Denied::Forbidden(message.to_owned()))
                }
                None => Ok(()),
            }
        })
    }

    fn schema_registry<'a>(
        &'a self,
        visitor: &'a Visitor,
    ) -> BoxFuture<'a, Result<Arc<dyn ottla_schema_rest::Registry>, Denied>> {
        Box::pin(async {
            let starting = || Denied::Unavailable("the broker is starting".to_owned());
            Ok(self
                .visit(visitor)
                .await?
                .ok_or_else(starting)?
                .schema_registry())
        })
    }

    fn forwards_address(&self, visitor: &Visitor, user: Option<&str>) -> Result<bool, Denied> {
        match self.broker.as_ref().filter(|_| self.is_secured) {
            Some(broker) => broker
                .forwards_address(&visitor.connection, user)
                .map_err(|it| denied(&it)),
            None => Ok(false),
        }
    }

    fn open_session<'a>(&'a self, visitor: &'a Visitor) -> BoxFuture<'a, Result<Session, Denied>> {
        Box::pin(async {
            let nobody = || Denied::Unavailable("this node has no users".to_owned());
            let visit = self.visit(visitor).await?.ok_or_else(nobody)?;
            let (token, lasts_seconds) = visit.open_session().map_err(|error| denied(&error))?;
            let token = token.expose().to_owned();
            Ok(Session {
                token,
                lasts_seconds,
            })
        })
    }
}

impl NodeState {
    /// Whether a visitor may do everything, by its certificate alone.
    fn is_super_user(&self, visitor: &Visitor) -> bool {
        let user = visitor.connection.identity().and_then(|it| it.user.clone());
        let user = user.map(|name| Principal::user(&name));
        let super_users = self.super_users.as_ref();
        super_users.is_none_or(|all| user.is_some_and(|user| all.contains(&user)))
    }

    /// Who visits the node. `None` if the node knows no users, and the visitor needs to be none.
    async fn visit(&self, visitor: &Visitor) -> Result<Option<Visit>, Denied> {
        let certificate = visitor.connection.identity();
        let has_certificate = certificate.is_some_and(|it| it.user.is_some());
        let Some(broker) = &self.broker else {
            // A controller knows no users, but whom its authorities vouch for.
            return match self.super_users.is_some() && !has_certificate {
                true => Err(Denied::Unknown("show a certificate".to_owned())),
                false => Ok(None),
            };
        };
        let authorization = visitor.authorization.as_deref();
        match broker
            .visitor(visitor.connection.clone(), authorization)
            .await
        {
            Ok(visit) => Ok(Some(visit)),
            Err(error) if error.code == ErrorCode::NodeStarting => {
                // Until the broker knows its users, only certificates count.
                let knows_users = broker.image().is_some_and(|it| it.cluster_id.is_some());
                match knows_users || broker.needs_login(&visitor.connection) && !has_certificate {
                    true => Err(denied(&error)),
                    false => Ok(None),
                }
            }
            Err(error) => Err(denied(&error)),
        }
    }
}

fn denied(error: &ApiError) -> Denied {
    let message = error.message.clone();
    match error.code {
        ErrorCode::SaslAuthenticationFailed => Denied::Unknown(message),
        ErrorCode::NodeStarting => Denied::Unavailable(message),
        _ => Denied::Forbidden(message),
    }
}

/// What every port serves.
pub fn of_node(state: Arc<dyn ottla_http::Node>, config: &NodeConfig) -> Site {
    let advertised = config.listeners.iter().map(|it| &it.advertise);
    let advertised = advertised.chain([&config.advertise.internal]);
    let console = &config.console;
    let base_path = console.base_path.as_deref().map(ottla_http::BasePath::new);
    let settings = ottla_http::SiteSettings {
        advertised_hosts: advertised.map(|it| it.host().to_owned()).collect(),
        proxy_hosts: console.hosts.clone(),
        // The configuration is checked.
        base_path: base_path.and_then(Result::ok).unwrap_or_default(),
        cluster_name: console.cluster_name.clone(),
    };
    Site::new(state, settings)
}

/// What a listener for clients serves.
pub fn of_clients(
    state: Arc<dyn ottla_http::Node>,
    config: &NodeConfig,
    listener: &Listener,
    hooks: &Hooks,
) -> Site {
    let site = of_node(state, config).with_schema_registry();
    if !config.console.enabled {
        return site.read_only();
    }
    let client = super::listeners::console_client(config, listener);
    let site = site.with_console(client, config.security.as_ref().and_then(console_ca));
    match config.console.drills.as_deref().zip(hooks.console_drills) {
        Some((cluster, drills)) => site.with_drills(drills(cluster)),
        None => site,
    }
}

#[cfg(test)]
mod tests {
    use ottla_http::Node as _;
    use ottla_shell::Connection;
    use ottla_tls::Identity;

    use super::*;

    fn visitor(user: Option<&str>) -> Visitor {
        let identity = Identity {
            node: None,
            user: user.map(str::to_owned),
        };
        Visitor {
            connection: Connection::encrypted(None, identity),
            authorization: None,
        }
    }

    #[tokio::test]
    async fn a_controller_is_changed_by_super_users_and_read_by_whoever_has_a_certificate() {
        let state = |super_users| NodeState {
            broker: None,
            quorum: Arc::default(),
            has_secured_links: false,
            metrics: Metrics::new(),
            log_filter: None,
            stop: watch::channel(false).1,
            is_secured: true,
            super_users,
        };
        let closed = state(Some([Principal::user("admin")].into()));
        let (nobody, bob, admin) = (visitor(None), visitor(Some("bob")), visitor(Some("admin")));
        for changes in [false, true] {
            let denied = closed.admit(&nobody, changes).await;
            assert!(matches!(denied, Err(Denied::Unknown(_))), "{denied:?}");
            assert_eq!(closed.admit(&admin, changes).await, Ok(()));
            assert_eq!(state(None).admit(&nobody, changes).await, Ok(()));
        }
        assert_eq!(closed.admit(&bob, false).await, Ok(()));
        let denied = closed.admit(&bob, true).await;
        assert!(matches!(denied, Err(Denied::Forbidden(_))), "{denied:?}");
    }
}
