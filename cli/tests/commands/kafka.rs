//! Kafka's tools, called by their names. `tests/system/test_kafka_tools.py` compares them
//! with Apache's.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::{Cluster, Ran, ottla};

/// Runs a linked tool.
fn tool(directory: &Path, cluster: &Cluster, line: &str, input: &str) -> Ran {
    let (name, flags) = line.split_once(' ').expect("flags");
    let mut child = Command::new(directory.join(name))
        .args(["--bootstrap-server", &cluster.bootstrap])
        .args(flags.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the tool starts");
    // A tool that ends before it has read everything breaks the pipe.
    let _ = child
        .stdin
        .take()
        .expect("a pipe")
        .write_all(input.as_bytes());
    let ended = child.wait_with_output().expect("the tool ends");
    Ran {
        code: ended.status.code(),
        out: String::from_utf8_lossy(&ended.stdout).into_owned(),
        err: String::from_utf8_lossy(&ended.stderr).into_owned(),
    }
}

#[test]
fn linked_tools_write_and_read_as_kafkas_do() {
    let cluster = Cluster::start();
    let directory = tempfile::tempdir().unwrap();
    let install = format!("install-kafka-tools {}", directory.path().display());
    assert_eq!(ottla("", &install, b"").code, Some(0));
    for (line, input, code, out) in [
        (
            "kafka-topics.sh --create --topic t",
            "",
            0,
            "Created topic t.\n",
        ),
        ("kafka-topics --list", "", 0, "t\n"),
        (
            "kafka-console-producer --topic t --property parse.key=true",
            "k\ta\nl\tb\n",
            0,
            "",
        ),
        (
            "kafka-console-consumer --topic t --from-beginning --max-messages 2",
            "",
            0,
            "a\nb\n",
        ),
        ("kafka-get-offsets.sh --topic t", "", 0, "t:0:2\n"),
        (
            "kafka-configs --alter --topic t --add-config retention.ms=5",
            "",
            0,
            "Completed updating config for topic t.\n",
        ),
        ("kafka-topics --delete --topic t --if-exists", "", 0, ""),
        (
            "kafka-topics --delete --topic t",
            "",
            1,
            "Error while executing topic command : Topic 't' does not exist as expected\n",
        ),
    ] {
        let ran = tool(directory.path(), &cluster, line, input);
        assert_eq!(
            (ran.code, ran.out.as_str()),
            (Some(code), out),
            "{line}: {}",
            ran.err
        );
    }
    let status = tool(
        directory.path(),
        &cluster,
        "kafka-metadata-quorum describe --status",
        "",
    );
    assert!(
        status.out.contains("LeaderId:               1\n"),
        "{}",
        status.out
    );
}

#[test]
fn a_file_in_the_way_of_a_link_stays_and_no_link_is_made() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("kafka-configs.sh");
    std::fs::write(&script, "Apache's").unwrap();
    let install = format!("install-kafka-tools {}", directory.path().display());
    let refused = ottla("", &install, b"");
    assert_eq!(refused.code, Some(1));
    assert!(refused.err.contains("kafka-configs.sh"), "{}", refused.err);
    assert_eq!(std::fs::read_to_string(&script).unwrap(), "Apache's");
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 1);
}
