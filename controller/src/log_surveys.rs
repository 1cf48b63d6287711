//! Asks the replicas of partitions without a leader where their logs end, so that the active
//! controller can elect the best one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_controller_core::Request;
use ottla_controller_core::best_log::{LogEnd, LogSurvey};
use ottla_metadata::{BrokerRegistration, LEVEL_BEST_COPY, MetadataImage};
use ottla_model::limits::{INTERNAL_MESSAGE_BYTES_MAX, METADATA_RECORDS_PER_REQUEST_MAX};
use ottla_model::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use ottla_shell::Dialer;
use tokio::time::{Instant, sleep, timeout};

use crate::active::Decisions;
use crate::connection::channel;
use crate::feed::Feed;

/// How often the replicas are asked again while the metadata stays the same.
const INTERVAL: Duration = Duration::from_millis(250);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// The task.
pub struct LogSurveys {
    decisions: Decisions,
    feed: Arc<Feed>,
    dialer: Dialer,
}

impl LogSurveys {
    pub fn new(decisions: Decisions, feed: &Arc<Feed>, dialer: &Dialer) -> LogSurveys {
        LogSurveys {
            decisions,
            feed: Arc::clone(feed),
            dialer: dialer.clone(),
        }
    }

    /// Runs until the consensus is gone.
    pub async fn run(self) {
        let (mut status, mut changes) = (self.decisions.status(), self.feed.subscribe());
        while status.wait_for(|now| now.is_leader).await.is_ok() {
            let image = Arc::clone(&changes.borrow_and_update().image);
            let (unled, began) = (unled_partitions(&image), Instant::now());
            for some in unled.chunks(METADATA_RECORDS_PER_REQUEST_MAX) {
                let request = Request::CompareLogs(self.survey(&image, some).await);
                if let Err(error) = self.decisions.ask(request, DECISION_TIMEOUT).await {
                    tracing::debug!(%error, "could not compare logs");
                }
            }
            // Many partitions without a leader must not keep the controller busy.
            let pause = (4 * began.elapsed()).max(INTERVAL);
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = sleep(pause), if !unled.is_empty() => {}
            }
        }
    }

    async fn survey(&self, image: &MetadataImage, ids: &[TopicIdPartition]) -> Vec<LogSurvey> {
        let mut surveys = BTreeMap::new();
        let mut questions: BTreeMap<NodeId, Vec<v1::PartitionId>> = BTreeMap::new();
        for (id, partition) in ids
            .iter()
            .filter_map(|id| Some((*id, image.partition(*id)?)))
        {
            let (leader_epoch, logs) = (partition.leader_epoch, Vec::new());
            let survey = LogSurvey {
                id,
                leader_epoch,
                logs,
            };
            surveys.insert(id, survey);
            for replica in &partition.replicas {
                questions
                    .entry(*replica)
                    .or_default()
                    .push(v1::PartitionId {
                        topic_id: id.topic.as_bytes().to_vec().into(),
                        partition: id.partition.0,
                        leader_epoch: leader_epoch.0,
                    });
            }
        }
        let asked = questions.into_iter().filter_map(|(broker, partitions)| {
            let request = v1::ListLogEndsRequest {
                metadata_offset: image.offset.0,
                partitions,
            };
            Some(self.ask(image.broker(broker).filter(|it| !it.fenced)?, request))
        });
        for (id, log) in join_all(asked).await.into_iter().flatten() {
            if let Some(survey) = surveys.get_mut(&id) {
                survey.logs.push(log);
            }
        }
        surveys.into_values().collect()
    }

    async fn ask(
        &self,
        broker: &BrokerRegistration,
        request: v1::ListLogEndsRequest,
    ) -> Vec<(TopicIdPartition, LogEnd)> {
        let endpoint = &broker.internal_endpoint;
        let channel = channel(broker.broker, endpoint, &self.dialer, Arc::default());
        let mut client = ReplicaServiceClient::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let Ok(Ok(response)) = timeout(ANSWER_TIMEOUT, client.list_log_ends(request)).await else {
            return Vec::new();
        };
        let response = response.into_inner();
        let log_of = |wire: v1::ReplicaLogEnd| {
            let id = topic_id_partition(&wire.topic_id, wire.partition, "topic_id").ok()?;
            let ends = wire.epoch_ends.iter();
            let log = LogEnd {
                broker: broker.broker,
                broker_epoch: BrokerEpoch(response.broker_epoch),
                epoch_ends: ends
                    .map(|it| (LeaderEpoch(it.epoch), Offset(it.end_offset)))
                    .collect(),
                end: Offset(wire.log_end),
                has_been_in_sync: wire.has_been_in_sync,
            };
            Some((id, log))
        };
        response.logs.into_iter().filter_map(log_of).collect()
    }
}

/// The partitions without a leader that have several replicas, one of them on a broker that runs.
fn unled_partitions(image: &MetadataImage) -> Vec<TopicIdPartition> {
    if image.level() < LEVEL_BEST_COPY {
        return Vec::new();
    }
    let has_choice = |id: &TopicIdPartition| {
        let replicas = image.partition(*id).map_or(&[][..], |it| &it.replicas);
        replicas.len() > 1 && replicas.iter().any(|it| image.is_eligible(*it))
    };
    image.leaderless_partitions().filter(has_choice).collect()
}
