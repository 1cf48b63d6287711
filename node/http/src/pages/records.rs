//! The records of a topic: from any position, searched, live, and one by one.
//!
//! A request searches for a bounded time. The page's script then asks for the next step, so a
//! search has no state on the broker, and costs nothing once it is stopped.

mod content;
pub mod cursor;
pub mod produce;
mod record;

use std::time::Duration;

use maud::{Markup, html};
use ottla_views::browse::{self, Criteria, Found, From, Wanted};
use ottla_views::schemas::Decoder;
use ottla_views::text::joined;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use self::cursor::Offsets;
use self::record::DecodedRecord;
use super::layout::number;
use super::{forms, topic};
use crate::answer::{Answer, Failure, Page};
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 500;
const TIME_SLICE: Duration = Duration::from_secs(5);
/// Shorter, so that a browser shows progress.
const SEARCH_TIME_SLICE: Duration = Duration::from_secs(1);
/// How long fetching the schemas and decoding a page may take together.
const DECODE_TIMEOUT: Duration = Duration::from_secs(3);
const SCHEMAS_TIMEOUT: Duration = Duration::from_secs(2);

/// Records of a topic.
#[derive(Debug, Serialize)]
struct RecordPage {
    topic: String,
    records: Vec<DecodedRecord>,
    /// The next offset of each partition, as the field `after` of the next request takes it.
    next: String,
    /// Where older records are, as the field `before` takes it; absent if there are none.
    previous: Option<String>,
    examined: u64,
    /// How many offsets are left in the direction of reading.
    remaining: i64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    timed_out: bool,
    complete: bool,
    /// Why some records were searched only as bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    search_error: Option<String>,
    #[serde(skip)]
    offline: Vec<i32>,
    #[serde(skip)]
    wanted: Wanted,
    #[serde(skip)]
    links: PageLinks,
    #[serde(skip)]
    query: Fields,
}

/// The same search at other offsets.
#[derive(Debug)]
struct PageLinks {
    older: Option<String>,
    newer: String,
    tail: String,
}

impl PageLinks {
    fn new(query: &Fields, found: &Found) -> PageLinks {
        let is_kept = |name: &str| !matches!(name, "wait" | "after" | "before" | "from" | "tail");
        let kept = Fields::of(query.iter().filter(|(name, _)| is_kept(name)));
        let at = |name, offsets: &Offsets| kept.with(name, Some(&cursor::compact(offsets)));
        PageLinks {
            older: found.previous.as_ref().map(|it| at("before", it)),
            newer: at("after", &found.next),
            tail: kept.with("tail", Some("1")),
        }
    }
}

/// Without the registry, records are shown as bytes.
async fn read(visit: &Visit<'_>, wanted: &Wanted) -> Result<(Found, Vec<DecodedRecord>), Failure> {
    let (mut decoder, workers) = (Decoder::new(visit.client), visit.workers().await?);
    let mut found = browse::browse(visit.client, wanted, &mut decoder, &*workers).await?;
    let records = std::mem::take(&mut found.records);
    let deadline = Instant::now() + DECODE_TIMEOUT;
    let _ = timeout(SCHEMAS_TIMEOUT, decoder.learn(&mut records.iter())).await;
    let decoded = decoder.decode_page(&*workers, &records, deadline).await;
    let each = records.into_iter().zip(decoded);
    Ok((
        found,
        each.map(|(record, decoded)| DecodedRecord { record, decoded })
            .collect(),
    ))
}

/// The fields of a search.
pub const SEARCH_FIELDS: [&str; 10] = [
    "from",
    "after",
    "before",
    "partition",
    "limit",
    "filter",
    "where",
    "match",
    "wait",
    "tail",
];

fn wanted(visit: &Visit<'_>) -> Result<Wanted, Failure> {
    let query = visit.fields();
    let get = |name| query.get(name);
    let from = match (get("after"), get("before"), get("from")) {
        (Some(after), ..) => From::Offsets(cursor::parse(after)?),
        (None, Some(before), _) => From::Before(cursor::parse(before)?),
        (None, None, Some(position)) => From::Position(cursor::position(position)?),
        (None, None, None) => From::Newest,
    };
    let criteria = Criteria {
        text: get("filter").map(str::to_owned),
        field: get("where")
            .map(str::parse)
            .transpose()
            .map_err(Failure::invalid)?,
        expression: get("match")
            .map(str::parse)
            .transpose()
            .map_err(Failure::invalid)?,
    };
    let waits = get("wait").is_some();
    let shows_progress = !criteria.is_empty() && !waits && !visit.request.wants_json;
    Ok(Wanted {
        topic: visit.name().to_owned(),
        partition: query.parsed("partition")?,
        from,
        limit: query.parsed("limit")?.unwrap_or(LIMIT).clamp(1, LIMIT_MAX),
        criteria,
        waits,
        skips_offline: !visit.request.wants_json,
        time_slice: if shows_progress {
            SEARCH_TIME_SLICE
        } else {
            TIME_SLICE
        },
    })
}

pub async fn search(visit: &Visit<'_>) -> Outcome {
    let wanted = wanted(visit)?;
    let (found, records) = read(visit, &wanted).await?;
    visit.page(&RecordPage {
        topic: visit.name().to_owned(),
        records,
        links: PageLinks::new(visit.fields(), &found),
        next: cursor::listed(&found.next),
        previous: found.previous.as_ref().map(cursor::listed),
        examined: found.examined,
        remaining: found.remaining,
        timed_out: found.has_timed_out,
        complete: found.is_complete,
        search_error: found.undecoded,
        offline: found.offline,
        wanted,
        query: visit.query(),
    })
}

