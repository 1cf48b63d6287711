//! `ottla group redrive`.

use crate::cluster::Cluster;
use crate::connections::{get, json};
use crate::share::{partition_when, queue, tool};

const TOPIC: &str = "errors.deadletterqueue.topic.name";

fn with_dead_letter_topic(records: &str) -> Cluster {
    let cluster = queue(records);
    cluster.ok(
        "topic create dlq.t --partitions 1 --config errors.deadletterqueue.group.enable=true",
        "",
    );
    cluster.ok(&format!("group alter g --config {TOPIC}=dlq.t"), "");
    cluster
}

fn reject(cluster: &Cluster, group: &str, count: i64) {
    let flags = format!("--topic t --group {group} --reject --max-messages {count}");
    let ran = tool(cluster, &format!("kafka-console-share-consumer {flags}"));
    assert_eq!(ran.code, Some(0), "{}", ran.err);
}

/// Rejects the first records of `t`, and waits for their dead letters.
fn bury(cluster: &Cluster, group: &str, count: i64) {
    reject(cluster, group, count);
    partition_when(cluster, group, |it| it["start_offset"] == count);
}

/// Writes a dead letter of `g` with a copy, as the broker does.
fn write_letter(cluster: &Cluster, topic: &str, value: &str) {
    let headers = [
        "group=g",
        &format!("topic={topic}"),
        "partition=0",
        "offset=0",
    ];
    let headers = headers.map(|it| format!("-H __dlq.errors.{it}")).join(" ");
    cluster.ok(&format!("produce dlq.t {headers}"), &format!("{value}\n"));
}

fn read(cluster: &Cluster, topic: &str, from: i64) -> String {
    let line = format!("consume {topic} --offset {from}:end -f %k|%v|%h;");
    cluster.ok(&line, "").out
}

#[test]
fn copies_of_one_group_go_back_once_with_their_own_headers() {
    let cluster = with_dead_letter_topic("");
    cluster.ok("produce t -f %k:%v\\n -H own=1", "k:a\nl:b\n");
    cluster.ok(
        "group alter g --config errors.deadletterqueue.copy.record.enable=true",
        "",
    );
    cluster.ok(
        &format!(
            "group alter other --config {TOPIC}=dlq.t --config share.auto.offset.reset=earliest"
        ),
        "",
    );
    bury(&cluster, "other", 1);
    bury(&cluster, "g", 2);
    cluster.ok("topic trim t --before-offset 2", "");

    let plan = cluster.ok("group redrive g", "");
    assert!(
        plan.out
            .contains("2 dead letters of group g in dlq.t to send"),
        "{plan:?}"
    );
    assert!(plan.err.contains("every group that reads"), "{plan:?}");
    assert!(!cluster.ok("group list", "").out.contains("g.redrive"));
    assert_eq!(read(&cluster, "t", 2), "");
    for sent in [serde_json::json!({"t": 2}), serde_json::json!({})] {
        let report = json(&cluster.ok("group redrive g --execute -o json", "").out);
        assert_eq!(report["records"], sent);
        assert_eq!(read(&cluster, "t", 2), "k|a|own=1;l|b|own=1;");
    }
    assert_eq!(
        cluster.ok("consume t --share-group g -n 2", "").out,
        "a\nb\n"
    );
}

#[test]
fn records_without_a_copy_come_from_their_topic_unless_they_are_gone() {
    let numbers = |from| (from..250).map(|n| format!("{n}\n")).collect::<String>();
    let cluster = with_dead_letter_topic(&numbers(0));
    bury(&cluster, "g", 250);
    cluster.ok("topic trim t --before-offset 1", "");
    assert_eq!(
        cluster
            .run("group redrive g --to-topic u --execute", "")
            .code,
        Some(4)
    );
    assert_eq!(
        cluster.run("group redrive g --to-topic dlq.t", "").code,
        Some(2)
    );
    assert_eq!(cluster.run("group redrive none", "").code, Some(4));

    cluster.ok("topic create u --partitions 1", "");
    let ran = cluster.run("group redrive g --to-topic u --execute", "");
    assert!(ran.err.contains("offset 0 of t-0 is gone"), "{ran:?}");
    assert_eq!(ran.code, Some(7));
    assert_eq!(cluster.ok("consume u --offset 0:end", "").out, numbers(1));
    assert_eq!(read(&cluster, "t", 250), "");
}

#[test]
fn a_run_that_fails_loses_nothing_and_the_next_sends_nothing_twice() {
    let cluster = with_dead_letter_topic("");
    write_letter(&cluster, "t", "before");
    write_letter(&cluster, "small", &"x".repeat(5_000));
    write_letter(&cluster, "t", "after");
    let missing = cluster.run("group redrive g --execute", "");
    assert!(
        missing.err.contains("small-0, which does not exist"),
        "{missing:?}"
    );
    assert_eq!(read(&cluster, "t", 0), "");

    cluster.ok(
        "topic create small --partitions 1 --config max.message.bytes=2000",
        "",
    );
    let failed = cluster.run("group redrive g --execute", "");
    assert!(
        failed.err.contains("cannot send offset 1 of dlq.t-0"),
        "{failed:?}"
    );
    cluster.ok("topic alter small --delete-config max.message.bytes", "");
    cluster.ok("group redrive g --execute", "");
    assert_eq!(read(&cluster, "t", 0), "|before|;|after|;");
    assert_eq!(read(&cluster, "small", 0).len(), 5_003);
}

#[test]
fn dead_letters_that_cannot_be_written_are_shown_with_the_reason() {
    let cluster = with_dead_letter_topic("a\n");
    cluster.ok("topic delete dlq.t", "");
    reject(&cluster, "g", 1);
    let partition = partition_when(&cluster, "g", |it| it["dead_letter_error"].is_string());
    assert_eq!(partition["in_flight"][0]["state"], "archiving");
    for shown in [
        cluster.ok("group describe g", "").out,
        get(&cluster, "/groups/g"),
    ] {
        assert!(
            shown.contains("The dead letters of t-0 cannot be written"),
            "{shown}"
        );
        assert!(shown.contains("awaiting dead letter"), "{shown}");
    }
}
