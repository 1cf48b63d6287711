//! Drills: has nodes fail while records are written and read, and shows how long writes were
//! interrupted and whether a record was lost.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use maud::{Markup, html};
use ottla_model::units::show_measured;
use ottla_shell::env::{BlockingError, spawn_blocking};
use ottla_views::drills::{AuditReport, Drill, Round, State, Target, to_milliseconds};
use ottla_views::text::counted;
use ottla_views::timestamp;
use serde::Serialize;

use super::layout::{number, or_dash, segment};
use crate::answer::{Answer, Failure, Page};
use crate::drills::Drills;
use crate::request::{Fields, Request};

/// The most rounds of a drill that is started here.
const TIMES_MAX: u32 = 20;
const TIMES: u32 = 3;

/// The drills of the cluster.
#[derive(Debug, Serialize)]
struct Overview {
    /// Whether the cluster allows drills.
    allowed: bool,
    /// Why none can start now.
    obstacle: Option<String>,
    /// The latest first.
    drills: Vec<Drill>,
}

/// An event of a round: its name, the part of the timeline that ends with it, and its time.
type Event = (&'static str, &'static str, Option<Duration>);

/// The events of a round. The decision that a broker is gone elects the new leaders, too, so these
/// are one event.
fn events(target: Target, round: &Round) -> Vec<Event> {
    let acknowledged = (
        "First write acknowledged",
        "silent",
        round.first_acknowledged,
    );
    match target {
        Target::Controller => vec![
            ("Detected", "unnoticed", round.detected),
            ("New leader", "leaderless", round.elected),
            acknowledged,
        ],
        _ if target.has_successor() => {
            vec![("New leaders", "unnoticed", round.elected), acknowledged]
        }
        _ => vec![acknowledged],
    }
}

/// Answers requests below `/drills`. `path` is the rest of their path.
pub async fn answer(
    drills: Option<&Arc<dyn Drills>>,
    path: &[&str],
    request: &Request,
) -> Result<Answer, Failure> {
    let json = request.wants_json;
    match (&request.method, path) {
        (&Method::GET | &Method::HEAD, []) => Ok(Answer::page(&load(drills).await?, json)),
        (&Method::GET | &Method::HEAD, [id]) => {
            let drill = load(drills).await?.drills.into_iter();
            let drill = drill.into_iter().find(|drill| drill.id.to_string() == *id);
            let drill = drill.ok_or_else(|| Failure::not_found("such drill"))?;
            Ok(Answer::page(&One(drill), json))
        }
        (&Method::POST, []) => {
            let id = start(drills, &request.form).await?;
            Ok(match json {
                true => Answer::json(StatusCode::OK, &serde_json::json!({ "id": id })),
                false => Answer::see("/drills"),
            })
        }
        (&Method::POST, _) => Err(Failure::not_found("such change")),
        (&Method::GET | &Method::HEAD, _) => Err(Failure::not_found("such page")),
        _ => Err(Failure::invalid("only GET and POST are served".to_owned())),
    }
}

async fn load(drills: Option<&Arc<dyn Drills>>) -> Result<Overview, Failure> {
    let Some(drills) = drills.cloned() else {
        return Ok(Overview {
            allowed: false,
            obstacle: None,
            drills: Vec::new(),
        });
    };
    let loaded = spawn_blocking(move || {
        let list = drills.list()?;
        // While a drill runs, a node may be missing.
        let obstacle = running(&list).map_or_else(|| drills.obstacle(), |_| None);
        Ok::<_, String>((list, obstacle))
    });
    let (drills, obstacle) = joined(loaded.await)?;
    Ok(Overview {
        allowed: true,
        obstacle,
        drills,
    })
}

/// The result of a blocking call.
fn joined<T>(done: Result<Result<T, String>, BlockingError>) -> Result<T, Failure> {
    let done = done.unwrap_or_else(|_| Err("the drills cannot be read".to_owned()));
    done.map_err(|error| Failure::unavailable(&error))
}

fn running(drills: &[Drill]) -> Option<&Drill> {
    drills.first().filter(|drill| !drill.state.is_over())
}

