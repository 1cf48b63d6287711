//! The replication streams of this broker: a few to each broker that leads partitions it follows.
//! A partition always uses the same one of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker_core::partition::FollowerPosition;
use ottla_model::{NodeId, TopicIdPartition};
use ottla_shell::tasks::Task;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;

use super::leader_link::{Durable, LeaderLink, LinkContext};
use crate::replica::Replica;

/// A leader, and the number of a stream to it.
type Key = (NodeId, usize);

/// All streams to leaders.
pub struct LeaderLinks {
    links: RwLock<BTreeMap<Key, Arc<LeaderLink>>>,
    followed: Mutex<BTreeMap<TopicIdPartition, NodeId>>,
    runtimes: Vec<Handle>,
    /// The most streams to one leader.
    streams: usize,
    context: std::sync::OnceLock<Arc<LinkContext>>,
}

pub use super::leader_link::LinkContext as LeaderLinkContext;

impl LeaderLinks {
    /// Streams that will run on these runtimes.
    pub fn new(runtimes: Vec<Handle>, streams: usize) -> LeaderLinks {
        LeaderLinks {
            links: RwLock::new(BTreeMap::new()),
            followed: Mutex::new(BTreeMap::new()),
            runtimes,
            streams,
            context: std::sync::OnceLock::new(),
        }
    }

    /// Sets the parts of the broker that the streams need. No stream is opened before.
    pub fn set_context(&self, context: LinkContext) {
        // Set once, where the broker is put together.
        let _ = self.context.set(Arc::new(context));
    }

    /// Follows a partition at `leader` from now on, or nowhere if that is `None`.
    pub fn follow(&self, replica: &Replica, leader: Option<NodeId>) {
        let id = replica.id;
        let before = {
            let mut followed = self.followed.lock();
            match leader {
                Some(leader) => followed.insert(id, leader),
                None => followed.remove(&id),
            }
        };
        if let Some(before) = before.filter(|before| Some(*before) != leader) {
            self.unfollow(id, before);
        }
        let Some(leader) = leader else { return };
        if self.link(self.key(leader, id)).add(id) {
            replica.leader_found(leader);
        }
    }

    /// Stops following a partition that is no longer here.
    pub fn forget(&self, id: TopicIdPartition) {
        let before = self.followed.lock().remove(&id);
        if let Some(before) = before {
            self.unfollow(id, before);
        }
    }

    fn key(&self, leader: NodeId, id: TopicIdPartition) -> Key {
        (leader, id.shard(self.streams))
    }

    fn unfollow(&self, id: TopicIdPartition, leader: NodeId) {
        let (mut links, key) = (self.links.write(), self.key(leader, id));
        let Some(link) = links.get(&key) else {
            return;
        };
        if link.remove(id) {
            link.stop();
            links.remove(&key);
        }
    }

    fn link(&self, key @ (leader, stream): Key) -> Arc<LeaderLink> {
        let mut links = self.links.write();
        if let Some(link) = links.get(&key) {
            return Arc::clone(link);
        }
        let link = Arc::new(LeaderLink::new(leader));
        links.insert(key, Arc::clone(&link));
        if let Some(context) = self.context.get() {
            let turn = leader.0.unsigned_abs() as usize * self.streams + stream;
            let runtime = &self.runtimes[turn % self.runtimes.len()];
            Task::finite(
                "replica-fetcher",
                Arc::clone(&link).run(Arc::clone(context)),
            )
            .start_on(runtime);
        }
        link
    }

    /// The metadata of this leader changed: streams to it that wait to reconnect try again at once.
    pub fn poke(&self, leader: NodeId) {
        for (_, link) in self.links.read().range((leader, 0)..(leader, self.streams)) {
            link.poke();
        }
    }

    pub fn send_state(&self, leader: NodeId, id: TopicIdPartition, state: FollowerPosition) {
        if let Some(link) = self.links.read().get(&self.key(leader, id)) {
            link.send_state(id, state);
        }
    }

    pub fn send_ack(&self, leader: NodeId, id: TopicIdPartition, durable: Durable) {
        if let Some(link) = self.links.read().get(&self.key(leader, id)) {
            link.send_ack(id, durable);
        }
    }

    pub fn stop(&self) {
        for link in std::mem::take(&mut *self.links.write()).into_values() {
            link.stop();
        }
    }
}
