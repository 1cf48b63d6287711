//! The state of the active controller and its entry points: decisions, heartbeats and periodic
//! work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{BrokerRegistration, Cause, MetadataImage, MetadataRecord};
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::latency::Measurement;
use ottla_model::{BrokerEpoch, ErrorCode, Instant, MetadataOffset, NodeId, TopicIdPartition};

use crate::alter_partition::alter_partitions;
use crate::beat::{BeatOutcome, BeatState, judge};
use crate::best_log::{self, Surveys};
use crate::config::ControllerConfig;
use crate::contacts::Contact;
use crate::damage::report_damage;
use crate::degraded::{DegradedNodes, LatencyReports};
use crate::draft::Draft;
use crate::election::{elect_leaderless, elect_preferred};
use crate::request::{AlterPartitions, RegisterBroker, Reply, Request};
use crate::session::{GiveWay, Sessions, cut_off_after};
use crate::{access, admin, drill, fencing, producer_ids, quorum, registration};

mod answer;
#[cfg(test)]
mod tests;

use answer::{Answer, Note};

/// Decides for the cluster while this node is the active controller.
#[derive(Debug, Default)]
pub struct ControllerCore {
    config: ControllerConfig,
    active: Option<Active>,
    latencies: LatencyReports,
    /// The earliest time of the next handover because this controller is degraded. The limit
    /// outlasts an activation, because a failed handover can bring the active role back.
    may_step_aside: Instant,
    /// The scratch image while not active.
    empty: MetadataImage,
}

/// What exists only while active.
#[derive(Debug)]
struct Active {
    committed: Arc<MetadataImage>,
    /// Everything committed and proposed.
    scratch: Arc<MetadataImage>,
    sessions: Sessions,
    degraded: DegradedNodes,
    surveys: Surveys,
    /// The time of the next check for leaderless partitions and preferred leaders.
    next_pass: Instant,
    /// The latest time of any input.
    latest: Instant,
    /// The earliest time of the next hand-over. Brokers need time to find a new active controller,
    /// and the role must not change too often.
    may_give_way: Instant,
    /// The time of the last step of the running drill, or of the activation.
    drill_renewed: Instant,
    config: ControllerConfig,
}

impl ControllerCore {
    pub fn new(config: ControllerConfig) -> ControllerCore {
        ControllerCore {
            config,
            active: None,
            latencies: LatencyReports::default(),
            may_step_aside: Instant::ZERO,
            empty: MetadataImage::default(),
        }
    }

    /// Leadership was gained: `image` is everything committed. Every registered broker gets a
    /// fresh session (KAFKA-18138). Also called to start over after a proposal failed.
    pub fn activate(&mut self, now: Instant, image: Arc<MetadataImage>) {
        self.active = Some(Active {
            sessions: Sessions::seeded(self.config.session_timeout, now, &image),
            scratch: Arc::clone(&image),
            surveys: Surveys::new(Arc::clone(&image)),
            committed: image,
            degraded: DegradedNodes::default(),
            next_pass: now + self.config.preferred_leader_interval,
            latest: now,
            may_give_way: now + 2 * self.config.session_timeout,
            drill_renewed: now,
            config: self.config.clone(),
        });
    }

    /// Leadership was lost: everything proposed and not committed is forgotten.
    pub fn deactivate(&mut self) {
        self.active = None;
    }

    pub fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Decides a request on the scratch image. Its records are appended to `out` and already part
    /// of the scratch image; a refusal leaves both as they were. `random` makes ids and spreads
    /// replicas, and must be fresh each time.
    ///
    /// The records of fencing, unfencing, registering, unregistering and shutting down may be cut
    /// into several entries at any point; those of every other request fit one entry and belong
    /// together.
    pub fn decide(
        &mut self,
        now: Instant,
        random: u128,
        request: Request,
        out: &mut Vec<MetadataRecord>,
    ) -> Result<Reply, ApiError> {
        let Some(active) = &mut self.active else {
            let message = "this controller is not the active one";
            return Err(ApiError::new(ErrorCode::NotController, message));
        };
        active.latest = active.latest.max(now);
        let mut draft = Draft::new(Arc::clone(&active.scratch));
        let reply = active.answer(now, random, request, &mut draft)?;
        active.adopt(draft, out);
        active.after(now, reply.note);
        Ok(reply.reply)
    }

