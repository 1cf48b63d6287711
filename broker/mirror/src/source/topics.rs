//! The source's topics: their partitions, settings, offsets and sizes.

use std::collections::BTreeMap;

use futures::future::join_all;
use ottla_access::Operation;
use ottla_broker_base::Isolation;
use ottla_broker_core::mirror::SourceSetting;
use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_kafka::messages::configs::{
    DescribeConfigsRequest, DescribeConfigsResponse, DescribedResource,
};
use ottla_kafka::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataTopic, NO_OPERATIONS,
};
use ottla_kafka::messages::offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ottla_model::{ErrorCode, Offset, TopicId};

use super::{Source, SourceError, check_code};

/// The timestamps of `ListOffsets` that stand for positions.
pub mod position {
    pub const LATEST: i64 = -1;
    pub const EARLIEST: i64 = -2;
}

const TOPIC_RESOURCE: i8 = 2;
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const CONFIGS_PER_REQUEST: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceTopic {
    pub error_code: i16,
    pub id: Option<TopicId>,
    pub is_internal: bool,
    /// False only if the source says so.
    pub is_readable: bool,
    /// By index.
    pub partitions: Vec<SourcePartition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourcePartition {
    /// Negative if it has none.
    pub leader: i32,
    pub leader_epoch: i32,
}

/// A partition at its leader.
#[derive(Debug, Clone, Copy)]
pub struct At<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub source: SourcePartition,
}

impl SourceTopic {
    fn of(mut topic: MetadataTopic) -> Option<(String, SourceTopic)> {
        topic.partitions.sort_by_key(|it| it.partition_index);
        let partitions = topic.partitions.iter().map(|it| SourcePartition {
            leader: it.leader_id,
            leader_epoch: it.leader_epoch,
        });
        let allowed = topic.topic_authorized_operations;
        let described = SourceTopic {
            error_code: topic.error_code,
            id: (!topic.topic_id.is_none()).then(|| TopicId::from_bytes(topic.topic_id.0)),
            is_internal: topic.is_internal,
            is_readable: allowed == NO_OPERATIONS || allowed >> Operation::Read.number() & 1 == 1,
            partitions: partitions.collect(),
        };
        Some((topic.name?.to_string(), described))
    }

    /// False if the topic with the `pinned` id was deleted. Fails if the source does not say.
    pub fn exists(&self, name: &str, pinned: Option<TopicId>) -> Result<bool, SourceError> {
        if self.error_code == ErrorCode::UnknownTopicOrPartition.number() {
            return Ok(false);
        }
        check_code(&format!("Metadata of topic {name}"), self.error_code)?;
        Ok(pinned.is_none() || self.id == pinned)
    }

    pub fn each<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = At<'a>> {
        let partitions = self.partitions.iter().copied().zip(0..);
        partitions.map(move |(source, partition)| At {
            topic,
            partition,
            source,
        })
    }
}

impl Source {
    /// These topics, or all with what the mirror may do with them.
    pub async fn metadata(
        &self,
        names: Option<Vec<String>>,
    ) -> Result<BTreeMap<String, SourceTopic>, SourceError> {
        self.metadata_from(4, names).await
    }

    /// The same, with at least this version of `Metadata`.
    pub(super) async fn metadata_from(
        &self,
        oldest_version: i16,
        names: Option<Vec<String>>,
    ) -> Result<BTreeMap<String, SourceTopic>, SourceError> {
        let topic = |name: String| MetadataRequestTopic {
            name: Some(name.into()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            include_topic_authorized_operations: names.is_none(),
            topics: names.map(|names| names.into_iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let topics = self.ask_metadata(oldest_version, &request).await?.topics;
        Ok(topics.into_iter().filter_map(SourceTopic::of).collect())
    }

    /// A partition of the topic that has the `pinned` id.
    pub async fn find_partition<'a>(
        &self,
        topic: &'a str,
        partition: i32,
        pinned: Option<TopicId>,
    ) -> Result<At<'a>, SourceError> {
        let found = self.metadata(Some(vec![topic.to_owned()])).await?;
        let found = match found.get(topic) {
            Some(found) if found.exists(topic, pinned)? => found,
            _ => {
                let reason = "it has deleted the topic, or created it again";
                return Err(SourceError::Failed(reason.to_owned()));
            }
        };
        let source = usize::try_from(partition)
            .ok()
            .and_then(|it| found.partitions.get(it));
        let source = *source.ok_or_else(|| {
            SourceError::Failed(format!(
                "its topic has no partition {partition}; add partitions there"
            ))
        })?;
        Ok(At {
            topic,
            partition,
            source,
        })
    }

    /// Without Describe on the cluster, the source lists only groups that the user may describe.
    pub async fn may_hide_groups(&self) -> bool {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
        };
        let response = self
            .call_any::<_, DescribeLogDirsResponse>(3..=4, &request)
            .await;
        response.is_ok_and(|it| it.error_code == ErrorCode::ClusterAuthorizationFailed.number())
    }

