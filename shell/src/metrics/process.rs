//! The metrics of the process. Nodes of one process have them in common.

use std::collections::BTreeMap;

pub use ottla_platform::platform;

use super::{Family, Kind, Sheet};

const BUILD_INFO: Family = Family::gauge(
    "ottla_build_info",
    "Always 1. The label has the version of the program.",
    &["version"],
);
const CPU: Family = Family::counter(
    "ottla_process_cpu_seconds_total",
    "CPU time of the process.",
    &[],
);
const MEMORY: Family = Family::gauge(
    "ottla_process_resident_memory_bytes",
    "Resident memory of the process.",
    &[],
);
const OPEN_FILES: Family = Family::gauge(
    "ottla_process_open_files",
    "Open file descriptors, connections among them.",
    &[],
);
const OPEN_FILES_MAX: Family = Family::gauge(
    "ottla_process_open_files_limit",
    "The most file descriptors that the process may have open.",
    &[],
);
const START_TIME: Family = Family::gauge(
    "ottla_process_start_time_seconds",
    "When the process started, in seconds since 1970.",
    &[],
);
const THREAD_CPU: Family = Family::counter(
    "ottla_thread_cpu_seconds_total",
    "CPU time by thread. A thread near one second per second is the bottleneck.",
    &["thread"],
);

/// CPU time by the name of the thread. Threads for work that blocks come and go, so they are left
/// out.
pub fn threads() -> BTreeMap<String, f64> {
    let mut seconds = platform().thread_cpu_seconds();
    // The kernel cuts names after 15 bytes.
    seconds.retain(|name, _| !name.contains("-blo") && !name.starts_with("tokio"));
    seconds
}

pub(super) fn gather(sheet: &mut Sheet) {
    let process = platform().usage();
    sheet
        .open(&BUILD_INFO)
        .put(&[&env!("CARGO_PKG_VERSION")], 1);
    sheet.open(&CPU).put(&[], process.cpu_seconds);
    sheet.open(&MEMORY).put(&[], process.resident_bytes);
    sheet.open(&OPEN_FILES).put(&[], process.open_files);
    sheet.open(&OPEN_FILES_MAX).put(&[], process.open_files_max);
    sheet.open(&START_TIME).put(&[], process.start_time);
    let cpu = sheet.open(&THREAD_CPU);
    for (thread, seconds) in threads() {
        cpu.put(&[&thread], seconds);
    }
}

/// The names that Prometheus' client libraries use.
pub(super) fn gather_standard(sheet: &mut Sheet) {
    let process = platform().usage();
    let mut put = |kind, name, value| {
        let family = Family::new(kind, name, "See docs/metrics.md.", &[]);
        sheet.open(&family).put(&[], value);
    };
    let gauge = Kind::Gauge;
    put(
        Kind::Counter,
        "process_cpu_seconds_total",
        process.cpu_seconds,
    );
    put(
        gauge,
        "process_resident_memory_bytes",
        process.resident_bytes as f64,
    );
    put(gauge, "process_open_fds", process.open_files as f64);
    put(gauge, "process_max_fds", process.open_files_max as f64);
    put(gauge, "process_start_time_seconds", process.start_time);
}
