//! One chart as SVG. Positions are percentages, so text keeps its size at any width.

use std::fmt::Write as _;

use maud::{Markup, html};
use ottla_views::timeseries::{MarkKind, Metric, TimeSeries};

use super::axis::{Unit, time_of_day, time_ticks};

/// The height of the curves' own coordinates. Their width is the number of steps.
const HEIGHT: f64 = 1_000.0;
/// The distance between the symbols of marks in one step, in pixels.
const SYMBOL_PITCH: usize = 11;

/// What a chart shows.
#[derive(Debug)]
pub struct Chart {
    pub id: &'static str,
    pub title: &'static str,
    pub unit: Unit,
    /// At most two metrics, with their names.
    pub lines: &'static [(Metric, &'static str)],
    /// What it says without any value.
    pub empty: &'static str,
}

/// The class and the name of a kind of mark.
pub fn kind_names(kind: MarkKind) -> (&'static str, &'static str) {
    match kind {
        MarkKind::ControllerElection => ("controller", "Controller election"),
        MarkKind::LeaderElection => ("leader", "Leader election"),
        MarkKind::Reassignment => ("reassignment", "Reassignment"),
        MarkKind::Rebalance => ("rebalance", "Rebalance"),
    }
}

/// Kinds differ in shape as well as in colour.
fn shape(kind: MarkKind) -> &'static str {
    match kind {
        MarkKind::ControllerElection => "M0-5.5 5.5 0 0 5.5-5.5 0z",
        MarkKind::LeaderElection => "M-5-4H5L0 5z",
        MarkKind::Reassignment => "M-4-4H4V4H-4z",
        MarkKind::Rebalance => "M-4 0a4 4 0 0 0 8 0 4 4 0 0 0-8 0z",
    }
}

/// The symbol of a mark, within text.
pub fn symbol(kind: MarkKind) -> Markup {
    html! {
        svg.symbol.(kind_names(kind).0) viewBox="-6 -6 12 12" aria-hidden="true" {
            path d=(shape(kind)) {}
        }
    }
}

fn percent(fraction: f64) -> String {
    format!("{:.2}%", fraction * 100.0)
}

/// The path of a curve, which steps without a value interrupt, and that of the area below it.
fn paths(values: &[Option<f64>], top: f64) -> (String, String) {
    let (mut curve, mut area) = (String::new(), String::new());
    let mut first = 0;
    for run in values.split(Option::is_none) {
        let mut points = String::new();
        for (at, value) in run.iter().flatten().enumerate() {
            let y = HEIGHT * (1.0 - value / top);
            let _ = write!(points, " {}.5,{y:.0}", first + at);
        }
        if !run.is_empty() {
            // A single value is a dash as wide as its step.
            let dash = if run.len() == 1 { "m-.5,0h1" } else { "" };
            let _ = write!(curve, "M{}{dash}", points.trim_start());
            let last = first + run.len() - 1;
            let _ = write!(area, "M{first}.5,{HEIGHT}{points} {last}.5,{HEIGHT}z");
        }
        first += run.len() + 1;
    }
    (curve, area)
}

fn highest(values: &[Option<f64>]) -> f64 {
    values.iter().flatten().copied().fold(0.0, f64::max)
}

impl Chart {
    pub fn html(&self, series: &TimeSeries) -> Markup {
        let latest = |metric| series.values(metric).last().copied().flatten();
        html! {
            figure.chart id={ "chart-" (self.id) } {
                figcaption {
                    b { (self.title) }
                    @for (at, (metric, name)) in self.lines.iter().enumerate() {
                        span.key.second[at > 0] {
                            (name) " " b { (self.shown(latest(*metric))) }
                        }
                    }
                }
                div.plot { (self.svg(series)) }
            }
        }
    }

    pub fn shown(&self, value: Option<f64>) -> String {
        value.map_or_else(|| "–".to_owned(), |value| self.unit.show(value))
    }

