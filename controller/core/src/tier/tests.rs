use ottla_model::admin::{AdminRequest, AlterTopic};
use ottla_model::name::TopicName;
use ottla_model::tier::{ManifestRef, ObjectId};
use ottla_model::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};

use super::*;
use crate::fixture::{Fixture, first};

fn change(id: TopicIdPartition, start: i64, upload: Option<(ManifestRef, Offset)>) -> AdminRequest {
    let (leader_epoch, start) = (LeaderEpoch(0), Offset(start));
    AdminRequest::Tier(TierRequest::Change(TierChange {
        id,
        leader_epoch,
        start,
        upload,
    }))
}

fn upload(fixture: &Fixture, id: TopicIdPartition, end: i64) -> AdminRequest {
    let manifest = ManifestRef {
        holds_points: false,
        compactions: 11,
        is_inherited: false,
        id: ObjectId {
            origin: None,
            cluster: ottla_model::ClusterId::from_random(12),
            version: fixture.image().tiers[&id].version,
            nonce: end as u64,
        },
        bytes: 1,
        last_epoch: LeaderEpoch(0),
        newest_batch: TimestampMs(0),
    };
    change(id, 0, Some((manifest, Offset(end))))
}

fn set(name: &str, value: &str) -> AdminRequest {
    AdminRequest::AlterTopic(AlterTopic {
        name: TopicName::new("t").unwrap(),
        set: vec![(name.to_owned(), value.to_owned())],
        unset: Vec::new(),
        validate_only: false,
    })
}

fn tiered() -> (Fixture, TopicIdPartition) {
    let mut fixture = Fixture::with_brokers(3);
    let id = first(fixture.topic("t", &[1, 2, 3], &[(REMOTE_STORAGE, "true")]));
    fixture.must(change(id, 0, None));
    (fixture, id)
}

#[test]
fn of_two_uploads_on_one_version_the_first_counts_and_may_be_repeated() {
    let (mut fixture, id) = tiered();
    let (one, other) = (upload(&fixture, id, 10), upload(&fixture, id, 20));
    fixture.must(one.clone());
    assert_eq!(fixture.refused(other).code, ErrorCode::FencedLeaderEpoch);
    assert_eq!(fixture.must(one), []);
    assert_eq!(fixture.image().tiers[&id].end, Offset(10));
}

#[test]
fn a_replaced_leader_neither_uploads_nor_deletes() {
    let (mut fixture, id) = tiered();
    fixture.fence(1);
    for request in [upload(&fixture, id, 10), change(id, 5, None)] {
        assert_eq!(fixture.refused(request).code, ErrorCode::FencedLeaderEpoch);
    }
}

#[test]
fn an_upload_brings_no_deleted_record_back() {
    for (end, expected) in [(10, (15, 15, false)), (20, (15, 20, true))] {
        let (mut fixture, id) = tiered();
        let begun = upload(&fixture, id, end);
        fixture.must(change(id, 15, None));
        fixture.must(begun);
        let tier = &fixture.image().tiers[&id];
        assert_eq!(
            (tier.start.0, tier.end.0, tier.manifest.is_some()),
            expected
        );
    }
}

#[test]
fn disabling_needs_consent_and_its_purge_spares_the_next_generation() {
    let (mut fixture, id) = tiered();
    let late = upload(&fixture, id, 10);
    assert_eq!(
        fixture.refused(set(REMOTE_STORAGE, "false")).code,
        ErrorCode::InvalidConfig
    );
    fixture.must(set("remote.log.delete.on.disable", "true"));
    fixture.must(set(REMOTE_STORAGE, "false"));
    fixture.must(set(REMOTE_STORAGE, "true"));
    fixture.must(change(id, 3, None));
    fixture.refused(late);
    let before = fixture.image().dropped_tiers[&id.topic];
    assert!(fixture.image().tiers[&id].version > before);
    fixture.must(AdminRequest::Tier(TierRequest::Purged(id.topic, before)));
    assert!(fixture.image().dropped_tiers.is_empty());
}
