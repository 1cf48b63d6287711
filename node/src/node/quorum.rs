//! Finds the quorum through `controller.quorum.bootstrap.servers`, and calls it for a node that may
//! have no broker.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::select_ok;
use ottla_access::Principal;
use ottla_broker::{KnownControllers, Quorum, VoterChange, control_channel};
use ottla_controller::ControllerStatus;
use ottla_controller::bootstrap::{Bootstrap, Joining, Mode};
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::{Backoff, ErrorCode, NodeId};
use ottla_proto::status::from_status;
use ottla_proto::v1::controller_service_client::ControllerServiceClient;
use ottla_proto::v1::{ChangeQuorumRequest, InspectQuorumRequest};
use ottla_shell::{ANY_NODE, Dialer};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::endpoint;
use crate::config::NodeConfig;

const CALL_TIMEOUT: Duration = Duration::from_secs(6);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The metadata tells of new controllers, too, unless all known ones have left.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

#[cfg_attr(test, derive(Default))]
pub struct QuorumClient {
    me: NodeId,
    pub known: KnownControllers,
    /// Set once the node's controller runs, if it has one.
    pub controller: OnceLock<watch::Receiver<ControllerStatus>>,
    pub bootstrap: Bootstrap,
    joins_by_itself: bool,
    dialer: Dialer,
}

fn no_quorum(reason: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotController, reason)
}

