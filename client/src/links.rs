//! The links to all brokers and the unanswered requests on them, shared by the producer's sender
//! and the consumer's fetcher. Detects silent and lost brokers; callers decide what a lost request
//! means for its partitions. Pure: no clock, no sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::Backoff;
use ottla_model::{Instant, NodeId, TopicIdPartition};

use crate::cluster::{BrokerInfo, ClusterSnapshot};
use crate::link::Link;

/// After this many consecutive failures of a partition, the metadata may be out of date.
pub(crate) const SUSPICION_AFTER: u32 = 3;

/// A request that is unanswered for this long beyond its expected wait may mean that the broker is
/// gone. If the metadata watch is connected to the same broker, the metadata are out of date too.
pub(crate) const STALL: Duration = Duration::from_secs(1);

/// An unanswered request, with the caller's data.
#[derive(Debug)]
struct Sent<P> {
    node: NodeId,
    stream: u64,
    /// When the broker could read it.
    at: Instant,
    /// Whether its delay was already reported by [`Links::has_stalled`].
    suspected: bool,
    partitions: P,
}

/// What was lost with a stream.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Lost<P> {
    /// The requests that will not be answered, oldest first.
    pub requests: Vec<(u64, P)>,
    /// The partitions that were waiting to be sent.
    pub waiting: BTreeSet<TopicIdPartition>,
}

#[derive(Debug)]
pub(crate) struct Links<P> {
    links: BTreeMap<NodeId, Link>,
    requests: BTreeMap<u64, Sent<P>>,
    backoff: Backoff,
    last_request: u64,
    last_stream: u64,
}

impl<P> Links<P> {
    /// Creates an empty collection. `backoff` applies to brokers whose stream failed.
    pub(crate) fn new(backoff: Backoff) -> Links<P> {
        Links {
            links: BTreeMap::new(),
            requests: BTreeMap::new(),
            backoff,
            last_request: 0,
            last_stream: 0,
        }
    }

    /// The link to a broker, at its current address.
    pub(crate) fn to(&mut self, broker: &BrokerInfo) -> &mut Link {
        let new = || Link::new(self.backoff);
        let link = self.links.entry(broker.node_id).or_insert_with(new);
        link.set_endpoint(&broker.endpoint);
        link
    }

    /// Returns a new request id.
    pub(crate) fn next_request(&mut self) -> u64 {
        self.last_request += 1;
        self.last_request
    }

