//! `ottla explain`: the state of an object, and the decisions that led to it.

use clap::{Args, Subcommand};
use ottla_client::v1::{BrokerView, ClusterView, TopicView};
use ottla_client::{Client, ClientError, HistoryOf, HistoryQuery};
use ottla_model::{ErrorCode, NodeId, PartitionIndex, TimestampMs};
use ottla_views::clock::now_ms;
use ottla_views::history::{self, BrokerState, Event, PartitionState, Past};
use ottla_views::observe;
use ottla_views::timestamp::PointInTime;
use serde::Serialize;

use crate::args::{RequestArgs, at_least_one};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, Table, counted, joined, or_dash};
use crate::session;

/// Commands under `ottla explain`.
#[derive(Debug, Subcommand)]
pub enum ExplainCommand {
    /// Show who led a partition when, and why its leader and in-sync replicas changed
    Partition(PartitionArgs),
    /// Show what happened to a topic and its partitions, even if it was deleted
    Topic(TopicArgs),
    /// Show when a broker started, served and was fenced, and why
    Broker(BrokerArgs),
    /// Show which controller was active when, and how long none was
    Controller(ControllerArgs),
}

#[derive(Debug, Args)]
pub struct PartitionArgs {
    /// The topic and the partition, such as orders-3
    #[arg(value_name = "TOPIC-N", value_parser = partition_name)]
    partition: (String, i32),
    #[command(flatten)]
    span: SpanArgs,
}

#[derive(Debug, Args)]
pub struct TopicArgs {
    /// The topic
    name: String,
    #[command(flatten)]
    span: SpanArgs,
}

#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// The broker's node id
    id: i32,
    #[command(flatten)]
    span: SpanArgs,
}

#[derive(Debug, Args)]
pub struct ControllerArgs {
    #[command(flatten)]
    span: SpanArgs,
}

/// Selects the events that are shown.
#[derive(Debug, Args)]
pub struct SpanArgs {
    /// Show only events since a time, such as -1h or 2026-01-31T12:00:00Z
    #[arg(
        long,
        value_name = "TIME",
        value_parser = PointInTime::parse,
        allow_hyphen_values = true
    )]
    since: Option<PointInTime>,
    /// Show only events before a time
    #[arg(
        long,
        value_name = "TIME",
        value_parser = PointInTime::parse,
        allow_hyphen_values = true
    )]
    until: Option<PointInTime>,
    /// The most events to show; the latest are kept
    #[arg(long, value_name = "N", default_value = "50", value_parser = at_least_one::<u32>)]
    limit: u32,
    #[command(flatten)]
    pub request: RequestArgs,
}

impl SpanArgs {
    /// What to read of an object's history.
    pub fn query(&self, of: HistoryOf) -> CommandResult<HistoryQuery> {
        let now = now_ms();
        let at = |time: Option<PointInTime>| time.map(|time| time.millis(now));
        let (from, to) = (at(self.since), at(self.until));
        if from.zip(to).is_some_and(|(from, to)| from > to) {
            return Err(CommandError::usage("--until is before --since"));
        }
        Ok(HistoryQuery {
            from: from.map(TimestampMs),
            to: to.map(TimestampMs),
            limit: self.limit as usize,
            ..HistoryQuery::latest(of)
        })
    }
}

/// Parses `orders-3`. The topic's name may have further hyphens.
fn partition_name(text: &str) -> Result<(String, i32), String> {
    let split = text.rsplit_once('-').filter(|(topic, _)| !topic.is_empty());
    let parsed = split.and_then(|(topic, index)| {
        let is_number = index.bytes().all(|byte| byte.is_ascii_digit());
        let index = index.parse().ok().filter(|_| is_number)?;
        Some((topic.to_owned(), index))
    });
    parsed.ok_or_else(|| {
        format!("'{text}' is not a partition; write the topic, a hyphen and a number: orders-3")
    })
}

/// What is printed. `now` is absent if the object does not exist any more.
#[derive(Debug, Serialize)]
struct Explained<T> {
    object: String,
    now: Option<T>,
    #[serde(flatten)]
    past: Past,
}

#[derive(Debug, Serialize)]
struct TopicNow {
    partitions: usize,
    leaderless: usize,
    under_replicated: usize,
}

