//! The metrics of one node, in Prometheus' text format. Requests are counted as they are served;
//! everything else is gathered from the node's state when somebody asks. Each node has metrics of
//! its own, because one process may run several nodes.

mod clients;
mod counter;
mod family;
mod histogram;
mod jmx;
pub mod process;
mod requests;
mod sheet;

use std::sync::Arc;

use parking_lot::Mutex;

pub use clients::{Clients, Connected, Introduced, product};
pub use counter::{Counter, Counters};
pub use family::{Family, Kind};
pub use histogram::Histogram;
pub use requests::Requests;
pub use sheet::{Section, Sheet};

/// The content type of the text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Adds what it knows to a sheet. Called for each scrape, one at a time.
type Source = Box<dyn Fn(&mut Sheet) + Send + Sync>;

/// The metrics of one node. Clones are the same metrics.
#[derive(Clone)]
pub struct Metrics {
    shared: Arc<Shared>,
    requests: Requests,
    clients: Clients,
}

#[derive(Default)]
struct Shared {
    sources: Mutex<Vec<Source>>,
    kafka_sources: Mutex<Vec<Source>>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new()
    }
}

impl Metrics {
    /// Metrics that already include those of the process, of requests and of connections.
    pub fn new() -> Metrics {
        let shared = Arc::new(Shared::default());
        let metrics = Metrics {
            requests: Requests::new(&shared),
            clients: Clients::default(),
            shared,
        };
        metrics.gather(process::gather);
        metrics.gather_kafka(process::gather_standard);
        let clients = metrics.clients.clone();
        metrics.gather(move |sheet| clients.gather(sheet));
        metrics
    }

    /// The requests of clients. Each door counts its own.
    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// The clients that are connected.
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Registers a counter without labels.
    pub fn counter(&self, family: &'static Family) -> Counter {
        self.counters(family).with_labels(&[])
    }

    /// Registers a family of counters.
    pub fn counters(&self, family: &'static Family) -> Counters {
        self.shared.counters(family)
    }

    /// Registers a histogram of durations without labels.
    pub fn histogram(&self, family: &'static Family) -> Histogram {
        let histogram = Histogram::default();
        let shown = histogram.clone();
        self.gather(move |sheet| sheet.open(family).put_histogram(&shown));
        histogram
    }

    /// Registers a source of values that are gathered for each scrape. It must not register
    /// anything itself, and should hold the node's parts weakly, because the metrics may outlive
    /// them.
    pub fn gather(&self, source: impl Fn(&mut Sheet) + Send + Sync + 'static) {
        self.shared.sources.lock().push(Box::new(source));
    }

    /// The same for [`Metrics::kafka_text`].
    pub fn gather_kafka(&self, source: impl Fn(&mut Sheet) + Send + Sync + 'static) {
        self.shared.kafka_sources.lock().push(Box::new(source));
    }

    /// All metrics, under Ottla's names. Takes some milliseconds with thousands of partitions, so
    /// it should run on a thread that may block.
    pub fn text(&self) -> String {
        gather(&self.shared.sources).into_text()
    }

    /// The metrics that dashboards and alerts for Apache Kafka query, under Kafka's names. Blocks
    /// as [`Metrics::text`] does.
    pub fn kafka_text(&self) -> String {
        let sheet = gather(&self.shared.kafka_sources);
        let aliases = jmx::aliases(&sheet);
        sheet.into_text() + &aliases
    }
}

fn gather(sources: &Mutex<Vec<Source>>) -> Sheet {
    let mut sheet = Sheet::default();
    for source in sources.lock().iter() {
        source(&mut sheet);
    }
    sheet
}

impl Shared {
    fn counters(&self, family: &'static Family) -> Counters {
        let counters = Counters::default();
        let shown = counters.clone();
        let source = move |sheet: &mut Sheet| shown.put_into(sheet.open(family));
        self.sources.lock().push(Box::new(source));
        counters
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const WRITES: Family = Family::counter("ottla_writes_total", "Writes.", &["kind"]);
    const DELAY: Family = Family::histogram("ottla_delay_seconds", "The delay.");
    const ROOM: Family = Family::gauge("ottla_room_bytes", "Room.", &["place", "shelf"]);

    #[test]
    fn the_text_has_what_was_counted_and_what_is_gathered() {
        let metrics = Metrics::new();
        let writes = metrics.counters(&WRITES);
        assert!(
            metrics
                .text()
                .contains("# TYPE ottla_writes_total counter\n")
        );
        for kind in ["new", "old", "new", "changed", "new"] {
            writes.with_labels(&[kind]).inc();
        }
        metrics.histogram(&DELAY).observe(Duration::from_millis(2));
        metrics.gather(|sheet| {
            let room = sheet.open(&ROOM);
            room.put(&[&"a \"b\\c\"\n", &7], 12);
        });
        let text = metrics.text();
        for line in [
            "ottla_writes_total{kind=\"changed\"} 1\nottla_writes_total{kind=\"new\"} 3\n",
            "# HELP ottla_room_bytes Room.\n# TYPE ottla_room_bytes gauge\n",
            "ottla_room_bytes{place=\"a \\\"b\\\\c\\\"\\n\",shelf=\"7\"} 12\n",
            "ottla_delay_seconds_bucket{le=\"0.001\"} 0\n",
            "ottla_delay_seconds_bucket{le=\"0.0025\"} 1\n",
            "ottla_delay_seconds_bucket{le=\"+Inf\"} 1\n",
            "ottla_delay_seconds_sum 0.002\nottla_delay_seconds_count 1\n",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        assert!(!metrics.kafka_text().contains("ottla_"));
    }

    #[test]
    fn two_nodes_of_a_process_count_apart() {
        let (one, other) = (Metrics::new(), Metrics::new());
        one.counters(&WRITES).with_labels(&["new"]).inc();
        other.counters(&WRITES);
        assert!(one.text().contains("ottla_writes_total{"));
        assert!(!other.text().contains("ottla_writes_total{"));
    }
}
