//! `GroupService`: consumer groups.

use std::pin::Pin;
use std::time::Duration;

use futures::Stream;
use ottla_access::{Operation, Resource};
use ottla_broker_admin::{Broker, BrokerCell, lag};
use ottla_broker_base::{Caller, Isolation, Listener};
use ottla_broker_core::groups::{
    Beat, Beaten, Commit, LEAVES, MemberRef, Name, NewOffset, Partitions,
};
use ottla_broker_core::transactions::Version;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::group_views::{description, summary, to_wire};
use ottla_broker_grpc_data::named::producer;
use ottla_broker_service::groups;
use ottla_broker_service::joining::InTransaction;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicId};
use ottla_proto::convert::topic_id;
use ottla_proto::handlers::GroupService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::tasks::Task;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// How long a member's stream may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The most groups whose lag one response has.
const LAGS_MAX: usize = 100;

/// The service over one broker.
#[derive(Clone)]
pub struct GroupRpc(pub BrokerCell);

impl GroupRpc {
    fn broker(&self) -> Result<&std::sync::Arc<Broker>, Status> {
        self.0.get().map_err(|error| to_status(&error))
    }
}

fn refused(group: &str, code: ErrorCode) -> Status {
    let message = match code {
        ErrorCode::NotCoordinator => format!("this broker does not coordinate group {group}"),
        ErrorCode::CoordinatorLoadInProgress => {
            format!("the state of group {group} is being read")
        }
        ErrorCode::CoordinatorNotAvailable => {
            format!("the state of group {group} cannot be written now")
        }
        ErrorCode::GroupIdNotFound => format!("there is no group {group}"),
        ErrorCode::NonEmptyGroup => format!("group {group} has members; stop them first"),
        ErrorCode::UnknownMemberId => format!("group {group} has no such member"),
        ErrorCode::StaleMemberEpoch => {
            format!("the assignment of group {group} has changed; commit with the new epoch")
        }
        other => format!("group {group} refused the request: {other}"),
    };
    to_status(&ApiError::new(code, message))
}

fn from_wire(image: &MetadataImage, wire: &[v1::TopicPartitions]) -> Result<Partitions, ApiError> {
    let mut partitions = Partitions::new();
    for topic in wire.iter().filter(|topic| !topic.partitions.is_empty()) {
        let id = match topic.topic_id.is_empty() {
            false => topic_id(&topic.topic_id, "topic_id")?,
            true => image
                .topic_by_name(&topic.topic)
                .map_or(TopicId::ZERO, |known| known.id),
        };
        partitions.entry(id).or_default().extend(&topic.partitions);
    }
    Ok(partitions)
}

fn optional(text: &str) -> Option<Name> {
    (!text.is_empty()).then(|| Name::from(text))
}

fn beat(
    image: &MetadataImage,
    caller: &Caller,
    request: &v1::JoinGroupRequest,
) -> Result<Beat, ApiError> {
    let topics = request
        .topics
        .iter()
        .map(|topic| Name::from(topic.as_str()));
    Ok(Beat {
        removal: None,
        group: Name::from(request.group.as_str()),
        member: Name::from(request.member.as_str()),
        epoch: request.epoch,
        instance: optional(&request.instance),
        rack: optional(&request.rack),
        client: groups::client_name(caller),
        rebalance_timeout_ms: i32::try_from(request.rebalance_timeout_ms)
            .ok()
            .filter(|it| *it > 0),
        topics: (!request.topics.is_empty()).then(|| topics.collect()),
        regex: optional(&request.regex),
        assignor: optional(&request.assignor),
        owned: Some(from_wire(image, &request.owned)?),
        classic: None,
    })
}

type Assignments = Pin<Box<dyn Stream<Item = Result<v1::JoinGroupResponse, Status>> + Send>>;

/// A member's stream.
struct Member {
    cell: BrokerCell,
    caller: Caller,
    responses: mpsc::Sender<Result<v1::JoinGroupResponse, Status>>,
    /// What was last said.
    told: Option<(i32, Partitions)>,
    changes: Option<watch::Receiver<u64>>,
}

impl Member {
    /// Answers the member's requests, and tells it of changes. Ends with the stream.
    async fn serve(mut self, mut requests: Streaming<v1::JoinGroupRequest>) {
        if let Err(status) = self.converse(&mut requests).await {
            // The client may be gone.
            let _ = self.responses.send(Err(status)).await;
        }
    }

