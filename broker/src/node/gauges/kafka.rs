//! A broker's metrics under the names that the JMX exporter gives to those of Apache Kafka, with
//! the rules of Strimzi's examples. Dashboards and alerts for Kafka query them.

use std::fmt::Display;
use std::time::Instant;

use ottla_broker_admin::Broker;
use ottla_broker_base::traffic::TrafficCounts;
use ottla_shell::metrics::{Family, Kind, Sheet, process};
use parking_lot::Mutex;

use super::partitions::{Counts, Row, Standing, rows};
use super::topics::traffic;

pub const HELP: &str = "As in Apache Kafka; see docs/metrics.md.";
/// The name of the client port, as Kafka's clients see it.
const LISTENER: &str = "CLIENT";
/// Kafka counts connections by thread.
const PROCESSOR: &str = "0";
/// The threads that serve clients are named so, with a number.
const CLIENT_THREADS: &str = "client-";

fn put(sheet: &mut Sheet, kind: Kind, name: &'static str, value: impl Display) {
    let family = Family::new(kind, name, HELP, &[]);
    sheet.open(&family).put(&[], value);
}

pub fn gather(broker: &Broker, idle: &IdleTime, sheet: &mut Sheet) {
    replica_manager(broker, sheet);
    partitions(broker, sheet);
    topics(broker, sheet);
    connections(broker, sheet);
    let idle = idle.since_last_time();
    for name in [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        put(sheet, Kind::Gauge, name, idle);
    }
    let (read, written) = process::platform().disk_bytes();
    let server = "kafka_server_kafkaserver_linux_disk_read_bytes";
    put(sheet, Kind::Gauge, server, read);
    let server = "kafka_server_kafkaserver_linux_disk_write_bytes";
    put(sheet, Kind::Gauge, server, written);
}

fn replica_manager(broker: &Broker, sheet: &mut Sheet) {
    let (counts, dirs) = (Counts::of(broker), broker.manager.dirs());
    for (name, count) in [
        ("kafka_server_replicamanager_leadercount", counts.led),
        (
            "kafka_server_replicamanager_partitioncount",
            counts.replicas,
        ),
        (
            "kafka_server_replicamanager_underreplicatedpartitions",
            counts.under_replicated,
        ),
        (
            "kafka_server_replicamanager_underminisrpartitioncount",
            counts.under_min_isr,
        ),
        (
            "kafka_server_replicamanager_atminisrpartitioncount",
            counts.at_min_isr,
        ),
        (
            "kafka_server_replicamanager_offlinereplicacount",
            dirs.awaited_count() as _,
        ),
        (
            "kafka_log_logmanager_offlinelogdirectorycount",
            dirs.offline().len() as _,
        ),
    ] {
        put(sheet, Kind::Gauge, name, count);
    }
    let measures = &broker.measures;
    for (name, counter) in [
        (
            "kafka_server_replicamanager_isrshrinks_total",
            &measures.isr_shrinks,
        ),
        (
            "kafka_server_replicamanager_isrexpands_total",
            &measures.isr_expands,
        ),
        (
            "kafka_server_brokertopicmetrics_replicationbytesin_total",
            &measures.replicated_in,
        ),
        (
            "kafka_server_brokertopicmetrics_replicationbytesout_total",
            &measures.replicated_out,
        ),
    ] {
        put(sheet, Kind::Counter, name, counter.get());
    }
}

/// A metric of a partition, and its value.
type Column<'a> = (&'static str, &'a dyn Fn(&Row<'_>) -> i64);

