//! Conventions of the code, as tests. Each failure names the file, the line and what to do instead.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_tests::workspace::{files_ending, root};

const LINE_WIDTH: usize = 100;
const FILE_LINES_MAX: usize = 600;
/// With its tests.
const BROKER_CRATE_LINES_MAX: usize = 15_000;

fn name(path: &Path) -> String {
    path.strip_prefix(root())
        .unwrap_or(path)
        .display()
        .to_string()
}

fn sources() -> Vec<(PathBuf, String)> {
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).expect("a readable source file");
        (path, text)
    };
    files_ending(".rs").into_iter().map(read).collect()
}

fn is_test(path: &Path) -> bool {
    let text = name(path);
    text.starts_with("tests/") || text.contains("/tests/") || text.ends_with("tests.rs")
}

/// The lines of a file before its inline tests, with their numbers.
fn production(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let before_tests = |(_, line): &(usize, &str)| !line.starts_with("#[cfg(test)]\nmod");
    let end = text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len());
    text[..end]
        .lines()
        .enumerate()
        .map(|(i, line)| (i + 1, line))
        .take_while(before_tests)
}

#[test]
fn files_are_short() {
    for (path, text) in sources().iter().filter(|(path, _)| !is_test(path)) {
        let lines = production(text).count();
        assert!(
            lines <= FILE_LINES_MAX,
            "{} has {lines} lines before its tests; split it: at most {FILE_LINES_MAX} are allowed",
            name(path)
        );
    }
}

#[test]
fn every_file_says_what_it_is_for() {
    for (path, text) in sources() {
        let path = name(&path);
        let excused = path.ends_with("tests.rs") || path.contains("/tests/");
        assert!(
            excused || text.starts_with("//!"),
            "{path} must begin with a `//!` header"
        );
    }
}

#[test]
fn lines_are_at_most_100_columns_wide() {
    for (path, text) in sources() {
        for (index, line) in text.lines().enumerate() {
            let width = line.chars().count();
            // Long string literals cannot always be split.
            let is_text = line.contains('"');
            assert!(
                width <= LINE_WIDTH || is_text,
                "{}:{} has {width} columns; at most {LINE_WIDTH} are allowed",
                name(&path),
                index + 1
            );
        }
    }
}

#[test]
fn no_work_is_left_open_in_the_code() {
    let marks = ["TODO", "FIXME", "XXX", "HACK"];
    for (path, text) in sources()
        .iter()
        .filter(|(path, _)| !name(path).ends_with("tidy.rs"))
    {
        for (index, line) in text.lines().enumerate() {
            for mark in &marks {
                assert!(
                    !line.contains(mark),
                    "{}:{} contains {mark}; do it now or document it in docs/",
                    name(path),
                    index + 1
                );
            }
        }
    }
}

#[test]
fn cores_know_neither_clock_nor_thread_nor_file() {
    let cores = [
        "metadata/src",
        "controller/core/src",
        "broker/core/src",
        "model/src",
        "schema/src",
        "security/access/src",
        "security/auth/src",
        "proto/kafka/src",
    ];
    let banned = [
        ("Instant::now", "take `now` as an input"),
        ("SystemTime", "take the time as an input"),
        ("std::thread", "leave threads to the shell"),
        ("std::fs", "leave files to the shell"),
        ("std::net", "leave sockets to the shell"),
        (
            "HashMap",
            "use an ordered map, so that the same inputs have the same effects",
        ),
        (
            "HashSet",
            "use an ordered set, so that the same inputs have the same effects",
        ),
    ];
    for (path, text) in sources() {
        let file = name(&path);
        if is_test(&path) || !cores.iter().any(|core| file.starts_with(core)) {
            continue;
        }
        for (number, line) in production(&text) {
            // An address is a plain value.
            let line = line.replace("std::net::IpAddr", "");
            for (word, instead) in banned {
                let comment = line.trim_start().starts_with("//");
                assert!(
                    comment || !line.contains(word),
                    "{file}:{number} uses {word}: {instead}"
                );
            }
        }
    }
}

#[test]
fn only_the_platform_crate_names_a_platform() {
    for (path, text) in sources() {
        let file = name(&path);
        if is_test(&path) || file.starts_with("shell/platform/") || file.contains("/examples/") {
            continue;
        }
        for (number, line) in production(&text) {
            let word = ["target_os", "\"/proc"]
                .into_iter()
                .find(|it| line.contains(it));
            assert!(
                word.is_none(),
                "{file}:{number} has {word:?}; use ottla-platform"
            );
        }
    }
}