    /// The scratch image's end: the base offset of the next batch.
    pub fn next_offset(&self) -> MetadataOffset {
        self.scratch().offset
    }

    /// Everything committed and proposed; the empty image while not active.
    pub fn scratch(&self) -> &MetadataImage {
        let active = self.active.as_ref();
        active.map_or(&self.empty, |active| &active.scratch)
    }

    /// Committed and replayed up to this image. If it is ahead of the scratch image, others
    /// decided, and the scratch image starts from it again.
    pub fn on_committed(&mut self, image: Arc<MetadataImage>) {
        if let Some(active) = &mut self.active {
            if image.offset > active.scratch.offset {
                active.sessions.seed(active.latest, &image);
                active.scratch = Arc::clone(&image);
            }
            active.committed = image;
        }
    }

    /// A broker beat. Refreshes its session at once; what should be decided is handed back.
    pub fn on_beat(
        &mut self,
        now: Instant,
        broker: NodeId,
        epoch: BrokerEpoch,
        beat: BeatState,
    ) -> BeatOutcome {
        let unknown = BeatOutcome {
            registered: false,
            fenced: true,
            may_shut_down: false,
            ahead: false,
            needs_decision: None,
        };
        let Some(active) = &mut self.active else {
            return unknown;
        };
        let registration = active.scratch.broker(broker);
        let Some(registration) = registration.filter(|known| known.epoch == epoch) else {
            return unknown;
        };
        active.latest = active.latest.max(now);
        // A broker cannot have applied records that were never proposed. Such a heartbeat proves
        // only that its sender is alive. The bound is the proposed offset, not the committed one,
        // because the broker may learn of a commit from another controller before this core does.
        let ahead = beat.applied > active.scratch.offset;
        let beat = match ahead {
            true => BeatState {
                applied: MetadataOffset::ZERO,
                ..beat
            },
            false => beat,
        };
        active.sessions.beat(now, broker, epoch, beat.applied);
        let gone = active.sessions.expired(now, &active.scratch);
        let outcome = judge(
            &active.committed,
            &active.scratch,
            &active.sessions,
            &gone,
            registration,
            beat,
        );
        BeatOutcome { ahead, ..outcome }
    }

    /// A control stream of this registration opened.
    pub fn on_connected(&mut self, now: Instant, broker: NodeId, epoch: BrokerEpoch) {
        if let Some(active) = &mut self.active {
            active.sessions.connected(now, broker, epoch);
            active.surveys.note_connected(broker, epoch);
        }
    }

    /// A control stream of this registration closed. A closed stream does not fence: the shell
    /// probes the broker and asks for [`Request::Fence`], or the session timeout decides. But it
    /// lets a new process of the broker register at once.
    pub fn on_disconnected(&mut self, _now: Instant, broker: NodeId, epoch: BrokerEpoch) {
        if let Some(active) = &mut self.active {
            active.sessions.disconnected(broker, epoch);
        }
    }

    /// Unfenced brokers that have not connected to this controller. They may have died while no
    /// controller was active; the shell probes them.
    pub fn unseen_brokers(&self) -> Vec<BrokerRegistration> {
        let Some(active) = &self.active else {
            return Vec::new();
        };
        let current = |(broker, epoch): (NodeId, BrokerEpoch)| {
            let known = active.scratch.broker(broker)?;
            (known.epoch == epoch && !known.fenced).then(|| known.clone())
        };
        active.sessions.unseen().filter_map(current).collect()
    }

    /// Whether a broker's session under this epoch lasts: it is unfenced and its time is not up.
    pub fn is_in_session(&self, now: Instant, broker: NodeId, epoch: BrokerEpoch) -> bool {
        let Some(active) = &self.active else {
            return false;
        };
        let known = active.scratch.broker(broker);
        known.is_some_and(|known| known.epoch == epoch && !known.fenced)
            && !active
                .sessions
                .expired(now, &active.scratch)
                .contains(&broker)
    }