    fn svg(&self, series: &TimeSeries) -> Markup {
        let lines = || self.lines.iter().map(|(metric, _)| series.values(*metric));
        let is_empty = lines().all(<[_]>::is_empty);
        let mut ticks = self.unit.ticks(lines().map(highest).fold(0.0, f64::max));
        let top = ticks.last().map_or(1.0, |(value, _)| *value);
        ticks.truncate(if is_empty { 1 } else { ticks.len() });
        let (start, end) = (series.start_ms, series.start_of(series.steps));
        let width = 1.0 / series.steps as f64;
        html! {
            svg role="img" aria-label=(self.summary(series)) {
                g.axis {
                    @for (value, label) in &ticks {
                        @let y = percent(1.0 - value / top);
                        line x2="100%" y1=(y) y2=(y) {}
                        text.value x="-6" y=(y) dy="4" { (label) }
                    }
                    @for time in time_ticks(start, end) {
                        @let x = percent((time - start) as f64 / (end - start) as f64);
                        text x=(x) y="100%" dy="17" { (time_of_day(time).get(..5).unwrap_or("")) }
                    }
                    @if is_empty { text x="50%" y="50%" { (self.empty) } }
                }
                svg viewBox={ "0 0 " (series.steps) " " (HEIGHT) } preserveAspectRatio="none" {
                    @for (at, values) in lines().enumerate() {
                        @let (curve, area) = paths(values, top);
                        @if at == 0 { path.area d=(area) {} }
                        path.curve.second[at > 0] d=(curve) {}
                    }
                }
                g { (marks(series)) }
                g.steps { @for step in 0..series.steps {
                    rect x=(percent(step as f64 * width)) width=(percent(width)) height="100%"
                        data-tip=(self.tip(series, step)) {}
                } }
            }
        }
    }

    /// What the chart shows, for those who cannot see it.
    fn summary(&self, series: &TimeSeries) -> String {
        let mut text = format!("{}.", self.title);
        for (metric, name) in self.lines {
            let values = series.values(*metric);
            let known = || values.iter().flatten().copied();
            let [first, last, most] = [known().next(), known().next_back(), Some(highest(values))]
                .map(|value| self.shown(value));
            let _ = match values.is_empty() {
                true => write!(text, " {name}: no values."),
                false => write!(text, " {name}: from {first} to {last}, at most {most}."),
            };
        }
        text
    }

    /// The values and marks of one step, a line each.
    fn tip(&self, series: &TimeSeries, step: usize) -> String {
        let mut text = format!("{} UTC", time_of_day(series.start_of(step)));
        for (metric, name) in self.lines {
            let value = series.values(*metric).get(step).copied().flatten();
            let _ = write!(text, "\n{name}: {}", self.shown(value));
        }
        for mark in series.marks.iter().filter(|it| it.step == step) {
            let _ = write!(text, "\n{}", mark.text);
        }
        text
    }
}

/// A line for each step with marks, below a symbol for each of their kinds.
fn marks(series: &TimeSeries) -> Markup {
    html! {
        @for marks in series.marks.chunk_by(|a, b| a.step == b.step) {
            @let x = percent((marks[0].step as f64 + 0.5) / series.steps as f64);
            line.mark.(kind_names(marks[0].kind).0) x1=(x) x2=(x) y2="100%" {}
            @for (row, alike) in marks.chunk_by(|a, b| a.kind == b.kind).enumerate() {
                svg.symbol.(kind_names(alike[0].kind).0) x=(x) y=(row * SYMBOL_PITCH) {
                    path d=(shape(alike[0].kind)) transform="translate(0 -7)" {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_without_a_value_is_a_gap_not_a_zero() {
        let (curve, area) = paths(&[None, Some(0.0), Some(5.0), None, Some(10.0)], 10.0);
        assert_eq!(curve, "M1.5,1000 2.5,500M4.5,0m-.5,0h1");
        assert_eq!(area.matches('z').count(), 2);
        assert_eq!(paths(&[], 1.0), (String::new(), String::new()));
    }
}
