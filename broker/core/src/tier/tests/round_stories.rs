//! Stories of rounds. After each step, the world checks that the committed state and the restore
//! point have all their objects.

use std::time::Duration;

use ottla_model::{Instant, Offset};

use super::world::{Fault, World, config, with_fault_at_every_step};
use crate::tier::{Activity, TierEffect};

const SECOND: Duration = Duration::from_secs(1);

fn is_commit(effect: &TierEffect) -> bool {
    matches!(effect, TierEffect::Commit(_))
}

fn is_read(effect: &TierEffect) -> bool {
    matches!(effect, TierEffect::ReadSegment(_))
}

fn uploaded(records: i64) -> World {
    let mut world = World::new();
    world.log_end = Offset(records);
    world.settle();
    world.history.clear();
    world
}

/// Uploads, a restore point behind an open transaction, retention, and the end of the point.
fn life_of_a_partition(world: &mut World) {
    world.log_end = Offset(200);
    world.settle();
    assert_eq!(world.tier().end, Offset(200));

    (world.log_end, world.open_records) = (Offset(235), 15);
    world.make_point();
    assert_eq!(world.tier().end, Offset(220));
    assert_eq!(world.point.unwrap().end(), Offset(236), "with one marker");

    (world.log_end, world.open_records) = (Offset(260), 0);
    world.config = config(&[("retention.bytes", "1500")]);
    world.settle();
    assert_eq!(
        world.tier().start..world.tier().end,
        Offset(110)..Offset(260)
    );
    assert_ne!(world.garbage(), [], "the point has objects of its own");

    world.expire_point();
    world.settle();
    assert_eq!(world.garbage(), []);
}

#[test]
fn a_partition_survives_a_leader_change_at_every_step() {
    with_fault_at_every_step(Fault::LeaderChange, life_of_a_partition);
}

#[test]
fn a_partition_survives_an_old_leader_that_goes_on_from_every_step() {
    with_fault_at_every_step(Fault::UnnoticedLeaderChange, life_of_a_partition);
}

#[test]
fn a_partition_survives_a_failed_request_at_every_step() {
    with_fault_at_every_step(Fault::Refusal, life_of_a_partition);
}

#[test]
fn a_partition_survives_a_lost_answer_at_every_step() {
    with_fault_at_every_step(Fault::LostAnswer, life_of_a_partition);
}

#[test]
fn a_round_with_nothing_due_sends_no_request() {
    let mut world = uploaded(50);
    let steps = world.steps;
    world.settle();
    assert_eq!(world.steps, steps);
}

#[test]
fn a_long_upload_is_committed_in_parts() {
    let mut world = uploaded(0);
    world.log_end = Offset(200);
    world.check_after(SECOND);
    assert_eq!(
        world.tier().end,
        Offset(90),
        "nine reads take over two seconds"
    );
}

#[test]
fn segments_are_not_uploaded_again_after_a_failed_commit() {
    let mut world = uploaded(0);
    (world.log_end, world.fails) = (Offset(30), is_commit);
    world.check_after(SECOND);
    world.fails = |_| false;
    world.settle();
    assert_eq!((world.tier().end, world.count(is_read)), (Offset(30), 3));
}

#[test]
fn failed_rounds_back_off_up_to_fifteen_seconds() {
    let mut world = World::new();
    world.fails = is_commit;
    while world.count(is_commit) < 9 {
        world.check_after(Duration::from_millis(250));
    }
    let times = world.times_of(is_commit);
    // The request itself takes 250 ms.
    let wait = |pair: &[Instant]| pair[1].since(pair[0]).as_millis() - 250;
    let waits = Vec::from_iter(times.windows(2).map(wait));
    assert_eq!(
        waits,
        [250, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 15_000]
    );
}

#[test]
fn retention_deletes_nothing_while_the_manifest_cannot_be_read() {
    let mut world = uploaded(50);
    world.config = config(&[("retention.ms", "1")]);
    world.fails = |effect| matches!(effect, TierEffect::LoadManifest(_));
    world.settle();
    assert_eq!(world.tier().start, Offset(0));
    let is_reported = |effect: &TierEffect| {
        matches!(
            effect,
            TierEffect::ReportError {
                activity: Activity::Retention,
                ..
            }
        )
    };
    assert!(world.count(is_reported) > 0);

    world.fails = |_| false;
    world.settle();
    assert_eq!((world.tier().start, world.garbage()), (Offset(50), vec![]));
}

#[test]
fn a_sweep_deletes_nothing_while_a_page_cannot_be_read() {
    let mut world = uploaded(200);
    world.log_end = Offset(210);
    world.fails = |effect| matches!(effect, TierEffect::LoadPage(_));
    world.settle();
    assert_eq!(world.tier().end, Offset(210), "uploads go on");
    assert_eq!(
        world.count(|effect| matches!(effect, TierEffect::DeleteGarbage(_))),
        0
    );
}

#[test]
fn nothing_is_uploaded_to_a_store_that_other_brokers_lack() {
    let mut world = World::new();
    (world.log_end, world.may_write) = (Offset(30), false);
    world.settle();
    assert_eq!((world.tier().end, world.store.len()), (Offset(0), 0));
}

#[test]
fn a_point_without_open_transactions_shares_the_committed_manifest() {
    let mut world = uploaded(30);
    world.log_end = Offset(45);
    world.make_point();
    let committed = world.tier().manifest.map(|manifest| (manifest, Offset(45)));
    assert_eq!(world.point.unwrap().upload, committed);
}

#[test]
fn nothing_is_deleted_while_the_first_point_is_being_made() {
    let mut world = uploaded(30);
    world.begin_point();
    world.log_end = Offset(40);
    world.settle();
    assert_eq!(world.garbage(), [world.point.unwrap().upload.unwrap().0.id]);
}
