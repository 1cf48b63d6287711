//! Copies the last commits of the source's transactional ids to their coordinators here.

use futures::future::{BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_coordinators::{Coordinator, Machine as _};
use ottla_broker_service::{coordinator, transactions};
use ottla_model::NodeId;
use ottla_model::error::ApiError;
use ottla_model::mirror::MirroredCommit;

use crate::Mirrors;
use crate::source::{Source, SourceError};

const COMMITS_PER_REQUEST: usize = 1_000;
/// How many wait for their replicas at once.
const COMMITS_AT_ONCE: usize = 64;

/// Copies at most so many.
pub(super) async fn sync(mirrors: &Mirrors, source: &Source, most: usize) -> Result<(), ApiError> {
    let commits = match source.commits(most).await {
        // Kafka lists transactions since version 3.0.
        Err(SourceError::Unsupported(_)) => return Ok(()),
        read => read?,
    };
    let caller = Caller::this_broker("mirror");
    let mut located = Vec::new();
    for commit in commits {
        let id = &commit.transactional_id;
        let state = coordinator::state_of(mirrors, &caller, Coordinator::TOPIC, id).await?;
        located.push((state, commit));
    }
    let by_coordinator = by_leader(&mirrors.image.current(), located, |(state, _)| *state);
    let sends = by_coordinator
        .into_iter()
        .map(|(to, located)| send(mirrors, to, located.into_iter().map(|it| it.1).collect()));
    try_join_all(Vec::from_iter(sends)).await.map(drop)
}

async fn send(
    mirrors: &Mirrors,
    to: Option<NodeId>,
    all: Vec<MirroredCommit>,
) -> Result<(), ApiError> {
    let caller = Caller::this_broker("mirror");
    let Place::At(peer) = mirrors.router.to_coordinator(to, &caller)? else {
        return take(mirrors, &all).await;
    };
    for some in all.chunks(COMMITS_PER_REQUEST) {
        peer.sync_mirror_commits(some).await?;
    }
    Ok(())
}

/// Takes commits as the coordinator of their ids.
pub fn take<'a>(
    mirrors: &'a Mirrors,
    commits: &'a [MirroredCommit],
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        let each = Vec::from_iter(
            commits
                .iter()
                .map(|it| transactions::take_mirrored(&mirrors.transactions, it)),
        );
        let taken = futures::stream::iter(each).buffered(COMMITS_AT_ONCE);
        taken.try_collect().await
    })
}
