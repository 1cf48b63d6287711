//! The charts of a drill's report, as SVG. Durations are on logarithmic axes.
#![allow(clippy::cast_precision_loss, reason = "coordinates need no precision")]

use std::time::Duration;

use maud::{Markup, html};
use ottla_model::units::{show_duration, show_measured};
use ottla_views::drills::{Round, to_milliseconds};
use ottla_views::timestamp;

use crate::drill::latency::Latency;

const WIDTH: f64 = 920.0;
const RIGHT: f64 = WIDTH - 30.0;
const ROW: f64 = 26.0;

type Event = (
    &'static str,
    &'static str,
    &'static str,
    fn(&Round) -> Option<Duration>,
);

/// The name, colour and symbol of each event.
const EVENTS: [Event; 4] = [
    ("detection", "b", "▼", |it| it.detected),
    ("election", "a", "▲", |it| it.elected),
    ("first acknowledgement", "c", "◆", |it| {
        it.first_acknowledged
    }),
    ("healthy", "good", "■", |it| it.healthy),
];

/// How far below its line each symbol is drawn. Detection and election often coincide.
const SHIFTS: [f64; 4] = [0.0, 11.0, 5.0, 5.0];

/// An axis from 1 ms to a power of ten.
struct Axis {
    decades: u32,
}

impl Axis {
    fn covering(milliseconds: impl Iterator<Item = f64>) -> Axis {
        let longest = milliseconds.fold(0.0, f64::max);
        let decades = (1..9).find(|it| f64::from(10_u32.pow(*it)) >= longest);
        Axis {
            decades: decades.unwrap_or(9),
        }
    }

    /// From 0 to 1.
    fn share(&self, milliseconds: f64) -> f64 {
        milliseconds.max(1.0).log10() / f64::from(self.decades)
    }

    fn ticks(&self) -> impl Iterator<Item = (f64, String)> {
        (0..=self.decades).map(|decade| {
            let label = match decade {
                0..3 => format!("{} ms", 10_u32.pow(decade)),
                _ => format!("{} s", 10_u32.pow(decade - 3)),
            };
            (f64::from(decade) / f64::from(self.decades), label)
        })
    }
}

fn at(coordinate: f64) -> String {
    format!("{coordinate:.1}")
}

/// A line for each round, with its events after the fault.
pub fn timeline(rounds: &[Round]) -> Markup {
    const LEFT: f64 = 220.0;
    let times = rounds.iter().flat_map(|round| EVENTS.map(|it| it.3(round)));
    let axis = Axis::covering(times.flatten().map(to_milliseconds));
    let x = |share: f64| at(LEFT + share * (RIGHT - LEFT));
    let bottom = ROW * rounds.len() as f64 + 8.0;
    html! {
        .legend {
            span.bad { "┆ fault" }
            @for (name, class, symbol, _) in EVENTS { span class=(class) { (symbol) " " (name) } }
        }
        .wide { svg viewBox={ "0 0 " (WIDTH) " " (bottom + 22.0) } role="img"
            aria-label="The events of each round; the table below has their times" {
            @for (share, label) in axis.ticks() {
                line.grid x1=(x(share)) x2=(x(share)) y2=(bottom) {}
                text x=(x(share)) y=(bottom + 16.0) text-anchor="middle" { (label) }
            }
            line.fault x1=(LEFT) x2=(LEFT) y2=(bottom) {}
            @for (row, round) in rounds.iter().enumerate() {
                @let y = ROW * row as f64 + 16.0;
                text y=(y + 4.0) {
                    (round.round) ": " (round.began_ms.map(timestamp::show).unwrap_or_default())
                }
                line.grid x1=(LEFT) x2=(RIGHT) y1=(y) y2=(y) {}
                @for ((name, class, symbol, time), shift) in EVENTS.iter().zip(SHIFTS) {
                    @if let Some(time) = time(round) {
                        text class={ "mark " (class) } y=(y + shift)
                            x=(x(axis.share(to_milliseconds(time)))) {
                            title { "round " (round.round) ": " (name) " after " (show_measured(time)) }
                            (symbol)
                        }
                    }
                }
            }
        } }
    }
}

/// The longest latency of each interval, with the faults marked.
pub fn latency(latency: &Latency, rounds: &[Round]) -> Markup {
    const LEFT: f64 = 56.0;
    const TOP: f64 = 20.0;
    const BOTTOM: f64 = 220.0;
    let series = [
        ("gRPC", "a", &latency.grpc),
        ("Kafka's protocol", "b", &latency.kafka),
    ];
    let series = series.into_iter().filter(|it| !it.2.is_empty());
    let axis = Axis::covering(series.clone().flat_map(|it| it.2).flatten().copied());
    let intervals = latency.grpc.len().max(latency.kafka.len()).max(1) as u64;
    let span_ms = intervals * latency.interval_ms;
    let x = |ms: f64| at(LEFT + ms / span_ms as f64 * (RIGHT - LEFT));
    let y = |share: f64| at(BOTTOM - share * (BOTTOM - TOP));
    let path = |values: &[Option<f64>]| {
        let points = values.iter().enumerate().filter_map(|(index, value)| {
            let share = axis.share((*value)?);
            let follows = index > 0 && values[index - 1].is_some();
            let ms = (index as u64 * latency.interval_ms) as f64;
            let command = if follows { 'L' } else { 'M' };
            Some(format!("{command}{} {}h0", x(ms), y(share)))
        });
        points.collect::<String>()
    };
    let mut steps = [1, 5, 10, 30, 60, 300, 900, 3_600].into_iter();
    let step_s = steps
        .find(|it| it * 10_000 >= span_ms)
        .unwrap_or(span_ms / 10_000);
    let ticks = (0..)
        .map(|it| it * step_s)
        .take_while(|it| it * 1_000 <= span_ms);
    let interval = show_duration(Duration::from_millis(latency.interval_ms));
    html! {
        p.note {
            "The longest time to an acknowledgement, of the records sent in each " (interval) "."
        }
        .legend {
            span.bad { "┆ fault" }
            @for (name, class, _) in series.clone() { span class=(class) { "━ " (name) } }
        }
        .wide { svg viewBox={ "0 0 " (WIDTH) " " (BOTTOM + 24.0) } role="img"
            aria-label="Produce latency over the time of the drill" {
            @for (share, label) in axis.ticks() {
                line.grid x1=(LEFT) x2=(RIGHT) y1=(y(share)) y2=(y(share)) {}
                text x=(LEFT - 8.0) y=(y(share)) dy="4" text-anchor="end" { (label) }
            }
            @for seconds in ticks {
                text x=(x(seconds as f64 * 1e3)) y=(BOTTOM + 18.0) text-anchor="middle" {
                    (seconds) " s"
                }
            }
            @for round in rounds {
                @if let Some(began) = round.began_ms {
                    @let x = x((began - latency.start_ms) as f64);
                    line.fault x1=(x) x2=(x) y1=(TOP - 4.0) y2=(BOTTOM) {}
                    text x=(x) y=(TOP - 8.0) text-anchor="middle" { (round.round) }
                }
            }
            @for (_, class, values) in series { path class=(class) d=(path(values)) {} }
        } }
    }
}