    async fn converse(
        &mut self,
        requests: &mut Streaming<v1::JoinGroupRequest>,
    ) -> Result<(), Status> {
        let mut last: Option<Beat> = None;
        let mut heard = Instant::now();
        loop {
            let mut changes = self.changes.take();
            let changed = async {
                match &mut changes {
                    Some(changes) => changes.changed().await.is_ok(),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                request = timeout_at(heard + SILENCE_MAX, requests.message()) => {
                    let request = request.map_err(|_| Status::deadline_exceeded("no heartbeat"))?;
                    let Some(request) = request? else {
                        return Ok(());
                    };
                    heard = Instant::now();
                    let broker = self.cell.get().map_err(|error| to_status(&error))?;
                    let image = broker.image.current();
                    let beat = beat(&image, &self.caller, &request);
                    let beat = beat.map_err(|error| to_status(&error))?;
                    let leaves = beat.epoch <= LEAVES;
                    let beaten = self.beat(&beat, true).await?;
                    if leaves {
                        return Ok(());
                    }
                    last = Some(Beat { epoch: beaten.epoch, topics: None, regex: None, ..beat });
                }
                serves = changed => {
                    let Some(beat) = last.as_mut().filter(|_| serves) else {
                        continue;
                    };
                    let broker = self.cell.get().map_err(|error| to_status(&error))?;
                    if !groups::has_news(&broker.groups, &beat.group, &beat.member) {
                        self.changes = changes;
                        continue;
                    }
                    let asked = Beat { owned: None, ..beat.clone() };
                    beat.epoch = self.beat(&asked, false).await?.epoch;
                }
            }
        }
    }

    /// Passes a heartbeat on. Responds if the member asked, or if something changed.
    async fn beat(&mut self, beat: &Beat, must_respond: bool) -> Result<Beaten, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        // Before the heartbeat, so that no change in between is missed.
        self.changes = groups::changes(&broker.groups, &beat.group);
        let beaten = groups::beat(&broker.groups, &self.caller, beat)
            .await
            .map_err(|(code, why)| match why.is_empty() {
                true => refused(&beat.group, code),
                false => to_status(&ApiError::new(code, why)),
            })?;
        let before = self.told.take();
        let known = before
            .as_ref()
            .map(|(_, known)| known.clone())
            .unwrap_or_default();
        let now = (beaten.epoch, beaten.assignment.clone().unwrap_or(known));
        if must_respond || before.as_ref() != Some(&now) {
            let image = broker.image.current();
            let interval = image
                .group_config(&beat.group)
                .heartbeat_interval
                .as_millis();
            let response = v1::JoinGroupResponse {
                epoch: now.0,
                assignment: to_wire(&image, &now.1),
                heartbeat_interval_ms: u32::try_from(interval).unwrap_or(u32::MAX),
            };
            let sent = self.responses.send(Ok(response)).await;
            sent.map_err(|_| Status::cancelled("the member is gone"))?;
        }
        self.told = Some(now);
        Ok(beaten)
    }
}

impl GroupService for GroupRpc {
    type JoinGroupStream = Assignments;

