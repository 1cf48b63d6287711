//! A producer from `CreateProducer`. It repeats each call at any broker until one answers (I21).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::join;
use ottla_model::ErrorCode as E;
use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::log_service_client::LogServiceClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{Client, Failure, back_off, expect};
use crate::check::Partition;
use crate::durability;
use crate::faults::SKEW_MS_MAX;
use crate::world::dice;
use crate::world::trace::{self, require};

type Positions = Vec<v1::PublishedRecord>;

impl Client {
    pub(super) fn log_service(&self) -> LogServiceClient<Channel> {
        LogServiceClient::new(self.channel())
    }

    /// `NoResponse` for what the retry policy repeats. Any other error must be deserved.
    pub(super) fn judge(&self, status: &Status, deserved: &[E]) -> Failure {
        tracing::trace!("client {} {status:?}", self.number());
        let error = from_status(status).filter(|_| status.code() != Code::Unavailable);
        error
            .and_then(|it| expect("gRPC", it.code.number(), &[deserved]).err())
            .unwrap_or(Failure::NoResponse)
    }

    pub(super) async fn attempt<T>(
        &self,
        deserved: &[E],
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Failure> {
        let result = timeout(self.timeout(), call)
            .await
            .map_err(|_| Failure::NoResponse)?;
        result.map_err(|status| self.judge(&status, deserved))
    }
}

pub struct Publisher {
    pub producer: String,
    pub sequence: u64,
}

impl Publisher {
    pub async fn create(client: &Client, transactional_id: &str) -> Result<Publisher, Failure> {
        let request = v1::CreateProducerRequest {
            transactional_id: transactional_id.to_owned(),
            transaction_timeout_ms: dice::pick(&[2_000, 10_000]),
        };
        let created = client
            .attempt(&[], client.log_service().create_producer(request))
            .await?;
        Ok(Publisher {
            producer: created.into_inner().producer,
            sequence: 0,
        })
    }

    pub fn request(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        records: Vec<v1::PlainRecord>,
    ) -> v1::PublishStreamRequest {
        self.sequence += 1;
        v1::PublishStreamRequest {
            topic: topic.to_owned(),
            partition,
            records,
            producer: self.producer.clone(),
            sequence: self.sequence,
        }
    }
}

async fn unary(
    client: &Client,
    request: &v1::PublishStreamRequest,
    deserved: &[E],
) -> Result<Positions, Failure> {
    let v1::PublishStreamRequest {
        topic,
        partition,
        records,
        producer,
        sequence,
    } = request.clone();
    let request = v1::PublishRequest {
        topic,
        partition,
        records,
        producer,
        sequence,
        ..Default::default()
    };
    Ok(client
        .attempt(deserved, client.log_service().publish(request))
        .await?
        .into_inner()
        .records)
}

/// The same call at two brokers at once.
async fn hedged(
    client: &Client,
    request: &v1::PublishStreamRequest,
    deserved: &[E],
) -> Result<Positions, Failure> {
    let (one, other) = join(
        unary(client, request, deserved),
        unary(client, request, deserved),
    )
    .await;
    require!(
        "I21",
        one.is_err() || other.is_err() || one == other,
        "one call has {one:?} and {other:?}"
    );
    one.or(other)
}

/// Returns fewer answers than requests after a deserved error, or at the end of the run.
pub async fn publish_all(
    client: &Client,
    requests: &[v1::PublishStreamRequest],
    deserved: &[E],
) -> Vec<Positions> {
    let mut answers = Vec::new();
    let deserved = &[deserved, &[E::UnknownProducerId]].concat();
    let earliest_clock = client.run.clock.0.load(Relaxed) - SKEW_MS_MAX;
    while answers.len() < requests.len() && !client.run.is_over() {
        let rest = requests[answers.len()..].to_vec();
        let result = match dice::range(0..4) {
            0 => unary(client, &rest[0], deserved)
                .await
                .map(|it| answers.push(it)),
            1 => hedged(client, &rest[0], deserved)
                .await
                .map(|it| answers.push(it)),
            _ => {
                client
                    .attempt(deserved, async {
                        let mut stream = client
                            .log_service()
                            .publish_stream(futures::stream::iter(rest))
                            .await?
                            .into_inner();
                        while let Some(response) = stream.message().await? {
                            answers.push(response.records);
                        }
                        Ok(())
                    })
                    .await
            }
        };
        match result {
            Ok(()) => {}
            Err(Failure::NoResponse) => back_off().await,
            Err(Failure::Code(code)) => {
                // An interrupted call can be repeated for half of `producer.id.expiration.ms`.
                let age_ms = client.run.latest_clock.get() - earliest_clock;
                let expiration_ms = client.run.plan.settings.producer_expiration_ms;
                require!(
                    "I21",
                    code != E::UnknownProducerId || age_ms > expiration_ms / 2,
                    "a call has expired after at most {age_ms} ms"
                );
                break;
            }
        }
    }
    if let Some(first) = answers.first().filter(|_| dice::percent(30))
        && let Ok(again) = unary(client, &requests[0], &[]).await
    {
        require!(
            "I21",
            again == *first,
            "a call had {first:?}, and its repetition {again:?}"
        );
        trace::count("publisher: repeated");
    }
    answers
}

/// Writes to the topics of all other workloads.
pub async fn run(client: Client) {
    while client.think().await {
        let Ok(mut publisher) = Publisher::create(&client, "").await else {
            continue;
        };
        let mut ends = BTreeMap::new();
        while client.think().await && round(&client, &mut publisher, &mut ends).await {}
    }
}

/// Returns whether all calls were answered.
async fn round(
    client: &Client,
    publisher: &mut Publisher,
    ends: &mut BTreeMap<Partition, i64>,
) -> bool {
    let (run, mut sent, mut requests) = (&client.run, Vec::new(), Vec::new());
    for partition in (0..dice::pick(&[1, 2, 8])).filter_map(|_| client.lasting_partition()) {
        let id = run.records.borrow_mut().add(partition, None);
        requests.push(publisher.request(
            &partition.name(),
            Some(partition.index),
            vec![client.plain_record(id)],
        ));
        sent.push((partition, id));
    }
    // A broker may not know a new topic yet.
    let answers = publish_all(client, &requests, &[E::UnknownTopicOrPartition]).await;
    for ((partition, id), positions) in sent.iter().zip(&answers) {
        let offset = positions[0].offset;
        require!(
            "I21",
            ends.insert(*partition, offset) < Some(offset),
            "{id:?} has overtaken an earlier call in {partition:?}"
        );
        run.records.borrow_mut().place(*id, offset);
        durability::sample(run, *id);
    }
    if !answers.is_empty() && dice::percent(10) {
        // No reader knows this record (I8).
        requests[0].records[0].headers.clear();
        let result = unary(client, &requests[0], &[E::DuplicateSequenceNumber]).await;
        require!(
            "I21",
            result.is_err(),
            "a number was accepted with other content"
        );
        if result != Err(Failure::NoResponse) {
            trace::count("publisher: other content refused");
        }
    }
    answers.len() == requests.len()
}
