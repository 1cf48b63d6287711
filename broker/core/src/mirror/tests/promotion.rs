//! Stories of a promotion and of a failover.

use ottla_model::Instant;
use ottla_model::mirror::{Findings, MirrorState, Transition};

use super::cluster::{ELECTION, id, seconds};
use super::promotion_story::PromotionStory;
use crate::mirror::PromotionKind;
use crate::mirror::PromotionReply as Reply;

/// The finished stories with a change before each step of the undisturbed story.
fn at_every_step(kind: PromotionKind, change: impl Fn(&mut PromotionStory)) -> Vec<PromotionStory> {
    let story = || PromotionStory::new(kind, &[], seconds(30));
    let stories = (0..story().run_with(0, |_| {})).map(|step| {
        let mut story = story();
        story.run_with(step, &change);
        story
    });
    stories.collect()
}

#[test]
fn a_promotion_waits_for_the_copies_and_reports_their_ends() {
    let mut story = PromotionStory::lossless();
    let promoted = story.run().unwrap();
    assert_eq!(
        story.transitions,
        [Transition::BeginPromotion, Transition::Promote]
    );
    assert_eq!(story.audit, ["promoted a, b"]);
    assert_eq!(promoted.names, ["a", "b"]);
    assert_eq!((promoted.groups, promoted.warnings.len()), (1, 0));
    let lags = promoted.progress.partitions.values().map(|copy| copy.lag());
    assert_eq!(Vec::from_iter(lags), [Some(0); 4]);
}

#[test]
fn a_promotion_succeeds_if_partitions_get_new_leaders_at_any_step() {
    let elect = |story: &mut PromotionStory| story.cluster.elect_new_leaders();
    for (kind, state) in [
        (PromotionKind::Lossless, MirrorState::Promoted),
        (PromotionKind::Failover, MirrorState::FailedOver),
    ] {
        for story in at_every_step(kind, elect) {
            assert_eq!(story.cluster.state("a"), state);
            assert!(story.result.unwrap().is_ok());
        }
    }
}

#[test]
fn a_promotion_succeeds_if_the_source_elects_leaders_at_any_step() {
    let elect = |story: &mut PromotionStory| {
        story.source.epoch += 1;
        story.source.elected_at = story.cluster.now + ELECTION;
    };
    for story in at_every_step(PromotionKind::Lossless, elect) {
        assert_eq!(story.cluster.state("a"), MirrorState::Promoted);
    }
}

#[test]
fn a_promotion_can_be_repeated_if_the_controller_changes_at_any_step() {
    for is_applied in [false, true] {
        let replace = |story: &mut PromotionStory| story.lost_reply = Some(is_applied);
        for story in at_every_step(PromotionKind::Lossless, replace) {
            if story.transitions.len() > 1 {
                assert_ne!(story.cluster.state("a"), MirrorState::Promoting);
            }
            assert_eq!(story.result.unwrap().is_ok(), story.audit.len() == 1);
            let kind = PromotionKind::Lossless;
            let mut again =
                PromotionStory::in_cluster(story.cluster, kind, &["b", "a"], seconds(30));
            assert_eq!(again.run().unwrap().names, ["a", "b"]);
            assert_eq!(again.cluster.state("a"), MirrorState::Promoted);
        }
    }
}

#[test]
fn another_broker_finishes_a_promotion_whose_broker_dies_at_any_step() {
    for steps in 0..PromotionStory::lossless().run_with(0, |_| {}) {
        let mut story = PromotionStory::lossless();
        (0..steps).for_each(|_| story.step());
        story.cluster.elect_new_leaders();
        let kind = PromotionKind::Lossless;
        let mut again = PromotionStory::in_cluster(story.cluster, kind, &[], seconds(30));
        again.run().unwrap();
        assert_eq!(again.cluster.state("a"), MirrorState::Promoted);
    }
}

#[test]
fn a_promotion_that_another_cancels_at_any_step_promotes_only_with_the_group_offsets() {
    let cancel = |story: &mut PromotionStory| {
        let both = ["a", "b"].map(|name| (id(name), Transition::CancelPromotion));
        story.cluster.apply(&both).unwrap();
    };
    // The story checks what was copied when `Promote` is sent.
    let stories = at_every_step(PromotionKind::Lossless, cancel);
    let errors = Vec::from_iter(stories.into_iter().filter_map(|mut it| it.run().err()));
    let expected = "nothing was promoted: topic a is no longer being promoted; another promotion \
                    of it may have failed, so repeat this one";
    assert!(errors.iter().any(|error| error == expected), "{errors:?}");
}

#[test]
fn a_record_between_the_first_and_the_last_listing_cancels_the_promotion() {
    let produce = |story: &mut PromotionStory| story.cluster.produce_at_source();
    let mut stories = at_every_step(PromotionKind::Lossless, produce);
    stories.retain(|story| story.cluster.state("a") != MirrorState::Promoted);
    assert!(stories.len() > 10);
    for mut story in stories {
        assert_eq!(story.cluster.state("a"), MirrorState::Mirroring);
        let error = story.run().unwrap_err();
        assert!(
            error.starts_with("nothing was promoted: a-0 still gets records"),
            "{error}"
        );
        assert!(
            story.cluster.now < Instant::ZERO + seconds(3),
            "refused late"
        );
    }
}

#[test]
fn an_open_transaction_cancels_the_promotion_at_once() {
    let mut story = PromotionStory::lossless();
    story.source.has_open_transaction = true;
    assert!(
        story
            .run()
            .unwrap_err()
            .contains("a-0 has an open transaction")
    );
    assert_eq!(story.listings.len(), 1);
    assert_eq!(story.cluster.state("a"), MirrorState::Mirroring);
}

