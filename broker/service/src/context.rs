//! What every use case needs of a broker.

use std::sync::Arc;

use ottla_broker_base::config::BrokerConfig;
use ottla_broker_base::meters::Meters;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::router::Router;
use ottla_shell::Clock;

use super::audit::Refusals;

/// The broker's configuration and metadata, and its ways to controllers and other brokers. Its
/// methods check ACLs (`permit.rs`), count quotas (`quotas.rs`) and write the audit log
/// (`audit.rs`). The parts of a broker that serve calls dereference to it.
pub struct BrokerContext {
    pub config: BrokerConfig,
    pub clock: Clock,
    pub image: Arc<ImageStore>,
    pub controllers: Arc<Controllers>,
    pub router: Router,
    /// What clients use of their quotas.
    pub meters: Meters,
    pub(crate) refusals: Refusals,
}
