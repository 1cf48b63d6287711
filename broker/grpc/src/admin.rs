//! `AdminService`: changes are forwarded to the active controller; descriptions are answered from
//! this broker's copy of the metadata.

use bytes::Bytes;
use ottla_access::{Operation, Resource};
use ottla_broker_admin::log_dirs::{self, MoveError};
use ottla_broker_admin::oversight::Oversight;
use ottla_broker_admin::storage_health;
use ottla_broker_admin::{Broker, BrokerCell, brokers, settings, topics};
use ottla_broker_base::{Caller, Listener};
use ottla_broker_cluster::decisions::Refused;
use ottla_broker_grpc_data::call::deadline;
use ottla_broker_grpc_data::call::{about, caller};
use ottla_broker_grpc_data::named;
use ottla_broker_service::admin::change as decide_change;
use ottla_broker_service::lookup::{PartitionRef, TopicRef, find};
use ottla_model::admin::AdminReply;
use ottla_model::config::{Scope, Setting};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex};
use ottla_proto::handlers::AdminService;
use ottla_proto::status::to_status;
use ottla_proto::v1::decide_request::Request as Wire;
use ottla_proto::{admin, v1};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use super::{connections, history, quorum, view};

const PAGE_SIZE_MAX: usize = 10_000;
/// The header that marks an error from a controller that recognizes repeated requests.
const RECOGNIZED: &str = "ottla-recognizes-repeats";

/// The service over one broker.
#[derive(Clone)]
pub struct AdminRpc(pub BrokerCell);

impl AdminRpc {
    fn broker(&self) -> Result<&Broker, Status> {
        let broker = self.0.get().map_err(|error| to_status(&error))?;
        Ok(broker)
    }

    /// Has the cluster changed as the request says.
    async fn change<T>(
        &self,
        request: Request<T>,
        kind: impl FnOnce(T) -> Wire,
    ) -> Result<AdminReply, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let deadline = deadline(&request);
        let image = broker.image.current();
        let change = admin::decode_request(Some(kind(request.into_inner())), &|named| {
            let found = find(&image, named::partition_ref(named));
            found.map_err(|error| error.in_field("partitions"))
        });
        let change = change.map_err(|error| to_status(&error))?;
        let changed = decide_change(broker, &caller, deadline, change).await;
        changed.map_err(|refused| refusal(&refused))
    }
}

pub(super) fn refusal(refused: &Refused) -> Status {
    let mut status = to_status(&refused.error);
    if refused.recognizes_repeats {
        let yes = MetadataValue::from_static("1");
        status.metadata_mut().insert(RECOGNIZED, yes);
    }
    status
}

pub(super) fn unexpected() -> Status {
    Status::internal("unexpected response type from the controller")
}

