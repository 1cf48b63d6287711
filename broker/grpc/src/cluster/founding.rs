//! Explains why a broker has no metadata yet: which controllers do not answer, and how many are
//! needed. A new cluster is founded once every configured controller runs; later a majority is
//! enough.

use std::time::Duration;

use futures::future::join_all;
use ottla_broker_admin::Broker;
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::status::from_status;
use ottla_proto::v1::InspectQuorumRequest;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// How long a controller may take to answer. The client waits for it.
const PATIENCE: Duration = Duration::from_millis(400);
/// How long a reason is reused for further requests.
const KEPT: Duration = Duration::from_millis(500);

/// The last reason, which requests at the same time share.
#[derive(Debug, Default)]
pub struct Founding(Mutex<Option<(Instant, ApiError)>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Controller {
    /// Part of a quorum; whether that has a leader.
    Member {
        led: bool,
    },
    /// Running, and not part of a quorum yet.
    Waiting,
    Silent,
}

impl Founding {
    /// The error of a broker without metadata, with the reason.
    pub async fn refusal(&self, broker: &Broker) -> ApiError {
        let mut last = self.0.lock().await;
        if let Some((at, error)) = &*last
            && at.elapsed() < KEPT
        {
            return error.clone();
        }
        let controllers = broker.config.controllers.borrow().clone();
        let asked = controllers
            .iter()
            .map(|(id, endpoint)| async move { (*id, endpoint.clone(), ask(broker, *id).await) });
        let is_founded = broker.config.identity.cluster_id.is_some();
        let message = explain(&join_all(asked).await, is_founded);
        let error = ApiError::new(ErrorCode::NodeStarting, message);
        *last = Some((Instant::now(), error.clone()));
        error
    }
}

async fn ask(broker: &Broker, id: NodeId) -> Controller {
    let Some(mut client) = broker.controllers.client(id) else {
        return Controller::Silent;
    };
    match timeout(PATIENCE, client.inspect_quorum(InspectQuorumRequest {})).await {
        Ok(Ok(answer)) => {
            let quorum = answer.into_inner().quorum;
            let led = quorum.is_some_and(|quorum| quorum.leader_id.is_some());
            Controller::Member { led }
        }
        Ok(Err(status)) if from_status(&status).is_some() => Controller::Waiting,
        Ok(Err(_)) | Err(_) => Controller::Silent,
    }
}

fn explain(controllers: &[(NodeId, Endpoint, Controller)], is_founded: bool) -> String {
    let silent = controllers.iter().filter(|it| it.2 == Controller::Silent);
    let silent: Vec<_> = silent.map(|(id, at, _)| format!("{id} ({at})")).collect();
    let any = |state| controllers.iter().any(|it| it.2 == state);
    let named = match silent.as_slice() {
        [] => String::new(),
        [one] => format!("controller {one} does not answer"),
        all => format!("controllers {} do not answer", all.join(", ")),
    };
    let is_founded = is_founded || any(Controller::Member { led: false });
    if controllers.is_empty() {
        "no server of controller.quorum.bootstrap.servers has a quorum yet".to_owned()
    } else if any(Controller::Member { led: true }) {
        "the broker is joining the cluster; try again in a moment".to_owned()
    } else if silent.is_empty() {
        "the controllers are electing a leader; try again in a moment".to_owned()
    } else if is_founded {
        format!("no controller is active: {named}; a majority of the controllers must run")
    } else if any(Controller::Waiting) {
        format!(
            "the cluster is not bootstrapped yet: that takes every configured controller, and \
             {named}"
        )
    } else {
        format!(
            "{named}; a new cluster is bootstrapped once every configured controller runs, and one \
             that exists needs a majority of them"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(states: [Controller; 3], is_founded: bool) -> String {
        let controllers = (1..).zip(states).map(|(id, state)| {
            let endpoint = Endpoint::new(format!("c{id}"), 9093);
            (NodeId(id), endpoint, state)
        });
        explain(&controllers.collect::<Vec<_>>(), is_founded)
    }

    #[test]
    fn the_controller_that_a_new_cluster_waits_for_is_named() {
        use Controller::{Member, Silent, Waiting};
        let founding = told([Waiting, Waiting, Silent], false);
        let said =
            "that takes every configured controller, and controller 3 (c3:9093) does not answer";
        assert!(founding.ends_with(said), "{founding}");
        let alone = told([Silent, Silent, Silent], false);
        assert!(alone.starts_with("controllers 1 (c1:9093), 2 (c2:9093), 3 (c3:9093) do not"));
        let member = Member { led: false };
        for text in [
            told([Silent, Silent, member], false),
            told([Silent, Silent, Waiting], true),
        ] {
            assert!(
                text.ends_with("a majority of the controllers must run"),
                "{text}"
            );
        }
        let joining = told([Member { led: true }, Silent, Silent], false);
        assert!(joining.contains("joining"), "{joining}");
    }
}