/// Starts a drill, and returns its number.
async fn start(drills: Option<&Arc<dyn Drills>>, form: &Fields) -> Result<u64, Failure> {
    let (target, times) = order(form)?;
    let overview = load(drills).await?;
    let Some(drills) = drills.cloned().filter(|_| overview.allowed) else {
        return Err(Failure::conflict(
            "the console runs drills only in clusters of `ottla dev`; drill this cluster with \
             `ottla drill KIND --bootstrap HOST:PORT`"
                .to_owned(),
        ));
    };
    if let Some(drill) = running(&overview.drills) {
        let id = drill.id;
        return Err(Failure::conflict(format!(
            "drill {id} is running; wait until it has ended"
        )));
    }
    if let Some(obstacle) = overview.obstacle {
        return Err(Failure::conflict(obstacle));
    }
    let started = spawn_blocking(move || drills.start(target, times));
    joined(started.await)
}

/// What a form asks for.
fn order(form: &Fields) -> Result<(Target, u32), Failure> {
    form.refuse_unknown(&["target", "times"])?;
    let name = form.need("target")?;
    let target = offered().find(|it| it.name() == name);
    let target = target.ok_or_else(|| {
        let names: Vec<&str> = offered().map(Target::name).collect();
        let names = names.join(", ");
        Failure::invalid(format!("'{name}' is no valid target; use one of {names}"))
    })?;
    let times = form.parsed("times")?.unwrap_or(TIMES);
    match times {
        1..=TIMES_MAX => Ok((target, times)),
        _ => Err(Failure::invalid(format!(
            "{times} is out of range; use 1 to {TIMES_MAX} times"
        ))),
    }
}

/// The drills that work on the cluster of this console.
fn offered() -> impl Iterator<Item = Target> {
    let all = Target::ALL.into_iter();
    all.filter(|target| target.works_on_running())
}

impl Page for Overview {
    fn title(&self) -> String {
        "Drills".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Drills" }
            p {
                "A drill has nodes fail while records are written and read, and ends the failure. \
                 It measures how long writes are interrupted. At the end it checks that every \
                 acknowledged record is there."
            }
            @if !self.allowed {
                p.verdict.info {
                    "The console runs drills only in a cluster of " code { "ottla dev --processes" }
                    ". If the nodes of this cluster have " code { "drills.enabled" } ", run "
                    code { "ottla drill controller --bootstrap HOST:PORT" } "."
                }
            } @else {
                div #order data-live { (self.form()) }
                div #live data-live { @if let Some(drill) = self.drills.first() {
                    h2 { (title(drill)) }
                    (result(drill))
                } }
                div #earlier data-live { @if self.drills.len() > 1 {
                    h2 { "Earlier drills" }
                    (earlier(&self.drills[1..]))
                } }
            }
        }
    }
}

impl Overview {
    /// The order of a drill, as the last one was.
    fn form(&self) -> Markup {
        let last = self.drills.first();
        let last_target = last.map_or(Target::Controller, |last| last.target);
        let last_times = last.map_or(TIMES, |last| last.times.clamp(1, TIMES_MAX));
        html! {
            @if running(&self.drills).is_some() {
                p.quiet {
                    "A drill is running. If it stops the broker that serves this page, the page \
                     continues when the broker is back."
                }
            } @else if let Some(obstacle) = &self.obstacle {
                p.verdict.bad { "No drill can start now: " (obstacle) }
            } @else {
                form.line method="post" action="/drills"
                    data-ask="Start the drill? In each round, nodes of this cluster fail." {
                    label { "Failure"
                        select name="target" {
                            @for target in offered() {
                                option value=(target.name()) selected[target == last_target] {
                                    (failure(target))
                                }
                            }
                        }
                    }
                    label { "Times"
                        input name="times" type="number" min="1" max=(TIMES_MAX) value=(last_times)
                            required;
                    }
                    (super::forms::confirmation_without_script())
                    button.main { "Start the drill" }
                }
            }
        }
    }
}

/// One drill.
#[derive(Debug, Serialize)]
#[serde(transparent)]
struct One(Drill);

impl Page for One {
    fn title(&self) -> String {
        format!("Drills: {}", self.0.id)
    }

    fn html(&self) -> Markup {
        html! {
            h1 { (title(&self.0)) }
            div #live data-live { (result(&self.0)) }
            p { a href="/drills" { "All drills" } }
        }
    }
}