    async fn find_coordinator(
        &self,
        request: Request<v1::FindCoordinatorRequest>,
    ) -> Result<Response<v1::FindCoordinatorResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let group = request.into_inner().group;
        let found = groups::coordinator(self.broker()?, &caller, &group).await;
        let found = found.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::FindCoordinatorResponse {
            broker_id: found.id.0,
            endpoint: Some(v1::Endpoint {
                host: found.endpoint.host,
                port: u32::from(found.endpoint.port),
            }),
        }))
    }

    async fn join_group(
        &self,
        request: Request<Streaming<v1::JoinGroupRequest>>,
    ) -> Result<Response<Assignments>, Status> {
        self.broker()?;
        let (responses, stream) = mpsc::channel(4);
        let member = Member {
            cell: self.0.clone(),
            caller: caller(&request, Listener::Client),
            responses,
            told: None,
            changes: None,
        };
        Task::request(member.serve(request.into_inner())).start();
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let request = request.into_inner();
        let offsets = request.offsets.iter().map(|offset| NewOffset {
            topic: Name::from(offset.topic.as_str()),
            partition: offset.partition,
            offset: offset.offset,
            leader_epoch: offset.leader_epoch.unwrap_or(-1),
            metadata: Name::from(offset.metadata.as_str()),
        });
        let commit = Commit {
            at: MemberRef {
                group: Name::from(request.group.as_str()),
                member: Name::from(request.member.as_str()),
                instance: None,
                generation: match request.member.is_empty() {
                    true => -1,
                    false => request.epoch,
                },
            },
            offsets: offsets.collect(),
        };
        let broker = self.broker()?;
        let results = match &request.transaction {
            None => groups::commit(&broker.groups, &caller, commit).await,
            Some(of) => {
                let producer = producer(of.producer_id, of.producer_epoch);
                let producer = producer.map_err(|error| to_status(&error))?;
                let transaction = InTransaction {
                    id: &of.transactional_id,
                    version: Version::Two,
                };
                groups::commit_in_transaction(
                    &broker.groups,
                    &caller,
                    transaction,
                    producer,
                    commit,
                )
                .await
            }
        };
        let results = results.map_err(|code| refused(&request.group, code))?;
        for (offset, result) in request.offsets.iter().zip(results) {
            if let Err(code) = result {
                let message = format!(
                    "the offset of {}-{} was not committed for group {}: {code}",
                    offset.topic, offset.partition, request.group
                );
                return Err(to_status(&ApiError::new(code, message).in_field("offsets")));
            }
        }
        Ok(Response::new(v1::CommitOffsetsResponse {}))
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let v1::FetchOffsetsRequest {
            group,
            require_stable,
        } = request.into_inner();
        let isolation = Isolation::new(require_stable);
        let listed = groups::offsets(
            &self.broker()?.groups,
            &caller,
            &group,
            None,
            None,
            isolation,
        );
        let listed = listed.await;
        let listed = listed.map_err(|code| refused(&group, code))?;
        let offsets = listed.into_iter().filter_map(|(topic, partition, value)| {
            // Errors stand only for partitions that were asked for by name.
            let value = value.ok()??;
            Some(v1::CommittedOffset {
                topic: topic.to_string(),
                partition,
                offset: value.offset,
                leader_epoch: Some(value.leader_epoch).filter(|epoch| *epoch >= 0),
                metadata: value.metadata.to_string(),
            })
        });
        let offsets = offsets.collect();
        Ok(Response::new(v1::FetchOffsetsResponse { offsets }))
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let groups = groups::list(&self.broker()?.groups, &caller)
            .into_iter()
            .map(summary)
            .collect();
        Ok(Response::new(v1::ListGroupsResponse { groups }))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let broker = self.broker()?;
        let group = Name::from(request.into_inner().group);
        let found = groups::describe(&broker.groups, &caller, &group)
            .map_err(|code| refused(&group, code))?;
        let found = found.ok_or_else(|| refused(&group, ErrorCode::GroupIdNotFound))?;
        let mut described = description(&broker.image.current(), found);
        for member in &mut described.members {
            for topics in [&mut member.assignment, &mut member.target] {
                topics.retain(|it| groups::may_describe_topic(broker, &caller, &it.topic));
            }
        }
        Ok(Response::new(described))
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let group = Name::from(request.into_inner().group);
        let broker = self.broker()?;
        let permitted = broker.permit(&caller, Operation::Delete, Resource::group(&group));
        permitted.map_err(|error| to_status(&error))?;
        let deleted = groups::delete(&broker.groups, &caller, &group).await;
        deleted.map_err(|code| refused(&group, code))?;
        Ok(Response::new(v1::DeleteGroupResponse {}))
    }

    async fn delete_offsets(
        &self,
        request: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let request = request.into_inner();
        let group = Name::from(request.group);
        let wanted = request
            .partitions
            .iter()
            .map(|at| (Name::from(at.topic.as_str()), vec![at.partition]));
        let deleted =
            groups::delete_offsets(&self.broker()?.groups, &caller, &group, &wanted.collect())
                .await;
        let deleted = deleted.map_err(|code| refused(&group, code))?;
        let results = request.partitions.into_iter().zip(deleted);
        let results = results.map(|(at, result)| v1::DeleteOffsetsResult {
            error: result.err().map(|code| {
                let message = match code {
                    ErrorCode::GroupSubscribedToTopic => {
                        format!("members of group {group} read {}", at.topic)
                    }
                    other => format!("the offset was not deleted: {other}"),
                };
                v1::Error::from(&ApiError::new(code, message))
            }),
            partition: Some(at),
        });
        let results = results.collect();
        Ok(Response::new(v1::DeleteOffsetsResponse { results }))
    }

    async fn list_lags(
        &self,
        request: Request<v1::ListLagsRequest>,
    ) -> Result<Response<v1::ListLagsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let most = match usize::try_from(request.into_inner().limit) {
            Ok(limit) if limit > 0 => limit.min(LAGS_MAX),
            _ => LAGS_MAX,
        };
        let behind = lag::behind(self.broker()?, caller, most).await;
        let behind = behind.map_err(|error| to_status(&error))?;
        let lags = behind.into_iter().map(group_lag).collect();
        Ok(Response::new(v1::ListLagsResponse { lags }))
    }
}

fn group_lag(behind: lag::Behind) -> v1::GroupLag {
    v1::GroupLag {
        group: behind.group.to_string(),
        records: behind.records,
        waiting_ms: i64::try_from(behind.age.as_millis()).unwrap_or(i64::MAX),
        oldest: Some(v1::TopicPartition {
            topic: behind.topic.to_string(),
            partition: behind.partition,
            ..v1::TopicPartition::default()
        }),
        oldest_offset: behind.offset.0,
    }
}
