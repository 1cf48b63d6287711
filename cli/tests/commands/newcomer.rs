//! The first messages that a newcomer meets.

use crate::cluster::Cluster;

#[test]
fn first_commands_are_brief_and_name_the_mistake() {
    let cluster = Cluster::of(1, "");
    assert!(!cluster.told().contains("[security]"), "{}", cluster.told());
    let lists_defaults = |command| cluster.ok(command, "").out.contains("num.partitions");
    assert!(!lists_defaults("cluster describe") && lists_defaults("cluster describe --defaults"));
    let error = cluster.run("topic create t --replication-factor 2", "").err;
    assert!(error.contains("only 1 broker is registered"), "{error}");

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.PROPERTIES");
    std::fs::write(&file, "listeners=PLAINTEXT://localhost:9092\n").unwrap();
    let error = cluster
        .run(
            &format!("topic list --client-config {}", file.display()),
            "",
        )
        .err;
    assert!(error.contains("read as TOML"), "{error}");
    cluster.ok(
        &format!("server check-config --config {}", file.display()),
        "",
    );
}

#[test]
fn the_lag_of_a_share_group_is_whole_or_marked_as_partial() {
    let cluster = crate::share::queue("a\nb\n");
    cluster.ok("topic alter t --partitions 3", "");
    for partition in [1, 2] {
        cluster.ok(&format!("produce t --partition {partition}"), "a\nb\n");
    }
    cluster.ok("consume t --share-group g -n 1", "");
    let listed = cluster.ok("group list", "").out;
    assert!(
        listed.ends_with(" 5\n") || listed.ends_with("+\n"),
        "{listed}"
    );
}
