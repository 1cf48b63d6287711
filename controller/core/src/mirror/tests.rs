use ottla_model::TimestampMs;
use ottla_model::mirror::PROMOTED_EPOCH;

use super::*;
use crate::fixture::Fixture;

const SOURCE_ID: TopicId = TopicId::from_bytes([5; 16]);

fn request(change: MirrorChange) -> AdminRequest {
    let name = "m".to_owned();
    AdminRequest::Mirror(MirrorRequest { name, change })
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    owned(pairs.iter().copied().collect())
}

fn creation(configs: &[(&str, &str)]) -> AdminRequest {
    request(MirrorChange::Create {
        source_cluster: "source".to_owned(),
        configs: pairs(configs),
    })
}

fn name() -> TopicName {
    TopicName::new("t").unwrap()
}

fn following(source_id: TopicId, partitions: i32) -> AdminRequest {
    request(MirrorChange::Follow(FollowedTopic {
        name: name(),
        source_id: Some(source_id),
        partitions,
        set: pairs(&[("retention.ms", "-1")]),
        unset: Vec::new(),
        now: TimestampMs(1),
    }))
}

fn step(topic: TopicId, step: Transition) -> AdminRequest {
    request(MirrorChange::Transition(vec![(topic, step)]))
}

/// A cluster whose mirror has the topic `t`, with two partitions.
fn mirroring() -> (Fixture, TopicId) {
    let mut fixture = Fixture::with_brokers(3);
    fixture.must(creation(&[]));
    fixture.must(following(SOURCE_ID, 2));
    let topic = fixture.image().topic_by_name("t").unwrap().id;
    (fixture, topic)
}

fn state(fixture: &Fixture, topic: TopicId) -> MirrorState {
    let topic = fixture.image().topic(topic).unwrap();
    topic.mirrored.as_ref().unwrap().state
}

#[test]
fn a_creation_may_be_repeated_but_not_with_other_settings() {
    let (mut fixture, _) = mirroring();
    assert_eq!(fixture.must(creation(&[])), []);
    let refused = fixture.refused(creation(&[("topics.include", "a")]));
    assert_eq!(refused.code, ErrorCode::DuplicateResource);
}

#[test]
fn a_secret_is_no_setting_of_a_mirror() {
    let secret = creation(&[("sasl.jaas.config", "password=hunter2")]);
    let refused = Fixture::with_brokers(1).refused(secret);
    assert!(!refused.message.contains("hunter2"), "{refused}");
}

#[test]
fn only_the_pinned_topic_of_the_source_is_followed() {
    let (mut fixture, topic) = mirroring();
    assert_eq!(fixture.must(following(TopicId::from_bytes([6; 16]), 9)), []);
    fixture.must(following(SOURCE_ID, 3));
    assert_eq!(fixture.image().topic(topic).unwrap().partition_count(), 3);
}

#[test]
fn a_topic_of_this_cluster_is_not_taken_over() {
    let mut fixture = Fixture::with_brokers(3);
    fixture.topic("t", &[1], &[]);
    fixture.must(creation(&[]));
    let refused = fixture.refused(following(SOURCE_ID, 1));
    assert_eq!(refused.code, ErrorCode::TopicAlreadyExists);
}

#[test]
fn the_barrier_is_one_record_that_raises_every_leader_epoch_once() {
    let (mut fixture, topic) = mirroring();
    assert_eq!(fixture.must(step(topic, Transition::FailOver)).len(), 1);
    for late in [
        Transition::FailOver,
        Transition::Stop("late".to_owned()),
        Transition::Synced(TimestampMs(9)),
        Transition::CancelPromotion,
    ] {
        assert_eq!(fixture.must(step(topic, late)), []);
    }
    fixture.refused(step(topic, Transition::Resume { accepts_loss: true }));
    let partitions = fixture.image().topic(topic).unwrap().iter();
    let epochs: Vec<_> = partitions.map(|(_, it)| it.leader_epoch).collect();
    assert_eq!(epochs, [PROMOTED_EPOCH; 2]);
}

#[test]
fn a_topic_that_stops_during_its_promotion_is_not_promoted() {
    let (mut fixture, topic) = mirroring();
    let cancelled = fixture.refused(step(topic, Transition::Promote));
    assert!(cancelled.message.ends_with("repeat it"), "{cancelled}");
    fixture.must(step(topic, Transition::BeginPromotion));
    fixture.must(step(topic, Transition::Stop("truncated".to_owned())));
    let refused = fixture.refused(step(topic, Transition::Promote));
    assert_eq!(refused.message, "topic t is stopped: truncated");
    fixture.must(step(topic, Transition::CancelPromotion));
    assert_eq!(state(&fixture, topic), MirrorState::Stopped);
}

#[test]
fn a_deleted_topic_fails_a_promotion_but_not_its_cancellation() {
    let (mut fixture, topic) = mirroring();
    let deleted = TopicId::from_bytes([9; 16]);
    let both = |step: Transition| {
        let steps = vec![(deleted, step.clone()), (topic, step)];
        request(MirrorChange::Transition(steps))
    };
    fixture.must(step(topic, Transition::BeginPromotion));
    for refused in [Transition::Promote, Transition::FailOver] {
        assert_eq!(
            fixture.refused(both(refused)).code,
            ErrorCode::ResourceNotFound
        );
    }
    fixture.must(both(Transition::CancelPromotion));
    assert_eq!(state(&fixture, topic), MirrorState::Mirroring);
    fixture.must(both(Transition::Synced(TimestampMs(9))));
    fixture.must(both(Transition::Stop("truncated".to_owned())));
    assert_eq!(state(&fixture, topic), MirrorState::Stopped);
}

#[test]
fn a_writable_topic_is_never_mirrored_again() {
    let (mut fixture, topic) = mirroring();
    fixture.must(step(topic, Transition::FailOver));
    fixture.must(AdminRequest::DeleteTopic(ottla_model::admin::DeleteTopic {
        name: name(),
        topic: None,
        repeated_for: None,
    }));
    assert_eq!(fixture.must(following(SOURCE_ID, 2)), []);
}

#[test]
fn what_follows_the_source_can_be_changed_only_after_the_barrier() {
    let (mut fixture, topic) = mirroring();
    let alter = |setting| {
        AdminRequest::AlterTopic(AlterTopic {
            name: name(),
            set: pairs(&[(setting, "1")]),
            unset: Vec::new(),
            validate_only: false,
        })
    };
    fixture.must(alter("min.insync.replicas"));
    for refused in [alter("retention.ms"), request(MirrorChange::Delete)] {
        assert_eq!(fixture.refused(refused).code, ErrorCode::PolicyViolation);
    }
    fixture.must(step(topic, Transition::FailOver));
    fixture.must(alter("retention.ms"));
    fixture.must(request(MirrorChange::Delete));
    assert_eq!(fixture.image().topic(topic).unwrap().mirrored, None);
}
