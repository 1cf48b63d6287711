//! The sessions of brokers with the active controller. They are not persisted: a new active
//! controller starts a full session for every registered broker (KAFKA-18138).
//!
//! A session ends when *no* controller has heard the broker for the session timeout. If another
//! controller hears more brokers than this one, the links of this controller are at fault, and the
//! controller that hears the most brokers takes over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::{BrokerRegistration, MetadataImage};
use ottla_model::{BrokerEpoch, Instant, MetadataOffset, NodeId};

use crate::contacts::{Contact, Contacts};

/// How long this controller hears no broker until any other controller may take over. Also the
/// minimum time between two attempts to hand over.
pub(crate) fn cut_off_after(session_timeout: Duration) -> Duration {
    3 * session_timeout
}

/// The control stream of a broker, as far as this controller saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    /// The broker has not connected to this controller under this epoch.
    Unseen,
    /// This many streams are open; a new one may open before the old one is known to be closed.
    Open(u32),
    Closed,
}

#[derive(Debug)]
pub(crate) struct Session {
    epoch: BrokerEpoch,
    last_contact: Instant,
    link: Link,
    applied: MetadataOffset,
    /// Where every broker must have arrived before this one may stop.
    shutdown_offset: Option<MetadataOffset>,
    /// When the broker registered, or this controller became active if that was later.
    began: Instant,
}

/// Why a new incarnation must wait for an old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// Its stream is open and it was heard of; it counts as alive until then.
    Alive {
        until: Instant,
    },
    /// This controller never saw it, but its session has not ended; until then.
    Unseen {
        until: Instant,
    },
    Gone,
}

/// Why another controller should be the active one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GiveWay {
    /// The controller that hears the most brokers; `None` if no other controller responded, so that
    /// any may take over.
    pub to: Option<NodeId>,
    /// How many registered brokers that controller hears.
    pub heard_there: usize,
    /// How many registered brokers this controller hears.
    pub heard_here: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    timeout: Duration,
    by_broker: BTreeMap<NodeId, Session>,
    /// The brokers that the other controllers hear.
    elsewhere: Contacts,
    /// The first and the last request to the other controllers, in a series without a longer pause.
    asking: Option<(Instant, Instant)>,
}

impl Sessions {
    /// A fresh session for every registered broker.
    pub(crate) fn seeded(timeout: Duration, now: Instant, image: &MetadataImage) -> Sessions {
        let mut sessions = Sessions {
            timeout,
            by_broker: BTreeMap::new(),
            elsewhere: Contacts::default(),
            asking: None,
        };
        sessions.seed(now, image);
        sessions
    }

    /// A fresh session for every registration that has none.
    pub(crate) fn seed(&mut self, now: Instant, image: &MetadataImage) {
        for broker in image.brokers.values() {
            self.begin(now, broker.broker, broker.epoch);
            if broker.in_controlled_shutdown {
                self.set_shutdown_offset(broker.broker, image.offset);
            }
        }
    }

    /// Begins the session of a registration, unless it has one.
    pub(crate) fn begin(&mut self, now: Instant, broker: NodeId, epoch: BrokerEpoch) {
        let current = self.by_broker.get(&broker);
        if current.is_some_and(|session| session.epoch == epoch) {
            return;
        }
        let session = Session {
            epoch,
            last_contact: now,
            link: Link::Unseen,
            applied: MetadataOffset::ZERO,
            shutdown_offset: None,
            began: now,
        };
        self.by_broker.insert(broker, session);
    }

    /// Whether a broker has run for long enough to get its leaderships back.
    pub(crate) fn is_settled(&self, now: Instant, broker: NodeId, delay: Duration) -> bool {
        let session = self.by_broker.get(&broker);
        session.is_some_and(|session| now.since(session.began) >= delay)
    }

    pub(crate) fn beat(
        &mut self,
        now: Instant,
        broker: NodeId,
        epoch: BrokerEpoch,
        applied: MetadataOffset,
    ) {
        if let Some(session) = self.current(broker, epoch) {
            session.last_contact = session.last_contact.max(now);
            session.applied = session.applied.max(applied);
        }
    }

