//! `WatchCluster`: sends the requested view of the cluster, then every change.
//!
//! Watches that need the same message share one encoded copy. While a client does not read, no
//! further message is made for it; the next one has all changes since. A watch that falls too far
//! behind ends with an error, and the client opens it again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_admin::shown::Shown;
use ottla_broker_base::Caller;
use ottla_broker_base::memory::{CallBudget, Host, UnreadRoom, host};
use ottla_broker_cluster::image::ImageChange;
use ottla_broker_grpc_data::held_body::Held;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::limits::{WATCHES_MAX, WATCHES_PER_HOST_MAX};
use ottla_model::{ErrorCode, MetadataOffset, NodeId, TopicId};
use ottla_proto::messages::encoded;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::Connection;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio_stream::Stream;
use tonic::Status;

use super::cluster::Founding;
use super::view;

/// The open watches of this broker, and the last messages that they share.
pub struct Watches {
    room: Arc<UnreadRoom>,
    seats: Mutex<Seats>,
    /// Messages for watches of all topics.
    of_all: Mutex<VecDeque<Kept>>,
    /// Messages for watches of named topics.
    of_named: Mutex<VecDeque<Kept>>,
    /// Lets one watch at a time encode a message. Thousands at once would block the connections'
    /// threads.
    turn: Semaphore,
    /// Why the broker has no metadata yet.
    pub(super) founding: Founding,
}

/// The number of watches, in total and per host.
#[derive(Default)]
struct Seats {
    taken: usize,
    by_host: BTreeMap<Option<Host>, usize>,
}

/// How many of the last messages of each kind are kept.
const KEPT_MAX: usize = 4;

/// An encoded message, and what it contains.
struct Kept {
    wanted: Vec<String>,
    listener: Option<String>,
    offset: MetadataOffset,
    active_controller: Option<NodeId>,
    news: News,
    message: Bytes,
}

/// The changes that a watch has not received yet.
#[derive(Debug, Clone, PartialEq, Eq)]
enum News {
    Everything,
    /// These topics. Every message also has the brokers and controllers.
    Of {
        changed: BTreeSet<TopicId>,
        deleted: BTreeSet<TopicId>,
    },
}

impl News {
    fn of_cluster() -> News {
        News::Of {
            changed: BTreeSet::new(),
            deleted: BTreeSet::new(),
        }
    }

    fn add(&mut self, change: &ImageChange) {
        let Some(delta) = &change.delta else {
            *self = News::Everything;
            return;
        };
        if let News::Of { changed, deleted } = self {
            changed.extend(delta.changed_topics());
            changed.extend(delta.changed_partitions().iter().map(|id| id.topic));
            deleted.extend(delta.deleted_topics().keys());
        }
    }
}

impl Default for Watches {
    fn default() -> Watches {
        Watches {
            room: Arc::new(UnreadRoom::of_views()),
            seats: Mutex::default(),
            of_all: Mutex::default(),
            of_named: Mutex::default(),
            turn: Semaphore::new(1),
            founding: Founding::default(),
        }
    }
}

impl Watches {
    /// Admits a watch on this connection, unless there are too many.
    pub fn enter(self: &Arc<Self>, connection: Option<&Connection>) -> Result<Seat, ApiError> {
        let host = connection.and_then(Connection::peer).map(host);
        let mut seats = self.seats.lock();
        let here = seats.by_host.get(&host).copied().unwrap_or_default();
        if seats.taken >= WATCHES_MAX || here >= WATCHES_PER_HOST_MAX {
            let message = format!(
                "too many watches: this broker has {} open, {here} of them from this host; the \
                 limit is {WATCHES_MAX}, and {WATCHES_PER_HOST_MAX} for each host; open one per \
                 process",
                seats.taken
            );
            return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message));
        }
        seats.taken += 1;
        seats.by_host.insert(host, here + 1);
        Ok(Seat {
            watches: Arc::clone(self),
            budget: CallBudget::of_messages(&self.room, connection),
            host,
        })
    }

    /// The message with these changes. Watches of the same topics share it.
    async fn message(&self, broker: &Broker, shown: &Shown, news: &News) -> Bytes {
        // The semaphore is never closed.
        let _turn = self.turn.acquire().await;
        let image = broker.image.current();
        let active_controller = broker.image.active_controller();
        if !shown.is_shared() {
            return encoded(&response(broker, &image, shown, news));
        }
        let kept = match shown.wanted.is_empty() {
            true => &self.of_all,
            false => &self.of_named,
        };
        let mut kept = kept.lock();
        let says_so = |kept: &&Kept| {
            kept.offset == image.offset
                && kept.active_controller == active_controller
                && kept.wanted == shown.wanted
                && kept.listener == shown.listener
                && kept.news == *news
        };
        if let Some(known) = kept.iter().find(says_so) {
            return known.message.clone();
        }
        let message = encoded(&response(broker, &image, shown, news));
        kept.truncate(KEPT_MAX - 1);
        kept.push_front(Kept {
            wanted: shown.wanted.clone(),
            listener: shown.listener.clone(),
            offset: image.offset,
            active_controller,
            news: news.clone(),
            message: message.clone(),
        });
        message
    }
}

