//! The rows of share groups and streams groups.

use ottla_kafka::messages::share_groups::{
    NamedShareTopic, NewShareOffsets, SharePartition, ShareTopic, WantedShareOffsets,
};
use ottla_kafka::messages::streams_groups::{Subtopology, Topology};

use super::rows::{encoded, text};
use super::*;

#[allow(clippy::too_many_lines, reason = "one table")]
pub fn rows() -> Vec<(Stranger, Vec<Right>, (i16, Bytes))> {
    use Operation::*;
    use Stranger::IsRefused;
    let topic = |operation| vec![(operation, ResourceKind::Topic, "t")];
    let group = |operation| vec![(operation, ResourceKind::Group, "g")];
    let both = |first: Vec<Right>, second: Vec<Right>| [first, second].concat();
    let id = ottla_kafka::Id(*ottla_broker_replicas::fixture::TOPIC.as_bytes());
    let (g, t) = (|| text("g"), || text("t"));
    let shared = || {
        vec![ShareTopic {
            topic_id: id,
            partitions: vec![SharePartition::default()],
        }]
    };
    vec![
        (
            IsRefused,
            both(group(Read), topic(Describe)),
            encoded(&ShareGroupHeartbeatRequest {
                group_id: g(),
                member_id: text("m"),
                subscribed_topic_names: Some(vec![t()]),
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&ShareGroupDescribeRequest {
                group_ids: vec![g()],
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            both(group(Read), topic(Read)),
            encoded(&ShareFetchRequest {
                group_id: Some(g()),
                member_id: Some(text("m")),
                topics: shared(),
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            both(group(Read), topic(Read)),
            encoded(&ShareAcknowledgeRequest {
                group_id: Some(g()),
                member_id: Some(text("m")),
                share_session_epoch: 1,
                topics: shared(),
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&DescribeShareGroupOffsetsRequest {
                groups: vec![WantedShareOffsets {
                    group_id: g(),
                    topics: None,
                }],
            }),
        ),
        (
            IsRefused,
            both(group(Read), topic(Read)),
            encoded(&AlterShareGroupOffsetsRequest {
                group_id: g(),
                topics: vec![NewShareOffsets {
                    topic_name: t(),
                    partitions: vec![Default::default()],
                }],
            }),
        ),
        (
            IsRefused,
            both(group(Delete), topic(Read)),
            encoded(&DeleteShareGroupOffsetsRequest {
                group_id: g(),
                topics: vec![NamedShareTopic { topic_name: t() }],
            }),
        ),
        (
            IsRefused,
            both(group(Read), topic(Describe)),
            encoded(&StreamsGroupHeartbeatRequest {
                group_id: g(),
                topology: ottla_kafka::Nullable(Some(Topology {
                    epoch: 0,
                    subtopologies: vec![Subtopology {
                        source_topics: vec![t()],
                        ..Default::default()
                    }],
                })),
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&StreamsGroupDescribeRequest {
                group_ids: vec![g()],
                ..Default::default()
            }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&TopologyDescriptionUpdateRequest {
                group_id: g(),
                ..Default::default()
            }),
        ),
    ]
}