    /// Periodic work that is due: fences one broker whose session ended (the next deadline comes
    /// at once if there are more), ends a drill whose lease expired, has degraded replicas step
    /// aside, elects leaders where there are none, and gives leadership back to preferred replicas.
    pub fn on_tick(&mut self, now: Instant, out: &mut Vec<MetadataRecord>) {
        let Some(active) = &mut self.active else {
            return;
        };
        active.latest = active.latest.max(now);
        active.fence_expired(now, out);
        active.expire_drill(now, out);
        active.decide_degraded(now, out);
        if active.next_pass <= now {
            let more = active.pass(now, self.config.leader_changes_per_pass, out);
            active.next_pass = now
                + match more {
                    true => self.config.preferred_leader_pause,
                    false => self.config.preferred_leader_interval,
                };
        }
    }

    /// Whether the other controllers should be asked for their contacts, because a broker is silent
    /// here. The responses go to [`ControllerCore::on_contacts`].
    pub fn should_ask_others(&mut self, now: Instant) -> bool {
        let active = self.active.as_mut();
        active.is_some_and(|active| active.sessions.should_ask_others(now, &active.scratch))
    }

    /// Stores the contacts of another controller, which was asked at `asked_at`.
    pub fn on_contacts(&mut self, asked_at: Instant, controller: NodeId, contacts: &[Contact]) {
        if let Some(active) = &mut self.active {
            let image = &active.scratch;
            let sessions = &mut active.sessions;
            sessions.note_elsewhere(asked_at, controller, contacts, image);
        }
    }

    /// Whether another controller should take over now, and why. Limited in rate.
    pub fn should_give_way(&mut self, now: Instant) -> Option<GiveWay> {
        let active = self.active.as_mut()?;
        if now < active.may_give_way {
            return None;
        }
        let why = active.sessions.give_way(now, &active.scratch)?;
        if why
            .to
            .is_some_and(|it| active.scratch.is_degraded_controller(it))
        {
            return None;
        }
        active.may_give_way = now + cut_off_after(self.config.session_timeout);
        Some(why)
    }

    /// A registered node reports its latencies, also to a controller that is not active. Returns
    /// whether a tick or a handover of the active role may be due.
    pub fn on_latency(&mut self, now: Instant, node: NodeId, report: Vec<Measurement>) -> bool {
        self.latencies.insert(now, node, report);
        self.active.as_mut().is_some_and(|active| {
            let image = &active.scratch;
            active.degraded.review(now, image, &self.latencies, node);
            active.degraded.is_due(image) || !image.degraded.is_empty()
        })
    }

    /// The degraded nodes of this image, and the slow nodes that cannot step aside, with reasons.
    pub fn degraded_nodes(&self, now: Instant, image: &MetadataImage) -> BTreeMap<NodeId, String> {
        self.latencies.reasons(now, image)
    }

    /// The controller that should take over because this one is degraded. Limited in rate.
    pub fn successor_if_degraded(
        &mut self,
        now: Instant,
        me: NodeId,
        members: &[quorum::Member],
    ) -> Option<NodeId> {
        let is_allowed = self.may_step_aside <= now;
        let active = self.active.as_ref().filter(|_| is_allowed)?;
        let (image, reports) = (&active.scratch, &self.latencies);
        let successor = (active.degraded).successor(now, image, reports, me, members)?;
        self.may_step_aside = now + cut_off_after(self.config.session_timeout);
        Some(successor)
    }

