//! Copies the last commits of the source's transactional ids to their coordinators here.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use ottla_model::error::ApiError;
use ottla_model::mirror::MirroredCommit;
use ottla_model::{ErrorCode, NodeId};

use crate::base::Caller;
use crate::cluster::source::{Source, SourceError};
use crate::coordinators::{Coordinator, Machine as _};
use crate::service::{Broker, coordinator, transactions};

const COMMITS_PER_REQUEST: usize = 1_000;
/// How many wait for their replicas at once.
const COMMITS_AT_ONCE: usize = 64;

/// Copies at most so many.
pub(super) async fn sync(broker: &Broker, source: &Source, most: usize) -> Result<(), ApiError> {
    let commits = match source.commits(most).await {
        // Kafka lists transactions since version 3.0.
        Err(SourceError::Unsupported(_)) => return Ok(()),
        read => read?,
    };
    let caller = Caller::this_broker("mirror");
    let mut by_coordinator: BTreeMap<Option<NodeId>, Vec<MirroredCommit>> = BTreeMap::new();
    for commit in commits {
        let id = &commit.transactional_id;
        let state = coordinator::state_of(broker, &caller, Coordinator::TOPIC, id).await?;
        let leader = broker
            .image
            .current()
            .partition(state)
            .and_then(|it| it.leader);
        by_coordinator.entry(leader).or_default().push(commit);
    }
    let sends = by_coordinator
        .iter()
        .map(|(to, commits)| send(broker, *to, commits));
    try_join_all(Vec::from_iter(sends)).await.map(drop)
}

async fn send(broker: &Broker, to: Option<NodeId>, all: &[MirroredCommit]) -> Result<(), ApiError> {
    let image = broker.image.current();
    let missing = || {
        ApiError::new(
            ErrorCode::CoordinatorNotAvailable,
            "there is no coordinator",
        )
    };
    let coordinator = to.and_then(|id| image.broker(id)).ok_or_else(missing)?;
    if coordinator.broker == broker.config.node_id {
        return take(broker, all).await;
    }
    let peer = broker
        .peers
        .get(coordinator, &Caller::this_broker("mirror"));
    for some in all.chunks(COMMITS_PER_REQUEST) {
        peer.sync_mirror_commits(some).await?;
    }
    Ok(())
}

/// Takes commits as the coordinator of their ids.
pub async fn take(broker: &Broker, commits: &[MirroredCommit]) -> Result<(), ApiError> {
    let each = Vec::from_iter(
        commits
            .iter()
            .map(|it| transactions::take_mirrored(broker, it)),
    );
    let taken = futures::stream::iter(each).buffered(COMMITS_AT_ONCE);
    taken.try_collect().await
}
