//! The report of a drill: its rounds, their distribution, and the audit.

use std::time::Duration;

use ottla_model::units::show_measured as show;
use ottla_views::drills::{AuditReport, DirectWrites, Round, Target};
use ottla_views::text::{Table, counted, joined, or_dash};
use serde::Serialize;

use super::deployed::DrillPlan;
use super::impact::{ClientImpact, GroupImpact};
use super::latency::Latency;
use super::measure::Spread;

/// The result of a drill.
#[derive(Debug, Serialize)]
pub struct Report {
    /// What failed.
    pub target: Target,
    pub rounds: Vec<Round>,
    pub summary: Summary,
    pub audit: AuditReport,
    /// Records that the producer gave up; they were never acknowledged.
    pub given_up: u64,
    pub slo_ms: Option<u64>,
    /// Whether the objective was met in every round; absent without an objective or a round.
    pub slo_met: Option<bool>,
    /// The records per second that were acknowledged, on average.
    pub achieved_rate: u64,
    pub latency: Option<Latency>,
    #[serde(flatten)]
    pub deployment: Option<Deployment>,
}

/// What the report of a drill on a deployed cluster has in addition.
#[derive(Debug, Serialize)]
pub struct Deployment {
    pub cluster_id: String,
    /// As in the audit log and the history.
    pub drill_id: String,
    pub user: Option<String>,
    pub started_ms: i64,
    pub ended_ms: i64,
    pub nodes: Vec<i32>,
    pub plan: DrillPlan,
    /// Why the drill ended before its last round had.
    pub stopped: Option<String>,
    pub clients: Vec<ClientImpact>,
    pub groups: Vec<GroupImpact>,
}