    /// When `on_tick` has work again; `None` while not active.
    pub fn next_deadline(&self) -> Option<Instant> {
        let active = self.active.as_ref()?;
        let expiry = active.sessions.next_expiry(active.latest, &active.scratch);
        let lease = drill::expiry(&active.scratch, active.drill_renewed);
        let degraded = (active.degraded.is_due(&active.scratch)).then_some(active.latest);
        [expiry, lease, degraded, Some(active.next_pass)]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Active {
    fn unfence(
        &self,
        draft: &mut Draft,
        gone: &BTreeSet<NodeId>,
        broker: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<(), ApiError> {
        // A heartbeat that was in flight when the stream closed.
        match self.sessions.is_closed(broker, epoch) {
            true => Ok(()),
            false => fencing::unfence(draft, gone, broker, epoch),
        }
    }

    fn answer(
        &self,
        now: Instant,
        random: u128,
        request: Request,
        draft: &mut Draft,
    ) -> Result<Answer, ApiError> {
        let gone = &self.sessions.expired(now, &self.scratch);
        let done = |()| Answer::from(Reply::Done);
        let plain = |reply: Result<Reply, ApiError>| reply.map(Answer::from);
        match request {
            Request::Found { cluster_id } => {
                plain(registration::found(draft, cluster_id, random, &self.config))
            }
            Request::Activate {
                controller,
                activation_id,
                predecessor,
            } => plain(registration::activate(
                draft,
                controller,
                activation_id,
                predecessor,
            )),
            Request::RegisterController(request) => {
                plain(registration::register_controller(draft, request))
            }
            Request::RegisterBroker(request) => self.register(now, gone, request, draft),
            Request::Fence {
                broker,
                broker_epoch,
                cause,
            } => fencing::fence(draft, gone, broker, broker_epoch, cause).map(done),
            Request::Unfence {
                broker,
                broker_epoch,
            } => self.unfence(draft, gone, broker, broker_epoch).map(done),
            Request::BeginControlledShutdown {
                broker,
                broker_epoch,
            } => {
                fencing::begin_controlled_shutdown(draft, gone, broker, broker_epoch)?;
                Ok(Answer::noting(Note::ShuttingDown(broker)))
            }
            Request::Admin(request) => {
                let note = match &request {
                    AdminRequest::Drill(request) => Note::DrillStep(request.drill),
                    _ => Note::Nothing,
                };
                let (sessions, surveys) = (&self.sessions, &self.surveys);
                let reply = admin::decide(draft, sessions, surveys, now, gone, random, request)?;
                let reply = Reply::Admin(reply);
                Ok(Answer { reply, note })
            }
            Request::Authored { principal, change } => {
                let answer = self.answer(now, random, *change, draft)?;
                access::note_author(draft, principal)?;
                Ok(answer)
            }
            Request::AlterPartitions(request) => self.alter_partitions(gone, &request, draft),
            Request::ReportDamage(request) => {
                let note = Note::Damaged(request.broker);
                report_damage(draft, gone, &request).map(|reply| Answer { reply, note })
            }
            Request::CompareLogs(surveys) => {
                let elected = best_log::elect(draft, gone, now, &self.surveys, &surveys);
                elected.map(|()| Answer::noting(Note::Surveyed(surveys)))
            }
            Request::ChangeQuorum(change) => plain(quorum::change(draft, change)),
            Request::AllocateProducerIds {
                broker,
                broker_epoch,
            } => producer_ids::allocate(draft, broker, broker_epoch).map(Answer::from),
        }
    }

    fn alter_partitions(
        &self,
        gone: &BTreeSet<NodeId>,
        request: &AlterPartitions,
        draft: &mut Draft,
    ) -> Result<Answer, ApiError> {
        let reply = alter_partitions(draft, gone, request)?;
        // A broker may stop only when the others know the leaders that its handovers elected.
        let broker = self.scratch.broker(request.broker);
        let note = match broker.is_some_and(|it| it.in_controlled_shutdown) {
            true => Note::ShuttingDown(request.broker),
            false => Note::Nothing,
        };
        Ok(Answer { reply, note })
    }

    fn register(
        &self,
        now: Instant,
        gone: &BTreeSet<NodeId>,
        request: RegisterBroker,
        draft: &mut Draft,
    ) -> Result<Answer, ApiError> {
        let broker = request.broker;
        let sessions = &self.sessions;
        let admitted = registration::register_broker(draft, sessions, now, gone, request)?;
        let reply = Reply::BrokerRegistered {
            broker_epoch: admitted.epoch,
            outdated: admitted.outdated,
            same_address_as: admitted.same_address_as,
            outvoted: admitted.outvoted,
        };
        let note = Note::Registered {
            broker,
            epoch: admitted.epoch,
            is_outdated: admitted.outdated.is_some(),
        };
        Ok(Answer { reply, note })
    }

    /// Makes a decision part of the scratch image.
    fn adopt(&mut self, draft: Draft, out: &mut Vec<MetadataRecord>) {
        if draft.record_count() > 0 {
            let (records, image) = draft.finish();
            self.scratch = Arc::new(image);
            out.extend(records);
        }
    }

    fn after(&mut self, now: Instant, note: Note) {
        match note {
            Note::Nothing => {}
            Note::Surveyed(surveys) => self.surveys.note(now, &self.scratch, surveys),
            Note::Registered {
                broker,
                epoch,
                is_outdated,
            } => {
                self.sessions.begin(now, broker, epoch);
                if is_outdated {
                    self.surveys.note_loss(&self.scratch, broker);
                }
            }
            Note::Damaged(broker) => self.surveys.note_loss(&self.scratch, broker),
            Note::ShuttingDown(broker) => {
                let end = self.scratch.offset;
                self.sessions.set_shutdown_offset(broker, end);
            }
            Note::DrillStep(drill) => {
                if self.scratch.drill.iter().any(|it| it.drill == drill) {
                    self.drill_renewed = now;
                }
            }
        }
    }

    fn decide_degraded(&mut self, now: Instant, out: &mut Vec<MetadataRecord>) {
        if self.degraded.is_due(&self.scratch) {
            let gone = self.sessions.expired(now, &self.scratch);
            let mut draft = Draft::new(Arc::clone(&self.scratch));
            let decided = self.degraded.decide(&mut draft, &gone);
            self.adopt_if(draft, decided, out);
        }
    }

    fn expire_drill(&mut self, now: Instant, out: &mut Vec<MetadataRecord>) {
        if drill::expiry(&self.scratch, self.drill_renewed).is_some_and(|at| at <= now) {
            let mut draft = Draft::new(Arc::clone(&self.scratch));
            let expired = drill::expire(&mut draft);
            self.adopt_if(draft, expired, out);
        }
    }

    /// Fences one broker, electing none of the others that are about to be fenced.
    fn fence_expired(&mut self, now: Instant, out: &mut Vec<MetadataRecord>) {
        let gone = self.sessions.expired(now, &self.scratch);
        let Some(registration) = gone.first().and_then(|id| self.scratch.broker(*id)) else {
            return;
        };
        let (broker, epoch) = (registration.broker, registration.epoch);
        let mut draft = Draft::new(Arc::clone(&self.scratch));
        let fenced = fencing::fence(&mut draft, &gone, broker, epoch, Cause::SessionTimeout);
        self.adopt_if(draft, fenced, out);
    }

    /// Elects leaders for partitions without one, and moves leadership back to preferred replicas,
    /// up to `count` of each. Returns whether that number was reached.
    fn pass(&mut self, now: Instant, count: usize, out: &mut Vec<MetadataRecord>) -> bool {
        let gone = self.sessions.expired(now, &self.scratch);
        let leaderless: Vec<_> = self.scratch.leaderless_partitions().collect();
        let delay = self.scratch.cluster_config().leader_rebalance_delay;
        let is_due = |id: &TopicIdPartition| {
            let partition = self.scratch.partition(*id);
            let preferred = partition.and_then(|it| it.replicas.first().copied());
            preferred.is_some_and(|broker| self.sessions.is_settled(now, broker, delay))
        };
        let imbalanced: Vec<_> = self
            .scratch
            .imbalanced_partitions()
            .filter(is_due)
            .collect();
        let mut draft = Draft::new(Arc::clone(&self.scratch));
        let moved = pass_over(&mut draft, &gone, [&leaderless, &imbalanced], count);
        let full = moved.as_ref().is_ok_and(|moved| *moved >= count);
        self.adopt_if(draft, moved.map(drop), out);
        full
    }

    fn adopt_if(
        &mut self,
        draft: Draft,
        decided: Result<(), ApiError>,
        out: &mut Vec<MetadataRecord>,
    ) {
        match decided {
            Ok(()) => self.adopt(draft, out),
            // There is no caller to report the error to. The next tick tries again.
            Err(error) => debug_assert!(false, "periodic work was refused: {error}"),
        }
    }
}

fn pass_over(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    [leaderless, imbalanced]: [&[TopicIdPartition]; 2],
    count: usize,
) -> Result<usize, ApiError> {
    let elected = elect_leaderless(draft, gone, leaderless, count, Cause::LeaderElection)?;
    let moved = elect_preferred(draft, gone, imbalanced, count, Cause::PreferredLeader)?;
    Ok(elected.max(moved))
}
