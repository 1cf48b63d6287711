//! Who is connected: one row for each client id and library, and the connections of a client that
//! was selected.

use maud::{Markup, html};
use ottla_client::Client;
use ottla_model::units::show_bytes_about;
use ottla_views::clients::{Connected, Connection, Done, Group, LastError, Who, grouped};
use ottla_views::everywhere::Silent;
use ottla_views::text::counted;
use serde::Serialize;

use super::layout::{number, or_dash, segment};
use crate::answer::Page;
use crate::console::Console;
use crate::request::Fields;

/// How many clients, and how many connections of one, a page lists.
const ROWS: usize = 200;

/// The clients that match the query.
#[derive(Debug, Serialize)]
pub struct Clients {
    /// How many match, and how many connections they have.
    total: usize,
    total_connections: usize,
    clients: Vec<Group>,
    /// Those of the selected client, or of the only one that matches.
    connections: Vec<Connection>,
    /// Those that were closed lately, after errors.
    closed: Vec<Connection>,
    /// Brokers whose clients are missing.
    missing: Vec<Silent>,
    #[serde(skip)]
    query: Fields,
}

/// Whether a connection is one of those that the query asks for.
fn matches(query: &Fields, connection: &Connection) -> bool {
    let who = &connection.who;
    let is = |name, value: &str| query.get(name).is_none_or(|wanted| wanted == value);
    let has_text = |text: &str| {
        let text = text.to_lowercase();
        let places = [&who.client_id, &who.library, &connection.address];
        places
            .iter()
            .any(|place| place.to_lowercase().contains(&text))
    };
    is("client", &who.client_id)
        && is("protocol", &who.protocol)
        && is("broker", &connection.broker.to_string())
        && (query.get("errors").is_none() || connection.done.errors > 0)
        && query.get("search").is_none_or(has_text)
}

pub async fn list(console: &Console, client: &Client, query: Fields) -> Clients {
    let connected = console.connected(client).await;
    select(&connected, query)
}

fn select(connected: &Connected, query: Fields) -> Clients {
    let all = &connected.connections;
    let closed = connected.closed.iter().filter(|it| matches(&query, it));
    let matching: Vec<_> = all.iter().filter(|it| matches(&query, it)).collect();
    let mut clients = grouped(matching.iter().copied());
    let total = clients.len();
    clients.truncate(ROWS);
    let is_selected = total == 1 || query.get("client").is_some();
    let listed = matching.iter().take(if is_selected { ROWS } else { 0 });
    Clients {
        total,
        total_connections: matching.len(),
        clients,
        connections: listed.map(|connection| (*connection).clone()).collect(),
        closed: closed.take(ROWS).cloned().collect(),
        missing: connected.silent.clone(),
        query,
    }
}

/// Headings of the columns that [`done`] fills.
fn headings() -> Markup {
    html! {
        th { "Since" } th.n { "Requests" } th.n { "Received" } th.n { "Sent" } th.n { "Errors" }
        th { "Last error" }
    }
}

fn done(done: &Done) -> Markup {
    html! {
        td.time { (done.since) }
        td.n { (number(done.requests)) }
        td.n { (show_bytes_about(done.bytes_in)) }
        td.n { (show_bytes_about(done.bytes_out)) }
        td.n.warn[done.errors > 0] { (number(done.errors)) }
        td {
            @if let Some(last) = &done.last_error {
                (last_error(last))
            }
        }
    }
}

fn last_error(last: &LastError) -> Markup {
    html! {
        (last.api)
        @if let Some(topic) = &last.topic {
            // The topic may not exist, so the link is a search.
            " of " a href={ "/topics?internal=true&search=" (segment(topic)) } { (topic) }
        }
        ": " (last.code) ", " span.whole { (last.time) }
    }
}

/// A library, whose name stays in one line.
fn software(who: &Who) -> Markup {
    html! { span.whole { (who.library) } " " (who.version) }
}

impl Clients {
    fn filters(&self) -> Markup {
        let selected = |name, value| self.query.get(name) == Some(value);
        html! {
            form.line role="search" {
                label { "Client, library or address contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                label { "Protocol"
                    select name="protocol" {
                        option value="" { "all" }
                        @for protocol in ["kafka", "grpc"] {
                            option value=(protocol) selected[selected("protocol", protocol)] {
                                (protocol)
                            }
                        }
                    }
                }
                label { "Errors"
                    select name="errors" {
                        option value="" { "with or without" }
                        option value="1" selected[selected("errors", "1")] { "only with" }
                    }
                }
                button { "Show" }
            }
        }
    }

    fn groups(&self) -> Markup {
        html! {
            p.quiet {
                (counted(self.total, "client")) " with "
                (counted(self.total_connections, "connection"))
                @if self.total > self.clients.len() { ", the first " (self.clients.len()) }
            }
            div.scroll { table.dense {
                thead { tr {
                    th { "Client" } th { "Library" } th { "Protocol" } th { "From" }
                    th.n { "Connections" } (headings())
                } }
                tbody { @for client in &self.clients { tr {
                    td.whole {
                        @if client.who.client_id.is_empty() { span.quiet { "unnamed" } }
                        @else {
                            a href=(self.query.with("client", Some(&client.who.client_id))) {
                                (client.who.client_id)
                            }
                        }
                    }
                    td { (software(&client.who)) }
                    td { (client.who.protocol) }
                    td {
                        (client.host)
                        @if client.hosts > 1 { " and " (counted(client.hosts - 1, "other")) }
                    }
                    td.n { (number(client.connections as i128)) }
                    (done(&client.done))
                } } }
            } }
        }
    }

