//! `kafka-transactions`: lists and describes transactions and producers, and ends transactions.

use std::fmt::Display;

use anyhow::anyhow;
use ottla_client::Client;
use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{
    ActiveProducer, DescribeProducersRequest, DescribeProducersResponse, ProducersTopic,
};
use ottla_kafka::messages::transactions::{
    AddedTopic, DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction, TxnMarker,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use ottla_model::{NodeId, PartitionIndex};
use ottla_views::clock::now_ms;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE, Target};
use super::flags::{Flag, Given, Syntax};
use super::wire::{Node, check};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-transactions",
    about: "list, describe, describe-producers, find-hanging, abort or forceTerminateTransaction",
    commands: &[
        "list",
        "describe",
        "describe-producers",
        "find-hanging",
        "abort",
        "forceTerminateTransaction",
    ],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        Flag::value("transactional-id", "ID", "The transactional id")
            .formerly(&["transactionalId"]),
        Flag::value(
            "duration-filter",
            "MS",
            "List only transactions that began before so long",
        ),
        Flag::value("transactional-id-pattern", "REGEX", "List only such ids"),
        Flag::value("topic", "NAME", "The topic"),
        Flag::value("partition", "N", "The partition"),
        Flag::value("broker-id", "ID", "The broker to ask"),
        Flag::value(
            "max-transaction-timeout",
            "MINUTES",
            "How long a hanging transaction is idle; 15",
        ),
        Flag::value(
            "start-offset",
            "OFFSET",
            "The first offset of the transaction to abort",
        ),
    ],
    abbreviates: true,
};

/// Kafka's table: each cell is padded, and followed by a tab.
struct Table(Vec<Vec<String>>);

impl Table {
    fn new(headings: &str) -> Table {
        Table(vec![headings.split(' ').map(str::to_owned).collect()])
    }

    fn row(&mut self, cells: &[&dyn Display]) {
        self.0.push(cells.iter().map(ToString::to_string).collect());
    }

    fn print(&self) -> CommandResult {
        let width = |column: usize| {
            self.0
                .iter()
                .map(|row| row[column].chars().count())
                .max()
                .unwrap_or(0)
        };
        let widths = Vec::from_iter((0..self.0[0].len()).map(width));
        for row in &self.0 {
            let cells = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| format!("{cell:<width$}\t"));
            print_text(&(cells.collect::<String>() + "\n"))?;
        }
        Ok(())
    }
}

fn or_none(number: i64) -> String {
    if number < 0 {
        "None".to_owned()
    } else {
        number.to_string()
    }
}

struct Tool {
    given: Given,
    target: Target,
    client: Client,
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    given.command()?;
    let target = connection::of_admin(&given)?;
    let tool = Tool {
        client: target.connect().await?,
        given,
        target,
    };
    match tool.given.command()? {
        "list" => tool.list().await,
        "describe" => tool.describe().await,
        "describe-producers" => tool.describe_producers().await,
        "find-hanging" => tool.find_hanging().await,
        "abort" => tool.abort().await,
        _ => Ok(tool
            .client
            .transactions()
            .abort(tool.given.required("transactional-id")?, None)
            .await?),
    }
}

async fn producers(
    node: &mut Node,
    topic: &str,
    partition: i32,
) -> CommandResult<Vec<ActiveProducer>> {
    let topics = vec![ProducersTopic {
        name: topic.into(),
        partition_indexes: vec![partition],
    }];
    let response: DescribeProducersResponse =
        node.call(0, &DescribeProducersRequest { topics }).await?;
    let found = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next()
        .unwrap_or_default();
    check(found.error_code, found.error_message.as_ref())?;
    Ok(found.active_producers)
}

impl Tool {
    async fn broker(&self, id: NodeId) -> CommandResult<Node> {
        let cluster = self.client.cluster();
        let broker = cluster
            .brokers
            .get(&id)
            .ok_or_else(|| anyhow!("there is no broker {id}"))?;
        Ok(Node::at(&self.target, &broker.endpoint).await?)
    }

