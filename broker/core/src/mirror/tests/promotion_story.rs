//! Drives a promotion of the topics a and b against the model, and checks that it loses nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, OffsetSync, Transition};
use ottla_model::{ErrorCode, Instant, Offset, TopicId};

use super::cluster::{LATENCY, ModelCluster, seconds};
use crate::mirror::PromotionCall as Call;
use crate::mirror::PromotionReply as Reply;
use crate::mirror::{
    CopiedGroups, PromotedTopics, Promotion, PromotionEffect, PromotionInput, PromotionKind,
    PromotionRequest, SourceEnd, SourceEnds, refusal, takes_offset,
};

/// The leaders of the source.
#[derive(Default)]
pub struct ModelSource {
    pub epoch: u32,
    pub elected_at: Instant,
    /// The epoch in which the promotion found the coordinators.
    found_epoch: u32,
    pub has_open_transaction: bool,
}

pub struct PromotionStory {
    pub cluster: ModelCluster,
    pub source: ModelSource,
    promotion: Promotion,
    pending: Option<Call>,
    /// The controller is replaced during the next transition. True if it has applied it.
    pub lost_reply: Option<bool>,
    /// Replaces replies. `None` leaves a call unanswered.
    pub tamper: fn(Reply) -> Option<Reply>,
    /// What was copied completely: while the copies were complete and no coordinator was missing.
    copied: BTreeSet<&'static str>,
    /// When the source's ends were listed, and the end of its partitions.
    pub listings: Vec<(Instant, Offset)>,
    pub transitions: Vec<Transition>,
    pub audit: Vec<String>,
    pub result: Option<Result<PromotedTopics, ApiError>>,
}

impl PromotionStory {
    pub fn new(kind: PromotionKind, topics: &[&str], timeout: Duration) -> PromotionStory {
        PromotionStory::in_cluster(ModelCluster::new(&["a", "b"]), kind, topics, timeout)
    }

    pub fn in_cluster(
        cluster: ModelCluster,
        kind: PromotionKind,
        topics: &[&str],
        timeout: Duration,
    ) -> PromotionStory {
        PromotionStory {
            promotion: Promotion::new(PromotionRequest {
                kind,
                mirror: "old".to_owned(),
                topics: topics.iter().map(|name| (*name).to_owned()).collect(),
                deadline: cluster.now + timeout,
            }),
            cluster,
            source: ModelSource::default(),
            pending: None,
            lost_reply: None,
            tamper: Some,
            copied: BTreeSet::new(),
            listings: Vec::new(),
            transitions: Vec::new(),
            audit: Vec::new(),
            result: None,
        }
    }

    pub fn lossless() -> PromotionStory {
        PromotionStory::new(PromotionKind::Lossless, &[], seconds(30))
    }

    /// Answers the call that is under way, or else ticks at the deadline.
    pub fn step(&mut self) {
        let reply = self.pending.take().map(|call| self.answer(call));
        let input = match reply.and_then(self.tamper) {
            Some(reply) => PromotionInput::Reply(reply),
            None => {
                let deadline = self.promotion.next_deadline();
                self.cluster
                    .advance_to(deadline.expect("it waits for nothing"));
                PromotionInput::Tick
            }
        };
        let mut effects = Vec::new();
        for input in [PromotionInput::Metadata(self.cluster.view()), input] {
            self.promotion.step(self.cluster.now, input, &mut effects);
        }
        for effect in effects {
            assert!(
                self.result.is_none() && self.pending.is_none(),
                "{effect:?}"
            );
            match effect {
                PromotionEffect::Call(call) => self.pending = Some(call),
                PromotionEffect::Audit(change) => self.audit.push(change),
                PromotionEffect::Finish(result) => self.result = Some(result),
            }
        }
        assert_eq!(
            self.cluster.state("a"),
            self.cluster.state("b"),
            "all or none"
        );
    }

