//! The coordinator of one group with one member. Tests decide what the member is to have.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_proto::v1::group_service_server::GroupService;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::rpc::{Node, Replies};

/// How soon the stream of a member ends that does not wait for the answer to its farewell.
const GONE_WITHIN: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub struct Group {
    epoch: i32,
    /// The partitions of the topic `t` that the member is to have.
    assigned: BTreeSet<i32>,
    /// The partitions that the member has.
    pub owned: BTreeSet<i32>,
    /// The last request of the member.
    pub said: v1::JoinGroupRequest,
    pub has_left: bool,
    is_removed: bool,
    /// The offsets of each accepted commit.
    pub commits: Vec<BTreeMap<i32, i64>>,
    /// How many commits arrived.
    pub arrived: usize,
    /// Whether commits are not answered for now.
    pub holds_commits: bool,
    pub refusals: VecDeque<ErrorCode>,
    pub committed: BTreeMap<i32, i64>,
}

impl Group {
    /// Gives the member these partitions, and no others.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = i32>) {
        self.epoch += 1;
        self.assigned = partitions.into_iter().collect();
    }

    /// Removes the member. It gets its partitions again when it joins.
    pub fn remove(&mut self) {
        self.epoch += 1;
        self.is_removed = true;
    }
}

fn refused(code: ErrorCode) -> Status {
    to_status(&ApiError::new(code, "the fake refuses"))
}

impl Node {
    fn learn(&self, request: v1::JoinGroupRequest) {
        self.shared.change(|state| {
            let group = &mut state.group;
            let owned = request.owned.iter().flat_map(|topic| &topic.partitions);
            group.owned = owned.copied().collect();
            group.has_left = request.epoch < 0;
            group.said = request;
        });
    }

    /// What the member is to know now, or that it was removed.
    fn assignment(&self) -> Result<v1::JoinGroupResponse, Status> {
        let mut state = self.shared.state.lock();
        if std::mem::take(&mut state.group.is_removed) {
            return Err(refused(ErrorCode::UnknownMemberId));
        }
        let partitions: Vec<_> = state.group.assigned.iter().copied().collect();
        let topic = v1::TopicPartitions {
            topic: "t".to_owned(),
            partitions,
            ..v1::TopicPartitions::default()
        };
        Ok(v1::JoinGroupResponse {
            epoch: state.group.epoch,
            assignment: vec![topic],
            heartbeat_interval_ms: 1_000,
        })
    }
}

#[tonic::async_trait]
impl GroupService for Node {
    type JoinGroupStream = Replies<v1::JoinGroupResponse>;

    async fn find_coordinator(
        &self,
        _: Request<v1::FindCoordinatorRequest>,
    ) -> Result<Response<v1::FindCoordinatorResponse>, Status> {
        let view = self.shared.view();
        Ok(Response::new(v1::FindCoordinatorResponse {
            broker_id: view.brokers[0].node_id,
            endpoint: view.brokers[0].client_endpoint.clone(),
        }))
    }

    async fn join_group(
        &self,
        request: Request<Streaming<v1::JoinGroupRequest>>,
    ) -> Result<Response<Self::JoinGroupStream>, Status> {
        let (replies, receiver) = mpsc::channel(64);
        let (node, mut requests) = (self.clone(), request.into_inner());
        tokio::spawn(async move {
            let mut changes = node.shared.changes.subscribe();
            let mut told = None;
            loop {
                let is_asked = tokio::select! {
                    request = requests.message() => match request {
                        Ok(Some(request)) if request.epoch < 0 => {
                            // A change may be on its way. The member is removed only if it waits.
                            let _ = replies.send(node.assignment()).await;
                            let gone = timeout(GONE_WITHIN, replies.closed()).await;
                            if gone.is_err() {
                                node.learn(request);
                            }
                            return;
                        }
                        Ok(Some(request)) => {
                            node.learn(request);
                            true
                        }
                        _ => return,
                    },
                    _ = changes.changed() => false,
                };
                let now = node.assignment();
                let is_over = now.is_err();
                let is_news = told.as_ref() != now.as_ref().ok();
                told = now.as_ref().ok().cloned();
                if (is_asked || is_news) && replies.send(now).await.is_err() || is_over {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let request = request.into_inner();
        self.shared.change(|state| state.group.arrived += 1);
        self.shared
            .wait_for(|state| !state.group.holds_commits)
            .await;
        let offsets = request.offsets.iter().map(|it| (it.partition, it.offset));
        let offsets: BTreeMap<_, _> = offsets.collect();
        let result = self.shared.change(|state| {
            let group = &mut state.group;
            if let Some(code) = group.refusals.pop_front() {
                return Err(code);
            }
            if request.epoch != group.epoch {
                return Err(ErrorCode::StaleMemberEpoch);
            }
            group.committed.extend(&offsets);
            group.commits.push(offsets);
            Ok(())
        });
        result.map_err(refused)?;
        Ok(Response::new(v1::CommitOffsetsResponse {}))
    }

    async fn fetch_offsets(
        &self,
        _: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let state = self.shared.state.lock();
        let committed = state.group.committed.iter();
        let offsets = committed.map(|(partition, offset)| v1::CommittedOffset {
            topic: "t".to_owned(),
            partition: *partition,
            offset: *offset,
            ..v1::CommittedOffset::default()
        });
        let offsets = offsets.collect();
        Ok(Response::new(v1::FetchOffsetsResponse { offsets }))
    }

    async fn list_groups(
        &self,
        _: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn describe_group(
        &self,
        _: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn delete_group(
        &self,
        _: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn delete_offsets(
        &self,
        _: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn list_lags(
        &self,
        _: Request<v1::ListLagsRequest>,
    ) -> Result<Response<v1::ListLagsResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }
}