async fn answer<T>(
    at: &Endpoint,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ApiError> {
    let silent = || no_quorum(format!("the controller at {at} cannot be reached"));
    let answer = timeout(CALL_TIMEOUT, call).await.map_err(|_| silent())?;
    answer
        .map(Response::into_inner)
        .map_err(|it| from_status(&it).unwrap_or_else(silent))
}

fn voters(quorum: &Quorum) -> impl Iterator<Item = (NodeId, Endpoint)> {
    quorum
        .voters
        .iter()
        .map(|it| (NodeId(it.node), Endpoint::new(&it.host, it.port)))
}

impl QuorumClient {
    pub fn new(config: &NodeConfig, dialer: &Dialer) -> QuorumClient {
        let configured = config
            .controllers
            .iter()
            .map(|it| (it.id, endpoint(&it.address)));
        QuorumClient {
            me: config.id,
            known: KnownControllers::new(configured.collect()),
            controller: OnceLock::new(),
            bootstrap: config.bootstrap(),
            joins_by_itself: config.kafka.as_ref().is_some_and(|it| it.joins_by_itself),
            dialer: dialer.for_controllers(),
        }
    }

    /// False while the node's controller knows no active controller.
    pub fn has_current_metadata(&self) -> bool {
        self.controller
            .get()
            .is_none_or(|it| it.borrow().active_id.is_some())
    }

    /// Whether the node's controller has found a quorum that it is not yet part of. As an observer
    /// in Kafka, it then counts as ready.
    pub fn waits_to_be_added(&self) -> bool {
        self.is_new() && self.bootstrap.mode != Mode::Voters && self.known.borrow().len() > 1
    }

    fn is_new(&self) -> bool {
        self.controller
            .get()
            .is_some_and(|it| it.borrow().cluster_id.is_none())
    }

    fn client(&self, id: NodeId, at: &Endpoint) -> ControllerServiceClient<Channel> {
        ControllerServiceClient::new(control_channel(id, at, &self.dialer))
    }

    async fn inspect(&self, (id, at): (NodeId, Endpoint)) -> Result<Quorum, ApiError> {
        let response = answer(
            &at,
            self.client(id, &at).inspect_quorum(InspectQuorumRequest {}),
        )
        .await?;
        Ok(response.quorum.unwrap_or_default().into())
    }

    /// The quorum as the first controller sees it that answers.
    async fn find(&self) -> Result<Quorum, ApiError> {
        if self.controller.get().is_some() && self.has_current_metadata() {
            let own = self.known.borrow().get(&self.me).cloned();
            if let Some(own) = own
                && let Ok(quorum) = self.inspect((self.me, own)).await
            {
                return Ok(quorum);
            }
        }
        let servers = self
            .bootstrap
            .servers
            .iter()
            .map(|it| (ANY_NODE, it.clone()));
        // A configuration has controllers or bootstrap servers, so this is not empty.
        let all = Vec::from_iter(servers.chain(self.known.borrow().clone()));
        Ok(
            select_ok(all.into_iter().map(|it| Box::pin(self.inspect(it))))
                .await?
                .0,
        )
    }

    async fn leader(&self) -> Result<(NodeId, Endpoint), ApiError> {
        let quorum = self.find().await?;
        let leader = voters(&quorum).find(|it| Some(it.0.0) == quorum.leader);
        leader.ok_or_else(|| no_quorum("no controller is active"))
    }

    /// The quorum as the active controller sees it.
    pub async fn describe(&self) -> Result<Quorum, ApiError> {
        self.inspect(self.leader().await?).await
    }

    pub async fn change(
        &self,
        author: Option<&Principal>,
        change: VoterChange,
    ) -> Result<(), ApiError> {
        let principal = author
            .filter(|it| !it.is_anonymous())
            .map(ToString::to_string)
            .unwrap_or_default();
        let request = ChangeQuorumRequest {
            request: Some(change.into()),
            principal,
        };
        let (began, mut backoff) = (Instant::now(), Backoff::new(BACKOFF_MIN, BACKOFF_MAX));
        loop {
            let changed = async {
                let (id, at) = self.leader().await?;
                answer(&at, self.client(id, &at).change_quorum(request.clone())).await
            };
            match changed.await {
                Err(error)
                    if error.code == ErrorCode::NotController
                        && began.elapsed() < CHANGE_TIMEOUT =>
                {
                    sleep(backoff.on_failure()).await
                }
                changed => return changed.map(drop),
            }
        }
    }

    /// Waits until a controller that was added votes.
    pub async fn await_voter(&self, id: i32, timeout_ms: i32) -> Result<(), ApiError> {
        let votes = async {
            let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
            while !self
                .describe()
                .await
                .is_ok_and(|it| it.voters.iter().any(|it| it.node == id))
            {
                sleep(backoff.on_failure()).await;
            }
        };
        let limit = Duration::from_millis(timeout_ms.try_into().unwrap_or(0)).min(CHANGE_TIMEOUT);
        timeout(limit, votes).await.map_err(|_| {
            let message = format!(
                "controller {id} is no voter yet; it becomes one when it runs and has caught up"
            );
            ApiError::new(ErrorCode::RequestTimedOut, message)
        })
    }

    /// Keeps the known controllers up to date, and adds a new controller that is to join by itself.
    /// Never returns.
    pub async fn discover(self: Arc<Self>) {
        let configured = self.known.borrow().clone();
        let (mut backoff, mut told) = (Backoff::new(BACKOFF_MIN, BACKOFF_MAX), None::<Instant>);
        let mut joining = Joining::default();
        loop {
            let round = async {
                let quorum = self.find().await?;
                self.known
                    .send_replace(voters(&quorum).chain(configured.clone()).collect());
                let is_listed = quorum
                    .voters
                    .iter()
                    .chain(&quorum.observers)
                    .any(|it| it.node == self.me.0);
                let auto_joins = self.joins_by_itself && self.waits_to_be_added();
                let joins = joining.asks(self.is_new(), is_listed, auto_joins);
                match configured.get(&self.me) {
                    Some(own) if joins => {
                        self.change(None, VoterChange::Add(self.me, own.clone()))
                            .await
                    }
                    _ => Ok(()),
                }
            };
            let Err(error) = round.await else {
                backoff.on_success();
                let has_started =
                    self.controller.get().is_some() || !configured.contains_key(&self.me);
                sleep(if joining.replaces_voter() || !has_started {
                    BACKOFF_MAX
                } else {
                    DISCOVERY_INTERVAL
                })
                .await;
                continue;
            };
            if told.is_none_or(|it| it.elapsed() >= DISCOVERY_INTERVAL) {
                tracing::info!(
                    reason = error.message,
                    "waiting for the quorum of controller.quorum.bootstrap.servers"
                );
                told = Some(Instant::now());
            }
            sleep(backoff.on_failure()).await;
        }
    }
}
