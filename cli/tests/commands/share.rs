//! Share groups: the Rust client, `ottla consume --share-group`, `ottla group`, the console's page,
//! and Kafka's tools for them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ottla_client::{
    Client, ClientConfig, ErrorCode, ShareConsumer, ShareConsumerConfig, ShareRecord,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::cluster::{Cluster, Ran, ottla};
use crate::connections::{PATIENCE, get, json};

/// A topic `t` with one partition and these records. The share group `g` starts with the oldest.
pub fn queue(records: &str) -> Cluster {
    let cluster = Cluster::start();
    cluster.ok("topic create t --partitions 1", "");
    cluster.ok("produce t", records);
    cluster.ok(
        "group alter g --config share.auto.offset.reset=earliest",
        "",
    );
    cluster
}

/// Runs one of Kafka's tools.
pub fn tool(cluster: &Cluster, line: &str) -> Ran {
    ottla(
        "",
        &format!("{line} --bootstrap-server {}", cluster.bootstrap),
        b"",
    )
}

/// Waits until the first partition of a group is as expected, and returns it.
#[track_caller]
pub fn partition_when(
    cluster: &Cluster,
    group: &str,
    is_expected: impl Fn(&Value) -> bool,
) -> Value {
    let began = Instant::now();
    loop {
        let described = cluster.ok(&format!("group describe {group} -o json"), "");
        let partition = json(&described.out)["partitions"][0].take();
        if is_expected(&partition) {
            return partition;
        }
        assert!(began.elapsed() < PATIENCE, "{partition}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

async fn member(cluster: &Cluster, client_id: &str) -> ShareConsumer {
    let config = ClientConfig {
        client_id: client_id.to_owned(),
        request_timeout: PATIENCE,
        ..ClientConfig::new([&cluster.bootstrap])
    };
    let client = Client::connect(config).await.expect("a client");
    client.share_consumer(ShareConsumerConfig::new("g", ["t"]))
}

async fn take(member: &mut ShareConsumer, count: usize) -> Vec<ShareRecord> {
    let mut taken = Vec::new();
    while taken.len() < count {
        member.set_max_records((count - taken.len()) as u32);
        let records = member.receive(PATIENCE).await.expect("records");
        assert!(!records.is_empty(), "only {taken:?}");
        taken.extend(records);
    }
    taken
}

/// The offsets with their delivery counts.
fn counts(records: &[ShareRecord]) -> Vec<(i64, i32)> {
    records
        .iter()
        .map(|it| (it.offset.0, it.delivery_count))
        .collect()
}

fn signal(pid: i64, signal: Signal) {
    let pid = pid.try_into().ok().and_then(Pid::from_raw);
    kill_process(pid.expect("a process"), signal).expect("it runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn released_and_unacknowledged_records_go_to_another_member() {
    let cluster = queue("a\nb\nc\nd\ne\n");
    let (mut first, mut second) = (member(&cluster, "a").await, member(&cluster, "b").await);
    let held = take(&mut first, 5).await;
    assert_eq!(held[0].value.as_deref(), Some(&b"a"[..]));
    assert_eq!(first.lock_duration(), Some(Duration::from_secs(30)));
    first.accept(&held[0]);
    first.reject(&held[1]);
    first.release(&held[2]);
    first.renew(&held[3]);
    first.commit().await.unwrap();
    assert_eq!(counts(&take(&mut second, 1).await), [(2, 2)]);

    second.accept(&held[3]);
    let failed = second.commit().await.unwrap_err().failures;
    assert_eq!(failed[0].error.code(), Some(ErrorCode::InvalidRecordState));
    assert_eq!(failed[0].offsets, [held[3].offset]);

    first.accept(&held[3]);
    first.close().await.unwrap();
    let last = take(&mut second, 1).await;
    assert_eq!(last[0].offset.0, 4);
    second.accept(&held[2]);
    second.accept(&last[0]);
    assert_eq!(second.receive(Duration::ZERO).await.unwrap(), []);
    partition_when(&cluster, "g", |it| {
        it["start_offset"] == 5 && it["lag"] == 0
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_goes_on_when_the_leader_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(
        3,
        &format!("--processes --data-dir {}", dir.path().display()),
    );
    cluster.ok("topic create t --partitions 1 --replication-factor 3", "");
    cluster.ok("produce t", "a\nb\nc\n");
    cluster.ok("group reset g --share --topic t --to start --execute", "");
    let mut member = member(&cluster, "m").await;
    let held = take(&mut member, 2).await;
    member.accept(&held[0]);
    member.commit().await.unwrap();

    let topic = json(&cluster.ok("topic describe t -o json", "").out);
    let manifest = json(&std::fs::read_to_string(dir.path().join("cluster.json")).unwrap());
    let mut nodes = manifest["nodes"].as_array().unwrap().iter();
    let leader = nodes.find(|it| it["id"] == topic[0]["partitions"][0]["leader"]);
    signal(leader.unwrap()["pid"].as_i64().unwrap(), Signal::KILL);

    let again = take(&mut member, 2).await;
    let offsets: BTreeSet<i64> = again.iter().map(|it| it.offset.0).collect();
    assert_eq!(offsets, BTreeSet::from([1, 2]));
    again.iter().for_each(|it| member.accept(it));
    member.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_terminal_and_the_console_show_who_holds_which_record() {
    let cluster = queue("a\nb\nc\n");
    let mut member = member(&cluster, "<b>").await;
    let held = take(&mut member, 2).await;
    member.accept(&held[0]);
    member.commit().await.unwrap();

    let partition = partition_when(&cluster, "g", |it| it["start_offset"] == 1);
    assert_eq!(
        (&partition["lag"], &partition["end"]),
        (&2.into(), &3.into())
    );
    let in_flight = &partition["in_flight"][0];
    assert_eq!(in_flight["member"], member.member_id());
    assert!(
        in_flight["held_ms"].as_i64().unwrap() < 60_000,
        "{in_flight}"
    );
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let table = words(&cluster.ok("group describe g", "").out);
    let holds = format!("t 0 1 acquired 1 {}", member.member_id());
    for said in [
        "share group g: Stable",
        &holds,
        "share.auto.offset.reset earliest",
    ] {
        assert!(table.contains(said), "{said}: {table}");
    }
    assert!(words(&cluster.ok("group list", "").out).ends_with("g Stable share 1 2"));

    let page = get(&cluster, "/groups/g");
    for said in [
        "Start offset",
        "are not finished yet",
        "<td>acquired</td>",
        "&lt;b&gt;-",
    ] {
        assert!(page.contains(said), "{said}: {page}");
    }
    assert!(!page.contains(member.member_id()), "{page}");
    let page = json(&get(&cluster, "/api/v1/groups/g"));
    assert_eq!(page["partitions"][0]["in_flight"][0]["first_offset"], 1);

    for refused in ["group reset g --to start --execute", "group delete g"] {
        assert_eq!(cluster.run(refused, "").code, Some(1), "{refused}");
    }
}

#[test]
fn consume_takes_no_more_than_it_prints_and_a_reset_brings_records_back() {
    let cluster = queue("a\nb\nc\n");
    assert_eq!(
        cluster.ok("consume t --share-group g -n 2", "").out,
        "a\nb\n"
    );
    let third = json(&cluster.ok("consume t --share-group g -n 1 -o json", "").out);
    assert_eq!(
        (&third["value"], &third["delivery_count"]),
        (&"c".into(), &1.into())
    );
    let too_few = cluster.run("consume t --share-group g -n 1 --timeout 200ms", "");
    assert_eq!((too_few.code, too_few.out.as_str()), (Some(6), ""));

    let reset = cluster.ok("group reset g --to 1 --execute", "").out;
    assert!(reset.contains("2 records read again"), "{reset}");
    assert_eq!(
        cluster.ok("consume t --share-group g -n 2", "").out,
        "b\nc\n"
    );
    cluster.ok("group delete g", "");
    assert_eq!(cluster.run("group describe g", "").code, Some(4));
}

#[test]
fn from_beginning_applies_only_to_a_group_without_offsets() {
    let cluster = queue("a\nb\n");
    let late = cluster.ok("consume t --share-group late --timeout 1s", "");
    assert!(
        late.out.is_empty() && late.err.contains("starts at its end"),
        "{late:?}"
    );
    for expected in ["a\n", "b\n"] {
        let ran = cluster.ok("consume t --share-group new --from-beginning -n 1", "");
        assert_eq!((ran.out.as_str(), ran.err.as_str()), (expected, ""));
    }
    cluster.ok("consume t --group plain --from-beginning -n 1", "");
    let taken = cluster.run("consume t --share-group plain -n 1", "");
    assert!(
        taken.code == Some(1)
            && taken.err.contains("not a share group")
            && !taken.err.contains("starts at its end"),
        "{taken:?}"
    );
}

#[test]
fn records_that_are_not_flushed_when_ctrl_c_comes_are_released() {
    // The record is larger than the buffer of a pipe that nobody reads.
    let cluster = queue(&format!("{}\n", "x".repeat(500_000)));
    cluster.ok("group reset g --share --topic t --to start --execute", "");
    let mut blocked = crate::cluster::program()
        .args([
            "consume",
            "t",
            "--share-group",
            "g",
            "--bootstrap",
            &cluster.bootstrap,
        ])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    partition_when(&cluster, "g", |it| {
        it["in_flight"][0]["state"] == "acquired"
    });
    signal(blocked.id().into(), Signal::INT);
    assert!(blocked.wait().unwrap().success());
    let described = json(&cluster.ok("group describe g -o json", "").out);
    assert_eq!(described["state"], "Empty");
    let partition = &described["partitions"][0];
    assert_eq!(partition["lag"], 1, "{partition}");
    assert_ne!(partition["in_flight"][0]["state"], "acquired");
}

#[test]
fn a_released_record_is_shown_in_back_off() {
    let cluster = queue("a\n");
    cluster.ok("group alter g --config share.redelivery.backoff.ms=4m", "");
    let release = "kafka-console-share-consumer --topic t --group g --max-messages 1 --release";
    assert_eq!(tool(&cluster, release).out, "a\n");
    partition_when(&cluster, "g", |it| {
        it["in_flight"][0]["state"] == "back_off"
    });
    assert!(get(&cluster, "/groups/g").contains("<td>in back-off</td>"));
}

#[test]
fn settings_take_units_and_a_misspelt_one_changes_nothing() {
    let cluster = Cluster::start();
    let lock = "share.record.lock.duration.ms";
    let refused = cluster.run(
        &format!("group alter g --config {lock}=20s --config share.delivery.count.limt=3"),
        "",
    );
    assert!(
        refused
            .err
            .contains("did you mean share.delivery.count.limit?"),
        "{refused:?}"
    );
    assert!(!cluster.run("group describe g", "").err.contains(lock));
    cluster.ok(&format!("group alter g --config {lock}=20s"), "");
    let unused = cluster.run("group describe g", "");
    assert!(unused.err.contains(&format!("{lock}=20000")), "{unused:?}");
    cluster.ok(&format!("group alter g --delete-config {lock}"), "");
    assert!(!cluster.run("group describe g", "").err.contains(lock));
}

#[test]
fn an_unusable_dead_letter_topic_draws_a_warning_when_it_is_set() {
    let cluster = Cluster::start();
    cluster.ok("topic create dlq.plain", "");
    cluster.ok(
        "topic create dlq.t --config errors.deadletterqueue.group.enable=true",
        "",
    );
    let warning = |topic| {
        let line = format!("group alter g --config errors.deadletterqueue.topic.name={topic}");
        cluster.ok(&line, "").err
    };
    assert!(warning("t").contains("does not begin with 'dlq.'"));
    assert!(warning("dlq.missing").contains("does not exist"));
    assert!(warning("dlq.plain").contains("needs the setting"));
    assert_eq!(warning("dlq.t"), "");
}

#[test]
fn kafkas_tools_take_records_and_manage_share_groups() {
    let cluster = queue("a\nb\nc\n");
    cluster.ok("consume t --group plain --from-beginning -n 1", "");
    let take = "kafka-console-share-consumer --topic t --group g --max-messages 1 \
                --property print.delivery=true";
    let long = "--value-deserializer org.apache.kafka.common.serialization.LongDeserializer";
    let groups = "kafka-share-groups --group g";
    for (line, out) in [
        (format!("{take} --release"), "Delivery:1\ta\n"),
        (take.to_owned(), "Delivery:2\ta\n"),
        (format!("{take} {long} --reject-message-on-error"), ""),
        ("kafka-share-groups --list".to_owned(), "g\n"),
        ("kafka-consumer-groups --list".to_owned(), "plain\n"),
        (
            format!("{groups} --describe"),
            "\nGROUP           TOPIC           PARTITION  START-OFFSET  LAG\n\
             g               t               0          2             1\n",
        ),
        (
            format!("{groups} --reset-offsets --all-topics --to-offset 1 --execute --export"),
            "t,0,1\n\n",
        ),
        (take.to_owned(), "Delivery:1\tb\n"),
        (
            format!("{groups} --delete-offsets --topic t"),
            "\nTOPIC           STATUS\nt               Successful\n",
        ),
        (
            format!("{groups} --describe"),
            "\nShare group 'g' has no offset information.\n",
        ),
        (
            format!("{groups} --delete"),
            "Deletion of requested share groups ('g') was successful.\n",
        ),
    ] {
        let ran = tool(&cluster, &line);
        assert_eq!(
            (ran.code, ran.out.as_str()),
            (Some(0), out),
            "{line}: {}",
            ran.err
        );
    }
    let other = tool(&cluster, "kafka-share-groups --delete --group plain").out;
    assert!(other.contains("'plain' is not a share group"), "{other}");
}
