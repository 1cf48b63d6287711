//! The brokers, and what each of them stores.

use std::collections::BTreeMap;

use maud::{Markup, html};
use ottla_client::v1::{ClusterView, DescribeBrokerResponse, ReplicaView};
use ottla_client::{BrokerTarget, Client, ClientError, ClusterSnapshot, HistoryOf};
use ottla_model::units::show_bytes_about;
use ottla_model::{ErrorCode, NodeId, TopicId};
use ottla_views::history::Event;
use serde::Serialize;

use super::charts::Charts;
use super::history;
use super::layout::{number, segment};
use crate::answer::Page;

/// The most replicas that the page of a broker lists.
const REPLICAS_MAX: usize = 1_000;
/// How many of its events are shown.
const EVENTS: usize = 20;

/// A broker as the others see it.
#[derive(Debug, Serialize)]
pub struct Broker {
    id: i32,
    address: String,
    rack: String,
    version: String,
    up: bool,
    degraded: bool,
    leads: usize,
    replicas: usize,
}

/// The brokers, with the number of their partitions.
pub fn of_cluster(cluster: &ClusterSnapshot, view: &ClusterView) -> Vec<Broker> {
    let mut counts: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
    for partition in cluster.topics().flat_map(|topic| &topic.partitions) {
        if let Some(leader) = partition.leader {
            counts.entry(leader).or_default().0 += 1;
        }
        for replica in &partition.replicas {
            counts.entry(*replica).or_default().1 += 1;
        }
    }
    let brokers = cluster.brokers.values().map(|broker| {
        let (leads, replicas) = counts.get(&broker.node_id).copied().unwrap_or_default();
        Broker {
            id: broker.node_id.0,
            address: broker.endpoint.clone(),
            rack: broker.rack.clone(),
            version: broker.version.clone(),
            up: !broker.fenced,
            degraded: (view.brokers.iter()).any(|it| it.node_id == broker.node_id.0 && it.degraded),
            leads,
            replicas,
        }
    });
    brokers.collect()
}

pub fn table(brokers: &[Broker]) -> Markup {
    html! {
        div.scroll { table {
            thead { tr {
                th { "Broker" } th { "State" } th { "Address" } th { "Rack" } th { "Version" }
                th.n { "Leads" } th.n { "Replicas" }
            } }
            tbody { @for broker in brokers { tr {
                td { a href={ "/brokers/" (broker.id) } { (broker.id) } }
                td {
                    @if !broker.up { span.badge.bad { "fenced" } }
                    @else if broker.degraded { span.badge.bad { "degraded" } }
                    @else { span.badge.good { "up" } }
                }
                td { (broker.address) } td { (broker.rack) } td { (broker.version) }
                td.n { (number(broker.leads as i128)) }
                td.n { (number(broker.replicas as i128)) }
            } } }
        } }
    }
}

/// All brokers.
#[derive(Debug, Serialize)]
pub struct Brokers {
    brokers: Vec<Broker>,
}

pub async fn list(client: &Client) -> Result<Brokers, ClientError> {
    let view = client.admin().describe_cluster().await?;
    Ok(Brokers {
        brokers: of_cluster(&client.cluster(), &view),
    })
}

impl Page for Brokers {
    fn title(&self) -> String {
        "Brokers".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Brokers" }
            div #live data-live { (table(&self.brokers)) }
        }
    }
}

/// A replica on a broker.
#[derive(Debug, Serialize)]
struct Replica {
    topic: String,
    partition: i32,
    leader: bool,
    start_offset: i64,
    end_offset: i64,
    bytes: u64,
}

/// One broker, as it describes itself.
#[derive(Debug, Serialize)]
pub struct Described {
    id: i32,
    version: String,
    roles: Vec<String>,
    data_dir: String,
    disk_full: bool,
    /// Why the broker did not answer.
    failure: Option<String>,
    #[serde(skip)]
    is_denied: bool,
    events: Vec<Event>,
    bytes: u64,
    replica_count: usize,
    /// The largest replicas.
    replicas: Vec<Replica>,
    #[serde(skip)]
    charts: Option<Charts>,
}