#[test]
fn a_slow_copy_is_refused_in_time_for_the_cancellation() {
    let mut story = PromotionStory::lossless();
    let began_at = story.cluster.now;
    story
        .cluster
        .partitions
        .values_mut()
        .last()
        .unwrap()
        .in_sync_from = began_at + seconds(60);
    assert_eq!(
        story.run().unwrap_err(),
        "nothing was promoted: b-1 has not caught up: it ends at offset 0, and its source at 100; \
         wait, or give a longer timeout"
    );
    assert!((seconds(26)..seconds(28)).contains(&story.cluster.now.since(began_at)));
    assert_eq!(story.cluster.state("a"), MirrorState::Mirroring);
}

#[test]
fn a_topic_that_stops_ends_the_promotion_with_its_reason() {
    let mut story = PromotionStory::lossless();
    story.run_with(5, |story| {
        for name in ["a", "b"] {
            story.cluster.mirrored_mut(name).state = MirrorState::Stopped;
            story.cluster.mirrored_mut(name).reason = "truncated".to_owned();
        }
    });
    assert_eq!(
        story.run().unwrap_err(),
        "nothing was promoted: a-0 has not caught up: truncated"
    );
}

#[test]
fn a_source_that_does_not_answer_times_out() {
    let silences: [fn(Reply) -> Option<Reply>; 3] = [
        |reply| Some(reply).filter(|reply| !matches!(reply, Reply::TopicsSynced(_))),
        |reply| Some(reply).filter(|reply| !matches!(reply, Reply::SourceEndsListed(_))),
        |reply| Some(reply).filter(|reply| !matches!(reply, Reply::SchemasCopied(_))),
    ];
    for silence in silences {
        let mut story = PromotionStory::lossless();
        story.tamper = silence;
        assert_eq!(
            story.run().unwrap_err(),
            "nothing was promoted: timed out waiting for the source"
        );
        assert_eq!(story.cluster.state("a"), MirrorState::Mirroring);
    }
}

#[test]
fn a_group_with_members_here_is_retried_for_five_seconds() {
    let mut story = PromotionStory::lossless();
    story.tamper = |mut reply| {
        if let Reply::OffsetsCopied(copied) = &mut reply {
            copied.active_here.insert("readers".to_owned());
        }
        Some(reply)
    };
    assert!(
        story
            .run()
            .unwrap_err()
            .ends_with("here: readers; stop them until the promotion")
    );
    let elapsed = story.cluster.now.since(story.listings[0].0);
    assert!((seconds(6)..seconds(7)).contains(&elapsed), "{elapsed:?}");
}

#[test]
fn conflicting_schemas_are_refused() {
    let mut story = PromotionStory::lossless();
    story.tamper = |reply| match reply {
        Reply::SchemasCopied(_) => Some(Reply::SchemasCopied(Ok(Findings::problem(
            "id 7".to_owned(),
        )))),
        reply => Some(reply),
    };
    assert_eq!(
        story.run().unwrap_err(),
        "nothing was promoted: id 7; subjects.exclude leaves them out"
    );
}

#[test]
fn warnings_begin_with_problems_and_end_with_notes() {
    let mut story = PromotionStory::lossless();
    story.tamper = |mut reply| {
        match &mut reply {
            Reply::TopicsSynced(findings) => {
                findings.problems.push("problem".to_owned());
                findings.notes.push("note".to_owned());
            }
            Reply::CoordinatorsFound(found) => *found = Ok(Some("old".to_owned())),
            Reply::OffsetsCopied(copied) => copied.active_at_source = copied.groups.clone(),
            Reply::DenyAclsListed(acls) => acls.push("deny".to_owned()),
            _ => {}
        }
        Some(reply)
    };
    let warnings = story.run().unwrap().warnings;
    let last_words = warnings
        .iter()
        .filter_map(|text| text.split(' ').next_back());
    assert_eq!(
        Vec::from_iter(last_words),
        ["problem", "old", "readers", "'deny'", "note"]
    );
}

#[test]
fn a_paused_mirror_and_an_unknown_topic_are_refused_before_any_change() {
    let mut story = PromotionStory::lossless();
    story.cluster.mirror.is_paused = true;
    assert_eq!(
        story.run().unwrap_err(),
        "nothing was promoted: the mirror is paused"
    );
    assert_eq!(story.transitions, []);
    let mut story = PromotionStory::new(PromotionKind::Lossless, &["a", "x"], seconds(30));
    assert_eq!(
        story.run().unwrap_err(),
        "the mirror 'old' has no topic 'x'"
    );
    assert_eq!(story.transitions, []);
}

#[test]
fn a_failover_reports_what_the_leaders_last_knew_of_the_source() {
    let mut story = PromotionStory::new(PromotionKind::Failover, &[], seconds(30));
    story.source.elected_at = Instant(u64::MAX);
    let progress = story.run().unwrap().progress;
    assert_eq!(story.audit, ["failed over a, b"]);
    assert_eq!(story.transitions, [Transition::FailOver]);
    let first = story.cluster.mirror.topics[&id("a")]
        .partitions()
        .next()
        .unwrap();
    assert_eq!(progress.of(first).lag(), Some(100));
}

#[test]
fn a_timeout_within_the_quiet_period_is_not_blamed_on_the_source() {
    let mut story = PromotionStory::lossless();
    story.cluster.mirror.config.promotion_quiet = seconds(60);
    assert_eq!(
        story.run().unwrap_err(),
        "nothing was promoted: the timeout is shorter than promotion.quiet.ms"
    );
    // A cancellation would end another promotion of these topics, too.
    assert_eq!(story.transitions, []);
}
