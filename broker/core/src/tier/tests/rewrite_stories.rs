//! Stories of rewrites, which run beside rounds that upload and sweep.

use std::time::Duration;

use ottla_model::{ClusterId, Offset};

use super::world::{Fault, SEGMENT_RECORDS, World, config, with_fault_at_every_step};
use crate::tier::TierEffect;

fn compact(world: &mut World) {
    let settings = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    world.config = config(&settings);
}

fn is_merge(effect: &TierEffect) -> bool {
    matches!(effect, TierEffect::MergeSegments(_))
}

/// Compacts objects that a restore point shares, while further records are uploaded.
fn compaction(world: &mut World) {
    world.log_end = Offset(200);
    world.settle();
    world.make_point();

    compact(world);
    world.log_end = Offset(240);
    world.settle();
    assert_eq!(world.tier().start..world.tier().end, Offset(0)..Offset(240));
    assert!(world.tier().manifest.unwrap().compactions > 0);
    assert_eq!(world.segments().len(), 12, "two segments make one object");

    world.expire_point();
    world.settle();
    assert_eq!(world.garbage(), []);
}

/// A restored cluster copies the objects of its source, and leaves the source's folder as it is.
fn copy_after_a_restore(world: &mut World) {
    world.log_end = Offset(200);
    world.settle();
    let source = Vec::from_iter(world.segments().iter().map(|segment| segment.id));

    world.cluster = ClusterId::from_bytes([1; 16]);
    let tier = world.tier.as_mut().unwrap();
    tier.manifest.as_mut().unwrap().is_inherited = true;
    world.log_end = Offset(220);
    world.settle();
    let manifest = world.tier().manifest.unwrap();
    assert_eq!((manifest.is_inherited, manifest.compactions), (false, 0));
    let segments = world.segments();
    assert_eq!(segments.len() as i64, 220 / SEGMENT_RECORDS);
    assert!(
        segments
            .iter()
            .all(|segment| segment.id.cluster == world.cluster)
    );
    assert!(source.iter().all(|id| world.store.contains_key(id)));
}

#[test]
fn rewrites_survive_a_leader_change_at_every_step() {
    with_fault_at_every_step(Fault::LeaderChange, compaction);
    with_fault_at_every_step(Fault::LeaderChange, copy_after_a_restore);
}

#[test]
fn compaction_survives_an_old_leader_that_goes_on_from_every_step() {
    with_fault_at_every_step(Fault::UnnoticedLeaderChange, compaction);
}

#[test]
fn compaction_survives_a_failed_request_at_every_step() {
    with_fault_at_every_step(Fault::Refusal, compaction);
}

#[test]
fn compaction_survives_a_lost_answer_at_every_step() {
    with_fault_at_every_step(Fault::LostAnswer, compaction);
}

#[test]
fn a_pass_ends_where_the_table_of_keys_is_full() {
    let mut world = World::new();
    (world.log_end, world.keys_fit_to) = (Offset(80), Offset(35));
    world.settle();
    compact(&mut world);
    world.check_after(Duration::from_secs(1));
    let is_done = |effect: &TierEffect| *effect == TierEffect::ObjectsCompacted { to: Offset(35) };
    assert_eq!(world.count(is_done), 1);
    let ends = Vec::from_iter(world.segments().iter().map(|segment| segment.end.0));
    assert_eq!(ends, [20, 40, 50, 60, 70, 80]);
}

#[test]
fn a_pass_is_given_up_after_five_failures_and_waits_as_long_as_it_took() {
    let mut world = World::new();
    world.log_end = Offset(40);
    world.settle();
    compact(&mut world);
    world.fails = is_merge;
    let began = world.now;
    world.check_after(Duration::ZERO);
    assert_eq!(world.count(is_merge), 5);
    assert_eq!(
        world.count(|effect| matches!(effect, TierEffect::ReportError { .. })),
        1
    );

    world.check_after(world.now.since(began) + Duration::from_secs(4));
    assert_eq!(world.count(is_merge), 5);
    world.check_after(Duration::from_secs(1));
    assert_eq!(world.count(is_merge), 10);
}

#[test]
fn clean_objects_are_not_rewritten() {
    let mut world = World::new();
    world.log_end = Offset(40);
    compact(&mut world);
    world.settle();
    let (tier, merges) = (world.tier(), world.count(is_merge));
    world.settle();
    assert_eq!((world.tier(), world.count(is_merge)), (tier, merges));
}
