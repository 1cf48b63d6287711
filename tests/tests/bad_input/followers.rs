//! Streams that pretend to be a follower's: the real follower goes on.

use std::time::Duration;

use bytes::Bytes;
use ottla_model::ErrorCode;
use ottla_proto::v1;
use ottla_proto::v1::admin_service_client::AdminServiceClient;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use tonic::transport::Channel;

use super::frames::FollowerStream;
use super::node::{Node, PATIENCE};
use super::{TOPIC, batches, new_topic, partition, produce_request};

/// Less than a follower may lag before its leader goes on without it.
const PROMPTLY: Duration = Duration::from_secs(8);

/// A topic over three brokers, all in sync.
async fn replicated_topic(channel: &Channel) -> v1::ClusterView {
    let mut admin = AdminServiceClient::new(channel.clone());
    let topic = v1::CreateTopicRequest {
        replication_factor: 3,
        configs: vec![super::config_entry("min.insync.replicas", "3")],
        ..new_topic(TOPIC)
    };
    admin.create_topic(topic).await.expect("a topic");
    let mut cluster = ClusterServiceClient::new(channel.clone());
    let request = v1::WatchClusterRequest::default();
    let watched = cluster.watch_cluster(request).await.expect("a stream");
    let mut watched = watched.into_inner();
    let in_sync = async {
        loop {
            let change = watched.message().await.expect("a view").expect("a view");
            let view = change.change.unwrap_or_default();
            let led = |topic: &v1::TopicView| {
                let partition = &topic.partitions[0];
                partition.leader_id.is_some() && partition.isr.len() == 3
            };
            if view.topics.iter().any(led) && view.brokers.len() == 3 {
                return view;
            }
        }
    };
    let in_sync = tokio::time::timeout(PATIENCE, in_sync).await;
    in_sync.expect("all replicas in sync")
}

/// Writes with the consent of all replicas, promptly.
async fn assert_replicated(leader: &Channel, value: &[u8]) {
    let mut log = LogServiceClient::new(leader.clone());
    let request = || produce_request(partition(TOPIC, 0), batches::good(value));
    let writing = async {
        loop {
            let stream = log.produce(futures::stream::iter([request()])).await;
            let answer = stream.expect("a stream").into_inner().message().await;
            let answer = answer.expect("an answer").expect("an answer");
            let error = answer.results[0].error.clone();
            // The leader may hear of the topic a moment after the broker that was asked about it.
            match error.filter(|error| error.reason == "UNKNOWN_TOPIC_OR_PARTITION") {
                Some(_) => tokio::task::yield_now().await,
                None => return answer.results[0].error.clone(),
            }
        }
    };
    let error = tokio::time::timeout(PROMPTLY, writing).await;
    assert_eq!(error.expect("the followers take it promptly"), None);
}

#[tokio::test]
async fn a_false_follower_does_not_push_the_real_one_aside() {
    let mut nodes = Node::three().await;
    let view = replicated_topic(&nodes[0].client()).await;
    let topic = &view.topics[0];
    let led = &topic.partitions[0];
    let leader = led.leader_id.expect("a leader");
    let follower = view.brokers.iter().find(|broker| broker.node_id != leader);
    let follower = follower.expect("a follower");
    let there = &nodes[usize::try_from(leader).expect("an index")];
    let channel = there.client();
    assert_replicated(&channel, b"first").await;

    let hello = |broker_epoch| v1::ReplicateRequest {
        hello: Some(v1::ReplicateHello {
            cluster_id: view.cluster_id.clone(),
            broker_id: follower.node_id,
            broker_epoch,
            leader_id: leader,
        }),
        ..Default::default()
    };
    for broker_epoch in [
        -1,
        0,
        follower.broker_epoch - 1,
        follower.broker_epoch + 1,
        i64::MAX,
    ] {
        let refusal = FollowerStream::refusal(there, &hello(broker_epoch)).await;
        assert!(refusal.contains("with broker epoch"), "{refusal}");
        assert_replicated(&channel, b"stale broker epoch").await;
    }

    let state = |leader_epoch| v1::ReplicateRequest {
        states: vec![v1::ReplicaState {
            topic_id: topic.topic_id.clone(),
            partition: 0,
            leader_epoch,
            last_epoch: -1,
            ..Default::default()
        }],
        ..Default::default()
    };
    let epoch = led.leader_epoch;
    for (false_epoch, code) in [
        (-1, ErrorCode::FencedLeaderEpoch),
        (epoch - 1, ErrorCode::FencedLeaderEpoch),
        (epoch + 1, ErrorCode::UnknownLeaderEpoch),
        (i32::MAX, ErrorCode::UnknownLeaderEpoch),
    ] {
        let mut stream = FollowerStream::open(there, &hello(follower.broker_epoch)).await;
        stream.send(&state(false_epoch)).await;
        let refused = stream.next_partition().await;
        assert_eq!(refused.error_code, i32::from(code.number()), "{refused:?}");
        assert_eq!(refused.batches, Bytes::new());
        // While the false stream is open, and once it is gone.
        assert_replicated(&channel, b"beside a false follower").await;
        drop(stream);
        assert_replicated(&channel, b"after a false follower").await;
    }
    let hello = hello(follower.broker_epoch);
    assert_first_message_counts(there, &hello, &state(epoch - 1)).await;
    assert_second_hello_is_refused(there, &hello).await;
    assert_newest_stream_counts(there, &hello, &state(epoch)).await;
    assert_replicated(&channel, b"after all of them").await;
    for node in &mut nodes {
        node.assert_unharmed();
    }
}

/// What comes with the hello is heard like what comes after it.
async fn assert_first_message_counts(
    leader: &Node,
    hello: &v1::ReplicateRequest,
    fenced: &v1::ReplicateRequest,
) {
    let first = v1::ReplicateRequest {
        hello: hello.hello.clone(),
        ..fenced.clone()
    };
    let mut stream = FollowerStream::open(leader, &first).await;
    assert_pushed(&mut stream, ErrorCode::FencedLeaderEpoch.number()).await;
}

/// Who follows is said once.
async fn assert_second_hello_is_refused(leader: &Node, hello: &v1::ReplicateRequest) {
    let mut stream = FollowerStream::open(leader, hello).await;
    stream.send(hello).await;
    assert_eq!(stream.next().await, None);
}

/// What lingers of a stream that its follower gave up does not take the place of the next one; and
/// whoever was pushed aside hears so, asks again, and follows once the newer stream is gone.
async fn assert_newest_stream_counts(
    leader: &Node,
    hello: &v1::ReplicateRequest,
    state: &v1::ReplicateRequest,
) {
    let mut older = FollowerStream::open(leader, hello).await;
    let mut newer = FollowerStream::open(leader, hello).await;

    newer.send(state).await;
    assert_pushed(&mut newer, 0).await;
    older.send(state).await;
    assert_pushed(&mut older, ErrorCode::StaleBrokerEpoch.number()).await;
    newer.send(state).await;
    assert_pushed(&mut newer, 0).await;
    drop(newer);
    let heard = async {
        loop {
            older.send(state).await;
            if older.next_partition().await.error_code == 0 {
                return;
            }
        }
    };
    let heard = tokio::time::timeout(PROMPTLY, heard).await;
    heard.expect("the older stream follows again");
}

/// The next message of a leader bears this error, or none.
async fn assert_pushed(stream: &mut FollowerStream, code: i16) {
    assert_eq!(stream.next_partition().await.error_code, i32::from(code));
}
