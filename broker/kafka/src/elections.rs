//! `ElectLeaders` (KIP-460): each partition has its own result.

use std::collections::{BTreeMap, HashMap};

use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_service::lookup::{TopicRef, find};
use ottla_kafka::Text;
use ottla_kafka::messages::topics::{
    ElectLeadersRequest, ElectLeadersResponse, ElectedPartition, ElectedTopicResponse,
};
use ottla_metadata::MetadataImage;
use ottla_model::admin::{AdminReply, AdminRequest, ElectLeaders, Elected, Election};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};

use super::metadata::text;
use super::topics::{changed, deadline};

/// Kafka's numbers for the types of elections.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

type Outcome = Result<(), ApiError>;
/// A partition as the request names it, and its id if it exists.
type Named = (Text, i32, Result<TopicIdPartition, ApiError>);

pub async fn elect_leaders(call: Call, request: ElectLeadersRequest) -> Answer {
    let image = call.broker.image.current();
    let named = request.topic_partitions.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (&topic.topic, *partition))
        });
        let found = partitions.map(|(topic, partition)| {
            let id = find(&image, partition_ref(TopicRef::Name(topic), partition));
            (topic.clone(), partition, id)
        });
        found.collect::<Vec<_>>()
    });
    let known = named.as_ref().map(|named| {
        let known = named.iter().filter_map(|(_, _, id)| id.as_ref().ok());
        known.copied().collect()
    });
    let elected = match request.election_type {
        PREFERRED | UNCLEAN => {
            let elect = AdminRequest::ElectLeaders(ElectLeaders {
                partitions: known,
                unclean: request.election_type == UNCLEAN,
            });
            changed(&call, deadline(request.timeout_ms), elect).await
        }
        other => {
            let message = format!("there is no election of type {other}");
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        }
    };
    let (error_code, results) = match elected {
        Ok(AdminReply::Elected(elected)) => (errors::NONE, results(&image, named, elected)),
        Ok(_) => (errors::NONE, Vec::new()),
        Err(error) => {
            let refused = |(topic, partition, _)| (topic, partition, Err(error.clone()));
            let refused = named.into_iter().flatten().map(refused);
            (number(error.code), refused.collect())
        }
    };
    call.answer(&ElectLeadersResponse {
        error_code,
        results: by_topic(results),
        ..ElectLeadersResponse::default()
    })
}

/// The result for each partition that was named, or for those of all that needed an election.
fn results(
    image: &MetadataImage,
    named: Option<Vec<Named>>,
    elected: Elected,
) -> Vec<(Text, i32, Outcome)> {
    let elections = elected.partitions;
    let Some(named) = named else {
        let elections = elections.into_iter().filter_map(|Election { id, result }| {
            let topic = text(image.topic(id.topic)?.name.as_str());
            Some((topic, id.partition.0, result))
        });
        return elections.collect();
    };
    let mut outcomes: HashMap<_, _> = elections.into_iter().map(|it| (it.id, it.result)).collect();
    let results = named.into_iter().map(|(topic, partition, id)| {
        let result = id.and_then(|id| outcomes.remove(&id).unwrap_or(Ok(())));
        (topic, partition, result)
    });
    results.collect()
}

fn by_topic(results: Vec<(Text, i32, Outcome)>) -> Vec<ElectedTopicResponse> {
    let mut topics: BTreeMap<Text, Vec<ElectedPartition>> = BTreeMap::new();
    for (topic, partition_id, result) in results {
        let error = result.err();
        topics.entry(topic).or_default().push(ElectedPartition {
            partition_id,
            error_code: error.as_ref().map_or(errors::NONE, |it| number(it.code)),
            error_message: error.as_ref().and_then(message),
        });
    }
    let topics = topics.into_iter();
    topics
        .map(|(topic, partitions)| ElectedTopicResponse { topic, partitions })
        .collect()
}
