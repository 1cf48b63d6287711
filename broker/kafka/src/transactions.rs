//! Transactions: `AddPartitionsToTxn`, `AddOffsetsToTxn`, `TxnOffsetCommit`, `EndTxn`,
//! `DescribeTransactions` and `ListTransactions`; and `InitProducerId` with a transactional id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::pattern::whole_match;
use ottla_broker_core::groups::{Commit, MemberRef, Name, NewOffset};
use ottla_broker_core::transactions::{
    Add, Description, End, Filter, Init, Partitions, Producer, State, Version,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::number_in;
use ottla_broker_kafka_data::errors::{self, number};
use ottla_broker_kafka_data::retriable::Expects;
use ottla_broker_service::joining::InTransaction;
use ottla_broker_service::lookup::{TopicRef, topic};
use ottla_broker_service::producers::new_id;
use ottla_broker_service::{groups, transactions};
use ottla_kafka::messages::produce::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_kafka::messages::transactions::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, AddedTopic, DescribeTransactionsRequest,
    DescribeTransactionsResponse, DescribedTransaction, EndTxnRequest, EndTxnResponse,
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction, PartitionResult,
    TopicResult, TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetsResult,
};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicIdPartition};

use super::group_offsets::{resolve, resolved};
use super::groups::{name, names};
use super::metadata::text;

/// For partitions that were not looked at, because others in the request are at fault.
const OPERATION_NOT_ATTEMPTED: i16 = 55;

fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

fn outcome<T>(result: &Result<T, ApiError>, version: i16, fenced: i16, abortable: i16) -> i16 {
    let error = result.as_ref().err();
    error.map_or(errors::NONE, |error| {
        number_in(
            version,
            Expects::Transaction.code(error.code),
            fenced,
            abortable,
        )
    })
}

async fn init(call: Call, request: InitProducerIdRequest, id: Name) -> Answer {
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return call.answer(&InitProducerIdResponse {
            error_code: ottla_broker_kafka_data::errors::number(ErrorCode::InvalidRequest),
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        });
    }
    let known = producer(request.producer_id, request.producer_epoch);
    let init = Init {
        id,
        timeout_ms: request.transaction_timeout_ms,
        expected: (request.producer_id >= 0).then_some(known),
    };
    let producer = transactions::init(&call.broker.transactions, &call.caller, &init).await;
    let error_code = outcome(&producer, call.version, 4, i16::MAX);
    let producer = producer.ok();
    call.answer(&InitProducerIdResponse {
        error_code,
        producer_id: producer.map_or(-1, |it| it.id.0),
        producer_epoch: producer.map_or(-1, |it| it.epoch.0),
        ..InitProducerIdResponse::default()
    })
}

pub async fn add_partitions(call: Call, request: AddPartitionsToTxnRequest) -> Answer {
    let image = call.broker.image.current();
    let mut partitions = Partitions::new();
    let mut refused: BTreeMap<(usize, i32), i16> = BTreeMap::new();
    let may_write =
        transactions::permit_write(&call.broker, &call.caller, &request.transactional_id);
    for (at, wanted) in request.topics.iter().enumerate() {
        let resource = Resource::topic(&wanted.name);
        let permitted = may_write.clone();
        let permitted =
            permitted.and_then(|()| call.broker.permit(&call.caller, Operation::Write, resource));
        let known = permitted.and_then(|()| topic(&image, TopicRef::Name(&wanted.name)));
        for index in &wanted.partitions {
            let partition = PartitionIndex(*index);
            match &known {
                Ok(topic) if topic.name.is_internal() => {
                    refused.insert((at, *index), number(ErrorCode::TopicAuthorizationFailed));
                }
                Ok(topic) if topic.partition(partition).is_some() => {
                    partitions.insert(TopicIdPartition::new(topic.id, partition));
                }
                Ok(_) => {
                    let missing = number(ErrorCode::UnknownTopicOrPartition);
                    refused.insert((at, *index), missing);
                }
                Err(error) => _ = refused.insert((at, *index), number(error.code)),
            }
        }
    }
    let others = match refused.is_empty() {
        false => OPERATION_NOT_ATTEMPTED,
        true => {
            let add = Add {
                id: name(&request.transactional_id),
                producer: producer(request.producer_id, request.producer_epoch),
                partitions,
                verify_only: false,
                version: Version::One,
            };
            let added = transactions::add(&call.broker.transactions, &call.caller, &add).await;
            outcome(&added, call.version, 2, 4)
        }
    };
    let results = request.topics.iter().enumerate().map(|(at, wanted)| {
        let partitions = wanted.partitions.iter().map(|index| PartitionResult {
            partition_index: *index,
            error_code: refused.get(&(at, *index)).copied().unwrap_or(others),
        });
        TopicResult {
            name: wanted.name.clone(),
            partitions: partitions.collect(),
        }
    });
    let results = results.collect();
    call.answer(&AddPartitionsToTxnResponse {
        results,
        ..AddPartitionsToTxnResponse::default()
    })
}