    /// The effective settings of each topic.
    pub async fn settings(
        &self,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<SourceSetting>, SourceError>>, SourceError> {
        let mut all = BTreeMap::new();
        for some in topics.chunks(CONFIGS_PER_REQUEST) {
            let resources = some.iter().map(|name| DescribedResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: Text::from(*name),
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                ..DescribeConfigsRequest::default()
            };
            let response: DescribeConfigsResponse = self.call_any(1..=4, &request).await?;
            for result in response.results {
                let settings = result.configs.iter().filter_map(|it| {
                    Some(SourceSetting {
                        name: it.name.to_string(),
                        value: it.value.as_ref()?.to_string(),
                        is_own: it.config_source == DYNAMIC_TOPIC_CONFIG,
                    })
                });
                let checked = check_code("DescribeConfigs", result.error_code);
                let settings = checked.map(|()| settings.collect());
                all.insert(result.resource_name.to_string(), settings);
            }
        }
        Ok(all)
    }

    /// The offset of each partition at a time or a [`position`], in their order. `None` if no
    /// record is that new.
    pub async fn offsets(
        &self,
        partitions: &[At<'_>],
        timestamp: i64,
        isolation: Isolation,
    ) -> Vec<Result<Option<Offset>, SourceError>> {
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<_>>> = BTreeMap::new();
        for at in partitions {
            let topics = by_leader.entry(at.source.leader).or_default();
            topics
                .entry(at.topic)
                .or_default()
                .push(ListOffsetsPartition {
                    partition_index: at.partition,
                    current_leader_epoch: at.source.leader_epoch,
                    timestamp,
                });
        }
        let calls = by_leader.into_iter().map(async |(leader, topics)| {
            let topics = topics.into_iter().map(|(name, partitions)| {
                let name = Text::from(name);
                ListOffsetsTopic { name, partitions }
            });
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: i8::from(isolation == Isolation::Committed),
                topics: topics.collect(),
                ..ListOffsetsRequest::default()
            };
            let response = self.call::<_, ListOffsetsResponse>(leader, 2..=7, &request);
            (leader, response.await.map(|(it, _)| by_partition(it)))
        });
        let responses: BTreeMap<_, _> = join_all(Vec::from_iter(calls)).await.into_iter().collect();
        let of = |at: &At<'_>| {
            if at.source.leader < 0 {
                return Err(SourceError::Failed(
                    "the partition has no leader".to_owned(),
                ));
            }
            let results = responses[&at.source.leader]
                .as_ref()
                .map_err(Clone::clone)?;
            let result = results.get(&(Text::from(at.topic), at.partition));
            let (code, offset) = result.copied().unwrap_or((-1, -1));
            check_code("ListOffsets", code)?;
            Ok((offset >= 0).then_some(Offset(offset)))
        };
        partitions.iter().map(of).collect()
    }

    /// The bytes of each topic: of each partition, its largest replica.
    pub async fn sizes(&self) -> Result<BTreeMap<String, i64>, SourceError> {
        let mut largest: BTreeMap<(Text, i32), i64> = BTreeMap::new();
        for broker in self.brokers() {
            let request = DescribeLogDirsRequest { topics: None };
            let (response, _): (DescribeLogDirsResponse, _) =
                self.call(broker, 1..=4, &request).await?;
            check_code("DescribeLogDirs", response.error_code)?;
            for topic in response.results.into_iter().flat_map(|it| it.topics) {
                for it in topic.partitions {
                    let size = largest.entry((topic.name.clone(), it.partition_index));
                    let size = size.or_default();
                    *size = it.partition_size.max(*size);
                }
            }
        }
        let mut sizes: BTreeMap<String, i64> = BTreeMap::new();
        for ((topic, _), size) in largest {
            let sum = sizes.entry(topic.to_string()).or_default();
            *sum = sum.saturating_add(size);
        }
        Ok(sizes)
    }
}

/// The error code and the offset of each partition.
fn by_partition(response: ListOffsetsResponse) -> BTreeMap<(Text, i32), (i16, i64)> {
    let results = response.topics.into_iter().flat_map(|topic| {
        let partitions = topic.partitions.into_iter();
        partitions.map(move |it| {
            (
                (topic.name.clone(), it.partition_index),
                (it.error_code, it.offset),
            )
        })
    });
    results.collect()
}
