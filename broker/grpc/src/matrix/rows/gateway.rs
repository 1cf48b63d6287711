//! The rows of publishers and subscribers. A name may have a variant of its call after a space.

use ottla_broker_core::gateway::PublisherId;

use super::{Operation, ResourceKind, Row, Stranger, row, v1};

pub fn rows() -> [(&'static str, Row); 8] {
    use Stranger::IsRefused;
    let write = (Operation::Write, ResourceKind::Topic, "t");
    let read = (Operation::Read, ResourceKind::Topic, "t");
    let group = (Operation::Read, ResourceKind::Group, "g");
    let transaction = (Operation::Write, ResourceKind::TransactionalId, "x");
    let create = v1::CreateProducerRequest {
        transactional_id: "x".into(),
        ..Default::default()
    };
    // `Publish` has the same fields.
    let publish = v1::PublishStreamRequest {
        topic: "t".into(),
        producer: PublisherId::new(1, None).to_string(),
        sequence: 1,
        ..Default::default()
    };
    let ack_tokens = vec!["ottla-subscriber.1.1.1/1/t/0/1/g".to_owned()];
    let atomic = v1::PublishAtomicRequest {
        producer: PublisherId::new(1, Some("x".into())).to_string(),
        sequence: 1,
        writes: vec![v1::TopicRecords {
            topic: "t".into(),
            ..Default::default()
        }],
        ack_tokens: ack_tokens.clone(),
        ack_before_offset: None,
    };
    let ack = v1::AckRequest {
        ack_tokens,
        ack_before_offset: None,
    };
    let subscribe = v1::SubscribeRequest {
        topic: "t".into(),
        group: "g".into(),
        ..Default::default()
    };
    let once = v1::ReadRequest {
        topic: "t".into(),
        ..Default::default()
    };
    [
        ("LogService/CreateProducer", row(IsRefused, &[write], &())),
        (
            "LogService/CreateProducer transactional",
            row(IsRefused, &[transaction], &create),
        ),
        (
            "LogService/Publish numbered",
            row(IsRefused, &[write], &publish),
        ),
        (
            "LogService/PublishStream",
            row(IsRefused, &[write], &publish),
        ),
        (
            "LogService/PublishAtomic",
            row(IsRefused, &[write, transaction, read, group], &atomic),
        ),
        (
            "LogService/Subscribe group",
            row(IsRefused, &[read, group], &subscribe),
        ),
        ("LogService/Ack", row(IsRefused, &[read, group], &ack)),
        ("LogService/Read", row(IsRefused, &[read], &once)),
    ]
}