/// The place of one watch, which is free again when this is dropped.
pub struct Seat {
    watches: Arc<Watches>,
    budget: CallBudget,
    host: Option<Host>,
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut seats = self.watches.seats.lock();
        seats.taken -= 1;
        if let Some(here) = seats.by_host.get_mut(&self.host) {
            *here -= 1;
            if *here == 0 {
                seats.by_host.remove(&self.host);
            }
        }
    }
}

/// The messages for a watch of these topics.
pub fn watch(
    broker: Arc<Broker>,
    caller: Caller,
    seat: Seat,
    held: Held,
    wanted: Vec<String>,
) -> impl Stream<Item = Result<Bytes, Status>> + Send + 'static {
    async_stream::stream! {
        let mut changes = broker.image.subscribe();
        let mut active = broker.image.watch_active_controller();
        let shown = Shown::new(&broker, &caller, wanted);
        let mut rules = Arc::clone(&broker.image.current().access);
        let mut news = News::Everything;
        loop {
            let watches = &seat.watches;
            // Only its size is needed here. The message itself is not held while waiting for room.
            let bytes = watches.message(&broker, &shown, &news).await.len();
            let mut unread = match seat.budget.reserve_message(bytes).await {
                Ok(unread) => unread,
                // The message is made after the wait, so it is current.
                Err(error) if error.code.is_retriable() => continue,
                Err(error) => {
                    yield Err(to_status(&error));
                    return;
                }
            };
            if let Err(error) = drain(&mut changes, &mut news) {
                yield Err(to_status(&error));
                return;
            }
            let current = Arc::clone(&broker.image.current().access);
            if !Arc::ptr_eq(&rules, &current) && shown.is_outdated(&broker, &caller) {
                yield Err(to_status(&rules_changed()));
                return;
            }
            rules = current;
            let message = watches.message(&broker, &shown, &news).await;
            unread.answer(message.len());
            held.hold(unread);
            yield Ok(message);
            news = News::of_cluster();
            tokio::select! {
                change = changes.recv() => match change {
                    Ok(change) => news.add(&change),
                    Err(RecvError::Lagged(_)) => {
                        yield Err(to_status(&fell_behind()));
                        return;
                    }
                    Err(RecvError::Closed) => return,
                },
                changed = active.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }
}

/// Adds all changes that are waiting.
fn drain(changes: &mut Receiver<ImageChange>, news: &mut News) -> Result<(), ApiError> {
    loop {
        match changes.try_recv() {
            Ok(change) => news.add(&change),
            Err(TryRecvError::Empty | TryRecvError::Closed) => return Ok(()),
            Err(TryRecvError::Lagged(_)) => return Err(fell_behind()),
        }
    }
}

/// The client may see other topics than before, so it begins anew.
fn rules_changed() -> ApiError {
    let message = "the permissions changed; open the watch again";
    ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
}

fn fell_behind() -> ApiError {
    let message = "this watch fell behind the changes of the cluster; open it again";
    ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message)
}

/// Makes a message with these changes from the current image. If the image is newer than the last
/// change that was received, the next message repeats that change.
fn response(
    broker: &Broker,
    image: &MetadataImage,
    shown: &Shown,
    news: &News,
) -> v1::WatchClusterResponse {
    let (topics, deleted_topic_ids) = match news {
        News::Everything => {
            let topics = shown.topics(broker, image);
            let topics = topics.map(|topic| view::topic(image, topic));
            (topics.collect(), Vec::new())
        }
        News::Of { changed, deleted } => {
            let topics = changed.iter().filter_map(|id| image.topic(*id));
            let topics = topics.filter(|topic| shown.has(broker, &topic.name));
            let id = |id: &TopicId| Bytes::copy_from_slice(id.as_bytes());
            (
                topics.map(|topic| view::topic(image, topic)).collect(),
                deleted.iter().map(id).collect(),
            )
        }
    };
    v1::WatchClusterResponse {
        change: Some(v1::ClusterView {
            topics,
            ..view::cluster(broker, image, shown.listener.as_deref())
        }),
        deleted_topic_ids,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_many_may_watch_of_a_host_and_whoever_leaves_makes_room() {
        let watches = Arc::new(Watches::default());
        let connection =
            |address: &str| Connection::new(Some(address.parse().expect("an address")));
        let (greedy, other) = (connection("192.0.2.1"), connection("192.0.2.2"));
        let enter = |connection| watches.enter(Some(connection));
        let mut seats: Vec<_> = (0..WATCHES_PER_HOST_MAX)
            .map(|_| enter(&greedy).expect("a seat"))
            .collect();
        let refused = enter(&greedy).err().expect("too many");
        assert_eq!(refused.code, ErrorCode::ThrottlingQuotaExceeded);
        assert!(enter(&other).is_ok());
        seats.pop();
        assert!(enter(&greedy).is_ok());
        drop(seats);
        assert!(watches.seats.lock().by_host.is_empty());
        assert_eq!(watches.seats.lock().taken, 0);
    }

    #[test]
    fn changes_that_were_not_told_become_one_and_a_snapshot_outdoes_them() {
        let image = Arc::new(MetadataImage::default());
        let mut news = News::of_cluster();
        news.add(&ImageChange {
            image: Arc::clone(&image),
            delta: None,
        });
        assert_eq!(news, News::Everything);
        let delta = Some(Arc::new(ottla_metadata::MetadataDelta::new(Arc::clone(
            &image,
        ))));
        news.add(&ImageChange { image, delta });
        assert_eq!(news, News::Everything);
    }
}