#[derive(Debug, Serialize)]
struct BrokerNow {
    #[serde(flatten)]
    state: BrokerState,
    degraded: bool,
    leaders: usize,
    replicas: usize,
}

#[derive(Debug, Serialize)]
struct ControllerNow {
    /// Absent while no controller is active.
    active_controller_id: Option<i32>,
}

/// Runs a command under `ottla explain`.
pub async fn run(command: ExplainCommand) -> CommandResult {
    match command {
        ExplainCommand::Partition(args) => partition(args).await,
        ExplainCommand::Topic(args) => topic(args).await,
        ExplainCommand::Broker(args) => broker(args).await,
        ExplainCommand::Controller(args) => controller(args).await,
    }
}

/// Prints the current state, then the events, and what is missing to standard error.
fn print<T: Serialize>(
    request: &RequestArgs,
    explained: &Explained<T>,
    now: impl FnOnce(&T) -> String,
    events: fn(&[Event]) -> String,
) -> CommandResult {
    let Explained { object, past, .. } = explained;
    if explained.now.is_none() && past.events.is_empty() {
        let begins = match &past.history_begins {
            Some(begins) => format!(", which begins at {begins}"),
            None => String::new(),
        };
        let reason = format!("{object} does not exist, and is not in the history{begins}");
        return Err(CommandError::new(Exit::NotFound, anyhow::anyhow!(reason)));
    }
    output::print(request.output.output, explained, |explained| {
        let now = match &explained.now {
            Some(state) => now(state),
            None => "does not exist any more".to_owned(),
        };
        match explained.past.events.is_empty() {
            true => format!("{object}: {now}\n\nno events in that time\n"),
            false => format!("{object}: {now}\n\n{}", events(&explained.past.events)),
        }
    })?;
    past.remarks().iter().for_each(output::note);
    Ok(())
}