fn failure(target: Target) -> &'static str {
    match target {
        Target::Controller => "The active controller dies",
        Target::Broker => "The broker that leads the most partitions dies",
        Target::Pause => "The broker that leads the most partitions is paused",
        Target::Isolate => "The broker that leads the most partitions is cut off",
        Target::FullDisk => "The disk of the broker that leads the most partitions is full",
        Target::Rolling => "All nodes are restarted in order",
        Target::AllNodes => "All nodes die at once",
        Target::Rack => "All nodes of a rack die at once",
        Target::SlowDisk => "The broker that leads the most partitions has a slow disk",
        Target::HungDisk => "The broker that leads the most partitions has a hung disk",
        Target::SlowLink => "The broker that leads the most partitions has a slow link",
    }
}

fn title(drill: &Drill) -> String {
    format!(
        "Drill {}: {}",
        drill.id,
        failure(drill.target).to_lowercase()
    )
}

/// How far a drill is, and what it found.
fn result(drill: &Drill) -> Markup {
    html! {
        (verdict(drill))
        @if !drill.rounds.is_empty() { (timeline(drill.target, &drill.rounds)) }
        @if let Some(audit) = &drill.audit { (found(drill, audit)) }
        p.quiet { "Started " (timestamp::show(drill.started_ms)) }
    }
}

fn verdict(drill: &Drill) -> Markup {
    let round = drill.rounds.last().map_or(0, |last| last.round);
    html! {
        @match (drill.state, &drill.audit, &drill.error) {
            (State::Running, ..) if round == 0 => p.verdict.info {
                "The drill waits until the cluster is healthy and every partition is written and \
                 read."
            },
            (State::Running, ..) => p.verdict.info {
                "Round " (round) " of " (drill.times) " is running."
            },
            (State::Auditing, ..) => p.verdict.info {
                "All records are read back, to find any that is missing."
            },
            (State::Interrupted, ..) => p.verdict.bad {
                "The drill was interrupted, so its records were not checked."
            },
            (_, _, Some(error)) => p.verdict.bad { "The drill could not go on: " (error) "." },
            (_, Some(audit), _) if !audit.is_clean() => p.verdict.bad { (violations(audit)) "." },
            (State::Failed, ..) if got_errors(drill) => p.verdict.bad {
                "No acknowledged record was lost, duplicated or reordered, but clients got errors."
            },
            (State::Failed, ..) => p.verdict.bad {
                "No acknowledged record was lost, duplicated or reordered, but writes were \
                 interrupted for longer than " (drill.slo_ms.unwrap_or_default()) " ms."
            },
            _ => p.verdict { "No acknowledged record was lost, duplicated or reordered." },
        }
    }
}

/// Whether clients got errors although nothing failed.
fn got_errors(drill: &Drill) -> bool {
    drill.target == Target::Rolling && drill.rounds.iter().any(|round| round.errors > 0)
}

/// What went wrong, such as "2 records were lost, 1 duplicated".
fn violations(audit: &AuditReport) -> String {
    let found = audit
        .violations()
        .into_iter()
        .filter(|(_, count)| *count > 0);
    let found: Vec<String> = found
        .map(|(kind, count)| format!("{count} {kind}"))
        .collect();
    format!(
        "The log differs from what was acknowledged: {}",
        found.join(", ")
    )
}

fn found(drill: &Drill, audit: &AuditReport) -> Markup {
    let longest = |pick: fn(&Round) -> Option<Duration>| drill.rounds.iter().filter_map(pick).max();
    let count = |count: u64| number(i128::from(count));
    html! {
        ul.facts {
            li { b { (count(audit.acknowledged)) } "records acknowledged" }
            li { b { (count(audit.lost)) } "lost" }
            li { b { (count(audit.duplicated)) } "duplicated" }
            li { b { (count(audit.reordered)) } "reordered" }
            @if drill.given_up > 0 { li { b { (count(drill.given_up)) } "never acknowledged" } }
            @if let Some(pause) = longest(|round| round.write_pause) {
                li { b { (show_measured(pause)) } "longest pause of a writer" }
            }
            @if let Some(pause) = longest(|round| round.read_pause) {
                li { b { (show_measured(pause)) } "longest pause of a reader" }
            }
        }
        @if !audit.examples.is_empty() {
            ul { @for example in &audit.examples { li { (example) } } }
        }
        @if let Some(topic) = drill.topic.as_ref().filter(|_| !audit.is_clean()) {
            p { "The records are kept in " a href={ "/topics/" (segment(topic)) } { (topic) } "." }
        }
    }
}

