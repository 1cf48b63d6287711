//! What the cluster's real clients and groups felt during a drill, as far as the brokers tell.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_client::Client;
use ottla_client::v1::GroupSummary;
use ottla_views::clients::{self, Connected, Connection, Who};
use ottla_views::groups::list;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The client ids of the drill's own connections begin with this.
pub const CLIENT_ID: &str = "ottla-drill";
/// The most clients, and groups, in a report.
const REPORTED_MAX: usize = 100;
const CLIENTS_MAX: usize = 10_000;
const LAG_INTERVAL: Duration = Duration::from_secs(1);

/// The connections of one client id and library, over all rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClientImpact {
    #[serde(flatten)]
    pub who: Who,
    /// Connections that were open before a round, and not after it.
    pub disconnects: u64,
    /// Errors in responses, retriable ones included.
    pub errors: u64,
    pub last_error: Option<String>,
}

/// A group that had members when the drill began.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct GroupImpact {
    pub group: String,
    /// By how much its epoch rose.
    pub rebalances: Option<i32>,
    pub lag_before: Option<i64>,
    pub lag_peak: Option<i64>,
    pub lag_after: Option<i64>,
}

type Clients = BTreeMap<Who, ClientImpact>;

pub struct Impact {
    client: Client,
    connected: Connected,
    clients: Clients,
    groups: Vec<GroupSummary>,
    epochs: Vec<Option<i32>>,
    lags: Arc<Mutex<Vec<GroupImpact>>>,
    _sampler: JoinSet<()>,
}

impl Impact {
    pub async fn begin(client: &Client) -> Impact {
        let mut groups = client.groups().list().await.unwrap_or_default();
        groups.retain(|it| it.state != "Empty");
        groups.truncate(REPORTED_MAX);
        let first = |listed: list::Listed| GroupImpact {
            group: listed.name,
            lag_before: listed.lag,
            lag_peak: listed.lag,
            ..GroupImpact::default()
        };
        let listed = list::details(client, groups.clone(), None).await;
        let lags = Arc::new(Mutex::new(Vec::from_iter(listed.into_iter().map(first))));
        let mut sampler = JoinSet::new();
        let sampled = (client.clone(), groups.clone(), Arc::clone(&lags));
        sampler.spawn(async move {
            loop {
                sleep(LAG_INTERVAL).await;
                sample(&sampled.0, &sampled.1, &sampled.2).await;
            }
        });
        Impact {
            client: client.clone(),
            connected: clients::connected(client).await,
            clients: Clients::new(),
            epochs: epochs(client, &groups).await,
            groups,
            lags,
            _sampler: sampler,
        }
    }

    pub async fn after_round(&mut self) {
        let now = clients::connected(&self.client).await;
        add_difference(&mut self.clients, &self.connected, &now);
        self.connected = now;
    }

    /// The clients that felt the most, and the groups.
    pub async fn end(self) -> (Vec<ClientImpact>, Vec<GroupImpact>) {
        sample(&self.client, &self.groups, &self.lags).await;
        let after = epochs(&self.client, &self.groups).await;
        let mut groups = self.lags.lock().clone();
        for (group, (before, after)) in groups.iter_mut().zip(self.epochs.iter().zip(after)) {
            group.rebalances = before.zip(after).map(|(before, after)| after - before);
        }
        let mut clients: Vec<_> = self.clients.into_values().collect();
        clients.sort_by_key(|it| Reverse((it.errors, it.disconnects)));
        clients.truncate(REPORTED_MAX);
        (clients, groups)
    }
}

async fn sample(client: &Client, groups: &[GroupSummary], lags: &Mutex<Vec<GroupImpact>>) {
    let listed = list::details(client, groups.to_vec(), None).await;
    for (group, listed) in lags.lock().iter_mut().zip(listed) {
        group.lag_peak = group.lag_peak.max(listed.lag);
        group.lag_after = listed.lag;
    }
}

async fn epochs(client: &Client, groups: &[GroupSummary]) -> Vec<Option<i32>> {
    let client = &client.groups();
    let epoch =
        |it: GroupSummary| async move { Some(client.describe(&it.group).await.ok()?.epoch) };
    join_all(groups.iter().cloned().map(epoch)).await
}

fn key(connection: &Connection) -> (i32, &str, &str) {
    (
        connection.broker,
        &connection.address,
        &connection.done.since,
    )
}

fn entry<'a>(clients: &'a mut Clients, who: &Who) -> Option<&'a mut ClientImpact> {
    let has_room = clients.len() < CLIENTS_MAX || clients.contains_key(who);
    let new = || ClientImpact {
        who: who.clone(),
        disconnects: 0,
        errors: 0,
        last_error: None,
    };
    let is_counted = has_room && !who.client_id.starts_with(CLIENT_ID);
    is_counted.then(|| clients.entry(who.clone()).or_insert_with(new))
}

/// Adds what happened between two looks at the connections.
fn add_difference(clients: &mut Clients, before: &Connected, after: &Connected) {
    let known = before.connections.iter().chain(&before.closed);
    let errors_before: BTreeMap<_, _> = known.map(|it| (key(it), it.done.errors)).collect();
    let open: BTreeMap<_, _> = after.connections.iter().map(|it| (key(it), ())).collect();
    for connection in &before.connections {
        if let Some(client) = entry(clients, &connection.who) {
            client.disconnects += u64::from(!open.contains_key(&key(connection)));
        }
    }
    for connection in after.connections.iter().chain(&after.closed) {
        let known = errors_before.get(&key(connection)).copied().unwrap_or(0);
        let errors = connection.done.errors.saturating_sub(known);
        if errors > 0
            && let Some(client) = entry(clients, &connection.who)
        {
            client.errors += errors;
            client.last_error = connection
                .done
                .last_error
                .as_ref()
                .map(|it| it.code.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_views::clients::Done;

    use super::*;

    fn connection(client_id: &str, port: u16, errors: u64) -> Connection {
        let mut done = Done::default();
        done.errors = errors;
        Connection {
            who: Who {
                client_id: client_id.to_owned(),
                protocol: "kafka".to_owned(),
                library: String::new(),
                version: String::new(),
            },
            address: format!("h:{port}"),
            broker: 1,
            closed: None,
            done,
        }
    }

    #[test]
    fn only_what_happened_to_real_clients_during_the_round_counts() {
        let before = Connected {
            connections: vec![
                connection("app", 1, 5),
                connection("app", 2, 1),
                connection("calm", 3, 9),
                connection("ottla-drill-direct", 4, 0),
            ],
            closed: vec![connection("gone", 5, 7)],
            silent: Vec::new(),
        };
        let after = Connected {
            connections: vec![
                connection("app", 1, 6),
                connection("app", 6, 2),
                connection("calm", 3, 9),
            ],
            closed: vec![connection("app", 2, 4), connection("gone", 5, 7)],
            silent: Vec::new(),
        };
        let mut clients = Clients::new();
        add_difference(&mut clients, &before, &after);
        let felt = clients.values();
        let felt: Vec<_> = felt
            .map(|it| (&*it.who.client_id, it.disconnects, it.errors))
            .collect();
        assert_eq!(felt, [("app", 1, 6), ("calm", 0, 0)]);
    }
}
