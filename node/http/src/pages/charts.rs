//! Charts of the cluster, a broker, a topic or a group: within their pages, and as a page of their
//! own that has the values, too.

mod axis;
mod plot;

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};
use ottla_client::{Client, NodeId};
use ottla_views::groups::describe::describe;
use ottla_views::timeseries::{Metric, Range, Scope, TimeSeries};
use ottla_views::timestamp;
use serde::{Serialize, Serializer};

use super::clients::missing;
use super::layout::segment;
use super::topic;
use crate::answer::{Failure, Page};
use crate::console::Console;
use crate::request::{Fields, Request};
pub use axis::Unit;
use axis::time_of_day;
use plot::{Chart, kind_names, symbol};

/// How many marks are listed below charts within another page.
const MARKS_LISTED: usize = 4;

const NO_SAMPLES: &str = "No samples";
const NO_OFFSETS: &str = "No committed offsets";

const THROUGHPUT: Chart = Chart {
    id: "throughput",
    title: "Throughput",
    unit: Unit::BytesPerSecond,
    lines: &[
        (Metric::BytesInPerSecond, "in"),
        (Metric::BytesOutPerSecond, "out"),
    ],
    empty: NO_SAMPLES,
};
const RECORDS: Chart = Chart {
    id: "records",
    title: "Records",
    unit: Unit::RecordsPerSecond,
    lines: &[
        (Metric::RecordsInPerSecond, "produced"),
        (Metric::RecordsCommittedPerSecond, "consumed"),
    ],
    empty: NO_SAMPLES,
};
const CONSUMED: Chart = Chart {
    id: "consumed",
    title: "Throughput",
    unit: Unit::RecordsPerSecond,
    lines: &[(Metric::RecordsCommittedPerSecond, "records consumed")],
    empty: NO_OFFSETS,
};
const LATENCY: Chart = Chart {
    id: "latency",
    title: "Produce latency",
    unit: Unit::Millis,
    lines: &[
        (Metric::ProduceMeanMs, "mean"),
        (Metric::ProduceP99Ms, "p99"),
    ],
    empty: "No produce requests",
};
const DISK: Chart = Chart {
    id: "disk",
    title: "Disk use",
    unit: Unit::Bytes,
    lines: &[(Metric::DiskBytes, "all replicas")],
    empty: NO_SAMPLES,
};
const LAG: Chart = Chart {
    id: "lag",
    title: "Consumer lag",
    unit: Unit::Records,
    lines: &[(Metric::LagRecords, "records")],
    empty: NO_OFFSETS,
};
const LAG_TIME: Chart = Chart {
    id: "lag-time",
    title: "Lag in time",
    unit: Unit::Seconds,
    lines: &[(Metric::LagSeconds, "oldest unread record")],
    empty: NO_OFFSETS,
};

/// The charts of one scope.
#[derive(Debug)]
pub struct Charts {
    scope: Scope,
    range: Range,
    series: Arc<TimeSeries>,
}

impl Serialize for Charts {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.series.serialize(to)
    }
}

fn range(query: &Fields) -> Result<Range, Failure> {
    let Some(name) = query.get("range") else {
        return Ok(Range::default());
    };
    let range = Range::ALL.into_iter().find(|it| it.name() == name);
    range.ok_or_else(|| Failure::invalid(format!("'{name}' is no valid range; use 5m, 1h or 24h")))
}

pub async fn load(
    console: &Console,
    client: &Client,
    scope: Scope,
    query: &Fields,
) -> Result<Charts, Failure> {
    let range = range(query)?;
    if let Scope::Broker(id) = scope
        && !client.cluster().brokers.contains_key(&NodeId(id))
    {
        return Err(Failure::not_found(&format!("broker {id}")));
    }
    let series = console.time_series(client, &scope, range).await?;
    Ok(Charts {
        scope,
        range,
        series,
    })
}

/// Charts for another page. Its JSON has none.
pub async fn within(
    console: &Console,
    client: &Client,
    scope: Scope,
    request: &Request,
) -> Result<Option<Charts>, Failure> {
    match request.wants_json {
        true => Ok(None),
        false => load(console, client, scope, &request.query).await.map(Some),
    }
}

impl Charts {
    /// Refuses an unknown group. Its series look like those of a group without offsets.
    pub async fn check_group(&self, client: &Client) -> Result<(), Failure> {
        if let Scope::Group(name) = &self.scope
            && self.series.series.is_empty()
            && self.series.missing.is_empty()
        {
            describe(client, name.clone()).await?;
        }
        Ok(())
    }

    /// The path of the page that the charts are about, without a final slash.
    fn parent(&self) -> String {
        match &self.scope {
            Scope::Cluster => String::new(),
            Scope::Broker(id) => format!("/brokers/{id}"),
            Scope::Topic(name) => format!("/topics/{}", segment(name)),
            Scope::Group(name) => format!("/groups/{}", segment(name)),
        }
    }