pub async fn describe(client: &Client, id: i32) -> Result<Described, ClientError> {
    let (admin, node) = (client.admin(), NodeId(id));
    let (answer, events) = tokio::join!(
        admin.describe_broker(BrokerTarget::Node(node)),
        history::latest(client, HistoryOf::Broker(node), EVENTS)
    );
    let (answer, failure) = match answer {
        Ok(answer) => (answer, None),
        // The cluster knows it, so there is something to tell.
        Err(error) if client.cluster().brokers.contains_key(&node) => {
            (DescribeBrokerResponse::default(), Some(error))
        }
        Err(error) => return Err(error),
    };
    let code = failure.as_ref().and_then(ClientError::code);
    Ok(Described {
        is_denied: code == Some(ErrorCode::ClusterAuthorizationFailed),
        failure: failure.map(|error| error.to_string()),
        events: events.unwrap_or_default(),
        ..described(client, id, answer)
    })
}

fn described(client: &Client, id: i32, answer: DescribeBrokerResponse) -> Described {
    let cluster = client.cluster();
    let mut replicas = answer.replicas;
    let (replica_count, bytes) = (
        replicas.len(),
        replicas.iter().map(|replica| replica.size_bytes).sum(),
    );
    replicas.sort_by_key(|replica| std::cmp::Reverse(replica.size_bytes));
    replicas.truncate(REPLICAS_MAX);
    let named = |replica: ReplicaView| {
        let of = replica.partition?;
        let topic = cluster.topic_by_id(TopicId::from_slice(&of.topic_id)?)?;
        Some(Replica {
            topic: topic.name.to_string(),
            partition: of.partition,
            leader: replica.leader,
            start_offset: replica.log_start_offset,
            end_offset: replica.log_end_offset,
            bytes: replica.size_bytes,
        })
    };
    Described {
        id,
        version: answer
            .broker
            .map(|broker| broker.version)
            .unwrap_or_default(),
        roles: answer.roles,
        data_dir: answer.data_dir,
        disk_full: answer.disk_full,
        failure: None,
        is_denied: false,
        charts: None,
        events: Vec::new(),
        bytes,
        replica_count,
        replicas: replicas.into_iter().filter_map(named).collect(),
    }
}

impl Page for Described {
    fn title(&self) -> String {
        format!("Brokers: {}", self.id)
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Broker " (self.id) }
            div #live data-live {
                @if let Some(failure) = &self.failure {
                    @if self.is_denied {
                        p.verdict.info { "This page needs the ACL Describe on the cluster." }
                    } @else {
                        p.verdict.bad { "The broker does not answer." }
                    }
                    p.quiet { (failure) }
                } @else {
                    (self.stored())
                }
                h2 { "What happened" }
                (history::table(&self.events))
            }
        }
    }
}

impl Described {
    pub fn with(self, charts: Option<Charts>) -> Described {
        Described { charts, ..self }
    }

    fn stored(&self) -> Markup {
        html! {
            p {
                "Version " (self.version) ", " (self.roles.join(" and ")) ", data in "
                code { (self.data_dir) } "."
            }
            @if self.disk_full { p.verdict.bad { "Its disk is full, so it refuses writes." } }
            ul.facts {
                li { b { (number(self.replica_count as i128)) } "replicas" }
                li { b { (show_bytes_about(self.bytes)) } "stored" }
            }
            @if let Some(charts) = &self.charts { (charts.section()) }
            h2 { "Replicas, the largest first" }
            div.scroll { table {
                thead { tr {
                    th { "Topic" } th.n { "Partition" } th { "Role" } th.n { "Start" }
                    th.n { "End" } th.n { "Bytes" }
                } }
                tbody { @for replica in &self.replicas { tr {
                    td { a href={ "/topics/" (segment(&replica.topic)) } { (replica.topic) } }
                    td.n { (replica.partition) }
                    td { @if replica.leader { "leader" } @else { "follower" } }
                    td.n { (number(replica.start_offset)) }
                    td.n { (number(replica.end_offset)) }
                    td.n { (number(i128::from(replica.bytes))) }
                } } }
            } }
        }
    }
}
