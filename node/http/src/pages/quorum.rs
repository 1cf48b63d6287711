//! The controllers: who is active, and how far each of them is.

use maud::{Markup, html};
use ottla_client::v1::QuorumReplica;
use ottla_client::{Client, ClientError, HistoryOf};
use ottla_proto::convert::endpoint_text;
use ottla_views::history::Event;
use serde::Serialize;

use super::history;
use super::layout::{number, or_dash};
use crate::answer::Page;

/// How many elections are shown.
const ELECTIONS: usize = 50;

/// A controller.
#[derive(Debug, Serialize)]
struct Voter {
    id: i32,
    address: String,
    log_end: i64,
    lag: Option<i64>,
    last_contact_ms: Option<i64>,
    votes: bool,
}

/// The quorum.
#[derive(Debug, Serialize)]
pub struct Quorum {
    leader: Option<i32>,
    epoch: i64,
    high_watermark: i64,
    controllers: Vec<Voter>,
    /// How controllers became active, the latest first.
    elections: Vec<Event>,
}

pub async fn load(client: &Client) -> Result<Quorum, ClientError> {
    let admin = client.admin();
    let (quorum, elections) = tokio::join!(
        admin.describe_quorum(),
        history::latest(client, HistoryOf::Elections, ELECTIONS)
    );
    let quorum = quorum?;
    let with = |votes: bool| {
        move |replica: QuorumReplica| Voter {
            id: replica.node_id,
            address: replica
                .endpoint
                .as_ref()
                .map(endpoint_text)
                .unwrap_or_default(),
            log_end: replica.log_end,
            lag: replica.lag,
            last_contact_ms: replica.last_contact_ms,
            votes,
        }
    };
    let voters = quorum.voters.into_iter().map(with(true));
    let observers = quorum.observers.into_iter().map(with(false));
    Ok(Quorum {
        leader: quorum.leader_id,
        epoch: quorum.leader_epoch,
        high_watermark: quorum.high_watermark,
        controllers: voters.chain(observers).collect(),
        elections: elections.unwrap_or_default(),
    })
}

impl Page for Quorum {
    fn title(&self) -> String {
        "Quorum".to_owned()
    }

    fn html(&self) -> Markup {
        let most = self
            .controllers
            .iter()
            .map(|it| it.log_end)
            .max()
            .unwrap_or(0)
            .max(1);
        html! {
            h1 { "Quorum" }
            div #live data-live {
                @match self.leader {
                    Some(leader) => p.verdict {
                        "Controller " (leader) " is active, in epoch " (self.epoch) "."
                    },
                    None => p.verdict.bad {
                        "No controller is active, so topics, leaders and brokers cannot change. "
                        "Secured brokers stop serving after metadata.max.staleness.ms."
                    },
                }
                div.scroll { table {
                    thead { tr {
                        th { "Controller" } th { "Role" } th { "Address" } th { "Metadata log" }
                        th.n { "Behind" } th.n { "Last heard" }
                    } }
                    tbody { @for it in &self.controllers { tr {
                        td { (it.id) }
                        td {
                            @if Some(it.id) == self.leader { b { "active" } }
                            @else if it.votes { "voter" } @else { span.warn { "no vote yet" } }
                        }
                        td { (it.address) }
                        td {
                            meter min="0" max=(most) value=(it.log_end) {}
                            " " (number(it.log_end))
                        }
                        td.n { (or_dash(it.lag)) }
                        td.n { (or_dash(it.last_contact_ms.map(|ms| format!("{ms} ms")))) }
                    } } }
                } }
                h2 { "Elections" }
                (timeline(&self.elections))
            }
        }
    }
}

/// Elections with their causes, and how long no controller was active.
fn timeline(elections: &[Event]) -> Markup {
    let length = |event: &Event| {
        let election = event.election.as_ref()?;
        election.without_ms.or(election.without_ms_max)
    };
    let longest = elections
        .iter()
        .filter_map(length)
        .max()
        .unwrap_or(0)
        .max(1);
    html! {
        div.scroll { table {
            thead { tr { th { "Time" } th { "Without an active controller" } th { "Why" } } }
            tbody { @for event in elections { tr {
                td.time { (event.time) }
                td {
                    @match length(event) {
                        Some(ms) => { meter min="0" max=(longest) value=(ms) {} " " (ms) " ms" }
                        None => { span.quiet { "unknown" } }
                    }
                }
                td { (event.text) }
            } } }
        } }
    }
}