pub async fn add_offsets(call: Call, request: AddOffsetsToTxnRequest) -> Answer {
    let added = async {
        transactions::permit_write(&call.broker, &call.caller, &request.transactional_id)?;
        let partition =
            groups::offsets_partition(&call.broker, &call.caller, &request.group_id).await?;
        let add = Add {
            id: name(&request.transactional_id),
            producer: producer(request.producer_id, request.producer_epoch),
            partitions: [partition].into(),
            verify_only: false,
            version: Version::One,
        };
        transactions::add(&call.broker.transactions, &call.caller, &add).await
    };
    let added = added.await;
    call.answer(&AddOffsetsToTxnResponse {
        error_code: outcome(&added, call.version, 2, 4),
        ..AddOffsetsToTxnResponse::default()
    })
}

pub async fn commit_offsets(call: Call, mut request: TxnOffsetCommitRequest) -> Answer {
    let image = call.broker.image.current();
    for topic in &mut request.topics {
        resolve(&image, topic.topic_id, &mut topic.name);
    }
    let offsets = request.topics.iter().flat_map(|topic| {
        let topic_name = name(&topic.name);
        topic.partitions.iter().map(move |partition| NewOffset {
            topic: topic_name.clone(),
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: names(partition.committed_metadata.as_ref())
                .unwrap_or_else(|| Name::from("")),
        })
    });
    let commit = Commit {
        at: MemberRef {
            group: name(&request.group_id),
            member: name(&request.member_id),
            instance: names(request.group_instance_id.as_ref()),
            generation: request.generation_id,
        },
        offsets: offsets.collect(),
    };
    let count = commit.offsets.len();
    let transaction = InTransaction {
        id: &request.transactional_id,
        version: match call.version {
            ..5 => Version::One,
            _ => Version::Two,
        },
    };
    let producer = producer(request.producer_id, request.producer_epoch);
    let (groups, caller) = (&call.broker.groups, &call.caller);
    let committed = groups::commit_in_transaction(groups, caller, transaction, producer, commit);
    let results = committed
        .await
        .unwrap_or_else(|code| vec![Err(code); count]);
    let mut results = results.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let error = |code| {
            let code = resolved(
                Expects::TxnOffsetCommit.code(code),
                topic.topic_id,
                &topic.name,
            );
            number_in(call.version, code, i16::MAX, 4)
        };
        let partitions = topic.partitions.iter().zip(&mut results);
        let partitions = partitions.map(|(partition, result)| PartitionResult {
            partition_index: partition.partition_index,
            error_code: result.map_or_else(error, |()| errors::NONE),
        });
        TxnOffsetsResult {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    let topics = topics.collect();
    call.answer(&TxnOffsetCommitResponse {
        topics,
        ..TxnOffsetCommitResponse::default()
    })
}

pub async fn end(call: Call, request: EndTxnRequest) -> Answer {
    let end = End {
        id: name(&request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        commits: request.committed,
        version: match call.version {
            ..5 => Version::One,
            _ => Version::Two,
        },
    };
    let ended = transactions::end(&call.broker.transactions, &call.caller, &end).await;
    let error_code = outcome(&ended, call.version, 2, 4);
    let next = ended.ok();
    call.answer(&EndTxnResponse {
        error_code,
        producer_id: next.map_or(-1, |it| it.id.0),
        producer_epoch: next.map_or(-1, |it| it.epoch.0),
        ..EndTxnResponse::default()
    })
}

fn described(call: &Call, transactional_id: &str) -> Result<DescribedTransaction, ApiError> {
    let Description {
        summary,
        timeout_ms,
        started,
        partitions,
        ..
    } = transactions::describe(&call.broker.transactions, &call.caller, transactional_id)?;
    let image = call.broker.image.current();
    let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for id in &partitions {
        if let Some(topic) = image.topic(id.topic) {
            let partitions = by_topic.entry(topic.name.as_str()).or_default();
            partitions.push(id.partition.0);
        }
    }
    let topics = by_topic.into_iter().map(|(name, partitions)| AddedTopic {
        name: text(name),
        partitions,
    });
    Ok(DescribedTransaction {
        transactional_id: text(&summary.id),
        transaction_state: text(summary.state.name()),
        transaction_timeout_ms: timeout_ms,
        transaction_start_time_ms: started.map_or(-1, |at| at.0),
        producer_id: summary.producer.id.0,
        producer_epoch: summary.producer.epoch.0,
        topics: topics.collect(),
        ..DescribedTransaction::default()
    })
}

pub async fn describe(call: Call, request: DescribeTransactionsRequest) -> Answer {
    let states = request.transactional_ids.into_iter().map(|id| {
        described(&call, &id).unwrap_or_else(|error| DescribedTransaction {
            error_code: number(error.code),
            transactional_id: id,
            ..DescribedTransaction::default()
        })
    });
    let transaction_states = states.collect();
    call.answer(&DescribeTransactionsResponse {
        transaction_states,
        ..DescribeTransactionsResponse::default()
    })
}

pub async fn list(call: Call, request: ListTransactionsRequest) -> Answer {
    if transactions::is_loading(&call.broker.transactions) {
        return call.answer(&ListTransactionsResponse {
            error_code: number(ErrorCode::CoordinatorLoadInProgress),
            ..ListTransactionsResponse::default()
        });
    }
    let pattern = request.transactional_id_pattern.filter(|it| !it.is_empty());
    let Ok(pattern) = pattern.as_deref().map(whole_match).transpose() else {
        return call.answer(&ListTransactionsResponse {
            error_code: number(ErrorCode::InvalidRegularExpression),
            ..ListTransactionsResponse::default()
        });
    };
    let wanted = |text: &str| State::ALL.iter().find(|state| state.name() == text);
    let (known, unknown): (Vec<_>, Vec<_>) = request
        .state_filters
        .into_iter()
        .partition(|it| wanted(it).is_some());
    let states: BTreeSet<State> = known.iter().filter_map(|it| wanted(it).copied()).collect();
    let selects_some = !states.is_empty() || unknown.is_empty();
    let filter = Filter {
        producers: request
            .producer_id_filters
            .into_iter()
            .map(ProducerId)
            .collect(),
        states,
        longer_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    let listed = match selects_some {
        true => transactions::list(&call.broker.transactions, &call.caller, &filter),
        false => Vec::new(),
    };
    let matching = listed
        .iter()
        .filter(|it| pattern.as_ref().is_none_or(|p| p.is_match(&it.id)));
    let states = matching.map(|it| ListedTransaction {
        transactional_id: text(&it.id),
        producer_id: it.producer.id.0,
        transaction_state: text(it.state.name()),
    });
    call.answer(&ListTransactionsResponse {
        unknown_state_filters: unknown,
        transaction_states: states.collect(),
        ..ListTransactionsResponse::default()
    })
}

/// How long a client may wait for a producer id.
const PRODUCER_ID_PATIENCE: Duration = Duration::from_secs(10);

pub async fn init_producer_id(call: Call, request: InitProducerIdRequest) -> Answer {
    if let Some(id) = request.transactional_id.clone() {
        return init(call, request, name(&id)).await;
    }
    let id = new_id(&call.broker, &call.caller, PRODUCER_ID_PATIENCE).await;
    call.answer(&match id {
        Ok(id) => InitProducerIdResponse {
            producer_id: id.0,
            ..InitProducerIdResponse::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: Expects::Transaction.number(error.code),
            ..InitProducerIdResponse::default()
        },
    })
}
