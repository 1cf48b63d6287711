//! A drill's report as one HTML file, without scripts or references to anything else.

mod charts;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use ottla_views::text::{counted, joined};
use ottla_views::timestamp;

use super::report::{Deployment, Grid, Report};

impl Report {
    pub fn html(&self) -> String {
        let title = format!("Ottla drill: {}", self.target.name());
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) }
                    style { (PreEscaped(include_str!("report.css"))) }
                }
                body {
                    h1 { (title) }
                    (verdict(self))
                    (facts(self))
                    h2 { "Timeline" }
                    (charts::timeline(&self.rounds))
                    (table(self.rounds_grid()))
                    (table(self.summary_grid()))
                    @if let Some(latency) = &self.latency {
                        h2 { "Produce latency" }
                        (charts::latency(latency, &self.rounds))
                    }
                    h2 { "Audit" }
                    (audit(self))
                    @if let Some(deployment) = &self.deployment { (impact(deployment)) }
                    h2 { "Method" }
                    p.note { (METHOD) }
                    p.note { (TERMS) }
                }
            }
        };
        page.into_string()
    }
}

const METHOD: &str = "Idempotent producers wrote numbered records with acks=all to a topic of the \
    drill's own, and consumers followed them. Times count from the fault, on the clock of the \
    machine that ran the drill. Detection and election are when a surviving broker first reported \
    them. The first acknowledgement is when every partition that lost its leader had accepted a \
    new record. Healthy is when every node responded and every replica was in sync. At the end the \
    whole topic was read again, and compared with every acknowledgement and with what the \
    consumers had read.";

const TERMS: &str = "LED counts the drill's partitions that lost their leader. A pause is the \
    longest time in any partition without an acknowledgement, or without a record for the \
    consumer. A record is misplaced if it is stored at another offset than the acknowledged one, \
    unexpected if it is stored although it was refused or never sent, and changed if a consumer \
    read another record at its offset during the drill.";

fn verdict(report: &Report) -> Markup {
    let passed = report.passed();
    html! {
        p.verdict.good[passed].bad[!passed] {
            strong { @if passed { "Passed. " } @else { "Failed. " } }
            span {
                (counted(report.rounds.len(), "round")) "; "
                (counted(report.audit.acknowledged, "acknowledged record")) ", "
                (report.audit.lost) " lost."
                @if let Some(slo) = report.slo_ms {
                    " The objective of " (slo) " ms was "
                    @match report.slo_met {
                        Some(true) => "met.",
                        Some(false) => "exceeded.",
                        None => "not measured.",
                    }
                }
                @if let Some(reason) = report.stopped() { " The drill was stopped in " (reason) "." }
            }
        }
    }
}

fn facts(report: &Report) -> Markup {
    html! {
        dl {
            @if let Some(it) = &report.deployment {
                dt { "Cluster" } dd { (it.cluster_id) ", nodes " (joined(&it.nodes)) }
                dt { "Drill" } dd { (it.drill_id) }
                dt { "Run by" } dd { (it.user.as_deref().unwrap_or("an anonymous user")) }
                dt { "Time" }
                dd { (timestamp::show(it.started_ms)) " to " (timestamp::show(it.ended_ms)) }
                dt { "Fault" } dd { (it.plan.fault()) }
            } @else {
                dt { "Cluster" } dd { "a development cluster on one machine" }
            }
            dt { "Load" }
            dd {
                (report.achieved_rate) " records/s acknowledged"
                @if let Some(it) = &report.deployment {
                    ", of " (it.plan.rate) " planned, in " (counted(it.plan.partitions, "partition"))
                }
            }
            dt { "Tool" } dd { "ottla " (env!("CARGO_PKG_VERSION")) }
        }
    }
}

fn audit(report: &Report) -> Markup {
    let audit = &report.audit;
    let counts = [
        ("sent", audit.sent),
        ("acknowledged", audit.acknowledged),
        ("read back", audit.read),
    ];
    let counts = counts.into_iter().chain(audit.violations());
    let (titles, row) = counts
        .map(|(name, count)| (name, count.to_string()))
        .unzip();
    html! {
        (table((titles, vec![row])))
        @for example in &audit.examples { p.bad { (example) } }
        p {
            "The drill's clients got " (counted(report.errors(), "error")) " after their retries."
            @if let Some(direct) = report.direct_writes() { " There were also " (direct) "." }
        }
    }
}

fn impact(deployment: &Deployment) -> Markup {
    html! {
        h2 { "Real clients" }
        @if deployment.clients.is_empty() {
            p { "No other client was connected." }
        } @else {
            p.note { "Errors are those in responses, also the ones that clients retry." }
            (table(deployment.clients_grid()))
        }
        h2 { "Consumer groups" }
        @if deployment.groups.is_empty() {
            p { "No group that this user may describe had members." }
        } @else {
            (table(deployment.groups_grid()))
        }
    }
}

fn table((titles, rows): Grid) -> Markup {
    html! {
        .wide { table {
            tr { @for title in titles { th { (title.to_uppercase()) } } }
            @for row in rows { tr { @for cell in row { td { (cell) } } } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_views::drills::{AuditReport, Round, Target};

    use super::*;
    use crate::drill::latency::Latency;
    use crate::drill::load::Protocol;

    #[test]
    fn a_report_stands_alone_and_keeps_text_as_text() {
        let round = Round {
            round: 1,
            began_ms: Some(1_100),
            detected: Some(Duration::ZERO),
            healthy: Some(Duration::from_secs(70)),
            ..Round::default()
        };
        let audit = AuditReport {
            lost: 1,
            examples: vec!["<script>".to_owned()],
            ..AuditReport::default()
        };
        let mut report = Report::new(Target::Broker, vec![round], audit, 0, None);
        let mut latency = Latency::new(1_000);
        report.latency = Some(latency.clone());
        assert!(!report.html().contains("NaN"));
        latency.note(Protocol::Kafka, Duration::from_secs(1), Duration::ZERO);
        report.latency = Some(latency);
        let html = report.html();
        for expected in [
            "Failed.",
            "1 lost",
            "&lt;script&gt;",
            "round 1: healthy after",
            "<path",
        ] {
            assert!(html.contains(expected), "{expected} in {html}");
        }
        for foreign in ["<script", "href", "src=", "url(", "NaN", "inf\""] {
            assert!(!html.contains(foreign), "{foreign} in {html}");
        }
    }
}