    /// Registers a request and returns the stream and endpoint to send it to; `None` if there is no
    /// link to the broker yet.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        node: NodeId,
        request: u64,
        partitions: P,
    ) -> Option<(u64, String)> {
        let link = self.links.get_mut(&node)?;
        let last_stream = &mut self.last_stream;
        let (stream, endpoint) = link.send(request, || {
            *last_stream += 1;
            *last_stream
        });
        let sent = Sent {
            node,
            stream,
            at: now,
            suspected: false,
            partitions,
        };
        self.requests.insert(request, sent);
        Some((stream, endpoint))
    }

    /// The answer to a request says that the broker reads nothing more of its stream for so long,
    /// because the client is over its quota. Nothing more is sent meanwhile, and what is on its way
    /// is not late.
    pub(crate) fn on_throttled(&mut self, now: Instant, request: u64, ms: u32) {
        let Some(answered) = self.requests.get(&request).filter(|_| ms > 0) else {
            return;
        };
        let (node, stream) = (answered.node, answered.stream);
        let until = now + Duration::from_millis(u64::from(ms));
        if let Some(link) = self.links.get_mut(&node) {
            link.throttle(until);
        }
        let behind = self.requests.values_mut();
        for sent in behind.filter(|sent| sent.stream == stream) {
            sent.at = until;
        }
    }

    /// A request was answered: returns the caller's data and the partitions that were waiting to be
    /// sent. `None` if the request was already given up.
    pub(crate) fn on_answer(&mut self, request: u64) -> Option<(P, BTreeSet<TopicIdPartition>)> {
        let sent = self.requests.remove(&request)?;
        let mut waiting = BTreeSet::new();
        if let Some(link) = self.links.get_mut(&sent.node) {
            link.on_answer(request);
            waiting = link.take_waiting();
        }
        Some((sent.partitions, waiting))
    }

    /// A stream ended, and its requests will not be answered. `None` if it was already given up.
    pub(crate) fn on_closed(&mut self, now: Instant, stream: u64) -> Option<Lost<P>> {
        let mut links = self.links.values_mut();
        let link = links.find(|link| link.stream() == Some(stream))?;
        let (requests, waiting) = link.on_closed(now);
        let lost = requests
            .into_iter()
            .filter_map(|id| Some((id, self.requests.remove(&id)?.partitions)));
        Some(Lost {
            requests: lost.collect(),
            waiting,
        })
    }

    /// The streams with requests to brokers that are fenced or gone. A host that fails does not
    /// close its connections, and a new leader is known long before they time out.
    pub(crate) fn streams_to_gone(&self, view: &ClusterSnapshot) -> Vec<u64> {
        let gone = |node| view.brokers.get(node).is_none_or(|broker| broker.fenced);
        let links = self.links.iter();
        let left = links.filter(|(node, link)| link.in_flight() > 0 && gone(node));
        left.filter_map(|(_, link)| link.stream()).collect()
    }

    /// The streams with a request that has been unanswered for `limit`.
    pub(crate) fn late_streams(&self, now: Instant, limit: Duration) -> BTreeSet<u64> {
        let late = self.requests.values().filter(|sent| sent.at + limit <= now);
        late.map(|sent| sent.stream).collect()
    }

    /// Whether a request has been unanswered for `wait`. Each request is reported once.
    pub(crate) fn has_stalled(&mut self, now: Instant, wait: Duration) -> bool {
        let mut stalled = false;
        let waiting = self.requests.values_mut();
        for sent in waiting.filter(|sent| sent.at + wait <= now) {
            stalled |= !std::mem::replace(&mut sent.suspected, true);
        }
        stalled
    }

    /// Whether any request is unanswered.
    pub(crate) fn is_busy(&self) -> bool {
        !self.requests.is_empty()
    }

    /// When lost brokers may be tried again, and when unanswered requests reach `limit`.
    pub(crate) fn deadlines(&self, now: Instant, limit: Duration) -> impl Iterator<Item = Instant> {
        let links = self
            .links
            .values()
            .filter_map(move |link| link.down_until(now));
        let answers = self.requests.values().map(move |sent| sent.at + limit);
        links.chain(answers)
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn broker(node: i32) -> BrokerInfo {
        BrokerInfo {
            node_id: NodeId(node),
            endpoint: format!("b{node}:1"),
            internal_endpoint: String::new(),
            rack: String::new(),
            fenced: false,
            in_controlled_shutdown: false,
            broker_epoch: 1,
            version: String::new(),
        }
    }

    fn links(nodes: &[i32]) -> Links<&'static str> {
        let mut links = Links::new(Backoff::new(SECOND, SECOND));
        for node in nodes {
            links.to(&broker(*node));
        }
        links
    }

    fn send(links: &mut Links<&'static str>, at: Instant, node: i32, what: &'static str) -> u64 {
        let request = links.next_request();
        links.send(at, NodeId(node), request, what).unwrap().0
    }

    #[test]
    fn what_is_on_a_stream_is_lost_with_it_and_nothing_else_is() {
        let mut links = links(&[1, 2]);
        let start = Instant::ZERO;
        let first = send(&mut links, start, 1, "a");
        assert_eq!(
            send(&mut links, start, 1, "b"),
            first,
            "one stream a broker"
        );
        let other = send(&mut links, start, 2, "c");
        assert_ne!(first, other);
        let waiting = TopicIdPartition::new(TopicId::from_random(1), PartitionIndex(0));
        links.to(&broker(1)).wait(waiting);
        let lost = Lost {
            requests: vec![(1, "a"), (2, "b")],
            waiting: [waiting].into(),
        };
        assert_eq!(links.on_closed(start, first), Some(lost));
        assert_eq!(links.on_closed(start, first), None, "it is gone");
        assert_eq!(links.on_answer(1), None, "nobody waits for it any more");
        assert_eq!(links.on_answer(3), Some(("c", BTreeSet::new())));
        assert!(!links.is_busy());
        let down = links.to(&broker(1)).down_until(start);
        assert_eq!(down, Some(start + SECOND));
        assert_eq!(links.deadlines(start, SECOND).min(), down);
        assert_ne!(send(&mut links, start + SECOND, 1, "d"), first);
    }

    #[test]
    fn streams_to_brokers_that_are_fenced_or_unknown_are_given_up() {
        let mut links = links(&[1, 2, 3, 4]);
        let streams = [1, 2, 3].map(|node| send(&mut links, Instant::ZERO, node, "x"));
        let mut view = ClusterSnapshot::default();
        view.brokers.insert(NodeId(1), broker(1));
        let fenced = BrokerInfo {
            fenced: true,
            ..broker(2)
        };
        view.brokers.insert(NodeId(2), fenced);
        assert_eq!(links.streams_to_gone(&view), streams[1..]);
    }

    #[test]
    fn a_throttled_client_sends_nothing_and_does_not_take_the_broker_for_dead() {
        let mut links = links(&[1, 2]);
        let start = Instant::ZERO;
        let throttled = send(&mut links, start, 1, "a");
        let other = send(&mut links, start, 2, "b");
        send(&mut links, start, 1, "c");
        links.on_throttled(start, 1, 5_000);
        assert!(links.on_answer(1).is_some());
        let paused_until = links.to(&broker(1)).down_until(start);
        assert_eq!(paused_until, Some(start + SECOND * 5));
        let late = |after| links.late_streams(start + SECOND * after, SECOND);
        assert_eq!(late(5), [other].into());
        assert_eq!(late(6), [throttled, other].into());
        assert!(links.to(&broker(1)).is_full(64), "one is on its way");
        assert!(links.on_answer(3).is_some());
        assert!(!links.to(&broker(1)).is_full(64));
    }

    #[test]
    fn a_silent_broker_is_suspected_once_and_then_late() {
        let mut links = links(&[1]);
        let start = Instant::ZERO;
        let stream = send(&mut links, start, 1, "x");
        assert!(!links.has_stalled(start, SECOND));
        assert!(links.has_stalled(start + SECOND, SECOND));
        assert!(
            !links.has_stalled(start + SECOND * 2, SECOND),
            "told before"
        );
        assert!(links.late_streams(start + SECOND, SECOND * 3).is_empty());
        let late = links.late_streams(start + SECOND * 3, SECOND * 3);
        assert_eq!(late, [stream].into());
    }
}