/// The topic as it is now, if it exists.
async fn topic_now(client: &Client, name: &str) -> Result<Option<TopicView>, ClientError> {
    match client.admin().describe_topic(name).await {
        Ok(described) => Ok(described.topic),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn partition(args: PartitionArgs) -> CommandResult {
    let PartitionArgs {
        partition: (topic, index),
        span,
    } = args;
    let query = span.query(HistoryOf::Partition(topic.clone(), PartitionIndex(index)))?;
    let client = session::open(&span.request).await?;
    let past = read(&client, query).await?;
    let now = topic_now(&client, &topic).await?;
    let partitions = now.into_iter().flat_map(|topic| topic.partitions);
    let now = partitions
        .into_iter()
        .find(|partition| partition.partition == index);
    let explained = Explained {
        object: format!("{topic}-{index}"),
        now: now.map(PartitionState::from),
        past,
    };
    print(&span.request, &explained, partition_text, partition_events)
}

async fn read(client: &Client, query: HistoryQuery) -> CommandResult<Past> {
    match history::read(client, query).await {
        Ok(past) => Ok(past),
        Err(error) => Err(session::refused(client, error).await),
    }
}

fn partition_text(now: &PartitionState) -> String {
    let leader = match now.leader {
        Some(leader) => format!("broker {leader} leads"),
        None => "no broker leads".to_owned(),
    };
    format!(
        "{leader} (leader epoch {}); in sync: {}; replicas: {}",
        now.leader_epoch,
        joined(&now.isr),
        joined(&now.replicas)
    )
}

fn partition_events(events: &[Event]) -> String {
    let mut table = Table::new(["TIME", "LEADER", "ISR", "EVENT"]);
    for event in events {
        let after = event.partition_after.as_ref();
        let leader = after.map(|after| match after.leader {
            Some(leader) => leader.to_string(),
            None => "none".to_owned(),
        });
        table.row([
            event.time.clone(),
            or_dash(leader),
            or_dash(after.map(|after| joined(&after.isr))),
            event.text.clone(),
        ]);
    }
    table.render()
}

/// Events of several objects.
pub fn mixed_events(events: &[Event]) -> String {
    let mut table = Table::new(["TIME", "OBJECT", "EVENT"]);
    for event in events {
        table.row([event.time.clone(), event.object.clone(), event.text.clone()]);
    }
    table.render()
}

fn own_events(events: &[Event]) -> String {
    let mut table = Table::new(["TIME", "EVENT"]);
    for event in events {
        table.row([event.time.clone(), event.text.clone()]);
    }
    table.render()
}

async fn topic(args: TopicArgs) -> CommandResult {
    let TopicArgs { name, span } = args;
    let query = span.query(HistoryOf::Topic(name.clone()))?;
    let client = session::open(&span.request).await?;
    let past = read(&client, query).await?;
    let now = topic_now(&client, &name).await?.map(|topic| {
        let partitions = || topic.partitions.iter();
        TopicNow {
            partitions: topic.partitions.len(),
            leaderless: partitions().filter(|it| it.leader_id.is_none()).count(),
            under_replicated: partitions().filter(|it| it.is_under_replicated()).count(),
        }
    });
    let explained = Explained {
        object: format!("topic {name}"),
        now,
        past,
    };
    let text = |now: &TopicNow| {
        format!(
            "{}, {} without leader, {} under-replicated",
            counted(now.partitions, "partition"),
            now.leaderless,
            now.under_replicated
        )
    };
    print(&span.request, &explained, text, mixed_events)
}

async fn broker(args: BrokerArgs) -> CommandResult {
    let BrokerArgs { id, span } = args;
    let query = span.query(HistoryOf::Broker(NodeId(id)))?;
    let client = session::open(&span.request).await?;
    let past = read(&client, query).await?;
    let cluster = client.admin().describe_cluster().await?;
    let known = cluster.brokers.iter().find(|broker| broker.node_id == id);
    let explained = Explained {
        object: format!("broker {id}"),
        now: known.map(|broker| broker_now(broker.clone(), &cluster)),
        past,
    };
    print(&span.request, &explained, broker_text, own_events)
}

fn broker_now(broker: BrokerView, cluster: &ClusterView) -> BrokerNow {
    let id = broker.node_id;
    let partitions = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
    BrokerNow {
        leaders: partitions().filter(|it| it.leader_id == Some(id)).count(),
        replicas: partitions().filter(|it| it.replicas.contains(&id)).count(),
        degraded: broker.degraded,
        state: broker.into(),
    }
}

fn broker_text(now: &BrokerNow) -> String {
    let state = match (now.state.fenced, now.state.in_controlled_shutdown) {
        (true, _) => "fenced",
        (false, true) => "stopping",
        (false, false) if now.degraded => "degraded",
        (false, false) => "active",
    };
    let led = counted(now.leaders, "partition");
    format!("{state}; leads {led}, has {} replicas", now.replicas)
}

async fn controller(args: ControllerArgs) -> CommandResult {
    let ControllerArgs { span } = args;
    let query = span.query(HistoryOf::Elections)?;
    let client = session::open(&span.request).await?;
    let past = read(&client, query).await?;
    let view = observe::view(&client).await?;
    let explained = Explained {
        object: "active controller".to_owned(),
        now: Some(ControllerNow {
            active_controller_id: view.active_controller_id,
        }),
        past,
    };
    let text = |now: &ControllerNow| match now.active_controller_id {
        Some(id) => id.to_string(),
        None => "none".to_owned(),
    };
    print(&span.request, &explained, text, own_events)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_the_number_after_the_last_hyphen() {
        let parsed = |text: &str| partition_name(text);
        assert_eq!(parsed("orders-3"), Ok(("orders".to_owned(), 3)));
        assert_eq!(parsed("a-b-12"), Ok(("a-b".to_owned(), 12)));
        for wrong in [
            "orders",
            "-3",
            "orders-",
            "orders-x",
            "orders-+3",
            "a-99999999999",
        ] {
            let error = parsed(wrong).unwrap_err();
            assert!(error.contains("orders-3"), "{wrong}: {error}");
        }
    }

    #[test]
    fn a_partition_without_leader_is_shown_as_such() {
        let mut now = PartitionState {
            leader: None,
            leader_epoch: 7,
            replicas: vec![1, 2],
            isr: vec![1],
            elr: Vec::new(),
        };
        let text = partition_text(&now);
        assert_eq!(
            text,
            "no broker leads (leader epoch 7); in sync: 1; replicas: 1,2"
        );
        let events = |state: &PartitionState| {
            partition_events(&[Event {
                partition_after: Some(state.clone()),
                ..Event::default()
            }])
        };
        assert!(events(&now).contains("none"));
        now.leader = Some(2);
        assert!(!events(&now).contains("none"));
    }
}
