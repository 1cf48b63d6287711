//! Calls to a mirror's source, as an ordinary client of Kafka's protocol. Only `records` can
//! change anything there.

mod access;
mod commits;
mod coordinators;
mod dial;
mod groups;
mod records;
mod registry;
mod topics;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_kafka::Message;
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};
use ottla_kafka_client::CallError;
use ottla_model::ErrorCode;
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

pub use coordinators::SourceCoordinators;
use dial::{Address, Dialer, Open};
pub use groups::{OffsetQuery, SourceGroups};
pub use records::{READ_BYTES, Read};
pub use topics::{At, SourcePartition, SourceTopic, position};

/// The most idle connections to one broker.
const IDLE_MAX: usize = 4;
/// How long one broker may take for what any other could answer.
const ANY_TIMEOUT: Duration = Duration::from_secs(10);
/// For how long a broker that failed is asked last.
const AVOIDED: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    Failed(String),
    /// The source is too old for the call.
    #[error("{0}")]
    Unsupported(String),
    #[error("{address} belongs to the cluster {found}, but the mirror's source is {expected}")]
    OtherCluster {
        address: String,
        found: String,
        expected: String,
    },
}

impl From<SourceError> for ApiError {
    fn from(error: SourceError) -> ApiError {
        let message = format!("cannot read the source: {error}");
        ApiError::new(ErrorCode::PolicyViolation, message)
    }
}

/// Kafka's name of an error code.
pub fn code_name(code: i16) -> String {
    ErrorCode::from_number(code).map_or_else(|| format!("error {code}"), |it| it.to_string())
}

fn check_code(what: &str, code: i16) -> Result<(), SourceError> {
    match code {
        0 => Ok(()),
        _ => Err(SourceError::Failed(format!("{what}: {}", code_name(code)))),
    }
}

/// Another cluster.
pub struct Source {
    dialer: Dialer,
    state: Arc<Mutex<State>>,
    idle: Mutex<BTreeMap<Address, Vec<Open>>>,
}

#[derive(Default)]
struct State {
    /// Every connection must be to this cluster. If it is not given, the first one decides.
    cluster_id: Option<String>,
    /// As the source last listed them.
    brokers: BTreeMap<i32, Address>,
    failed_at: BTreeMap<Address, Instant>,
    turn: usize,
}

impl Source {
    pub fn new(config: &MirrorConfig, config_dir: &Path, cluster_id: Option<String>) -> Source {
        Source {
            dialer: Dialer::new(config, config_dir),
            state: Arc::new(Mutex::new(State {
                cluster_id,
                ..State::default()
            })),
            idle: Mutex::default(),
        }
    }

    /// The same cluster and brokers, with connections of its own. A socket is served by the runtime
    /// that opened it.
    pub fn apart(&self) -> Source {
        Source {
            dialer: self.dialer.clone(),
            state: Arc::clone(&self.state),
            idle: Mutex::default(),
        }
    }

    /// Whether these settings lead to the same connections.
    pub fn is_for(&self, config: &MirrorConfig) -> bool {
        self.dialer.is_for(config)
    }

    /// Connects, and returns the cluster's id.
    pub async fn cluster_id(&self) -> Result<String, SourceError> {
        self.metadata(Some(Vec::new())).await?;
        Ok(self.state.lock().cluster_id.clone().unwrap_or_default())
    }

    /// The brokers that the source last listed.
    pub fn brokers(&self) -> Vec<i32> {
        self.state.lock().brokers.keys().copied().collect()
    }

    /// Calls a broker with the newest of these versions that it has, which is returned, too.
    pub async fn call<Q: Message, R: Message>(
        &self,
        broker: i32,
        versions: RangeInclusive<i16>,
        request: &Q,
    ) -> Result<(R, i16), SourceError> {
        let address = self.state.lock().brokers.get(&broker).cloned();
        let unknown = || SourceError::Failed(format!("its broker {broker} is not available"));
        let address = address.ok_or_else(unknown)?;
        self.call_at(&address, versions, request).await
    }

