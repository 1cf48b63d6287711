//! Who is connected to the cluster, and what they do. Connections of the same client id and library
//! belong together, so that thousands of them stay readable.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, v1};
use ottla_proto::convert::endpoint_text;
use serde::Serialize;

use crate::everywhere::{self, Silent};
use crate::observe::BROKER_PATIENCE;
use crate::timestamp;

/// The last error that a client got.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastError {
    pub time: String,
    /// The kind of request that failed.
    pub api: String,
    pub code: String,
    /// The topic that the request was about, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip)]
    at_ms: i64,
}

/// What clients did since they connected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Done {
    /// When the first of these connections was opened.
    pub since: String,
    pub requests: u64,
    /// What the brokers have received from them.
    pub bytes_in: u64,
    /// What the brokers have sent to them.
    pub bytes_out: u64,
    pub errors: u64,
    pub last_error: Option<LastError>,
    #[serde(skip)]
    since_ms: i64,
}

/// Who a client says it is.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Who {
    pub client_id: String,
    /// `kafka` or `grpc`.
    pub protocol: String,
    pub library: String,
    pub version: String,
}

/// One connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Connection {
    #[serde(flatten)]
    pub who: Who,
    /// The client's address, as `host:port`.
    pub address: String,
    pub broker: i32,
    /// When it was closed; absent while it is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<String>,
    #[serde(flatten)]
    pub done: Done,
}

/// All connections of one client id and library.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Group {
    #[serde(flatten)]
    pub who: Who,
    pub connections: usize,
    /// From how many hosts they come.
    pub hosts: usize,
    /// One of the hosts.
    pub host: String,
    #[serde(flatten)]
    pub done: Done,
}

/// The connections of all brokers that told theirs.
#[derive(Debug, Serialize)]
pub struct Connected {
    /// By client, address and broker.
    pub connections: Vec<Connection>,
    /// Those that were closed within the last hour, after errors; the last one first.
    pub closed: Vec<Connection>,
    pub silent: Vec<Silent>,
}

/// Asks every broker.
pub async fn connected(client: &Client) -> Connected {
    let admin = &client.admin();
    let ask = |broker| async move { admin.connections_with_closed(broker).await };
    let (answers, silent) = everywhere::ask(client, BROKER_PATIENCE, ask).await;
    let connections = answers.into_iter().flat_map(|(broker, connections)| {
        let connections = connections.into_iter();
        connections.map(move |connection| Connection::new(broker, connection))
    });
    let (mut connections, mut closed): (Vec<_>, Vec<_>) =
        connections.partition(|it| it.closed.is_none());
    closed.sort_by(|a, b| b.closed.cmp(&a.closed));
    connections.sort_by(|a, b| (&a.who, &a.address, a.broker).cmp(&(&b.who, &b.address, b.broker)));
    Connected {
        connections,
        closed,
        silent,
    }
}

impl Connection {
    fn new(broker: i32, wire: v1::ClientConnection) -> Connection {
        Connection {
            who: Who {
                client_id: wire.client_id,
                protocol: wire.protocol,
                library: wire.library,
                version: wire.library_version,
            },
            address: wire.address.as_ref().map(endpoint_text).unwrap_or_default(),
            broker,
            closed: (wire.closed_at_ms > 0).then(|| timestamp::show(wire.closed_at_ms)),
            done: Done {
                since: timestamp::show(wire.connected_at_ms),
                requests: wire.requests,
                bytes_in: wire.received_bytes,
                bytes_out: wire.sent_bytes,
                errors: wire.errors,
                last_error: wire.last_error.map(|last| LastError {
                    time: timestamp::show(last.timestamp_ms),
                    api: last.api,
                    code: last.reason,
                    topic: Some(last.topic).filter(|topic| !topic.is_empty()),
                    at_ms: last.timestamp_ms,
                }),
                since_ms: wire.connected_at_ms,
            },
        }
    }

    /// The client's address without the port.
    pub fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or("", |(host, _)| host)
    }
}

impl LastError {
    /// What failed, and where, in a few words.
    pub fn text(&self) -> String {
        let LastError { api, code, .. } = self;
        match &self.topic {
            Some(topic) => format!("{api} of {topic}: {code}"),
            None => format!("{api}: {code}"),
        }
    }
}

impl Done {
    fn add(&mut self, other: &Done) {
        if other.since_ms < self.since_ms {
            (self.since_ms, self.since) = (other.since_ms, other.since.clone());
        }
        self.requests += other.requests;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.errors += other.errors;
        let time = |done: &Done| done.last_error.as_ref().map(|last| last.at_ms);
        if time(other) > time(self) {
            self.last_error = other.last_error.clone();
        }
    }
}

/// The connections of each client, by client id.
pub fn grouped<'c>(connections: impl IntoIterator<Item = &'c Connection>) -> Vec<Group> {
    let mut clients: BTreeMap<&Who, Vec<&Connection>> = BTreeMap::new();
    for connection in connections {
        clients.entry(&connection.who).or_default().push(connection);
    }
    let grouped = clients.into_iter().filter_map(|(who, connections)| {
        let (first, others) = connections.split_first()?;
        let mut done = first.done.clone();
        others.iter().for_each(|other| done.add(&other.done));
        let hosts: BTreeSet<_> = connections.iter().map(|it| it.host()).collect();
        Some(Group {
            who: who.clone(),
            connections: connections.len(),
            hosts: hosts.len(),
            host: first.host().to_owned(),
            done,
        })
    });
    grouped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(client_id: &str, host: &str, at_ms: i64, errors: u64) -> Connection {
        let failed = |errors: u64| v1::ConnectionError {
            api: "Produce".to_owned(),
            reason: format!("E{errors}"),
            topic: "t".to_owned(),
            timestamp_ms: at_ms + 500,
        };
        let wire = v1::ClientConnection {
            client_id: client_id.to_owned(),
            address: Some(v1::Endpoint {
                host: host.to_owned(),
                port: 40_000,
            }),
            protocol: "kafka".to_owned(),
            library: "java".to_owned(),
            connected_at_ms: at_ms,
            requests: 2,
            errors,
            last_error: (errors > 0).then(|| failed(errors)),
            ..v1::ClientConnection::default()
        };
        Connection::new(1, wire)
    }

    #[test]
    fn connections_of_one_client_are_summed_with_their_last_error() {
        let all = [
            connection("shop", "192.0.2.1", 9_000, 2),
            connection("bank", "192.0.2.1", 5_000, 0),
            connection("shop", "192.0.2.2", 3_000, 7),
            connection("shop", "192.0.2.2", 4_000, 0),
        ];
        let groups = grouped(&all);
        assert_eq!(groups.len(), 2);
        let shop = &groups[1];
        assert_eq!((shop.connections, shop.hosts), (3, 2));
        assert_eq!((shop.done.requests, shop.done.errors), (6, 9));
        assert_eq!(shop.done.since, timestamp::show(3_000));
        let last = shop.done.last_error.as_ref().unwrap();
        assert_eq!(last.text(), "Produce of t: E2");
        assert_eq!(groups[0].done.last_error, None);
    }

    #[test]
    fn the_host_of_an_address_is_told_without_its_port() {
        let connection = connection("c", "2001:db8::1", 0, 0);
        assert_eq!(connection.host(), "[2001:db8::1]");
    }
}