    fn active_brokers(&self) -> Vec<NodeId> {
        self.client
            .cluster()
            .brokers
            .values()
            .filter(|it| !it.fenced)
            .map(|it| it.node_id)
            .collect()
    }

    /// The named partition, and its leader or the named broker.
    async fn partition(&self) -> CommandResult<(Node, &str, i32)> {
        let (topic, partition) = (
            self.given.required("topic")?,
            self.given.required_number("partition")?,
        );
        let leader = || {
            self.client
                .cluster()
                .topic(topic)?
                .partition(PartitionIndex(partition))?
                .leader
        };
        let id = self.given.number("broker-id")?.map(NodeId).or_else(leader);
        let id =
            id.ok_or_else(|| anyhow!("{topic}-{partition} does not exist, or has no leader"))?;
        Ok((self.broker(id).await?, topic, partition))
    }

    /// The transactions of all coordinators.
    async fn listed(
        &self,
        request: &ListTransactionsRequest,
    ) -> CommandResult<Vec<(NodeId, ListedTransaction)>> {
        let mut all = Vec::new();
        for id in self.active_brokers() {
            let response: ListTransactionsResponse =
                self.broker(id).await?.call(2, request).await?;
            check(response.error_code, None)?;
            all.extend(response.transaction_states.into_iter().map(|it| (id, it)));
        }
        Ok(all)
    }