impl AdminService for AdminRpc {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        let name = request.get_ref().name.clone();
        let changed = self.change(request, Wire::CreateTopic).await;
        match changed.map_err(|refused| about(&name, refused))? {
            AdminReply::TopicCreated(created) => {
                Ok(Response::new(admin::topic_created(&created, name)))
            }
            _ => Err(unexpected()),
        }
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let topics = list_topics(self.broker()?, &caller, &request.into_inner());
        Ok(Response::new(topics))
    }

    async fn describe_topic(
        &self,
        request: Request<v1::DescribeTopicRequest>,
    ) -> Result<Response<v1::DescribeTopicResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let name = request.into_inner().name;
        let described = describe_topic(broker, &caller, &name);
        described
            .map(Response::new)
            .map_err(|error| about(&name, to_status(&error)))
    }

    async fn alter_topic(
        &self,
        request: Request<v1::AlterTopicRequest>,
    ) -> Result<Response<v1::AlterTopicResponse>, Status> {
        let name = request.get_ref().name.clone();
        let changed = self.change(request, Wire::AlterTopic).await;
        changed.map_err(|refused| about(&name, refused))?;
        Ok(Response::new(v1::AlterTopicResponse {}))
    }

    async fn alter_cluster(
        &self,
        request: Request<v1::AlterClusterRequest>,
    ) -> Result<Response<v1::AlterClusterResponse>, Status> {
        self.change(request, Wire::AlterCluster).await?;
        Ok(Response::new(v1::AlterClusterResponse {}))
    }

    async fn describe_cluster_configs(
        &self,
        request: Request<v1::DescribeClusterConfigsRequest>,
    ) -> Result<Response<v1::DescribeClusterConfigsResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let configs = settings::of_cluster(broker, &caller).map_err(|error| to_status(&error))?;
        let (image, mut configs) = (
            broker.image.current(),
            described_configs(configs, Scope::Cluster),
        );
        for config in &mut configs {
            config.is_static = config.is_set && !image.configs.contains_key(&config.name);
        }
        Ok(Response::new(v1::DescribeClusterConfigsResponse {
            configs,
        }))
    }

    async fn alter_group_configs(
        &self,
        request: Request<v1::AlterGroupConfigsRequest>,
    ) -> Result<Response<v1::AlterGroupConfigsResponse>, Status> {
        self.change(request, Wire::AlterGroupConfigs).await?;
        Ok(Response::new(v1::AlterGroupConfigsResponse {}))
    }

    async fn alter_broker_configs(
        &self,
        request: Request<v1::AlterBrokerConfigsRequest>,
    ) -> Result<Response<v1::AlterBrokerConfigsResponse>, Status> {
        self.change(request, Wire::AlterBrokerConfigs).await?;
        Ok(Response::new(v1::AlterBrokerConfigsResponse {}))
    }

    async fn describe_broker_configs(
        &self,
        request: Request<v1::DescribeBrokerConfigsRequest>,
    ) -> Result<Response<v1::DescribeBrokerConfigsResponse>, Status> {
        let (caller, id) = (
            caller(&request, Listener::Client),
            request.get_ref().broker_id,
        );
        let configs = settings::of_broker(self.broker()?, &caller, ottla_model::NodeId(id));
        let configs = described_configs(configs.map_err(|error| to_status(&error))?, Scope::Broker);
        Ok(Response::new(v1::DescribeBrokerConfigsResponse { configs }))
    }

    async fn alter_replication_factor(
        &self,
        request: Request<v1::AlterReplicationFactorRequest>,
    ) -> Result<Response<v1::AlterReplicationFactorResponse>, Status> {
        self.change(request, Wire::AlterReplicationFactor).await?;
        Ok(Response::new(v1::AlterReplicationFactorResponse {}))
    }

    async fn describe_group_configs(
        &self,
        request: Request<v1::DescribeGroupConfigsRequest>,
    ) -> Result<Response<v1::DescribeGroupConfigsResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let configs = settings::of_group(self.broker()?, &caller, &request.get_ref().group);
        let configs = configs.map_err(|error| to_status(&error))?;
        let mut configs = described_configs(configs, Scope::Group);
        let author = self
            .broker()?
            .image
            .current()
            .dead_letter_author(&request.get_ref().group);
        configs.extend(author.map(|it| v1::DescribedConfig {
            name: ottla_model::config::DeadLetterAuthor::KEY.to_owned(),
            value: it.value(),
            documentation: "Whose ACLs apply to dead letters and redrives. Read-only.".to_owned(),
            ..v1::DescribedConfig::default()
        }));
        Ok(Response::new(v1::DescribeGroupConfigsResponse { configs }))
    }

    async fn create_partitions(
        &self,
        request: Request<v1::CreatePartitionsRequest>,
    ) -> Result<Response<v1::CreatePartitionsResponse>, Status> {
        let name = request.get_ref().name.clone();
        let changed = self.change(request, Wire::CreatePartitions).await;
        changed.map_err(|refused| about(&name, refused))?;
        Ok(Response::new(v1::CreatePartitionsResponse {}))
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let name = request.get_ref().name.clone();
        let changed = self.change(request, Wire::DeleteTopic).await;
        match changed.map_err(|refused| about(&name, refused))? {
            AdminReply::TopicDeleted(topic) => Ok(Response::new(admin::topic_deleted(topic))),
            _ => Err(unexpected()),
        }
    }

    async fn describe_broker(
        &self,
        request: Request<v1::DescribeBrokerRequest>,
    ) -> Result<Response<v1::DescribeBrokerResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let overseen = broker.oversee(&caller).map_err(|error| to_status(&error))?;
        Ok(Response::new(describe_broker(
            broker,
            caller.listener_name(),
            overseen,
            broker.sees_all_topics(&caller),
        )))
    }

    async fn erase_removed(
        &self,
        request: Request<v1::EraseRemovedRequest>,
    ) -> Result<Response<v1::EraseRemovedResponse>, Status> {
        let (broker, caller) = (self.broker()?, caller(&request, Listener::Client));
        let includes_set_aside = request.get_ref().include_set_aside;
        let kept = log_dirs::erase(broker, &caller, includes_set_aside, deadline(&request)).await;
        let kept = kept.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::EraseRemovedResponse {
            kept_folders: kept.iter().map(|path| path.display().to_string()).collect(),
        }))
    }

    async fn alter_replica_log_dir(
        &self,
        request: Request<v1::AlterReplicaLogDirRequest>,
    ) -> Result<Response<v1::AlterReplicaLogDirResponse>, Status> {
        let (broker, caller) = (self.broker()?, caller(&request, Listener::Client));
        let moved = alter_replica_log_dir(broker, &caller, request.get_ref()).await;
        moved.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::AlterReplicaLogDirResponse {}))
    }

    async fn unregister_broker(
        &self,
        request: Request<v1::UnregisterBrokerRequest>,
    ) -> Result<Response<v1::UnregisterBrokerResponse>, Status> {
        self.change(request, Wire::UnregisterBroker).await?;
        Ok(Response::new(v1::UnregisterBrokerResponse {}))
    }

    async fn drain_broker(
        &self,
        request: Request<v1::DrainBrokerRequest>,
    ) -> Result<Response<v1::DrainBrokerResponse>, Status> {
        self.change(request, Wire::DrainBroker).await?;
        Ok(Response::new(v1::DrainBrokerResponse {}))
    }

    async fn elect_leaders(
        &self,
        request: Request<v1::ElectLeadersRequest>,
    ) -> Result<Response<v1::ElectLeadersResponse>, Status> {
        let image = self.broker()?.image.current();
        let AdminReply::Elected(elected) = self.change(request, Wire::ElectLeaders).await? else {
            return Err(unexpected());
        };
        let mut response = admin::elected(&elected);
        for result in response
            .results
            .iter_mut()
            .flat_map(|it| &mut it.partitions)
        {
            named::add_name(&image, result.partition.get_or_insert_default());
        }
        Ok(Response::new(response))
    }

    async fn alter_quorum(
        &self,
        request: Request<v1::AlterQuorumRequest>,
    ) -> Result<Response<v1::AlterQuorumResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let deadline = deadline(&request);
        let altered = quorum::alter(broker, &caller, deadline, request.into_inner()).await;
        altered
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn describe_quorum(
        &self,
        request: Request<v1::DescribeQuorumRequest>,
    ) -> Result<Response<v1::DescribeQuorumResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let overseen = broker.oversee(&caller).map_err(|error| to_status(&error))?;
        let deadline = deadline(&request);
        let quorum = overseen.inspect_quorum(deadline).await;
        quorum.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn describe_history(
        &self,
        request: Request<v1::DescribeHistoryRequest>,
    ) -> Result<Response<v1::DescribeHistoryResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let overseen = broker.oversee(&caller).map_err(|error| to_status(&error))?;
        let deadline = deadline(&request);
        let told = overseen.history(deadline, request.into_inner()).await;
        told.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn describe_cluster_at(
        &self,
        request: Request<v1::DescribeClusterAtRequest>,
    ) -> Result<Response<v1::DescribeClusterAtResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let overseen = broker.oversee(&caller).map_err(|error| to_status(&error))?;
        let deadline = deadline(&request);
        let described = history::cluster_at(
            broker,
            &overseen,
            caller.listener_name(),
            deadline,
            request.into_inner(),
        )
        .await;
        described
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Result<Response<v1::ListConnectionsResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let overseen = broker.oversee(&caller).map_err(|error| to_status(&error))?;
        let id = broker.config.node_id.0;
        let listed = connections::list(id, overseen.clients(), request.get_ref());
        listed.map(Response::new).map_err(|error| to_status(&error))
    }
}