fn partitions(broker: &Broker, sheet: &mut Sheet) {
    let image = broker.image.current();
    let rows = rows(broker, &image);
    // As in Kafka, only the leader says how the replicas stand.
    let count = |row: &Row<'_>, count: usize| if row.leads { count as i64 } else { 0 };
    let stands = |row: &Row<'_>, is_so: fn(Standing) -> bool| {
        let standing = Standing::of(&image, row.topic, row.partition);
        i64::from(row.leads && is_so(standing))
    };
    let columns: [Column<'_>; 8] = [
        ("kafka_cluster_partition_replicascount", &|row| {
            count(row, row.partition.replicas.len())
        }),
        ("kafka_cluster_partition_insyncreplicascount", &|row| {
            count(row, row.partition.isr.len())
        }),
        ("kafka_cluster_partition_underreplicated", &|row| {
            stands(row, |standing| standing.is_under_replicated)
        }),
        ("kafka_cluster_partition_underminisr", &|row| {
            stands(row, |standing| standing.is_under_min_isr)
        }),
        ("kafka_cluster_partition_atminisr", &|row| {
            stands(row, |standing| standing.is_at_min_isr)
        }),
        ("kafka_log_log_size", &|row| {
            i64::try_from(row.replica.log().size_bytes()).unwrap_or(i64::MAX)
        }),
        ("kafka_log_log_logstartoffset", &|row| row.log_start.0),
        ("kafka_log_log_logendoffset", &|row| row.log_end.0),
    ];
    for (name, value) in columns {
        let section = sheet.open(&Family::gauge(name, HELP, &["topic", "partition"]));
        for row in &rows {
            section.put(&[&row.topic.name, &row.index], value(row));
        }
    }
}

/// A counter of a topic, and where its value is.
type TopicColumn = (&'static str, fn(&TrafficCounts) -> u64);

fn topics(broker: &Broker, sheet: &mut Sheet) {
    let traffic = traffic(broker);
    let columns: [TopicColumn; 7] = [
        ("kafka_server_brokertopicmetrics_messagesin_total", |it| {
            it.records_in
        }),
        ("kafka_server_brokertopicmetrics_bytesin_total", |it| {
            it.bytes_in
        }),
        ("kafka_server_brokertopicmetrics_bytesout_total", |it| {
            it.bytes_out
        }),
        (
            "kafka_server_brokertopicmetrics_totalproducerequests_total",
            |it| it.writes,
        ),
        (
            "kafka_server_brokertopicmetrics_failedproducerequests_total",
            |it| it.failed_writes,
        ),
        (
            "kafka_server_brokertopicmetrics_totalfetchrequests_total",
            |it| it.reads,
        ),
        (
            "kafka_server_brokertopicmetrics_failedfetchrequests_total",
            |it| it.failed_reads,
        ),
    ];
    for (name, value) in columns {
        let section = sheet.open(&Family::counter(name, HELP, &["topic"]));
        for (topic, counts) in &traffic {
            section.put(&[topic], value(counts));
        }
    }
}

fn connections(broker: &Broker, sheet: &mut Sheet) {
    let clients = broker.measures.clients.list();
    let open: u64 = clients.iter().map(|client| client.3).sum();
    let labels = &["listener", "networkProcessor"];
    let name = "kafka_server_socket_server_metrics_connection_count";
    let section = sheet.open(&Family::gauge(name, HELP, labels));
    section.put(&[&LISTENER, &PROCESSOR], open);
    let labels = &[
        "clientSoftwareName",
        "clientSoftwareVersion",
        "listener",
        "networkProcessor",
    ];
    let name = "kafka_server_socket_server_metrics_connections_software";
    let section = sheet.open(&Family::gauge(name, HELP, labels));
    for (protocol, client, version, count) in clients {
        // The same name may be in use with both protocols.
        let client = match protocol {
            "kafka" => client,
            other => format!("{client}-{other}"),
        };
        section.put(&[&client, &version, &LISTENER, &PROCESSOR], count);
    }
}

/// The share of time in which the threads that serve clients had nothing to do, since it was last
/// asked for.
pub struct IdleTime(Mutex<(Instant, f64)>);

impl Default for IdleTime {
    fn default() -> IdleTime {
        IdleTime(Mutex::new((Instant::now(), busy().0)))
    }
}

impl IdleTime {
    fn since_last_time(&self) -> f64 {
        let (now, (busy, threads)) = (Instant::now(), busy());
        let before = std::mem::replace(&mut *self.0.lock(), (now, busy));
        let elapsed = (now - before.0).as_secs_f64() * threads;
        match elapsed > 0.0 {
            true => (1.0 - (busy - before.1) / elapsed).clamp(0.0, 1.0),
            false => 1.0,
        }
    }
}

/// The CPU time of the threads that serve clients, and their number.
fn busy() -> (f64, f64) {
    let threads = process::threads().into_iter();
    let serving = threads.filter(|(name, _)| name.starts_with(CLIENT_THREADS));
    serving.fold((0.0, 0.0), |(busy, count), (_, seconds)| {
        (busy + seconds, count + 1.0)
    })
}