    fn listed(&self) -> Markup {
        html! {
            h2 { "Connections" }
            @if self.total_connections > self.connections.len() {
                p.quiet { "The first " (self.connections.len()) }
            }
            div.scroll { table.dense {
                thead { tr { th { "Address" } th.n { "Broker" } (headings()) } }
                tbody { @for connection in &self.connections { tr {
                    td { (connection.address) }
                    td.n { a href={ "/brokers/" (connection.broker) } { (connection.broker) } }
                    (done(&connection.done))
                } } }
            } }
        }
    }
}

/// Clients that are gone, and what went wrong.
fn closed(connections: &[Connection]) -> Markup {
    html! {
        h2 { "Disconnected within the last hour, after errors" }
        div.scroll { table.dense {
            thead { tr {
                th { "Client" } th { "Library" } th { "Address" } th.n { "Broker" }
                th { "Disconnected" } th.n { "Errors" } th { "Last error" }
            } }
            tbody { @for it in connections { tr {
                td.whole {
                    @if it.who.client_id.is_empty() { span.quiet { "unnamed" } }
                    @else { (it.who.client_id) }
                }
                td { (software(&it.who)) }
                td { (it.address) }
                td.n { a href={ "/brokers/" (it.broker) } { (it.broker) } }
                td.time { (or_dash(it.closed.as_ref())) }
                td.n.warn { (number(it.done.errors)) }
                td { @if let Some(last) = &it.done.last_error { (last_error(last)) } }
            } } }
        } }
    }
}

/// Names the brokers whose part of a page is missing.
pub fn missing(silent: &[Silent], what: &str) -> Markup {
    html! {
        @for silent in silent {
            p.quiet {
                "Without the " (what) " of broker "
                a href={ "/brokers/" (silent.broker) } { (silent.broker) } ": " (silent.reason)
            }
        }
    }
}

impl Page for Clients {
    fn title(&self) -> String {
        "Clients".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Clients" }
            (self.filters())
            div #live data-live {
                @if let Some(client) = self.query.get("client") {
                    p {
                        "Only " b { (client) } ". "
                        a href=(self.query.with("client", None)) { "Show all" }
                    }
                }
                (missing(&self.missing, "clients"))
                (self.groups())
                @if !self.connections.is_empty() { (self.listed()) }
                @if !self.closed.is_empty() { (closed(&self.closed)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_views::clients::Who;

    use super::*;

    fn connection(client_id: &str, protocol: &str, broker: i32, errors: u64) -> Connection {
        let mut done = Done::default();
        done.errors = errors;
        Connection {
            who: Who {
                client_id: client_id.to_owned(),
                protocol: protocol.to_owned(),
                library: "Lib".to_owned(),
                version: "1".to_owned(),
            },
            address: "192.0.2.1:4000".to_owned(),
            broker,
            closed: None,
            done,
        }
    }

    fn connected(connections: Vec<Connection>, closed: Vec<Connection>) -> Connected {
        Connected {
            connections,
            closed,
            silent: Vec::new(),
        }
    }

    #[test]
    fn the_address_selects_clients() {
        let mut all = vec![
            connection("shop", "kafka", 1, 0),
            connection("shop", "kafka", 2, 3),
            connection("bank", "grpc", 1, 0),
        ];
        all.extend((0..1_000).map(|n| connection(&format!("app-{n}"), "kafka", 1, 0)));
        let all = connected(all, Vec::new());
        let select = |query: &[u8]| {
            let page = select(&all, Fields::parse(query));
            (
                page.total,
                page.total_connections,
                page.clients.len(),
                page.connections.len(),
            )
        };
        assert_eq!(select(b""), (1_002, 1_003, ROWS, 0));
        assert_eq!(select(b"client=shop"), (1, 2, 1, 2));
        assert_eq!(select(b"errors=1&search=SHOP&protocol="), (1, 1, 1, 1));
        assert_eq!(select(b"protocol=grpc"), (1, 1, 1, 1));
        assert_eq!(select(b"search=lib&broker=2"), (1, 1, 1, 1));
        assert_eq!(select(b"search=192.0.2.1&protocol=kafka").0, 1_001);
        assert_eq!(select(b"search=nobody"), (0, 0, 0, 0));
    }

    #[test]
    fn the_errors_of_clients_that_are_gone_stay_in_view() {
        let gone = Connection {
            closed: Some("2026-01-31 12:00".to_owned()),
            ..connection("careless", "kafka", 1, 3)
        };
        let all = connected(vec![connection("shop", "kafka", 1, 0)], vec![gone]);
        let shows = |query: &[u8]| {
            let page = select(&all, Fields::parse(query)).html().into_string();
            page.contains("Disconnected within") && page.contains("careless")
        };
        assert!(shows(b"") && shows(b"errors=1&client=careless"));
        assert!(!shows(b"client=shop"));
    }
}