/// Each round as a bar from the kill to the first write that is acknowledged, all at one scale.
fn timeline(target: Target, rounds: &[Round]) -> Markup {
    let all = rounds.iter().flat_map(|round| events(target, round));
    let all = all.filter_map(|(.., at)| at);
    let scale = all.max().unwrap_or_default().max(Duration::from_millis(1));
    html! {
        div.scroll { table.rounds {
            thead { tr {
                th.n { "Round" } th { @if target.kills_one() { "Killed" } @else { "Failed" } }
                th { "The first " (show_measured(scale)) }
                @for (event, part, _) in events(target, &Round::default()) {
                    th.n.(part) { (event) }
                }
                th.n { "All in sync" }
            } }
            tbody { @for round in rounds { tr {
                td.n { (round.round) }
                td {
                    @match round.victim {
                        Some(id) => { "node " (id) },
                        None => "all nodes",
                    }
                    @if round.affected_partitions > 0 {
                        span.quiet {
                            ", led " (counted(round.affected_partitions, "partition"))
                            " of the drill"
                        }
                    }
                }
                td { (bar(target, round, scale)) }
                @for (_, part, at) in events(target, round) { td.n {
                    @if part == "silent" && round.affected_partitions == 0 {
                        span.quiet { "not interrupted" }
                    } @else { (time(at)) }
                } }
                td.n { (time(round.healthy)) }
            } } }
        } }
    }
}

fn time(duration: Option<Duration>) -> Markup {
    or_dash(duration.map(show_measured))
}

/// The parts of a round that are over. An event may be noticed after the one that follows it.
fn bar(target: Target, round: &Round, scale: Duration) -> Markup {
    let share = |it: Duration| 100.0 * to_milliseconds(it) / to_milliseconds(scale);
    let mut parts = Vec::new();
    let mut from = Duration::ZERO;
    for (_, part, at) in events(target, round) {
        if let Some(at) = at.filter(|at| *at > from) {
            parts.push((part, share(from), share(at - from)));
            from = at;
        }
    }
    html! {
        svg.timeline aria-hidden="true" {
            @for (part, from, width) in parts {
                rect.(part) x={ (format!("{from:.2}")) "%" } width={ (format!("{width:.2}")) "%" }
                    height="100%" {}
            }
        }
    }
}

