use ottla_metadata::{snapshot_from_bytes, snapshot_to_bytes};
use ottla_model::admin::DeleteTopic;
use ottla_model::backup::KeptPoints;
use ottla_model::config::REMOTE_STORAGE;
use ottla_model::name::TopicName;
use ottla_model::{ClusterId, Offset, ProducerId, TopicId};

use super::*;
use crate::fixture::{Fixture, first};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

fn restore(offset: i64, is_complete: bool) -> AdminRequest {
    let source = PointId {
        cluster: ClusterId::from_random(77),
        offset: MetadataOffset(offset),
        time: TimestampMs(1),
    };
    AdminRequest::Backup(BackupRequest::Restore(Restore {
        source,
        first_producer_id: ProducerId(500),
        is_complete,
    }))
}

fn topic() -> AdminRequest {
    AdminRequest::Backup(BackupRequest::RestoreTopic(RestoredTopic {
        id: TOPIC,
        name: TopicName::new("t").unwrap(),
        configs: vec![(REMOTE_STORAGE.to_owned(), "true".to_owned())],
        replication_factor: 3,
        partitions: vec![TierChange {
            id: first(TOPIC),
            leader_epoch: LeaderEpoch(4),
            start: Offset(9),
            upload: None,
        }],
    }))
}

fn begin(fixture: &mut Fixture) -> PointId {
    fixture.must(AdminRequest::Backup(BackupRequest::BeginPoint(
        TimestampMs(1),
    )));
    fixture.image().backup.last_begun.unwrap()
}

fn keep(oldest: PointId, newest: PointId) -> AdminRequest {
    let kept = Some(KeptPoints { oldest, newest });
    AdminRequest::Backup(BackupRequest::KeepPoints {
        last_begun: newest,
        kept,
    })
}

#[test]
fn only_the_last_point_is_completed_and_no_expired_one_returns() {
    let mut fixture = Fixture::with_brokers(1);
    let (earlier, later) = (begin(&mut fixture), begin(&mut fixture));
    assert!(fixture.image().backup.needs_dropped(fixture.image().offset));
    fixture.refused(keep(earlier, earlier));
    fixture.must(keep(later, later));
    fixture.refused(keep(earlier, later));
    assert!(!fixture.image().backup.needs_dropped(earlier.offset));
}

#[test]
fn a_restore_can_be_repeated_at_any_step_and_brings_no_deleted_topic_back() {
    let mut fixture = Fixture::with_brokers(3);
    let name = TopicName::new("t").unwrap();
    let delete = AdminRequest::DeleteTopic(DeleteTopic {
        name,
        topic: None,
        repeated_for: None,
    });
    for request in [restore(1, false), topic()] {
        fixture.must(request.clone());
        assert_eq!(fixture.must(request), []);
    }
    let image = snapshot_from_bytes(&snapshot_to_bytes(fixture.image())).unwrap();
    assert!(image.backup.is_restoring());
    assert_eq!(image.next_producer_id, ProducerId(500));
    assert_eq!(image.tiers[&first(TOPIC)].end, Offset(9));
    assert!(image.partition(first(TOPIC)).unwrap().leader_epoch > LeaderEpoch(4));
    fixture.refused(restore(2, false));
    fixture.refused(delete.clone());
    fixture.must(restore(1, true));
    fixture.must(delete);
    for late in [restore(1, false), topic()] {
        assert_eq!(fixture.must(late), []);
    }
}

#[test]
fn a_cluster_with_topics_is_not_restored() {
    let mut fixture = Fixture::with_brokers(1);
    fixture.topic("other", &[1], &[]);
    assert!(fixture.refused(restore(1, false)).message.contains("other"));
}
