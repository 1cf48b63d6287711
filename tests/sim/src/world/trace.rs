//! What a run leaves behind: a hash of everything that happened, counters, the first violation, and
//! on request a log.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::{Deserialize, Serialize};
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};
use tracing_subscriber::filter::Targets;

use super::os;

/// The result of one seed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub violation: Option<String>,
    /// Of every byte on the network, every step of a unit and every message of a node.
    pub hash: u64,
    pub simulated_ms: u64,
    pub counters: BTreeMap<String, u64>,
}

impl Outcome {
    pub fn verdict(&self) -> String {
        let violation = self.violation.as_deref().unwrap_or("no violation");
        format!("trace {:016x}: {violation}", self.hash)
    }
}

#[derive(Default)]
struct Trace {
    hasher: DefaultHasher,
    outcome: Outcome,
    is_printed: bool,
    /// The node that runs now.
    node: Option<u8>,
}

thread_local! {
    static TRACE: RefCell<Trace> = RefCell::default();
}

/// Collects the messages and panics of this thread. `log` selects the messages to print.
pub fn begin(log: Option<Targets>) {
    TRACE.with_borrow_mut(|trace| trace.is_printed = log.is_some());
    let collector = Collector(log.unwrap_or_default());
    tracing::subscriber::set_global_default(collector).expect("one simulation in a process");
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        usual(panic);
        violation("panic", panic.to_string().replace('\n', " "));
    }));
}

pub fn end() -> Outcome {
    let Trace {
        hasher, outcome, ..
    } = TRACE.take();
    Outcome {
        hash: hasher.finish(),
        simulated_ms: os::now(),
        ..outcome
    }
}

pub fn set_node(node: Option<u8>) {
    TRACE.with_borrow_mut(|trace| trace.node = node);
}

pub fn hash(what: impl Hash) {
    TRACE.with_borrow_mut(|trace| (os::now(), what).hash(&mut trace.hasher));
}

pub fn count(name: &str) {
    TRACE.with_borrow_mut(|trace| match trace.outcome.counters.get_mut(name) {
        Some(count) => *count += 1,
        None => drop(trace.outcome.counters.insert(name.to_owned(), 1)),
    });
}

/// A line of the log.
pub fn note(text: impl Display) {
    let (is_printed, node) = TRACE.with_borrow(|trace| (trace.is_printed, trace.node));
    if is_printed {
        let who = node.map_or_else(|| "sim   ".to_owned(), |id| format!("node {id}"));
        println!(
            "{:4}.{:03} {who} {text}",
            os::now() / 1_000,
            os::now() % 1_000
        );
    }
}

/// Ends the run. `of` names the invariant.
pub fn violation(of: &str, text: impl Display) {
    let text = format!("{of} at {:.3} s: {text}", os::now() as f64 / 1e3);
    note(format_args!("VIOLATION {text}"));
    TRACE.with_borrow_mut(|trace| _ = trace.outcome.violation.get_or_insert(text));
}

pub fn has_violation() -> bool {
    TRACE.with_borrow(|trace| trace.outcome.violation.is_some())
}

/// A violation unless the condition holds.
macro_rules! require {
    ($of:literal, $condition:expr, $($text:tt)+) => {
        if !$condition {
            $crate::world::trace::violation($of, format_args!($($text)+));
        }
    };
}
pub(crate) use require;

/// Counts and hashes Ottla's messages from `info` up, and prints those that the filter selects.
struct Collector(Targets);

fn is_counted(about: &Metadata<'_>) -> bool {
    *about.level() <= Level::INFO && about.target().starts_with("ottla")
}

/// With `#` for each word that has a digit: numbers, addresses and partitions.
fn without_numbers(message: &str) -> String {
    let has_digit = |word: &str| word.contains(|it: char| it.is_ascii_digit());
    let words = message
        .split(' ')
        .map(|it| if has_digit(it) { "#" } else { it });
    words.collect::<Vec<_>>().join(" ")
}

impl Subscriber for Collector {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        about.is_event()
            && (is_counted(about) || self.0.would_enable(about.target(), about.level()))
    }

    fn event(&self, event: &Event<'_>) {
        let (about, mut message, mut fields) = (event.metadata(), String::new(), String::new());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(fields, " {name}={value:?}"),
            };
        });
        if is_counted(about) {
            hash((&message, &fields));
            count(&format!("log: {:.100}", without_numbers(&message)));
        }
        if self.0.would_enable(about.target(), about.level()) {
            note(format_args!("{} {message}{fields}", about.level()));
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
