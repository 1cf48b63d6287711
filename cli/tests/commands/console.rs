//! What the console's pages and the commands for groups tell, and that looking is no traffic.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ottla_model::TimestampMs;
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;

use crate::cluster::Cluster;
use crate::connections::{PATIENCE, get, json, metric, response};

const SENT: &str = "ottla_topic_sent_records_total{topic=\"t\"}";
const AGE: &str = "ottla_consumer_group_lag_seconds{group=\"g\",topic=\"t\"}";

/// Writes records that are an hour old.
fn write_old(cluster: &Cluster, count: usize) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let then = now.expect("a time") - Duration::from_secs(3_600);
    let mut batch = BatchBuilder::new(Compression::Lz4);
    for _ in 0..count {
        let record = NewRecord {
            timestamp: TimestampMs(then.as_millis() as i64),
            key: None,
            value: Some(b"old"),
            headers: &[],
        };
        batch.push(&record).expect("it fits");
    }
    cluster.append("t", 0, batch.build().expect("a batch"));
}

#[test]
fn a_group_keeps_its_history_and_its_delay_over_a_restart_and_looking_is_no_traffic() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of(1, &format!("--data-dir {}", dir.path().display()));
    cluster.ok("topic create t --partitions 1", "");
    write_old(&cluster, 4);
    cluster.ok("consume t --group g --from-beginning -n 1", "");
    let reset = cluster.ok("group reset g --to 2 --execute", "").out;
    assert!(reset.contains("Total: 1 record skipped"), "{reset}");
    let history = |cluster: &Cluster| {
        let described = json(&cluster.ok("group describe g -o json", "").out);
        described["history"].as_array().expect("events").clone()
    };
    let before = history(&cluster);
    let said = |what: &str| {
        let mut events = before.iter().filter_map(|it| it["what"].as_str());
        assert!(events.any(|it| it.contains(what)), "{what}: {before:?}");
    };
    said(" joined");
    said("offsets were set from outside: t-0 to 2");

    cluster.restart();
    assert_eq!(history(&cluster), before);
    let sent = metric(&get(&cluster, "/metrics"), SENT);
    let described = json(&cluster.ok("group describe g -o json", "").out);
    let waits = described["partitions"][0]["lag_ms"].as_i64();
    assert!(waits >= Some(3_600_000), "{described}");
    let began = Instant::now();
    while metric(&get(&cluster, "/metrics"), AGE) < Some(3_600.0) {
        assert!(began.elapsed() < PATIENCE, "{}", get(&cluster, "/metrics"));
        std::thread::sleep(Duration::from_millis(100));
    }
    let late = &json(&get(&cluster, "/api/v1/"))["groups_behind"][0];
    assert!(late["lag_ms"].as_i64() >= Some(3_600_000), "{late}");
    get(&cluster, "/groups/g");
    get(&cluster, "/groups/g/charts");
    let page = response(&cluster, "/groups/unknown/charts");
    assert!(page.starts_with("HTTP/1.1 404"), "{page}");
    assert_eq!(metric(&get(&cluster, "/metrics"), SENT), sent);
}

#[test]
fn pages_of_records_lead_back_to_the_first_and_never_to_an_empty_one() {
    let cluster = Cluster::start();
    cluster.ok("topic create t --partitions 2", "");
    let lines: String = (0..7).map(|n| format!("{n}\n")).collect();
    cluster.ok("produce t", &lines);
    let path = "/topics/t/messages?limit=3";
    let newest = get(&cluster, path);
    assert!(newest.contains("Older records") && !newest.contains("Newer records"));

    let (mut at, mut read) = (path.to_owned(), Vec::new());
    loop {
        let page = json(&get(&cluster, &format!("/api/v1{at}")));
        let records = page["records"].as_array().expect("records");
        assert!(!records.is_empty(), "{at}: {page}");
        read.extend(records.iter().map(|it| it["value"].to_string()));
        let Some(previous) = page["previous"].as_str() else {
            break;
        };
        at = format!("{path}&before={previous}");
    }
    let first = get(&cluster, &at);
    assert!(!first.contains("Older records") && first.contains("Newer records"));
    read.sort_unstable();
    assert_eq!(read, (0..7).map(|n| format!("\"{n}\"")).collect::<Vec<_>>());
}

#[test]
fn a_partition_leads_to_its_history_also_by_its_name() {
    let cluster = Cluster::start();
    cluster.ok("topic create orders --partitions 4", "");
    let link = "/history?topic=orders&amp;partition=3";
    for page in ["/topics/orders", "/leaders?topic=orders"] {
        assert!(get(&cluster, page).contains(link), "{page}");
    }
    let events =
        |query: &str| json(&get(&cluster, &format!("/api/v1/history?{query}")))["events"].clone();
    let named = events("topic=orders-3");
    assert_eq!(named[0]["object"], "orders-3");
    assert_eq!(named, events("topic=orders&partition=3"));
}

/// Sends a JSON object to a page. Returns the status, and the answer.
fn post(cluster: &Cluster, path: &str, body: &str) -> (String, serde_json::Value) {
    let mut stream = TcpStream::connect(&cluster.bootstrap).expect("a connection");
    let (host, length) = (&cluster.bootstrap, body.len());
    let head = format!(
        "POST /api/v1{path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(head.as_bytes()).expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    let status = head.split(' ').nth(1).expect("a status");
    (status.to_owned(), json(body))
}

#[test]
fn permissions_users_and_quotas_are_the_same_on_the_page_and_in_the_terminal() {
    let cluster = Cluster::start();
    let made = |path: &str, body: &str| {
        let (status, answer) = post(&cluster, path, body);
        assert_eq!(status, "200", "{path} {body}: {answer}");
    };
    let same = |path: &str, part: &str, command: &str| {
        let page = json(&get(&cluster, &format!("/api/v1{path}")));
        let told = json(&cluster.ok(command, "").out);
        assert_eq!(page[part], told, "{path}");
        assert!(told[0].is_object(), "{told}");
    };
    made(
        "/access/users",
        r#"{"user": "bob", "password": "battery staple"}"#,
    );
    same("/access/users", "users", "user list -o json");
    made(
        "/access/quotas",
        r#"{"user": "bob", "key": "producer_byte_rate", "limit": 10000000}"#,
    );
    same("/access/quotas", "quotas", "quota list -o json");

    let rule = r#"{"permission": "allow", "principal": "bob", "operation": "read",
                   "resource": "topic", "name": "t"}"#;
    made("/access", rule);
    same("/access", "rules", "acl list -o json");
    let question = "operation=read&resource=topic&name=t&principal=bob";
    let answer = json(&get(
        &cluster,
        &format!("/api/v1/access/explain?{question}"),
    ));
    let command = "acl explain --principal bob --operation read --topic t -o json";
    assert_eq!(answer, json(&cluster.ok(command, "").out));

    made("/access/remove", rule);
    let (status, missing) = post(&cluster, "/access/remove", rule);
    assert_eq!(status, "404", "{missing}");
    made("/access/users/remove", r#"{"user": "bob"}"#);
    assert_eq!(cluster.ok("user list -o json", "").out.trim(), "[]");
}