    /// Calls brokers until one responds. They take turns, so that a stale one does not prevail.
    async fn call_any<Q: Message, R: Message>(
        &self,
        versions: RangeInclusive<i16>,
        request: &Q,
    ) -> Result<R, SourceError> {
        let mut first_error = None;
        let (mut tried, mut has_bootstrap) = (Vec::new(), false);
        let mut candidates = self.in_turn();
        loop {
            if candidates.is_empty() && !std::mem::replace(&mut has_bootstrap, true) {
                candidates = self.dialer.bootstrap().await?;
                candidates.retain(|it| !tried.contains(it));
                candidates.reverse();
            }
            let Some(address) = candidates.pop() else {
                let none = || SourceError::Failed("it lists no broker".to_owned());
                return Err(first_error.unwrap_or_else(none));
            };
            let call = self.call_at(&address, versions.clone(), request);
            let late = || SourceError::Failed(format!("{address}: the request timed out"));
            match timeout(ANY_TIMEOUT, call)
                .await
                .unwrap_or_else(|_| Err(late()))
            {
                Ok((response, _)) => return Ok(response),
                Err(error) => _ = first_error.get_or_insert(error),
            }
            (self.state.lock().failed_at).insert(address.clone(), Instant::now());
            tried.push(address);
        }
    }

    /// The known brokers, the next to ask last.
    fn in_turn(&self) -> Vec<Address> {
        let mut state = self.state.lock();
        state.failed_at.retain(|_, at| at.elapsed() < AVOIDED);
        state.turn += 1;
        let mut all: Vec<Address> = state.brokers.values().cloned().collect();
        let first = state.turn.checked_rem(all.len());
        all.rotate_left(first.unwrap_or(0));
        all.sort_by_key(|it| !state.failed_at.contains_key(it));
        all
    }

    async fn call_at<Q: Message, R: Message>(
        &self,
        address: &Address,
        versions: RangeInclusive<i16>,
        request: &Q,
    ) -> Result<(R, i16), SourceError> {
        loop {
            let idle = self.take_idle(address);
            let was_idle = idle.is_some();
            let mut open = match idle {
                Some(open) => open,
                None => self.open(address).await?,
            };
            let call = async {
                let version = open.connection.version::<Q>(versions.clone())?;
                Ok((open.connection.call(version, request).await?, version))
            };
            match call.await {
                Ok(response) => {
                    self.keep_idle(address, open);
                    return Ok(response);
                }
                // The broker may have closed it long ago.
                Err(CallError::Io(_)) if was_idle => {}
                Err(error @ CallError::Unsupported(_)) => {
                    return Err(SourceError::Unsupported(format!("{address}: {error}")));
                }
                Err(error) => return Err(SourceError::Failed(format!("{address}: {error}"))),
            }
        }
    }

    fn take_idle(&self, address: &Address) -> Option<Open> {
        let mut all = self.idle.lock();
        let idle = all.get_mut(address)?;
        idle.retain(|it| !it.is_expiring());
        idle.pop()
    }

    fn keep_idle(&self, address: &Address, open: Open) {
        let (state, mut all) = (self.state.lock(), self.idle.lock());
        all.retain(|known, _| known == address || state.brokers.values().any(|it| it == known));
        let idle = all.entry(address.clone()).or_default();
        if idle.len() < IDLE_MAX {
            idle.push(open);
        }
    }

    /// Connects, and refuses a broker of another cluster.
    async fn open(&self, address: &Address) -> Result<Open, SourceError> {
        let (open, metadata) = self.dialer.open(address).await?;
        let found = metadata.cluster_id.unwrap_or_default().to_string();
        let mut state = self.state.lock();
        match state.cluster_id.get_or_insert_with(|| found.clone()) {
            expected if *expected == found => Ok(open),
            expected => Err(SourceError::OtherCluster {
                address: address.to_string(),
                found,
                expected: expected.clone(),
            }),
        }
    }

    /// Asks for `Metadata`, and notes the brokers.
    async fn ask_metadata(
        &self,
        oldest_version: i16,
        request: &MetadataRequest,
    ) -> Result<MetadataResponse, SourceError> {
        let response: MetadataResponse = self.call_any(oldest_version..=12, request).await?;
        let brokers = response.brokers.iter().filter_map(|it| {
            let (host, port) = (it.host.to_string(), u16::try_from(it.port).ok()?);
            Some((it.node_id, Address { host, port }))
        });
        self.state.lock().brokers = brokers.collect();
        Ok(response)
    }
}
