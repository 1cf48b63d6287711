//! Stories of restore points. After each step, the world checks that every kept point is in the
//! store, and that a written point was captured by its leaders while commits were paused.

mod world;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::backup::{BackupRequest, CaptureStep};
use ottla_model::tier::TierChange;
use ottla_model::{ErrorCode, Instant, LeaderEpoch, NodeId, Offset};

use self::world::{Fault, World, cut, partition};
use super::*;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn at_ms(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(ms)
}

fn is_step(effect: &PointEffect, wanted: CaptureStep) -> bool {
    matches!(effect, PointEffect::Capture { step, .. } if *step == wanted)
}

fn waits_ms(times: &[Instant]) -> Vec<u128> {
    let waits = times.windows(2).map(|pair| pair[1].since(pair[0]));
    waits.map(|wait| wait.as_millis()).collect()
}

/// Several points are made, and the first ones expire.
fn points_on_schedule(world: &mut World) {
    world.run_for(seconds(100));
    let kept = world.backup.kept.unwrap();
    assert!(world.age_of(kept.newest) < seconds(60));
    assert!(world.count(|effect| matches!(effect, PointEffect::PointMade(_))) >= 3);
    assert!(world.count(|effect| matches!(effect, PointEffect::DeletePoints { .. })) > 0);
    world.age_limit = None;
    world.run_for(seconds(60));
    assert_eq!((world.backup.last_begun, world.points.len()), (None, 0));
    assert!(world.are_commits_resumed());
}

fn with_fault_at_every_step(fault: Fault) {
    let mut world = World::on_schedule();
    points_on_schedule(&mut world);
    assert!(world.steps > 50, "{} steps", world.steps);
    for step in 0..world.steps {
        let mut world = World::on_schedule();
        world.fault = Some((step, fault));
        println!("{fault:?} before step {step}");
        points_on_schedule(&mut world);
    }
}

#[test]
fn points_survive_a_leader_change_at_every_step() {
    for partition in 0..world::PARTITIONS {
        with_fault_at_every_step(Fault::LeaderChange(partition));
    }
}

#[test]
fn points_survive_an_old_leader_that_goes_on_from_every_step() {
    for partition in 0..world::PARTITIONS {
        with_fault_at_every_step(Fault::UnnoticedLeaderChange(partition));
    }
}

#[test]
fn points_survive_a_change_of_the_broker_that_makes_them_at_every_step() {
    with_fault_at_every_step(Fault::MakerChange);
}

#[test]
fn points_survive_a_failed_request_at_every_step() {
    with_fault_at_every_step(Fault::Refusal);
}

#[test]
fn points_survive_a_lost_answer_at_every_step() {
    with_fault_at_every_step(Fault::LostAnswer);
}

#[test]
fn points_survive_a_request_that_outlasts_the_pause_at_every_step() {
    with_fault_at_every_step(Fault::Delay);
}