    fn answer(&mut self, call: Call) -> Reply {
        let asked_at = self.cluster.now;
        self.cluster.advance_to(asked_at + LATENCY);
        let is_up = self.cluster.now >= self.source.elected_at;
        let reached = is_up
            .then_some(())
            .ok_or_else(|| refusal("no leader".to_owned()));
        match call {
            Call::SyncTopics { .. } => Reply::TopicsSynced(Findings::default()),
            Call::RecordTransition {
                topics, transition, ..
            } => Reply::TransitionRecorded(self.record(&topics, transition)),
            Call::ListSourceEnds(_) => Reply::SourceEndsListed(reached.map(|()| self.list_ends())),
            Call::GatherProgress => Reply::ProgressGathered(self.cluster.progress(asked_at)),
            Call::FindCoordinators => {
                self.source.found_epoch = self.source.epoch;
                Reply::CoordinatorsFound(reached.map(|()| None))
            }
            // Without a coordinator, groups and transactional ids are missing silently.
            Call::CopyOffsets { progress, .. } => {
                let mut copies = self.cluster.partitions.iter();
                let is_whole =
                    copies.all(|(id, copy)| progress.of(*id).end == Some(copy.source_end));
                let taken = takes_offset(OffsetSync::Final, Some(self.cluster.state("a")), false);
                let is_copied = is_up && is_whole && taken == Ok(true);
                self.copied.extend(is_copied.then_some("offsets"));
                Reply::OffsetsCopied(CopiedGroups {
                    groups: BTreeSet::from(["readers".to_owned()]),
                    errors: Vec::from_iter(taken.err().map(|code| code.to_string())),
                    ..CopiedGroups::default()
                })
            }
            Call::CopyTransactionalIds => {
                self.copied.extend(is_up.then_some("transactional ids"));
                Reply::TransactionalIdsCopied(Ok(()))
            }
            Call::ConfirmCoordinators => {
                Reply::CoordinatorsConfirmed(match self.source.found_epoch == self.source.epoch {
                    true => reached,
                    false => Err(refusal("fenced leader epoch".to_owned())),
                })
            }
            Call::CopySchemas => {
                self.copied.extend(is_up.then_some("schemas"));
                Reply::SchemasCopied(reached.map(|()| Findings::default()))
            }
            Call::ListDenyAcls(_) => Reply::DenyAclsListed(Vec::new()),
        }
    }

    fn list_ends(&mut self) -> SourceEnds {
        let ends = self.cluster.partitions.iter().map(|(id, copy)| {
            let end = SourceEnd {
                high_watermark: copy.source_end,
                last_stable: copy.source_end + -i64::from(self.source.has_open_transaction),
            };
            (*id, end)
        });
        let ends: Vec<_> = ends.collect();
        self.listings
            .push((self.cluster.now, ends[0].1.high_watermark));
        ends
    }

    fn record(&mut self, topics: &[TopicId], transition: Transition) -> Result<(), ApiError> {
        if transition == Transition::Promote {
            self.check_nothing_is_lost();
        }
        self.transitions.push(transition.clone());
        let transitions: Vec<_> = topics.iter().map(|id| (*id, transition.clone())).collect();
        let lost_reply = self.lost_reply.take();
        if lost_reply != Some(false) {
            self.cluster.apply(&transitions)?;
        }
        match lost_reply {
            Some(_) => Err(ApiError::new(ErrorCode::RequestTimedOut, "no controller")),
            None => Ok(()),
        }
    }

    fn check_nothing_is_lost(&self) {
        let (first_at, end) = self.listings[0];
        let (last_at, last_end) = *self.listings.last().unwrap();
        assert_eq!(end, last_end, "the source got records");
        assert!(last_at.since(first_at) >= self.cluster.mirror.config.promotion_quiet);
        for copy in self.cluster.partitions.values() {
            assert!(copy.end >= end, "the copy lacks records");
        }
        assert_eq!(
            Vec::from_iter(&self.copied),
            [&"offsets", &"schemas", &"transactional ids"]
        );
    }

    /// Returns the number of steps.
    pub fn run_with(
        &mut self,
        change_before: usize,
        change: impl Fn(&mut PromotionStory),
    ) -> usize {
        for step in 0..10_000 {
            if self.result.is_some() {
                assert_eq!(self.promotion.next_deadline(), None);
                return step;
            }
            if step == change_before {
                change(self);
            }
            self.step();
        }
        panic!("no end after a change before step {change_before}");
    }

    pub fn run(&mut self) -> Result<PromotedTopics, String> {
        self.run_with(0, |_| {});
        self.result.clone().unwrap().map_err(|error| error.message)
    }
}