    fn all(&self) -> &'static [Chart] {
        match self.scope {
            Scope::Group(_) => &[LAG, LAG_TIME, CONSUMED],
            _ => &[THROUGHPUT, LATENCY, LAG, RECORDS, DISK, LAG_TIME],
        }
    }

    /// The charts as a part of another page. A topic has a tab with all of them.
    pub fn section(&self) -> Markup {
        let (charts, more) = match self.scope {
            Scope::Topic(_) => (&self.all()[..3], "All charts"),
            _ => (self.all(), "Values"),
        };
        let path = format!("{}/charts?range={}", self.parent(), self.range.name());
        self.drawn(charts, MARKS_LISTED, &html! { a href=(path) { (more) } })
    }

    fn drawn(&self, charts: &[Chart], marks_max: usize, link: &Markup) -> Markup {
        let series = &*self.series;
        let kinds: BTreeSet<_> = series.marks.iter().map(|it| it.kind).collect();
        html! {
            section #charts aria-label="Charts" {
                div.toolbar {
                    nav.ranges aria-label="Time range" { @for range in Range::ALL {
                        a href={ "?range=" (range.name()) }
                            aria-current=[(range == self.range).then_some("true")] {
                            (range.name())
                        }
                    } }
                    (link)
                    span.legend.quiet {
                        @for kind in kinds { span { (symbol(kind)) (kind_names(kind).1) } }
                        span { "Times in UTC" }
                    }
                }
                div.charts.of-group[matches!(self.scope, Scope::Group(_))] {
                    @for chart in charts { (chart.html(series)) }
                }
                div.gaps {
                    (missing(&series.missing, "values"))
                    @for note in &series.notes { p.quiet { (note) } }
                }
                ul.marks aria-label="Marks, the newest first" {
                    @for mark in series.marks.iter().rev().take(marks_max) { li {
                        (symbol(mark.kind))
                        time datetime=(timestamp::show(mark.timestamp_ms)) {
                            (time_of_day(mark.timestamp_ms))
                        }
                        " " (mark.text)
                    } }
                }
            }
        }
    }

    /// The steps that have a value, the newest first.
    fn table(&self) -> Markup {
        let series = &*self.series;
        let charts = self.all().iter();
        let columns = charts.flat_map(|chart| chart.lines.iter().map(move |line| (chart, line)));
        let columns: Vec<_> = columns.collect();
        let value = |metric, step: usize| series.values(metric).get(step).copied().flatten();
        let has_value = |step: &usize| series.series.keys().any(|it| value(*it, *step).is_some());
        html! {
            div.scroll { table {
                thead { tr {
                    th { "Time" }
                    @for (chart, (_, name)) in &columns { th.n { (chart.title) br; (name) } }
                } }
                tbody { @for step in (0..series.steps).rev().filter(has_value) { tr {
                    td.time { (timestamp::show(series.start_of(step))) }
                    @for (chart, (metric, _)) in &columns {
                        td.n { (chart.shown(value(*metric, step))) }
                    }
                } } }
            } }
        }
    }
}

impl Page for Charts {
    fn title(&self) -> String {
        match &self.scope {
            Scope::Cluster => "Overview: charts".to_owned(),
            Scope::Broker(id) => format!("Brokers: charts of {id}"),
            Scope::Topic(name) => format!("Topics: charts of {name}"),
            Scope::Group(name) => format!("Groups: charts of {name}"),
        }
    }

    fn html(&self) -> Markup {
        html! {
            @match &self.scope {
                Scope::Cluster => h1 { "Charts of the " a href="/" { "cluster" } },
                Scope::Broker(id) => h1 { "Charts of " a href=(self.parent()) { "broker " (id) } },
                Scope::Topic(name) => (topic::header(name, "Charts")),
                Scope::Group(name) => h1 { "Charts of " a href=(self.parent()) { (name) } },
            }
            div #live data-live {
                (self.drawn(self.all(), usize::MAX, &html! {}))
                h2 { "Values" }
                (self.table())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_views::everywhere::Silent;
    use ottla_views::timeseries::{Mark, MarkKind};

    use super::*;

    fn shown(series: TimeSeries) -> String {
        let charts = Charts {
            scope: Scope::Group("<g>".to_owned()),
            range: Range::FiveMinutes,
            series: Arc::new(TimeSeries {
                step_ms: 5_000,
                steps: 3,
                ..series
            }),
        };
        charts.html().into_string()
    }

    #[test]
    fn a_chart_has_a_text_alternative_and_names_stay_text() {
        let page = shown(TimeSeries {
            series: [(Metric::LagRecords, vec![None, Some(9.0), Some(4.0)])].into(),
            marks: vec![Mark {
                step: 1,
                timestamp_ms: 5_000,
                kind: MarkKind::Rebalance,
                text: "rebalance of \"><g>".to_owned(),
            }],
            ..TimeSeries::default()
        });
        assert!(page.contains("Consumer lag. records: from 9 to 4, at most 9."));
        assert!(page.contains("rebalance of &quot;&gt;&lt;g&gt;"), "{page}");
        assert!(!page.contains("of \"><g>") && !page.contains("<g></a>"));
    }

    #[test]
    fn charts_without_any_broker_say_what_is_missing() {
        let reason = "it keeps no time series".to_owned();
        let page = shown(TimeSeries {
            missing: vec![Silent { broker: 2, reason }],
            ..TimeSeries::default()
        });
        assert!(page.contains("Without the values of broker") && page.contains("no time series"));
        assert!(!page.contains("NaN"), "{page}");
    }
}