#[test]
fn a_request_takes_the_steps_in_order() {
    let mut world = World::on_request(seconds(10));
    world.run_for(seconds(10));
    let steps = world.history.iter().filter_map(|(_, effect)| match effect {
        PointEffect::Capture {
            broker: NodeId(0),
            step,
            ..
        } => Some(format!("{step:?}")),
        PointEffect::Commit(BackupRequest::BeginPoint(_)) => Some("Begin".to_owned()),
        PointEffect::Commit(_) => Some("Keep".to_owned()),
        PointEffect::ListPoints => Some("List".to_owned()),
        PointEffect::SaveSchemas(_) => Some("Schemas".to_owned()),
        PointEffect::WritePoint { .. } => Some("Write".to_owned()),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(steps).join(" "),
        "List Check PauseCommits ReadOffsets CutLogs ResumeCommits Begin Upload Upload Schemas Write Keep"
    );
    assert_eq!(world.reply, Some(Ok(world.backup.kept.unwrap().newest)));
}

#[test]
fn commits_are_resumed_after_a_failed_step_and_the_error_names_the_broker() {
    let mut world = World::on_request(Duration::from_millis(400));
    world.fails = |effect| is_step(effect, CaptureStep::ReadOffsets);
    world.run_for(Duration::from_millis(400));
    assert_eq!(world.reply, Some(Err(refusal("broker 0: away"))));
    assert_eq!(
        world.count(|effect| is_step(effect, CaptureStep::CutLogs)),
        0
    );
    assert!(world.are_commits_resumed());
}

#[test]
fn no_commit_is_paused_while_the_store_is_away_and_a_request_backs_off() {
    let mut world = World::on_request(seconds(10));
    world.fails = |effect| *effect == PointEffect::ListPoints;
    world.run_for(seconds(10));
    assert_eq!(
        world.count(|effect| matches!(effect, PointEffect::Capture { .. })),
        0
    );
    let lists = world.times_of(|effect| *effect == PointEffect::ListPoints);
    // A request takes 10 ms.
    assert_eq!(waits_ms(&lists), [260, 510, 1_010, 2_010]);
    assert_eq!(world.reply, Some(Err(refusal("away"))));
}

#[test]
fn the_schedule_backs_off_up_to_a_quarter_of_the_permitted_age() {
    let mut world = World::on_schedule();
    world.fails = |effect| *effect == PointEffect::ListPoints;
    world.run_for(seconds(50));
    let lists = world.times_of(|effect| *effect == PointEffect::ListPoints);
    assert_eq!(
        waits_ms(&lists),
        [510, 1_010, 2_010, 4_010, 8_010, 15_010, 15_010]
    );
}

#[test]
fn an_attempt_whose_uploads_never_end_times_out() {
    let mut world = World::on_request(seconds(10));
    world.are_uploads_stuck = true;
    world.run_for(seconds(11));
    let late = refusal("timed out waiting for uploads to the object store");
    assert_eq!(world.reply, Some(Err(late.clone())));

    let mut world = World::on_schedule();
    world.are_uploads_stuck = true;
    world.run_for(seconds(61));
    let report = (at_ms(60_250), PointEffect::ReportCheck(Err(late)));
    assert!(world.history.contains(&report));
}

#[test]
fn a_point_counts_although_expired_points_cannot_be_deleted() {
    let mut world = World::on_schedule();
    world.fails = |effect| matches!(effect, PointEffect::DeletePoints { .. });
    world.run_for(seconds(100));
    assert!(world.count(|effect| matches!(effect, PointEffect::PruningFailed(_))) > 0);
    assert_eq!(
        world.count(|effect| matches!(effect, PointEffect::ReportCheck(Err(_)))),
        0
    );
}

/// The effects of a pause other than its checks, with their times.
fn pause_with_markers_at(written: Instant) -> Vec<(Instant, PauseEffect)> {
    let (mut pause, mut history) = (CommitPause::new(Instant::ZERO), Vec::new());
    while let Some(now) = pause.next_deadline() {
        let mut effects = Vec::new();
        pause.step(now, PauseInput::Tick, &mut effects);
        if effects
            .pop_if(|effect| *effect == PauseEffect::CheckMarkers)
            .is_some()
        {
            let are_written = now >= written;
            pause.step(
                now,
                PauseInput::MarkersChecked { are_written },
                &mut effects,
            );
        }
        history.extend(effects.into_iter().map(|effect| (now, effect)));
    }
    history
}

#[test]
fn a_pause_waits_for_markers_for_one_second_and_ends_after_two() {
    let resumed = (at_ms(2_000), PauseEffect::ResumeCommits);
    let replied = (at_ms(10), PauseEffect::Reply(Ok(())));
    assert_eq!(pause_with_markers_at(at_ms(9)), [replied, resumed.clone()]);
    let error = refusal("a committed transaction waits for its markers");
    let refused = (at_ms(1_002), PauseEffect::Reply(Err(error)));
    assert_eq!(pause_with_markers_at(at_ms(5_000)), [refused, resumed]);
}

fn cuts_of_attempt(attempt: u64) -> LogCuts {
    let mut cuts = LogCuts::default();
    let one = BTreeMap::from([(partition(0), cut(LeaderEpoch(0)))]);
    cuts.begin(Instant::ZERO, attempt, one);
    cuts
}

#[test]
fn cuts_are_given_up_five_seconds_after_the_last_request() {
    let (mut cuts, id) = (cuts_of_attempt(1), partition(0));
    assert!(!cuts.pending(at_ms(4_000), id).unwrap().is_begun);
    let polled = cuts.poll_uploads(at_ms(4_000), 1, &|_| Some(LeaderEpoch(0)));
    assert!(polled.unwrap().is_pending);
    assert!(cuts.pending(at_ms(9_000), id).unwrap().is_begun);
    assert_eq!(cuts.pending(at_ms(9_001), id), None);
    let polled = cuts.poll_uploads(at_ms(9_001), 1, &|_| Some(LeaderEpoch(0)));
    assert_eq!(polled.unwrap_err().code, ErrorCode::StorageError);
}

#[test]
fn neither_another_attempt_nor_an_equal_cut_completes_a_cut() {
    let (mut cuts, id, now) = (cuts_of_attempt(2), partition(0), Instant::ZERO);
    let poll =
        |cuts: &mut LogCuts, attempt| cuts.poll_uploads(now, attempt, &|_| Some(LeaderEpoch(0)));
    assert!(poll(&mut cuts, 1).is_err());
    assert!(poll(&mut cuts, 2).unwrap().is_pending);
    let change = TierChange {
        id,
        leader_epoch: LeaderEpoch(0),
        start: Offset(0),
        upload: None,
    };
    cuts.complete(now, &cut(LeaderEpoch(0)), change);
    let own = Arc::clone(&cuts.pending(now, id).unwrap().cut);
    cuts.complete(now, &own, change);
    assert_eq!(poll(&mut cuts, 2).unwrap().partitions, [change]);
}

#[test]
fn a_new_leader_ends_the_cuts() {
    let mut cuts = cuts_of_attempt(1);
    assert!(
        cuts.poll_uploads(Instant::ZERO, 1, &|_| Some(LeaderEpoch(1)))
            .is_err()
    );
    assert_eq!(cuts.pending(Instant::ZERO, partition(0)), None);
}

#[test]
fn a_first_point_whose_upload_seemed_to_fail_keeps_the_objects_of_a_deleted_topic() {
    let mut world = World::on_schedule();
    world.fails = |effect| matches!(effect, PointEffect::WritePoint { .. });
    world.run_for(seconds(1));
    // The upload may still arrive. A topic is deleted, and further attempts begin.
    let deleted_at = world.backup.last_begun.unwrap().offset.next();
    world.run_for(seconds(20));
    assert!(world.backup.last_begun.unwrap().offset > deleted_at);
    assert!(world.backup.needs_dropped(deleted_at));
    world.fails = |_| false;
    world.run_for(seconds(20));
    assert!(!world.backup.needs_dropped(deleted_at));
}

#[test]
fn a_point_waits_for_an_upload_for_a_quarter_of_its_age_limit() {
    let mut cuts = LogCuts::default();
    cuts.begin(
        Instant::ZERO,
        1,
        [(partition(0), cut(LeaderEpoch(0)))].into(),
    );
    let ended = (0..100).find_map(|second| {
        cuts.abandon_slow(at_ms(second * 1_000), seconds(120));
        let polled = cuts
            .poll_uploads(at_ms(second * 1_000), 1, &|_| Some(LeaderEpoch(0)))
            .unwrap();
        (!polled.is_pending).then_some((second, polled.partitions))
    });
    assert_eq!(ended, Some((31, Vec::new())));
}