fn list_topics(
    broker: &Broker,
    caller: &Caller,
    request: &v1::ListTopicsRequest,
) -> v1::ListTopicsResponse {
    let image = broker.image.current();
    let size = match usize::try_from(request.page_size) {
        Ok(size) if size > 0 => size.min(PAGE_SIZE_MAX),
        _ => usize::MAX,
    };
    let mut topics: Vec<_> = topics::seen(broker, caller, &image)
        .filter(|topic| request.include_internal || !topic.name.is_internal())
        .filter(|topic| topic.name.as_str() > request.page_token.as_str())
        .collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let has_more = topics.len() > size;
    topics.truncate(size);
    let next_page_token = match topics.last() {
        Some(last) if has_more => last.name.to_string(),
        _ => String::new(),
    };
    let summaries = topics.into_iter().map(|topic| {
        let resource = Resource::topic(topic.name.as_str());
        let shows_configs = broker.permits(caller, Operation::DescribeConfigs, resource);
        view::topic_summary(topic, shows_configs)
    });
    v1::ListTopicsResponse {
        topics: summaries.collect(),
        next_page_token,
    }
}

/// A default that depends on the topic or the cluster is empty.
fn described_configs(settings: Vec<Setting>, of: Scope) -> Vec<v1::DescribedConfig> {
    let described = settings.into_iter().map(|setting| v1::DescribedConfig {
        name: setting.key.name.to_owned(),
        value: match setting.source {
            Some(_) => setting.value,
            None => setting.key.default.to_owned(),
        },
        is_set: setting.source == Some(of),
        documentation: setting.key.documentation(),
        is_static: false,
    });
    described.collect()
}

