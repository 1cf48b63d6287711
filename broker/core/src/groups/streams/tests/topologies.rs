//! Which topologies are valid, and how their topics are partitioned.

use super::*;

/// `0` repartitions `a` into `r`, and `1` joins that with `b` in a store.
fn joining(partitions_of_r: i32) -> Topology {
    let first = Subtopology {
        id: name("0"),
        source_topics: vec![name("a")],
        repartition_sinks: vec![name("r")],
        ..Subtopology::default()
    };
    let second = Subtopology {
        id: name("1"),
        source_topics: vec![name("b")],
        repartition_sources: vec![internal("r", partitions_of_r)],
        changelog_topics: vec![internal("log", 0)],
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            repartition_sources: vec![0],
        }],
        ..Subtopology::default()
    };
    Topology::new(0, vec![second, first])
}

/// The topics to create, with these that exist.
fn missing(topology: &Topology, topics: &[(&str, i32)]) -> Result<Vec<InternalTopic>, StatusCode> {
    assert_eq!(topology.check(), Ok(()));
    match topology.layout(&Coordinator::new(topics).topics) {
        Err(it) if it.missing.is_empty() => Err(it.status.code),
        other => Ok(other.err().map(|it| it.missing).unwrap_or_default()),
    }
}

#[test]
fn internal_topics_follow_the_topics_that_they_are_joined_with() {
    let sources = [("a", 2), ("b", 5)];
    let both = |log, r| Ok(vec![internal("log", log), internal("r", r)]);
    let wrong = Err(StatusCode::IncorrectlyPartitionedTopics);
    assert_eq!(missing(&joining(0), &sources), both(5, 5));
    assert_eq!(missing(&joining(5), &sources), both(5, 5));
    assert_eq!(missing(&joining(3), &sources), wrong);
    assert_eq!(missing(&joining(0), &[("a", 2), ("b", 5), ("r", 2)]), wrong);
    assert_eq!(
        missing(&joining(0), &[("a", 2)]),
        Err(StatusCode::MissingSourceTopics)
    );
    assert_eq!(missing(&joining(0), &[("a", 2), ("b", 100_000)]), wrong);
    let mut apart = joining(0);
    apart.subtopologies[1].copartition_groups.clear();
    assert_eq!(missing(&apart, &sources), both(5, 2));
}

#[test]
fn joined_repartition_topics_take_a_fixed_number_or_the_largest() {
    for (fixed, expected) in [(0, 5), (3, 3)] {
        let mut topology = joining(fixed);
        let second = &mut topology.subtopologies[1];
        second.repartition_sources.push(internal("s", 0));
        second.copartition_groups[0] = CopartitionGroup {
            source_topics: vec![],
            repartition_sources: vec![0, 1],
        };
        topology.subtopologies.push(Subtopology {
            id: name("2"),
            source_topics: vec![name("b")],
            repartition_sinks: vec![name("s")],
            ..Subtopology::default()
        });
        topology.subtopologies[1].source_topics.clear();
        let all = ["log", "r", "s"].map(|it| internal(it, expected));
        assert_eq!(missing(&topology, &[("a", 2), ("b", 5)]), Ok(all.into()));
    }
}

#[test]
fn a_task_reads_only_partitions_that_exist() {
    let topics = Coordinator::new(&[("b", 3), ("r", 2)]).topics;
    let tasks = [(name("1"), 1), (name("1"), 2)].into();
    let read = [(topic_id("b"), [1, 2].into()), (topic_id("r"), [1].into())];
    assert_eq!(joining(0).partitions(&tasks, &topics), read.into());
}

#[test]
fn invalid_topologies_say_why() {
    let refusal = |change: fn(&mut Vec<Subtopology>)| {
        let mut topology = joining(0);
        change(&mut topology.subtopologies);
        topology.check().unwrap_err()
    };
    for (refusal, why) in [
        (refusal(|it| it[1].id = name("0")), "two subtopologies"),
        (
            refusal(|it| it[0].source_topics.clear()),
            "has no source topic",
        ),
        (
            refusal(|it| it[0].repartition_sinks.clear()),
            "no source topic leads to",
        ),
        (
            refusal(|it| it[0].source_topics[0] = name("a b")),
            "subtopology 0",
        ),
        (
            refusal(|it| it[0].source_topics[0] = name("__consumer_offsets")),
            "internal topic",
        ),
        (
            refusal(|it| it[1].changelog_topics[0].partitions = 2),
            "changelog topic log",
        ),
        (
            refusal(|it| it[1].repartition_sources[0].partitions = -1),
            "-1 partitions",
        ),
        (
            refusal(|it| it[1].copartition_groups[0].source_topics[0] = 1),
            "does not read",
        ),
        (
            refusal(|it| it[0].source_topics = vec![name("a"); 10_000]),
            "10000 topics",
        ),
    ] {
        assert!(refusal.contains(why), "{refusal}");
    }
}
