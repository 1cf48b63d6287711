//! Transactions: which are open and for how long, and how one is aborted.

use std::cmp::Reverse;

use maud::{Markup, html};
use ottla_client::Client;
use ottla_views::text::{age, counted};
use ottla_views::transactions::{self, Transaction};
use serde::Serialize;

use super::layout::{number, or_dash, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How many transactional ids a page lists.
const PAGE: usize = 200;
/// The most partitions that the page of a transaction lists.
const PARTITIONS_MAX: usize = 1_000;
/// A transaction that is open for longer is highlighted. It is Kafka's default timeout.
const LONG_MS: i64 = 60_000;

/// Transactional ids: those with an open transaction first, the oldest at the top.
#[derive(Debug, Serialize)]
pub struct Transactions {
    transactions: Vec<Transaction>,
    total: usize,
    open: usize,
    #[serde(skip)]
    query: Fields,
}

pub async fn list(client: &Client, query: Fields) -> Result<Transactions, Failure> {
    let search = query.get("search").unwrap_or_default().to_lowercase();
    let mut transactions = transactions::list(client).await?;
    transactions.retain(|it| it.transactional_id.to_lowercase().contains(&search));
    transactions.sort_by_key(|it| Reverse(it.open_ms));
    let total = transactions.len();
    let open = transactions.partition_point(|it| it.open_ms.is_some());
    transactions.truncate(PAGE);
    Ok(Transactions {
        transactions,
        total,
        open,
        query,
    })
}

pub fn path(id: &str) -> String {
    format!("/transactions/{}", segment(id))
}

impl Page for Transactions {
    fn title(&self) -> String {
        "Transactions".to_owned()
    }

    fn html(&self) -> Markup {
        let oldest = self.transactions.first().and_then(|it| it.open_ms);
        html! {
            h1 { "Transactions" }
            form.line role="search" {
                label { "Transactional id contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                button { "Show" }
            }
            div #live data-live {
                ul.facts {
                    li { b { (number(self.total as i128)) } "transactional ids" }
                    li { b { (number(self.open as i128)) } "open" }
                    li { b.warn[oldest > Some(LONG_MS)] { (or_dash(oldest.map(age))) } "oldest" }
                }
                @if self.total == 0 {
                    p.quiet { "No transactional id was found." }
                } @else {
                    (self.table())
                }
                @if self.total > PAGE { p.quiet { "The first " (PAGE) " of " (self.total) "." } }
            }
        }
    }
}

impl Transactions {
    fn table(&self) -> Markup {
        html! {
            div.scroll { table {
                thead { tr {
                    th { "Transactional id" } th { "State" } th.n { "Open for" }
                    th.n { "Timeout" } th.n { "Partitions" } th.n { "Producer id" }
                    th.n { "Epoch" } th.n { "Coordinator" }
                } }
                tbody { @for it in &self.transactions { tr {
                    td { a href=(path(&it.transactional_id)) { (it.transactional_id) } }
                    td.quiet[it.open_ms.is_none()] { (it.state) }
                    td.n.warn[it.open_ms > Some(LONG_MS)] { (or_dash(it.open_ms.map(age))) }
                    td.n { (age(it.timeout_ms.into())) }
                    td.n { (it.partitions.len()) }
                    td.n { (it.producer_id) } td.n { (it.producer_epoch) }
                    td.n { a href={ "/brokers/" (it.coordinator) } { (it.coordinator) } }
                } } }
            } }
        }
    }
}

/// A transactional id with its last transaction.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Described(Transaction);

pub async fn describe(client: &Client, id: &str) -> Result<Described, Failure> {
    Ok(Described(transactions::describe(client, id).await?))
}

/// Aborts the transaction with the form's number, and never a later one of the same id.
pub async fn abort(client: &Client, id: &str, form: &Fields) -> Result<(), Failure> {
    // To the coordinator, 0 means whichever is open.
    let Some(number) = form.parsed("number")?.filter(|it| *it > 0) else {
        let message = "number is missing; it names the transaction to abort, from 1 on";
        return Err(Failure::invalid(message.to_owned()));
    };
    Ok(client.transactions().abort(id, Some(number)).await?)
}

impl Described {
    fn partitions(&self) -> Markup {
        let partitions = &self.0.partitions;
        html! {
            h2 { (counted(partitions.len(), "partition")) }
            div.scroll { table {
                thead { tr { th { "Topic" } th.n { "Partition" } th { "Marker" } } }
                tbody { @for it in partitions.iter().take(PARTITIONS_MAX) { tr {
                    td { a href={ "/topics/" (segment(&it.topic)) } { (it.topic) } }
                    td.n { (it.partition) }
                    td { @if it.has_marker { "written" } @else { "not yet" } }
                } } }
            } }
            @if partitions.len() > PARTITIONS_MAX { p.quiet { "The first " (PARTITIONS_MAX) "." } }
        }
    }
}

impl Page for Described {
    fn title(&self) -> String {
        format!("Transactions: {}", self.0.transactional_id)
    }

    fn html(&self) -> Markup {
        let it = &self.0;
        html! {
            h1 { (it.transactional_id) }
            div #live data-live {
                @match it.open_ms {
                    Some(ms) => p.verdict.info[ms <= LONG_MS].bad[ms > LONG_MS] {
                        "Transaction " (it.number) " has been open for " (age(ms)) ". Consumers \
                         with read_committed wait for it in its partitions."
                    },
                    None => p.verdict { "No transaction is open." },
                }
                ul.facts {
                    li { b { (it.state) } "state" }
                    li { b { (age(it.timeout_ms.into())) } "timeout" }
                    li { b { (it.producer_id) } "producer id" }
                    li { b { (it.producer_epoch) } "producer epoch" }
                    li {
                        b { a href={ "/brokers/" (it.coordinator) } { (it.coordinator) } }
                        "coordinator"
                    }
                }
                @if let Some(started) = &it.started {
                    p.quiet { "The last transaction began at " (started) "." }
                }
                @if !it.partitions.is_empty() { (self.partitions()) }
                @if it.state == "Ongoing" {
                    form.line method="post" action={ (path(&it.transactional_id)) "/abort" }
                        data-ask={ "Abort transaction " (it.number) " of " (it.transactional_id) "?" }
                    {
                        input type="hidden" name="number" value=(it.number);
                        (super::forms::confirmation_without_script())
                        button.danger { "Abort the transaction" }
                    }
                }
            }
        }
    }
}