/// One record, or an error if there is none at this offset.
pub async fn one(visit: &Visit<'_>) -> Result<DecodedRecord, Failure> {
    let (partition, offset) = (visit.number("partition")?, visit.number("offset")?);
    let wanted = Wanted {
        topic: visit.name().to_owned(),
        partition: Some(partition),
        from: From::Offsets(Offsets::from([(partition, offset)])),
        limit: 1,
        criteria: Criteria::default(),
        waits: false,
        skips_offline: false,
        time_slice: TIME_SLICE,
    };
    let (found, records) = read(visit, &wanted).await?;
    let record = records.into_iter().find(|it| it.record.offset.0 == offset);
    record.ok_or_else(|| match found.has_timed_out {
        true => Failure::too_late("reading the record timed out"),
        false => Failure::not_found(&format!("record at offset {offset}")),
    })
}

fn title(topic: &str) -> String {
    format!("Topics: records of {topic}")
}

/// The page without records, for a search that has failed.
pub fn form(visit: &Visit<'_>) -> Answer {
    Answer::form(
        &title(visit.name()),
        search_form(visit.name(), visit.fields()),
    )
}

fn search_form(topic: &str, query: &Fields) -> Markup {
    html! {
        (topic::header(topic, "Records"))
        form.line.search role="search" {
            label { "Contains" input type="search" name="filter" value=[query.get("filter")]; }
            (forms::text(query, "match", "Filter", "value.total > 100 and header.source = shop"))
            label { "From (offset or time)"
                input name="from" value=[query.get("from")] placeholder="newest first"
                    list="positions";
            }
            (forms::text(query, "partition", "Partition", "all"))
            label { "Limit"
                input name="limit" type="number" min="1" max=(LIMIT_MAX)
                    value=[query.get("limit")] placeholder=(LIMIT);
            }
            @if query.get("where").is_some() { (forms::text(query, "where", "Field=value", "")) }
            button.main { "Search" }
            datalist #positions { @for it in ["start", "-100", "-1h", "-1d"] { option { (it) } } }
        }
    }
}

impl RecordPage {
    fn is_newest_first(&self) -> bool {
        matches!(self.wanted.from, From::Newest | From::Before(_))
    }

    fn is_tail(&self) -> bool {
        self.query.get("tail").is_some()
    }

    /// The link to the next step, if the time was over before the page was full.
    fn next_step(&self) -> Option<&String> {
        let link = match self.is_newest_first() {
            true => self.links.older.as_ref(),
            false => Some(&self.links.newer),
        };
        link.filter(|_| self.timed_out && !self.is_tail())
    }

    fn progress(&self) -> Markup {
        let total = self.examined + self.remaining.unsigned_abs();
        html! {
            div #search.toolbar data-step=[self.next_step()] data-examined=(self.examined)
                data-remaining=(self.remaining) data-limit=(self.wanted.limit)
                data-direction=(if self.is_newest_first() { "older" } else { "newer" }) {
                @if self.is_tail() {
                    span.badge.good { "New records appear at the top" }
                    a.button.small href=(self.query.with("tail", None)) { "Stop watching" }
                } @else {
                    span.quiet role="status" {
                        b #found { (self.records.len()) }
                        @if self.wanted.criteria.is_empty() { " shown, " } @else {
                            " found, " span #examined { (number(self.examined)) } " searched, "
                        }
                        span #remaining { (number(self.remaining)) } " left"
                    }
                    @if let Some(step) = self.next_step() {
                        progress max=(total) value=(self.examined) aria-label="Search" {}
                        a #step.button.small href=(step) { "Continue the search" }
                    }
                    a.button.small.end href=(self.links.tail) { "Watch new records" }
                }
            }
            p #offline.verdict.bad hidden[self.offline.is_empty()] {
                "These partitions were left out, because they have no leader: " (joined(&self.offline)) "."
            }
            p #undecoded.verdict.warn hidden[self.search_error.is_none()] {
                @if let Some(reason) = &self.search_error {
                    "Some records were searched only as bytes: " (reason) "."
                }
            }
        }
    }
}

impl Page for RecordPage {
    fn title(&self) -> String {
        title(&self.topic)
    }

    fn html(&self) -> Markup {
        let has_newer = !self.complete && self.wanted.from != From::Newest;
        html! {
            (search_form(&self.topic, &self.query))
            (self.progress())
            div.records {
                div.columns aria-hidden="true" {
                    @for it in ["Time", "Partition", "Offset", "Key", "Value"] { span { (it) } }
                }
                div #records data-newer=(self.links.newer) data-tail[self.is_tail()] {
                    @if self.is_newest_first() {
                        @for it in self.records.iter().rev() { (it.line()) }
                    } @else {
                        @for it in &self.records { (it.line()) }
                    }
                }
            }
            p.pages {
                span #older { @if let Some(older) = &self.links.older {
                    a.button href=(older) rel="prev" { "Older records" }
                } }
                span #newer {
                    @if has_newer || self.is_tail() {
                        a.button href=(self.links.newer) rel="next" { "Newer records" }
                    } @else {
                        span.quiet { "There are no newer records yet." }
                    }
                }
            }
        }
    }
}
