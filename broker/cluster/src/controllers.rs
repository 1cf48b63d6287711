//! Connections to the controllers, and calls to the active one.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::config::KnownControllers;
use ottla_broker_base::net::control_channel;
use ottla_metadata::{Endpoint, MetadataImage};
use ottla_model::error::ApiError;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::controller_service_client::ControllerServiceClient;
use ottla_shell::Dialer;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::image::ImageStore;

/// The pause between two rounds over all controllers.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// The timeout of one attempt, after which another controller is tried. A controller that answers
/// this broker's heartbeats gets longer, because its change may wait for slow disks.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A client of one controller.
pub type ControllerClient = ControllerServiceClient<Channel>;

/// The controllers that this broker knows: those of its configuration, and those that the metadata
/// tells of.
#[derive(Debug)]
pub struct Controllers {
    configured: KnownControllers,
    /// The connections, and where they lead.
    channels: Mutex<BTreeMap<NodeId, (Endpoint, Channel)>>,
    image: Arc<ImageStore>,
    dialer: Dialer,
    /// Serves the connections, whoever uses one first: they carry the heartbeats.
    runtime: Handle,
}

impl Controllers {
    pub fn new(
        configured: KnownControllers,
        image: Arc<ImageStore>,
        dialer: Dialer,
        runtime: Handle,
    ) -> Controllers {
        Controllers {
            configured,
            channels: Mutex::new(BTreeMap::new()),
            image,
            dialer: dialer.for_controllers(),
            runtime,
        }
    }

    /// All controllers, beginning with the one that is probably active.
    pub fn in_order(&self) -> Vec<NodeId> {
        let active = self.image.likely_controller();
        let known = endpoints(&self.configured.borrow(), &self.image.current());
        let mut ids: Vec<_> = known.into_keys().collect();
        ids.sort_by_key(|id| Some(*id) != active);
        ids
    }

    /// Where a controller is reached. `None` for an unknown id.
    pub fn endpoint(&self, id: NodeId) -> Option<Endpoint> {
        endpoints(&self.configured.borrow(), &self.image.current()).remove(&id)
    }