fn earlier(drills: &[Drill]) -> Markup {
    html! {
        div.scroll { table {
            thead { tr {
                th.n { "Drill" } th { "Started" } th { "Failure" } th.n { "Rounds" }
                th.n { "Longest interruption" } th { "Result" }
            } }
            tbody { @for drill in drills { tr {
                td.n { a href={ "/drills/" (drill.id) } { (drill.id) } }
                td { (timestamp::show(drill.started_ms)) }
                td { (failure(drill.target)) }
                td.n { (drill.rounds.len()) }
                td.n { (time(drill.rounds.iter().filter_map(Round::objective).max())) }
                td {
                    @match drill.state {
                        State::Passed => span.good { "passed" },
                        State::Interrupted => span.warn { "interrupted" },
                        State::Failed => span.bad { "failed" },
                        State::Running | State::Auditing => "running",
                    }
                }
            } } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    struct Fake {
        drills: Vec<Drill>,
        obstacle: Option<String>,
        started: Mutex<Vec<(Target, u32)>>,
    }

    impl Drills for Fake {
        fn list(&self) -> Result<Vec<Drill>, String> {
            Ok(self.drills.clone())
        }

        fn obstacle(&self) -> Option<String> {
            self.obstacle.clone()
        }

        fn start(&self, target: Target, times: u32) -> Result<u64, String> {
            self.started.lock().unwrap().push((target, times));
            Ok(8)
        }
    }

    fn fake(drills: Vec<Drill>, obstacle: Option<&str>) -> Arc<Fake> {
        Arc::new(Fake {
            drills,
            obstacle: obstacle.map(str::to_owned),
            started: Mutex::default(),
        })
    }

    fn drill(state: State) -> Drill {
        Drill {
            id: 7,
            target: Target::Broker,
            times: 2,
            started_ms: 0,
            state,
            topic: Some("t".to_owned()),
            rounds: vec![Round {
                round: 1,
                victim: Some(3),
                affected_partitions: 4,
                detected: Some(Duration::from_millis(5)),
                elected: Some(Duration::from_millis(5)),
                first_acknowledged: Some(Duration::from_millis(20)),
                ..Round::default()
            }],
            audit: None,
            given_up: 0,
            slo_ms: None,
            error: None,
        }
    }

    async fn asked(drills: &Arc<Fake>, form: &str) -> Result<u64, String> {
        let drills: Arc<dyn Drills> = Arc::clone(drills) as _;
        let started = start(Some(&drills), &Fields::parse(form.as_bytes())).await;
        started.map_err(|failure| failure.error)
    }

    #[tokio::test]
    async fn a_drill_starts_only_if_its_form_is_valid_and_nothing_is_in_its_way() {
        let free = fake(vec![drill(State::Passed)], None);
        assert_eq!(asked(&free, "target=controller&times=20").await, Ok(8));
        assert_eq!(asked(&free, "target=broker").await, Ok(8));
        for (form, expected) in [
            ("times=1", "target is missing"),
            ("target=disk", "'disk' is no valid target"),
            (
                "target=isolate",
                "use one of controller, broker, pause, full-disk",
            ),
            ("target=broker&times=0", "use 1 to 20"),
            ("target=broker&times=21", "use 1 to 20"),
            ("target=broker&times=x", "no valid value of times"),
        ] {
            let refused = asked(&free, form).await.unwrap_err();
            assert!(refused.contains(expected), "{form}: {refused}");
        }
        let started = [(Target::Controller, 20), (Target::Broker, TIMES)];
        assert_eq!(*free.started.lock().unwrap(), started);

        let busy = fake(vec![drill(State::Auditing)], Some("a node is down"));
        let refused = asked(&busy, "target=broker").await.unwrap_err();
        assert!(refused.contains("drill 7 is running"), "{refused}");
        let broken = fake(Vec::new(), Some("a node is down"));
        let refused = asked(&broken, "target=broker").await;
        assert_eq!(refused, Err("a node is down".to_owned()));
        assert!(broken.started.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn the_form_asks_first_and_repeats_the_last_order() {
        let drills: Arc<dyn Drills> = fake(vec![drill(State::Passed)], None);
        let page = load(Some(&drills)).await.unwrap().html().into_string();
        assert!(page.contains("data-ask=\"Start the drill?"), "{page}");
        assert!(page.contains(r#"value="broker" selected"#), "{page}");
        assert!(page.contains(r#"max="20" value="2""#), "{page}");
        // One decision finds out that a broker is gone, and elects the new leaders.
        assert!(!page.contains("Detected") && page.contains("New leaders"));
    }

    #[tokio::test]
    async fn a_cluster_that_allows_no_drills_says_how_to_get_one_that_does() {
        let page = load(None).await.unwrap().html().into_string();
        assert!(page.contains("ottla dev --processes"), "{page}");
        assert!(!page.contains("<form"), "{page}");
        let form = Fields::parse(b"target=broker");
        let refused = start(None, &form).await.unwrap_err();
        assert_eq!(refused.status, StatusCode::CONFLICT);
    }

    #[test]
    fn the_verdict_tells_what_went_wrong() {
        let with = |state, audit: Option<AuditReport>, slo_ms| {
            let drill = Drill {
                audit,
                slo_ms,
                ..drill(state)
            };
            verdict(&drill).into_string()
        };
        let clean = Some(AuditReport::default());
        let lost = AuditReport {
            lost: 2,
            reordered: 1,
            ..AuditReport::default()
        };
        for (shown, expected) in [
            (with(State::Running, None, None), "Round 1 of 2"),
            (with(State::Passed, clean.clone(), None), "No acknowledged"),
            (with(State::Failed, clean, Some(50)), "longer than 50 ms"),
            (
                with(State::Failed, Some(lost), None),
                "2 lost, 1 out of order",
            ),
            (with(State::Interrupted, None, None), "was interrupted"),
        ] {
            assert!(shown.contains(expected), "{shown}");
        }
    }

    #[test]
    fn the_parts_of_a_bar_follow_each_other() {
        let round = drill(State::Passed).rounds.remove(0);
        let bar = |target| bar(target, &round, Duration::from_millis(40)).into_string();
        let shown = bar(Target::Broker);
        let part = |class: &str, x: &str, width: &str| {
            shown.contains(&format!(
                r#"<rect class="{class}" x="{x}%" width="{width}%""#
            ))
        };
        assert!(part("unnoticed", "0.00", "12.50"), "{shown}");
        assert!(part("silent", "12.50", "37.50"), "{shown}");
        // Found out and elected at once.
        assert!(!bar(Target::Controller).contains("leaderless"), "{shown}");
    }
}
