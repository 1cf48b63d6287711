//! When the records were written that groups have to read next, as far as those were there before
//! this broker began to look. Their leaders tell it, once for each record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_broker_base::Caller;
use ottla_broker_base::OffsetAt;
use ottla_broker_cluster::peers::At;
use ottla_broker_cluster::router::{self, by_leader};
use ottla_broker_service::offsets::find_record;
use ottla_metadata::MetadataImage;
use ottla_model::{Offset, TimestampMs, TopicIdPartition};
use tokio::time::{Instant, timeout};

use super::name_of;
use crate::Broker;

/// The most records that are asked for at once. Others follow with the next look.
const ASKED_MAX: usize = 100;

/// How long a leader may take. Its object store may be away.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A record, by the offset at which a group is.
pub type Place = (TopicIdPartition, Offset);

#[derive(Debug, Default)]
pub struct Written(BTreeMap<Place, TimestampMs>);

impl Written {
    pub fn at(&self, id: TopicIdPartition, offset: Offset) -> Option<TimestampMs> {
        self.0.get(&(id, offset)).copied()
    }

    /// Forgets records that no group waits at any more. Returns those to ask for.
    pub fn keep(&mut self, wanted: &BTreeSet<Place>) -> Vec<Place> {
        self.0.retain(|place, _| wanted.contains(place));
        let unknown = wanted.iter().filter(|place| !self.0.contains_key(place));
        unknown.take(ASKED_MAX).copied().collect()
    }

    pub fn learn(&mut self, found: Vec<(Place, TimestampMs)>) {
        self.0.extend(found);
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// Asks the leaders. Records of those that do not answer are left out.
pub async fn find(
    broker: &Broker,
    image: &MetadataImage,
    places: Vec<Place>,
) -> Vec<(Place, TimestampMs)> {
    let (caller, mut found) = (Caller::this_broker("group-lag"), Vec::new());
    for (leader, places) in by_leader(image, places, |place| place.0) {
        match broker.router.to_broker(leader, &caller) {
            Ok(router::Place::Here) => found.extend(find_here(broker, places).await),
            Ok(router::Place::At(mut peer)) => {
                let all = places.iter().map(|(id, offset)| {
                    let topic = name_of(image, *id);
                    (At { id: *id, topic }, *offset)
                });
                let all: Vec<_> = all.collect();
                match timeout(TIMEOUT, peer.timestamps(&all)).await {
                    Ok(Ok(times)) => {
                        let times = places.into_iter().zip(times);
                        found.extend(times.filter_map(|(place, time)| Some((place, time?))));
                    }
                    Ok(Err(error)) => tracing::debug!(%error, "cannot get the age of records"),
                    Err(_) => {}
                }
            }
            Err(_) => {}
        }
    }
    found
}

async fn find_here(broker: &Broker, places: Vec<Place>) -> Vec<(Place, TimestampMs)> {
    let mut found = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    for (id, offset) in places {
        let Some(replica) = broker.manager.get(id) else {
            continue;
        };
        let (from, limit) = (OffsetAt::From(offset), replica.high_watermark());
        if let Ok(Some((_, time))) = find_record(broker, &replica, from, limit, deadline).await {
            found.push(((id, offset), time));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;

    fn place(partition: i32, offset: i64) -> Place {
        let id = TopicIdPartition::new(TopicId::from_random(1), PartitionIndex(partition));
        (id, Offset(offset))
    }

    #[test]
    fn a_record_is_asked_for_once_and_forgotten_when_it_is_read() {
        let mut written = Written::default();
        let (here, next) = (place(0, 7), place(0, 8));
        assert_eq!(written.keep(&[here].into()), [here]);
        written.learn(vec![(here, TimestampMs(5))]);
        assert_eq!(written.keep(&[here].into()), []);
        assert_eq!(written.at(here.0, here.1), Some(TimestampMs(5)));
        assert_eq!(written.keep(&[next].into()), [next]);
        assert_eq!(written.at(here.0, here.1), None);
    }

    #[test]
    fn one_look_asks_for_a_limited_number() {
        let all: BTreeSet<_> = (0..1_000).map(|n| place(n, 0)).collect();
        let mut written = Written::default();
        let mut looks = 0;
        loop {
            let asked = written.keep(&all);
            if asked.is_empty() {
                break;
            }
            assert!(asked.len() <= ASKED_MAX);
            written.learn(asked.into_iter().map(|it| (it, TimestampMs(1))).collect());
            looks += 1;
        }
        assert_eq!(looks, 10);
    }
}
