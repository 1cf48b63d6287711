//! Stories of a store that loses objects.

use std::time::Duration;

use ottla_model::Offset;

use super::world::{Fault, Object, World, config, with_fault_at_every_step};
use crate::tier::TierEffect;

/// The disk has the records from offset 105 on.
fn upload(world: &mut World) {
    world.log_end = Offset(200);
    world.settle();
    world.local_start = Offset(105);
}

fn lose_segment(world: &mut World, base: i64) {
    let segment = world
        .segments()
        .into_iter()
        .find(|it| it.base.0 == base)
        .unwrap();
    world.lose(|id, _| id == segment.id);
}

fn assert_repaired(world: &mut World) {
    world.settle();
    assert_eq!(world.inventory(world.tier()).faults, []);
    assert_eq!(world.lost_offsets(), []);
}

#[test]
fn repairs_survive_a_fault_at_every_step() {
    let stories: [fn(&mut World); 3] = [
        |world| {
            upload(world);
            lose_segment(world, 110);
            lose_segment(world, 190);
            assert_repaired(world);
        },
        |world| {
            upload(world);
            world.lose(|_, it| matches!(it, Object::Page(_)));
            assert_repaired(world);
        },
        |world| {
            upload(world);
            world.lose(|_, it| matches!(it, Object::Manifest(_)));
            assert_repaired(world);
        },
    ];
    for fault in [
        Fault::LeaderChange,
        Fault::UnnoticedLeaderChange,
        Fault::Refusal,
        Fault::LostAnswer,
    ] {
        for story in stories {
            with_fault_at_every_step(fault, story);
        }
    }
}

#[test]
fn a_point_and_the_regular_audit_each_find_a_loss() {
    for notice in [World::make_point, |it: &mut World| {
        it.check_after(Duration::from_secs(86_400))
    }] {
        let mut world = World::new();
        upload(&mut world);
        lose_segment(&mut world, 150);
        world.has_suspect_object = false;
        notice(&mut world);
        assert_repaired(&mut world);
        assert!(
            world
                .point
                .is_none_or(|it| Some(it.upload.unwrap().0) == world.tier().manifest)
        );
    }
}

#[test]
fn lost_records_are_named_and_hold_up_neither_uploads_nor_the_point() {
    let mut world = World::new();
    upload(&mut world);
    for base in [20, 100, 150] {
        lose_segment(&mut world, base);
    }
    world.log_end = Offset(230);
    world.history.clear();
    world.begin_point();
    assert_eq!(world.lost_offsets(), [(20, 30), (100, 105)]);
    assert_eq!((world.point, world.tier().end), (None, Offset(230)));
    assert_eq!(
        world.count(|it| matches!(it, TierEffect::DeleteGarbage(_))),
        0
    );
    world.tier.as_mut().unwrap().start = Offset(105);
    assert_repaired(&mut world);
}

#[test]
fn a_manifest_is_not_rebuilt_around_a_hole() {
    let mut world = World::new();
    upload(&mut world);
    let before = world.tier();
    lose_segment(&mut world, 40);
    world.lose(|_, it| matches!(it, Object::Manifest(_)));
    world.settle();
    assert_eq!(
        (world.tier(), world.lost_offsets()),
        (before, vec![(0, 50)])
    );
    world.tier.as_mut().unwrap().start = Offset(50);
    assert_repaired(&mut world);
}

#[test]
fn a_backup_follows_its_log_and_has_no_retention_of_its_own() {
    let mut world = World::new();
    world.config = config(&[("remote.storage.enable", "false"), ("retention.ms", "1")]);
    upload(&mut world);
    assert_eq!(world.tier().start, Offset(0));
    world.lose(|_, _| true);
    assert_repaired(&mut world);
    assert_eq!(
        world.tier().start..world.tier().end,
        Offset(105)..Offset(200)
    );
}