fn describe_topic(
    broker: &Broker,
    caller: &Caller,
    name: &str,
) -> Result<v1::DescribeTopicResponse, ApiError> {
    let image = broker.image.current();
    let topic = topics::permitted(
        broker,
        caller,
        Operation::Describe,
        &image,
        TopicRef::Name(name),
    );
    let topic = topic.map_err(|error| error.in_field("name"))?;
    let configs =
        settings::are_shown(broker, caller, name).then(|| settings::of_topic(&image, topic));
    Ok(v1::DescribeTopicResponse {
        topic: Some(view::topic(&image, topic)),
        configs: described_configs(configs.unwrap_or_default(), Scope::Topic),
    })
}

async fn alter_replica_log_dir(
    broker: &Broker,
    caller: &Caller,
    request: &v1::AlterReplicaLogDirRequest,
) -> Result<(), ApiError> {
    let (topic, partition, dir) = (&request.topic, request.partition, &request.log_dir);
    let at = PartitionRef {
        topic: TopicRef::Name(topic),
        partition: PartitionIndex(partition),
    };
    let mut outcomes = log_dirs::alter(broker, caller, &[(at, dir.as_ref())]).await?;
    let id = broker.config.node_id;
    outcomes.remove(0).map_err(|error| match error {
        MoveError::UnknownDir => {
            let message = format!("{dir} is not in log.dirs of broker {id}");
            ApiError::new(ErrorCode::InvalidRequest, message).in_field("log_dir")
        }
        MoveError::NoReplica => {
            let message = format!("broker {id} has no replica of {topic}-{partition}");
            ApiError::new(ErrorCode::InvalidRequest, message).in_field("partition")
        }
        MoveError::Other(error) => error,
    })
}

fn describe_broker(
    broker: &Broker,
    listener: Option<&str>,
    overseen: Oversight<'_>,
    names_topics: bool,
) -> v1::DescribeBrokerResponse {
    let log_dirs = overseen.log_dirs().into_iter().map(|dir| v1::LogDirView {
        path: dir.path.display().to_string(),
        error: dir.error.unwrap_or_default(),
        free_bytes: dir.free_bytes,
        total_bytes: dir.total_bytes,
    });
    let replicas = overseen.replicas().into_iter();
    let replicas = replicas.map(|replica| v1::ReplicaView {
        partition: Some(v1::TopicPartition {
            topic: replica.topic,
            topic_id: Bytes::copy_from_slice(replica.id.topic.as_bytes()),
            partition: replica.id.partition.0,
        }),
        leader: replica.is_leader,
        leader_epoch: replica.leader_epoch.0,
        log_start_offset: replica.log_start.0,
        high_watermark: replica.high_watermark.0,
        log_end_offset: replica.log_end.0,
        size_bytes: replica.size_bytes,
        log_dir: replica.log_dir.display().to_string(),
        future_log_dir: (replica.future)
            .map_or_else(String::new, |it| it.log_dir.display().to_string()),
    });
    let image = broker.image.current();
    let throughput = broker.measures.throughput.now();
    let certificates =
        ottla_proto::convert::certificate_views(&broker.config.certificates.borrow());
    v1::DescribeBrokerResponse {
        certificates,
        tiered_storage_problems: storage_health::problems(broker, names_topics),
        corrupt_ranges: view::ranges(&image, storage_health::corrupt_ranges(broker), names_topics),
        lost_ranges: view::ranges(&image, storage_health::lost_ranges(broker), names_topics),
        broker: brokers::itself(broker, &image)
            .as_ref()
            .map(|it| view::broker_view(&image, it, listener)),
        roles: broker.config.roles.clone(),
        data_dir: broker.config.data_dir.display().to_string(),
        replicas: replicas.collect(),
        pid: u64::from(std::process::id()),
        disk_full: broker.manager.dirs().is_short(),
        log_dirs: log_dirs.collect(),
        throughput: Some(v1::Throughput {
            received_records: throughput.records_in,
            received_bytes: throughput.bytes_in,
            sent_records: throughput.records_out,
            sent_bytes: throughput.bytes_out,
        }),
    }
}