    /// A client of this controller, connecting when first used. `None` for an unknown id.
    pub fn client(&self, id: NodeId) -> Option<ControllerClient> {
        let known = endpoints(&self.configured.borrow(), &self.image.current());
        let endpoint = known.get(&id)?;
        let mut channels = self.channels.lock();
        channels.retain(|id, (at, _)| known.get(id) == Some(at));
        let connect = || {
            let _entered = self.runtime.enter();
            let channel = control_channel(id, endpoint, &self.dialer);
            (endpoint.clone(), channel)
        };
        let (_, channel) = channels.entry(id).or_insert_with(connect).clone();
        drop(channels);
        Some(
            ControllerServiceClient::new(channel)
                .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
                .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX),
        )
    }

    /// Calls the active controller, and retries until `deadline`. The call must be idempotent,
    /// because it is repeated when a response is lost.
    pub async fn call<T, F, Fut>(&self, deadline: Instant, call: F) -> Result<T, ApiError>
    where
        F: Fn(ControllerClient) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let call = |client, _is_repeat| call(client);
        self.call_or_repeat(deadline, call).await
    }

    /// The state of the quorum. Any controller can answer; the active one is asked first.
    pub async fn inspect_quorum(
        &self,
        deadline: Instant,
    ) -> Result<v1::DescribeQuorumResponse, ApiError> {
        let inspect = |mut client: ControllerClient| async move {
            let request = v1::InspectQuorumRequest {};
            client
                .inspect_quorum(request)
                .await
                .map(Response::into_inner)
        };
        let response = self.call(deadline, inspect).await?;
        response.quorum.ok_or_else(|| {
            let message = "the controller sent an empty response";
            ApiError::new(ErrorCode::UnknownServerError, message)
        })
    }

    /// Like [`Controllers::call`], but passes to each attempt whether an earlier one may have taken
    /// effect.
    pub async fn call_or_repeat<T, F, Fut>(&self, deadline: Instant, call: F) -> Result<T, ApiError>
    where
        F: Fn(ControllerClient, bool) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let mut last = String::from("no controller is reachable");
        let mut is_repeat = false;
        loop {
            for id in self.in_order() {
                let Some(client) = self.client(id) else {
                    continue;
                };
                let answer = self.attempt(id, deadline, call(client, is_repeat)).await;
                is_repeat |= match &answer {
                    Ok(Ok(_)) => false,
                    Ok(Err(status)) => may_be_carried_out(status),
                    Err(_) => true,
                };
                match answer {
                    Ok(Ok(value)) => return Ok(value),
                    Ok(Err(status)) => match refusal(&status) {
                        Some(error) if error.code != ErrorCode::NotController => return Err(error),
                        Some(error) => last = format!("controller {id}: {}", error.message),
                        None if from_status(&status).is_none() => {
                            last = format!("controller {id} cannot be reached");
                        }
                        None => last = format!("controller {id}: {}", status.message()),
                    },
                    Err(_) => last = format!("controller {id} did not respond in time"),
                }
                if Instant::now() >= deadline {
                    return Err(no_quorum(&last));
                }
            }
            if Instant::now() + ROUND_PAUSE >= deadline {
                return Err(no_quorum(&last));
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn attempt<T>(
        &self,
        controller: NodeId,
        deadline: Instant,
        call: impl Future<Output = T>,
    ) -> Result<T, Elapsed> {
        let mut call = std::pin::pin!(call);
        loop {
            let limit = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
            let answer = timeout_at(limit, &mut call).await;
            let is_active = self.image.active_controller() == Some(controller);
            if answer.is_ok() || limit == deadline || !is_active {
                return answer;
            }
        }
    }
}

/// Where the controllers are: as they were added, else as configured, else as they registered.
/// Those that were removed are left out.
pub fn endpoints(
    configured: &BTreeMap<NodeId, Endpoint>,
    image: &MetadataImage,
) -> BTreeMap<NodeId, Endpoint> {
    let registered = image.controllers.values();
    let registered = registered.map(|it| (it.controller, it.internal_endpoint.clone()));
    let mut all: BTreeMap<_, _> = registered.collect();
    all.extend(configured.clone());
    for (id, change) in &image.quorum_changes {
        match change {
            Some(endpoint) => all.insert(*id, endpoint.clone()),
            None => all.remove(id),
        };
    }
    all
}

/// The error that the active controller returned; `None` if the controller was unreachable or not
/// active.
fn refusal(status: &Status) -> Option<ApiError> {
    match from_status(status) {
        Some(error) if error.code == ErrorCode::NoControllerQuorum => None,
        Some(error) => Some(error),
        None => match status.code() {
            Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Unknown => None,
            _ => Some(ApiError::new(
                ErrorCode::UnknownServerError,
                status.message(),
            )),
        },
    }
}

/// Whether a failed call may have taken effect. It has not if no connection was established, or if
/// the controller is not active.
fn may_be_carried_out(status: &Status) -> bool {
    if let Some(error) = from_status(status) {
        return error.code != ErrorCode::NotController;
    }
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return false;
        }
        source = error.source();
    }
    true
}

fn no_quorum(last: &str) -> ApiError {
    ApiError::new(
        ErrorCode::NoControllerQuorum,
        format!(
            "there is no controller quorum: no active controller responded in time ({last}); \
             check that a majority of the controllers is running"
        ),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_metadata::{ControllerRegistered, MetadataDelta, QuorumChanged};
    use ottla_model::DirectoryId;

    use super::*;

    fn at(host: &str) -> Endpoint {
        Endpoint::new(host, 9093)
    }

    #[test]
    fn the_metadata_replaces_configured_controllers_that_are_gone() {
        let file = BTreeMap::from([(NodeId(1), at("file")), (NodeId(2), at("file"))]);
        let mut delta = MetadataDelta::new(Arc::default());
        let mut replay = |record| delta.replay(&record).expect("a record that fits");
        for controller in [NodeId(1), NodeId(2), NodeId(3)] {
            let registered = ControllerRegistered {
                controller,
                directory: DirectoryId::ZERO,
                internal_endpoint: at("registered"),
                version: String::new(),
            };
            replay(registered.into());
        }
        for (controller, endpoint) in [(1, None), (4, Some(at("added")))] {
            let changed = QuorumChanged {
                controller: NodeId(controller),
                endpoint,
            };
            replay(changed.into());
        }
        let known = endpoints(&file, &delta.apply());
        let expected = [(2, "file"), (3, "registered"), (4, "added")];
        let expected = expected.map(|(id, host)| (NodeId(id), at(host)));
        assert_eq!(known, BTreeMap::from(expected));
    }
}