    pub(crate) fn connected(&mut self, now: Instant, broker: NodeId, epoch: BrokerEpoch) {
        if let Some(session) = self.current(broker, epoch) {
            session.last_contact = session.last_contact.max(now);
            session.link = match session.link {
                Link::Open(streams) => Link::Open(streams + 1),
                Link::Unseen | Link::Closed => Link::Open(1),
            };
        }
    }

    /// The registrations that never connected to this controller.
    pub(crate) fn unseen(&self) -> impl Iterator<Item = (NodeId, BrokerEpoch)> + '_ {
        let unseen = |(_, session): &(&NodeId, &Session)| session.link == Link::Unseen;
        self.by_broker
            .iter()
            .filter(unseen)
            .map(|(broker, session)| (*broker, session.epoch))
    }

    pub(crate) fn disconnected(&mut self, broker: NodeId, epoch: BrokerEpoch) {
        if let Some(session) = self.current(broker, epoch) {
            session.link = match session.link {
                Link::Open(streams) if streams > 1 => Link::Open(streams - 1),
                _ => Link::Closed,
            };
        }
    }

    /// Whether the process behind a registration must be taken for alive.
    pub(crate) fn liveness(&self, now: Instant, broker: NodeId, epoch: BrokerEpoch) -> Liveness {
        let session = self.by_broker.get(&broker).filter(|s| s.epoch == epoch);
        let Some(session) = session else {
            return Liveness::Gone;
        };
        let until = self.deadline(session);
        match session.link {
            _ if until <= now => Liveness::Gone,
            Link::Open(_) => Liveness::Alive { until },
            Link::Unseen => Liveness::Unseen { until },
            Link::Closed => Liveness::Gone,
        }
    }

    /// When a broker was last heard of here; a new active controller begins with now.
    pub(crate) fn last_contact(&self, broker: NodeId) -> Option<Instant> {
        self.by_broker
            .get(&broker)
            .map(|session| session.last_contact)
    }

    /// Whether this registration's last control stream was closed.
    pub(crate) fn is_closed(&self, broker: NodeId, epoch: BrokerEpoch) -> bool {
        let session = self.by_broker.get(&broker).filter(|s| s.epoch == epoch);
        session.is_some_and(|session| session.link == Link::Closed)
    }

    /// The unfenced brokers that no controller has heard for the session timeout, while this one
    /// hears others.
    ///
    /// When no broker is heard, the fault lies with this controller's network. The brokers keep
    /// serving under the current metadata; fencing them would remove every leader.
    pub(crate) fn expired(&self, now: Instant, image: &MetadataImage) -> BTreeSet<NodeId> {
        if self.hears_nobody(now) {
            return BTreeSet::new();
        }
        let expired = |id: &NodeId| self.unfenced_deadline(*id, image) <= Some(now);
        let unfenced = image.brokers.values().filter(|broker| !broker.fenced);
        unfenced.map(|b| b.broker).filter(expired).collect()
    }

    /// When the next unfenced broker times out without a further heartbeat. If one has timed out at
    /// `latest`, but no broker is heard, the time of the next check.
    pub(crate) fn next_expiry(&self, latest: Instant, image: &MetadataImage) -> Option<Instant> {
        let unfenced = image.brokers.values().filter(|broker| !broker.fenced);
        let first = unfenced
            .filter_map(|broker| self.unfenced_deadline(broker.broker, image))
            .min()?;
        match first <= latest && self.hears_nobody(latest) {
            true => Some(latest + self.timeout / 4),
            false => Some(first),
        }
    }

    /// Whether no broker was heard of for half the session timeout. Brokers whose links are cut
    /// all at once were last heard within a beat of each other, which is far less.
    fn hears_nobody(&self, now: Instant) -> bool {
        self.silent_for(now, self.timeout / 2)
    }

    /// Whether to ask the other controllers for their contacts, because a registered broker is
    /// silent.
    pub(crate) fn should_ask_others(&mut self, now: Instant, image: &MetadataImage) -> bool {
        if self.heard_within(now, self.timeout / 3, image) == image.brokers.len() {
            self.asking = None;
            return false;
        }
        let streak = self
            .asking
            .filter(|(_, last)| now.since(*last) < self.timeout / 2);
        let first = streak.map_or(now, |(first, _)| first);
        self.asking = Some((first, now));
        true
    }

    /// Stores the contacts of another controller.
    pub(crate) fn note_elsewhere(
        &mut self,
        asked_at: Instant,
        controller: NodeId,
        contacts: &[Contact],
        image: &MetadataImage,
    ) {
        self.elsewhere.note(asked_at, controller, contacts, image);
    }

    /// The reason why another controller should take over, if there is one: it hears more
    /// registered brokers, or this controller hears none and no other controller responds.
    pub(crate) fn give_way(&self, now: Instant, image: &MetadataImage) -> Option<GiveWay> {
        // A broker counts as heard here for longer than elsewhere, so that a late heartbeat causes
        // no hand-over.
        let recent = self.timeout / 2;
        let heard_here = self.heard_within(now, self.timeout * 3 / 4, image);
        let best = self.elsewhere.most_reached(now, recent, image);
        if let Some((to, heard_there)) = best.filter(|(_, count)| *count > heard_here) {
            return Some(GiveWay {
                to: Some(to),
                heard_there,
                heard_here,
            });
        }
        let is_cut_off = image.brokers.values().any(|broker| !broker.fenced)
            && self.silent_for(now, cut_off_after(self.timeout));
        // After a pause of the whole process, no broker was heard either. The others must have been
        // asked for a while first.
        let asked_in_vain = self.asking.is_some_and(|(first, last)| {
            first + recent <= now && last + recent > now && !self.elsewhere.is_known(now, recent)
        });
        (is_cut_off && asked_in_vain).then_some(GiveWay {
            to: None,
            heard_there: 0,
            heard_here,
        })
    }

    /// How many registered brokers this controller heard of within this time.
    fn heard_within(&self, now: Instant, within: Duration, image: &MetadataImage) -> usize {
        let heard = |broker: &&BrokerRegistration| {
            let session = self.by_broker.get(&broker.broker);
            session.is_some_and(|it| it.epoch == broker.epoch && it.last_contact + within > now)
        };
        image.brokers.values().filter(heard).count()
    }

    fn silent_for(&self, now: Instant, silence: Duration) -> bool {
        let mut contacts = self.by_broker.values().map(|session| session.last_contact);
        contacts.all(|contact| contact + silence <= now)
    }

    pub(crate) fn set_shutdown_offset(&mut self, broker: NodeId, offset: MetadataOffset) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.shutdown_offset = Some(offset);
        }
    }

    /// Whether every unfenced broker has applied the records that moved this broker's leaderships.
    ///
    /// A broker that shuts down and has closed its control stream applies nothing more. It may stay
    /// unfenced until its logs are closed, and other brokers that stop do not wait for it.
    pub(crate) fn all_applied_shutdown(&self, broker: NodeId, image: &MetadataImage) -> bool {
        let session = self.by_broker.get(&broker);
        let Some(offset) = session.and_then(|session| session.shutdown_offset) else {
            return false;
        };
        let has_left = |other: &&BrokerRegistration| {
            other.in_controlled_shutdown && self.is_closed(other.broker, other.epoch)
        };
        let unfenced = image.brokers.values().filter(|broker| !broker.fenced);
        let mut there = unfenced.filter(|other| !has_left(other));
        there.all(|other| {
            let session = self.by_broker.get(&other.broker);
            session.is_some_and(|session| session.applied >= offset)
        })
    }

    fn current(&mut self, broker: NodeId, epoch: BrokerEpoch) -> Option<&mut Session> {
        self.by_broker
            .get_mut(&broker)
            .filter(|session| session.epoch == epoch)
    }

    fn deadline(&self, session: &Session) -> Instant {
        session.last_contact + self.timeout
    }

    /// A registration without a session counts as expired.
    fn unfenced_deadline(&self, broker: NodeId, image: &MetadataImage) -> Option<Instant> {
        let registration = image.broker(broker)?;
        let session = self.by_broker.get(&broker);
        let session = session.filter(|session| session.epoch == registration.epoch);
        let here = session.map_or(Instant::ZERO, |session| self.deadline(session));
        let elsewhere = self.elsewhere.last(broker);
        Some(elsewhere.map_or(here, |at| here.max(at + self.timeout)))
    }
}