    async fn described(
        &self,
        coordinator: NodeId,
        id: Text,
    ) -> CommandResult<DescribedTransaction> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id],
        };
        let mut response: DescribeTransactionsResponse =
            self.broker(coordinator).await?.call(0, &request).await?;
        let described = response.transaction_states.pop().unwrap_or_default();
        check(described.error_code, None)?;
        Ok(described)
    }

    async fn list(&self) -> CommandResult {
        let request = ListTransactionsRequest {
            duration_filter: self.given.number("duration-filter")?.unwrap_or(-1),
            transactional_id_pattern: self.given.text("transactional-id-pattern").map(Text::from),
            ..Default::default()
        };
        let mut table = Table::new("TransactionalId Coordinator ProducerId TransactionState");
        for (id, it) in self.listed(&request).await? {
            table.row(&[
                &it.transactional_id,
                &id,
                &it.producer_id,
                &it.transaction_state,
            ]);
        }
        table.print()
    }

    async fn describe(&self) -> CommandResult {
        let id = self.given.required("transactional-id")?;
        let listed = self.listed(&ListTransactionsRequest::default()).await?;
        let (coordinator, _) = listed
            .iter()
            .find(|it| it.1.transactional_id == id)
            .ok_or_else(|| anyhow!("there is no transactional id {id}"))?;
        let it = self.described(*coordinator, id.into()).await?;
        let start = it.transaction_start_time_ms;
        let duration = if start < 0 {
            -1
        } else {
            (now_ms() - start).max(0)
        };
        let partitions = it.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| format!("{}-{it}", topic.name))
        });
        let mut table = Table::new(
            "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState \
             TransactionTimeoutMs CurrentTransactionStartTimeMs TransactionDurationMs \
             TopicPartitions",
        );
        table.row(&[
            coordinator,
            &id,
            &it.producer_id,
            &it.producer_epoch,
            &it.transaction_state,
            &it.transaction_timeout_ms,
            &or_none(start),
            &or_none(duration),
            &Vec::from_iter(partitions).join(","),
        ]);
        table.print()
    }

    async fn describe_producers(&self) -> CommandResult {
        let (mut node, topic, partition) = self.partition().await?;
        let mut table = Table::new(
            "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp \
             CurrentTransactionStartOffset",
        );
        for it in producers(&mut node, topic, partition).await? {
            table.row(&[
                &it.producer_id,
                &it.producer_epoch,
                &it.coordinator_epoch,
                &it.last_sequence,
                &it.last_timestamp,
                &or_none(it.current_txn_start_offset),
            ]);
        }
        table.print()
    }

    /// Whether a coordinator knows of a producer's transaction in a partition.
    async fn is_coordinated(
        &self,
        producer: i64,
        topic: &str,
        partition: i32,
    ) -> CommandResult<bool> {
        let request = ListTransactionsRequest {
            producer_id_filters: vec![producer],
            ..Default::default()
        };
        let Some((coordinator, listed)) = self.listed(&request).await?.pop() else {
            return Ok(false);
        };
        let topics = self
            .described(coordinator, listed.transactional_id)
            .await?
            .topics;
        Ok(topics
            .iter()
            .any(|it| it.name == topic && it.partitions.contains(&partition)))
    }

    async fn find_hanging(&self) -> CommandResult {
        let (topic, broker) = (
            self.given.text("topic"),
            self.given.number("broker-id")?.map(NodeId),
        );
        if topic.is_none() && broker.is_none() {
            return Err(CommandError::usage(
                "The `find-hanging` command requires either --topic or --broker-id",
            ));
        }
        let index = self.given.number("partition")?.map(PartitionIndex);
        let minutes_min = self.given.number("max-transaction-timeout")?.unwrap_or(15);
        let mut table = Table::new(
            "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp \
             Duration(min)",
        );
        let cluster = self.client.cluster();
        let topics = cluster
            .topics()
            .filter(|it| topic.is_none_or(|name| *it.name == *name));
        let mut partitions = Vec::from_iter(
            topics.flat_map(|topic| topic.partitions.iter().map(|it| (&*topic.name, it))),
        );
        partitions.retain(|(_, it)| {
            index.is_none_or(|index| index == it.partition)
                && broker.is_none_or(|id| it.replicas.contains(&id))
        });
        for leader in self.active_brokers() {
            let mut node = self.broker(leader).await?;
            for (topic, partition) in partitions.iter().filter(|it| it.1.leader == Some(leader)) {
                let index = partition.partition.0;
                for it in producers(&mut node, topic, index).await? {
                    let (start, minutes) = (
                        it.current_txn_start_offset,
                        now_ms().saturating_sub(it.last_timestamp) / 60_000,
                    );
                    if start >= 0
                        && minutes >= minutes_min
                        && !self.is_coordinated(it.producer_id, topic, index).await?
                    {
                        table.row(&[
                            topic,
                            &index,
                            &it.producer_id,
                            &it.producer_epoch,
                            &it.coordinator_epoch,
                            &start,
                            &it.last_timestamp,
                            &minutes,
                        ]);
                    }
                }
            }
        }
        table.print()
    }

    async fn abort(&self) -> CommandResult {
        let start: i64 = self.given.required_number("start-offset")?;
        let (mut node, topic, partition) = self.partition().await?;
        let mut open = producers(&mut node, topic, partition).await?.into_iter();
        let open = open
            .find(|it| start >= 0 && it.current_txn_start_offset == start)
            .ok_or_else(|| {
                anyhow!(
                    "Could not find any open transactions starting at offset {start} on partition \
                     {topic}-{partition}"
                )
            })?;
        let marker = TxnMarker {
            producer_id: open.producer_id,
            producer_epoch: i16::try_from(open.producer_epoch).unwrap_or(-1),
            topics: vec![AddedTopic {
                name: topic.into(),
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let response: WriteTxnMarkersResponse = node
            .call(
                1,
                &WriteTxnMarkersRequest {
                    markers: vec![marker],
                },
            )
            .await?;
        let mut results = response
            .markers
            .iter()
            .flat_map(|it| &it.topics)
            .flat_map(|it| &it.partitions);
        Ok(results.try_for_each(|it| check(it.error_code, None))?)
    }
}