/// What a node does past its environment, a simulation can neither control nor repeat.
#[test]
fn nodes_reach_the_world_through_their_environment() {
    let shells = ["broker/", "controller/src", "shell/src", "node/http/src"];
    let banned = [
        ("SystemTime::now", "env::since_epoch"),
        ("rand::", "env::random"),
        ("task::spawn_blocking", "env::spawn_blocking"),
        ("thread::Builder", "a unit, or env::start_runtime"),
        ("thread::spawn", "a unit, or env::start_runtime"),
        ("Condvar", "a Signal"),
        ("TcpStream", "env::connect"),
        ("std::fs", "the Disk"),
    ];
    let excused = [
        "shell/src/env/",
        // Used only with a native disk.
        "controller/src/history/",
        "controller/src/dir_lock.rs",
    ];
    for (path, text) in sources() {
        let file = name(&path);
        let is_in = |places: &[&str]| places.iter().any(|place| file.starts_with(place));
        if is_test(&path) || !is_in(&shells) || is_in(&excused) {
            continue;
        }
        for (number, line) in production(&text) {
            if let Some((word, instead)) = banned.iter().find(|(word, _)| line.contains(word)) {
                panic!("{file}:{number} uses {word}; use {instead}");
            }
        }
    }
}

/// A task that is spawned directly has no supervisor.
#[test]
fn nodes_start_tasks_only_as_tasks_of_the_shell() {
    let places = ["broker/", "controller/src", "shell/src", "node/"];
    let excused = ["shell/src/tasks.rs", "node/src/cluster.rs"];
    for (path, text) in sources() {
        let file = name(&path);
        let is_in = |places: &[&str]| places.iter().any(|place| file.starts_with(place));
        if is_test(&path) || !is_in(&places) || is_in(&excused) || file.contains("crash_matrix") {
            continue;
        }
        for (number, line) in production(&text) {
            let is_thread = line.contains("spawn(move ||");
            let is_process = line.contains(".spawn()");
            assert!(
                is_thread || is_process || !(line.contains("spawn(") || line.contains("spawn_on(")),
                "{file}:{number} spawns a task; use ottla_shell::tasks::Task"
            );
        }
    }
}

#[test]
fn the_shell_crates_of_the_broker_are_small() {
    let mut lines = BTreeMap::<String, usize>::new();
    for (path, text) in sources() {
        let file = name(&path);
        let folder = file.split_once("/src/").map_or("", |(folder, _)| folder);
        if folder.starts_with("broker") && folder != "broker/core" {
            *lines.entry(folder.to_owned()).or_default() += text.lines().count();
        }
    }
    assert!(lines.len() > 1, "{lines:?}");
    for (folder, lines) in lines {
        assert!(
            lines <= BROKER_CRATE_LINES_MAX,
            "{folder} has {lines} lines; split it: at most {BROKER_CRATE_LINES_MAX} are allowed"
        );
    }
}

#[test]
fn services_know_no_protocol() {
    let protocols = ["tonic::", "ottla_proto", "v1::"];
    for (path, text) in sources() {
        let file = name(&path);
        let services = ["service", "admin", "share", "backup", "gateway"];
        let is_in = |service| file.starts_with(&format!("broker/{service}/"));
        let is_mirror_client = file.contains("/source/") || file.contains("/fetch/");
        if is_test(&path)
            || !(services.into_iter().any(is_in) || is_in("mirror") && !is_mirror_client)
        {
            continue;
        }
        for (number, line) in production(&text) {
            let named = protocols.iter().find(|protocol| line.contains(**protocol));
            assert!(named.is_none(), "{file}:{number} names {named:?}");
        }
    }
}

#[test]
fn only_the_quorum_names_openraft() {
    for (path, text) in sources() {
        let file = name(&path);
        if file.starts_with("controller/src/quorum") || is_test(&path) {
            continue;
        }
        for (number, line) in production(&text) {
            assert!(
                !line.contains("openraft::"),
                "{file}:{number} names openraft"
            );
        }
    }
}

#[test]
fn queues_are_bounded() {
    for (path, text) in sources().iter().filter(|(path, _)| !is_test(path)) {
        for (number, line) in production(text) {
            assert!(
                !line.contains("unbounded_channel") && !line.contains("mpsc::unbounded"),
                "{}:{number} creates a queue without a bound",
                name(path)
            );
        }
    }
}

#[test]
fn every_kafka_request_is_fuzzed() {
    let target =
        std::fs::read_to_string(root().join("tests/fuzz/src/bin/kafka_frames.rs")).unwrap();
    let is_messages = |path: &Path| name(path).starts_with("proto/kafka/src/messages/");
    for (_, text) in sources().iter().filter(|(path, _)| is_messages(path)) {
        for api in text.split("api!(").skip(1) {
            let request = api.split(',').nth(2).unwrap().trim();
            assert!(
                target.contains(&format!("::{request},")),
                "add {request} to the fuzz target"
            );
        }
    }
}
