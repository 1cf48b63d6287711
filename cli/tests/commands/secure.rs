//! A closed cluster, and what its users need.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, ottla};

/// Commands that an administrator can use.
fn check(cluster: &Cluster, home: &Path) {
    let home = home.display();
    let connect = format!("--client-config {home}/certs/admin/client.toml");
    let read = cluster.ok(
        &format!("consume t --until-end --offset start {connect}"),
        "",
    );
    assert_eq!(read.out, "hello\n");
    cluster.ok(&format!("cluster health {connect}"), "");
    cluster.ok(
        &format!("server health --config {home}/node-1/ottla.toml"),
        "",
    );
}

#[test]
fn a_closed_cluster_is_used_with_its_client_configuration_and_keeps_its_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let shown = home.display();
    let connect = format!("--client-config {shown}/certs/admin/client.toml");
    let mut cluster = Cluster::of(3, &format!("--secure --data-dir {shown}"));
    let export = format!("export OTTLA_CLIENT_CONFIG={shown}/certs/admin/client.toml\n");
    assert!(cluster.told().contains(&export), "{}", cluster.told());
    cluster.ok(&format!("topic create t {connect}"), "");
    cluster.ok(&format!("produce t {connect}"), "hello\n");
    check(&cluster, home);
    let bench = format!("bench produce --records 100 {connect}");
    cluster.ok(&bench, "");

    let refused = cluster.run("topic list", "");
    assert_eq!(refused.code, Some(1), "{}", refused.err);
    let said = "--client-config FILE";
    assert!(refused.err.contains(said), "{}", refused.err);

    let properties = format!("--command-config {shown}/certs/admin/client.properties");
    let bootstrap = format!("--bootstrap-server {}", cluster.bootstrap);
    let listed = ottla(
        "",
        &format!("kafka-topics {bootstrap} {properties} --list"),
        b"",
    );
    assert_eq!(
        (listed.code, listed.out.as_str()),
        (Some(0), "t\n"),
        "{}",
        listed.err
    );

    assert!(cluster.stop().success());
    let port = cluster.bootstrap.rsplit_once(':').unwrap().1;
    let again = Cluster::at(port.parse().unwrap(), &format!("--data-dir {shown}"));
    check(&again, home);
}

#[test]
fn certificates_are_made_for_a_cluster_of_ones_own() {
    let directory = tempfile::tempdir().unwrap();
    let certs = directory.path().join("certs");
    let certs = certs.display();
    let run = |line: &str| ottla("", line, b"");
    let early = run(&format!("certs node {certs} --id 1 --host b1"));
    assert_eq!(early.code, Some(2), "{}", early.err);
    assert!(early.err.contains("ottla certs init"), "{}", early.err);
    for line in [
        format!("certs init {certs}"),
        format!("certs node {certs} --id 1 --host b1.example.com --host 127.0.0.1"),
        format!("certs user {certs} admin"),
    ] {
        let made = run(&line);
        assert_eq!(made.code, Some(0), "{}", made.err);
        let again = run(&line);
        assert_eq!(again.code, Some(2), "{}", again.err);
        assert!(again.err.contains("--force"), "{}", again.err);
    }
    let refused = run(&format!("certs user {certs} ../admin"));
    assert!(refused.err.contains("no slash"), "{}", refused.err);
}

/// A user's client configuration.
fn user(home: &Path, name: &str) -> String {
    let password = home.join(format!("{name}.password"));
    std::fs::write(&password, format!("{name}'s password\n")).expect("a file");
    let file = home.join(format!("{name}.toml"));
    let text = format!(
        "user = \"{name}\"\npassword_file = \"{}\"\nauthorities = \"{}/certs/ca.crt\"\n",
        password.display(),
        home.display()
    );
    std::fs::write(&file, text).expect("a file");
    format!("--client-config {}", file.display())
}

#[test]
fn whoever_may_not_do_something_is_told_at_once_and_a_removed_user_gets_no_more() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let cluster = Cluster::of(1, &format!("--secure --data-dir {}", home.display()));
    let admin = format!("--client-config {}/certs/admin/client.toml", home.display());
    let bob = user(home, "bob");
    let password = home.join("bob.password");
    let add = format!(
        "user add bob --password-file {} {admin}",
        password.display()
    );
    cluster.ok(&add, "");
    cluster.ok(&format!("topic create t {admin}"), "");
    cluster.ok(&format!("produce t {admin}"), "one\n");
    let allow = |operation: &str| {
        let rule = format!("acl add --allow User:bob --operation {operation} --topic t {admin}");
        assert_eq!(cluster.ok(&rule, "").err, "");
    };
    allow("describe");
    for (user, is_super) in [("admin", true), ("eve", false)] {
        let deny = format!("acl add --deny User:{user} --operation all --topic u {admin}");
        assert_eq!(cluster.ok(&deny, "").err.contains("super user"), is_super);
    }
    let began = Instant::now();
    for (command, input) in [("produce t", "x\n"), ("consume t --from-beginning", "")] {
        let refused = cluster.run(&format!("{command} {bob}"), input);
        assert_ne!(refused.code, Some(0), "{command}");
        assert!(refused.err.contains("User:bob may not"), "{}", refused.err);
    }
    assert!(began.elapsed() < Duration::from_secs(15), "{began:?}");

    allow("read");
    let reading = cluster.spawn(&format!("consume t --from-beginning {bob}"));
    assert_eq!(reading.line(), "one");
    cluster.ok(&format!("user remove bob {admin}"), "");
    for _ in 0..3 {
        cluster.ok(&format!("produce t {admin}"), "secret\n");
    }
    assert_eq!(reading.next_within(Duration::from_secs(2)), None);
}

#[test]
fn a_kafka_tool_that_gets_the_toml_file_names_the_properties() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().display();
    let cluster = Cluster::of(1, &format!("--secure --data-dir {home}"));
    let list = format!(
        "kafka-topics --bootstrap-server {} --command-config {home}/certs/admin/client.toml --list",
        cluster.bootstrap
    );
    let refused = cluster.run(&list, "");
    assert_ne!(refused.code, Some(0));
    assert!(refused.err.contains("client.properties"), "{}", refused.err);
}

#[test]
fn an_acl_without_effect_is_added_with_a_warning() {
    let add = "acl add --allow User:CN=app,O=x --operation read --topic-prefix *";
    let warnings = Cluster::of(1, "").ok(add, "").err;
    assert!(warnings.contains("no wildcard"), "{warnings}");
    assert!(warnings.contains("not enforced"), "{warnings}");
    assert!(warnings.contains("principal_mapping_rules"), "{warnings}");
}