/// Titles and rows.
pub(super) type Grid = (Vec<&'static str>, Vec<Vec<String>>);

impl Deployment {
    pub(super) fn clients_grid(&self) -> Grid {
        let row = |it: &ClientImpact| {
            vec![
                it.who.client_id.clone(),
                it.who.protocol.clone(),
                format!("{} {}", it.who.library, it.who.version),
                it.disconnects.to_string(),
                it.errors.to_string(),
                or_dash(it.last_error.as_ref()),
            ]
        };
        let titles = "CLIENT PROTOCOL LIBRARY DISCONNECTS ERRORS LAST-ERROR".split(' ');
        (titles.collect(), self.clients.iter().map(row).collect())
    }

    pub(super) fn groups_grid(&self) -> Grid {
        let row = |it: &GroupImpact| {
            let lags = [it.lag_before, it.lag_peak, it.lag_after].map(or_dash);
            let row = [it.group.clone(), or_dash(it.rebalances)].into_iter();
            row.chain(lags).collect()
        };
        let titles = "GROUP REBALANCES LAG-BEFORE LAG-PEAK LAG-AFTER".split(' ');
        (titles.collect(), self.groups.iter().map(row).collect())
    }
}

fn grid_text((titles, rows): Grid) -> String {
    let mut table = Table::new(titles);
    rows.into_iter().for_each(|row| table.row(row));
    table.render()
}

/// The distribution of each measurement over the rounds; absent if no round has it.
#[derive(Debug, Serialize)]
pub struct Summary {
    pub detected: Option<Spread>,
    pub elected: Option<Spread>,
    pub first_acknowledged: Option<Spread>,
    pub write_pause: Option<Spread>,
    pub read_pause: Option<Spread>,
    pub healthy: Option<Spread>,
}

impl Summary {
    fn of(rounds: &[Round]) -> Summary {
        let spread =
            |pick: fn(&Round) -> Option<Duration>| Spread::of(rounds.iter().filter_map(pick));
        Summary {
            detected: spread(|round| round.detected),
            elected: spread(|round| round.elected),
            first_acknowledged: spread(|round| round.first_acknowledged),
            write_pause: spread(|round| round.write_pause),
            read_pause: spread(|round| round.read_pause),
            healthy: spread(|round| round.healthy),
        }
    }
}

impl Report {
    pub fn new(
        target: Target,
        rounds: Vec<Round>,
        audit: AuditReport,
        given_up: u64,
        slo: Option<Duration>,
    ) -> Report {
        let within = |slo: Duration| {
            let met = |round: &Round| round.objective().is_some_and(|time| time <= slo);
            rounds.iter().all(met)
        };
        Report {
            target,
            summary: Summary::of(&rounds),
            slo_ms: slo.map(|slo| u64::try_from(slo.as_millis()).unwrap_or(u64::MAX)),
            slo_met: slo.filter(|_| !rounds.is_empty()).map(within),
            achieved_rate: 0,
            rounds,
            audit,
            given_up,
            latency: None,
            deployment: None,
        }
    }

    /// Whether the audit found no violation, the objective was met and clients got no error that
    /// they must not get.
    pub fn passed(&self) -> bool {
        // Nothing fails while nodes are restarted in order.
        let may_fail = self.target != Target::Rolling || self.errors() == 0;
        let is_met = self.slo_ms.is_none() || self.slo_met == Some(true);
        self.audit.is_clean() && is_met && may_fail && self.stopped().is_none()
    }

    pub(super) fn stopped(&self) -> Option<&str> {
        self.deployment.as_ref()?.stopped.as_deref()
    }

    /// How many errors the writers and the reader got.
    pub(super) fn errors(&self) -> u64 {
        self.rounds.iter().map(|round| round.errors).sum()
    }

    /// The report for people.
    pub fn text(&self) -> String {
        let mut grids = vec![self.rounds_grid(), self.summary_grid()];
        if let Some(deployment) = &self.deployment {
            grids.extend([deployment.clients_grid(), deployment.groups_grid()]);
        }
        grids.retain(|(_, rows)| !rows.is_empty());
        let tables: Vec<String> = grids.into_iter().map(grid_text).collect();
        format!("{}\n{}", tables.join("\n"), self.audit_text())
    }

    pub(super) fn rounds_grid(&self) -> Grid {
        let columns = columns(self.target);
        let row = |round| columns.iter().map(|(_, cell)| cell(round)).collect();
        let titles = columns.iter().map(|(title, _)| *title);
        (titles.collect(), self.rounds.iter().map(row).collect())
    }

    pub(super) fn summary_grid(&self) -> Grid {
        let mut rows = Vec::new();
        let summary = &self.summary;
        for (name, spread) in [
            ("detected", summary.detected),
            ("elected", summary.elected),
            ("first ack", summary.first_acknowledged),
            ("write pause", summary.write_pause),
            ("read pause", summary.read_pause),
            ("healthy", summary.healthy),
        ] {
            if let Some(spread) = spread {
                rows.push(vec![
                    name.to_owned(),
                    show(spread.p50),
                    show(spread.p99),
                    show(spread.max),
                ]);
            }
        }
        (vec!["", "P50", "P99", "MAX"], rows)
    }

    /// What the victims answered to writers that kept to them, if there were any.
    pub(super) fn direct_writes(&self) -> Option<String> {
        let mut direct = DirectWrites::default();
        let rounds = self
            .rounds
            .iter()
            .filter_map(|it| it.direct_writes.as_ref());
        rounds.for_each(|writes| direct.add(writes));
        (direct != DirectWrites::default()).then(|| direct_text(&direct))
    }

    fn audit_text(&self) -> String {
        let audit = &self.audit;
        let mut text = format!(
            "audit: {} acknowledged, {} read back",
            audit.acknowledged, audit.read
        );
        for (name, count) in audit.violations() {
            text.push_str(&format!(", {count} {name}"));
        }
        if self.given_up > 0 {
            text.push_str(&format!("; {} never acknowledged", self.given_up));
        }
        text.push('\n');
        if let Some(direct) = self.direct_writes() {
            text.push_str(&format!("{direct}\n"));
        }
        if let Some(reason) = self.stopped() {
            text.push_str(&format!("stopped: {reason}\n"));
        }
        if self.errors() > 0 {
            text.push_str(&format!(
                "clients got {}\n",
                counted(self.errors(), "error")
            ));
        }
        for example in &audit.examples {
            text.push_str(&format!("  {example}\n"));
        }
        text.push_str(&format!(
            "load: {} records/s acknowledged\n",
            self.achieved_rate
        ));
        if let Some(slo) = self.slo_ms {
            let verdict = match self.slo_met {
                Some(true) => "met",
                Some(false) => "EXCEEDED",
                None => "NOT MEASURED",
            };
            text.push_str(&format!("objective: {slo} ms {verdict}\n"));
        }
        text.push_str(if self.passed() {
            "passed\n"
        } else {
            "FAILED\n"
        });
        text
    }
}

type Column = (&'static str, fn(&Round) -> String);

/// The columns of the rounds, as far as a drill has them.
fn columns(target: Target) -> Vec<Column> {
    fn time(duration: Option<Duration>) -> String {
        or_dash(duration.map(show))
    }
    let victim: Column = match target.kills_one() {
        true => ("KILLED", |it| or_dash(it.victim)),
        false => ("NODE", |it| match it.victims.is_empty() {
            true => "all".to_owned(),
            false => joined(&it.victims),
        }),
    };
    let mut columns: Vec<Column> = vec![("ROUND", |it| it.round.to_string()), victim];
    if target != Target::Rolling {
        columns.push(("LED", |it| it.affected_partitions.to_string()));
    }
    if target.has_duration() || target == Target::FullDisk {
        columns.push(("FAULT", |it| time(it.fault)));
    }
    if target.has_successor() {
        columns.push(("DETECTED", |it| time(it.detected)));
        columns.push(("ELECTED", |it| time(it.elected)));
    }
    if target != Target::Rolling {
        columns.push(("FIRST-ACK", |it| time(it.first_acknowledged)));
    }
    columns.push(("WRITE-PAUSE", |it| time(it.write_pause)));
    columns.push(("READ-PAUSE", |it| time(it.read_pause)));
    if !target.kills_one() {
        columns.push(("ERRORS", |it| it.errors.to_string()));
    }
    columns.push(("HEALTHY", |it| time(it.healthy)));
    columns
}

/// What the victims answered to writers that kept to them.
fn direct_text(direct: &DirectWrites) -> String {
    let refused = direct.refused.iter();
    let refused: Vec<String> = refused
        .map(|(error, count)| format!("{count} {error}"))
        .collect();
    format!(
        "writers pinned to the node: {} acknowledged; refused: {}",
        direct.acknowledged,
        match refused.is_empty() {
            true => "none".to_owned(),
            false => refused.join(", "),
        }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(first_acknowledged: Option<u64>, elected: u64) -> Round {
        Round {
            round: 1,
            victim: Some(2),
            affected_partitions: if first_acknowledged.is_some() { 4 } else { 0 },
            detected: Some(Duration::from_millis(5)),
            elected: Some(Duration::from_millis(elected)),
            first_acknowledged: first_acknowledged.map(Duration::from_millis),
            write_pause: Some(Duration::from_millis(300)),
            read_pause: Some(Duration::from_millis(310)),
            healthy: Some(Duration::from_secs(2)),
            ..Round::default()
        }
    }

    fn report(rounds: Vec<Round>, audit: AuditReport, slo: Option<u64>) -> Report {
        Report::new(
            Target::Broker,
            rounds,
            audit,
            0,
            slo.map(Duration::from_millis),
        )
    }

    #[test]
    fn a_drill_passes_only_if_nothing_is_lost_and_the_objective_is_met() {
        let clean = AuditReport::default;
        assert!(report(vec![round(Some(250), 40)], clean(), None).passed());
        assert!(report(vec![round(Some(250), 40)], clean(), Some(250)).passed());
        assert!(!report(vec![round(Some(251), 40)], clean(), Some(250)).passed());
        let lost = AuditReport {
            lost: 1,
            ..AuditReport::default()
        };
        assert!(!report(vec![round(Some(1), 1)], lost, None).passed());
    }

    #[test]
    fn no_objective_is_met_without_a_round() {
        let report = report(Vec::new(), AuditReport::default(), Some(1_000));
        assert_eq!((report.slo_met, report.passed()), (None, false));
        assert!(report.text().contains("1000 ms NOT MEASURED"));
        assert!(report.html().contains("1000 ms was not measured"));
    }

    #[test]
    fn the_report_has_the_achieved_rate() {
        let report = Report {
            achieved_rate: 190,
            ..report(vec![round(Some(250), 40)], AuditReport::default(), None)
        };
        assert!(report.text().contains("190 records/s acknowledged"));
        assert!(report.html().contains("190 records/s acknowledged"));
    }

    #[test]
    fn where_no_partition_was_affected_the_election_is_the_objective() {
        assert!(report(vec![round(None, 90)], AuditReport::default(), Some(100)).passed());
        assert!(!report(vec![round(None, 110)], AuditReport::default(), Some(100)).passed());
    }

    #[test]
    fn only_restarts_in_order_must_not_cause_errors() {
        let report = |target, errors| {
            let rounds = vec![Round {
                errors,
                ..Round::default()
            }];
            Report::new(target, rounds, AuditReport::default(), 0, None)
        };
        assert!(report(Target::Rolling, 0).passed());
        assert!(!report(Target::Rolling, 1).passed());
        assert!(report(Target::AllNodes, 1).passed());
        let text = report(Target::Rolling, 2).text();
        assert!(text.contains("clients got 2 errors"), "{text}");
    }

    #[test]
    fn the_columns_of_the_kills_stay() {
        let titles = columns(Target::Broker).into_iter().map(|(title, _)| title);
        let expected = "ROUND KILLED LED DETECTED ELECTED FIRST-ACK WRITE-PAUSE READ-PAUSE HEALTHY";
        assert!(titles.eq(expected.split(' ')));
    }

    #[test]
    fn what_the_victim_answered_is_told() {
        let round = Round {
            direct_writes: Some(DirectWrites {
                acknowledged: 3,
                refused: [("DISK_FULL".to_owned(), 2)].into(),
            }),
            ..round(Some(250), 40)
        };
        let audit = AuditReport::default();
        let report = Report::new(Target::FullDisk, vec![round.clone(), round], audit, 0, None);
        let text = report.text();
        assert!(
            text.contains("6 acknowledged; refused: 4 DISK_FULL"),
            "{text}"
        );
    }

    #[test]
    fn the_text_names_every_violation_and_the_verdict() {
        let audit = AuditReport {
            lost: 2,
            examples: vec!["partition 0: 7 is gone".to_owned()],
            ..AuditReport::default()
        };
        let text = report(vec![round(Some(250), 40)], audit, Some(100)).text();
        for expected in [
            "2 lost",
            "0 duplicated",
            "7 is gone",
            "100 ms EXCEEDED",
            "FAILED",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }
}
