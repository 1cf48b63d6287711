use std::collections::BTreeSet;

use ottla_proto::v1;

use crate::tests::harness::{Cluster, wait_for};
use crate::tests::sessions::{FakeBroker, create_topic};

/// The history before an offset as one controller tells it, oldest first. Later events may come at
/// any time, as when a broker is fenced.
fn history(cluster: &Cluster, id: i32, end: i64) -> v1::DescribeHistoryResponse {
    let mut whole = page(cluster, id, end, String::new());
    while !whole.next_page_token.is_empty() {
        let next = page(cluster, id, end, whole.next_page_token);
        whole.next_page_token = next.next_page_token;
        whole.events.extend(next.events);
        whole.gaps.extend(next.gaps);
    }
    whole.gaps.sort_by_key(|gap| gap.first_offset);
    whole.gaps.dedup_by_key(|gap| gap.first_offset);
    whole.events.retain(|event| event.offset < end);
    whole
}

fn page(cluster: &Cluster, id: i32, end: i64, page_token: String) -> v1::DescribeHistoryResponse {
    let request = v1::DescribeHistoryRequest {
        limit: 100,
        page_token,
        ..v1::DescribeHistoryRequest::default()
    };
    let request = v1::ReadHistoryRequest {
        request: Some(request),
    };
    let mut client = cluster.client(id);
    // A busy machine can write the history later than a response waits.
    let response = wait_for("the history to be written", || {
        let response = cluster
            .client
            .block_on(client.read_history(request.clone()));
        let is_lagging = |status: &tonic::Status| status.message().contains("history lags");
        if response.as_ref().is_err_and(is_lagging) {
            return None;
        }
        let response = response.unwrap().into_inner().response.unwrap();
        (response.end_offset >= end).then_some(response)
    });
    assert_eq!(response.answered_by, id);
    response
}

/// Waits until every node that runs has applied as much as the active one.
fn wait_equal(cluster: &Cluster) -> i64 {
    wait_for("the controllers to be equal", || {
        let applied = cluster.running.keys().map(|id| cluster.status(*id).applied);
        let applied: BTreeSet<_> = applied.collect();
        let first = applied.first().copied().filter(|_| applied.len() == 1)?;
        Some(first.0)
    })
}

#[test]
fn every_controller_tells_the_same_history_also_after_a_restart() {
    let mut cluster = Cluster::founded();
    let killed = cluster.wait_active();
    let mut broker = FakeBroker::register(&cluster, killed, 1);
    broker.join(&cluster, killed);
    create_topic(&cluster, killed, 5_000).unwrap();
    wait_equal(&cluster);
    cluster.kill(killed);
    let next = cluster.wait_active();
    wait_for("a decision", || {
        cluster.delete_missing_topic(next, 1_000).ok()
    });
    cluster.start(killed);
    wait_for("the killed node to follow", || {
        let status = cluster.status(killed);
        status.active_id.filter(|id| id.0 != killed)
    });
    let end = wait_equal(&cluster);
    let told = history(&cluster, next, end);
    assert!(told.gaps.is_empty());
    let offsets = told.events.iter().map(|event| event.offset);
    assert!(offsets.eq(0..end), "{:?}", told.events);
    for id in cluster.ids() {
        let events = history(&cluster, id, end).events;
        assert_eq!(events, told.events, "controller {id}");
    }
    let elections = told.events.iter().filter_map(|event| event.election);
    let elections: Vec<_> = elections.collect();
    assert_eq!(elections[0].previous_id, None);
    let second = &elections[1];
    assert_eq!(
        (second.previous_id, second.handed_over),
        (Some(killed), false)
    );
    assert!(second.without_ms.unwrap() < 5_000, "{second:?}");
}

#[test]
fn a_controller_that_got_a_snapshot_names_what_it_missed() {
    let mut cluster = Cluster::of_three();
    cluster.tune = |config| config.quorum.snapshot_entries = 20;
    cluster.start_all();
    cluster.wait_founded();
    let active = cluster.wait_active();
    let mut broker = FakeBroker::register(&cluster, active, 1);
    broker.join(&cluster, active);
    wait_equal(&cluster);
    let away = *cluster.ids().iter().find(|id| **id != active).unwrap();
    // The others drop their old entries some time after a snapshot. Until then, the controller gets
    // the entries themselves.
    let (end, told) = wait_for("a controller that needs a snapshot", || {
        cluster.kill(away);
        for _ in 0..60 {
            create_topic(&cluster, active, 5_000).unwrap();
            broker.beat(&cluster, 0);
        }
        cluster.start(away);
        let end = wait_equal(&cluster);
        let told = history(&cluster, away, end);
        (!told.gaps.is_empty()).then_some((end, told))
    });
    let mut known: BTreeSet<_> = told.events.iter().map(|event| event.offset).collect();
    for gap in &told.gaps {
        for offset in gap.first_offset..gap.end_offset {
            assert!(known.insert(offset), "{offset} is both there and missing");
        }
    }
    let all = BTreeSet::from_iter(0..end);
    let odd = Vec::from_iter(known.symmetric_difference(&all));
    assert!(odd.is_empty(), "{odd:?} of 0..{end}, with {:?}", told.gaps);
    assert!(history(&cluster, active, end).gaps.is_empty());
}
