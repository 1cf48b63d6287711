//! Follows `WatchCluster` and publishes each change. Moves to another broker when the stream fails,
//! when the broker seems cut off from the others, or when producers or consumers find the metadata
//! out of date. Accepts only brokers of the cluster that the client first connected to.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use ottla_model::Backoff;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant as Elapsed, PartitionIndex, TopicId};
use ottla_proto::v1;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::Streaming;

use super::ClusterSnapshot;
use super::replacement::Search;
use crate::connection::Connections;
use crate::encryption::why_closed;
use crate::error::{ClientError, FailedAttempt};
use crate::failure::Failure;

/// How long the watch stays with a broker at least, even if its metadata seem out of date.
const SUSPICION_PAUSE: Duration = Duration::from_millis(500);

/// How long a broker may know no active controller before the watch moves on: it may be cut off,
/// and not know new leaders. Elections take less. Doubles for each broker that knows none either.
const ALONE_MIN: Duration = Duration::from_secs(1);
const ALONE_MAX: Duration = Duration::from_secs(60);

/// The pause after the brokers did not accept the client's credentials.
const UNKNOWN_PAUSE: Duration = Duration::from_secs(10);

type Changes = Streaming<v1::WatchClusterResponse>;

/// The published metadata. Everything that waits for a change subscribes here.
#[derive(Debug)]
pub(crate) struct View {
    sender: watch::Sender<Arc<ClusterSnapshot>>,
    suspected: Notify,
    /// Whether the watch is connected.
    followed: watch::Sender<bool>,
}

impl View {
    fn new(snapshot: ClusterSnapshot) -> View {
        View {
            sender: watch::Sender::new(Arc::new(snapshot)),
            suspected: Notify::new(),
            followed: watch::Sender::new(true),
        }
    }

    /// Waits for at most `limit` until the watch is connected or the cluster is known to be
    /// replaced.
    ///
    /// # Errors
    /// If the cluster was replaced.
    pub(crate) async fn confirmed(&self, limit: Duration) -> Result<(), ApiError> {
        if !*self.followed.borrow() {
            let mut changes = self.subscribe();
            let mut followed = self.followed.subscribe();
            let known = async {
                tokio::select! {
                    _ = followed.wait_for(|followed| *followed) => {}
                    _ = changes.wait_for(|snapshot| snapshot.replaced().is_some()) => {}
                }
            };
            // After the limit the call goes ahead: its own errors say more.
            let _ = timeout(limit, known).await;
        }
        match self.current().replaced() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    pub(crate) fn current(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.sender.borrow())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ClusterSnapshot>> {
        self.sender.subscribe()
    }

    /// Publishes a leader hint from an error response, if it is newer.
    pub(crate) fn learn_leader(
        &self,
        topic: TopicId,
        partition: PartitionIndex,
        hint: &v1::LeaderHint,
    ) {
        self.update(|snapshot| snapshot.merge_leader(topic, partition, hint));
    }

    /// Reports that the metadata may be out of date: the watch moves to another broker.
    pub(crate) fn suspect(&self) {
        self.suspected.notify_one();
    }

    fn update(&self, change: impl FnOnce(&mut ClusterSnapshot) -> bool) {
        self.sender
            .send_if_modified(|snapshot| change(Arc::make_mut(snapshot)));
    }
}

/// A connected watch and its first metadata.
pub(crate) struct FirstView {
    pub(crate) view: Arc<View>,
    endpoint: String,
    changes: Changes,
}

/// Opens a watch at the first bootstrap address that answers. Nodes that are still starting are
/// retried until the request timeout.
pub(crate) async fn first_view(connections: &Arc<Connections>) -> Result<FirstView, ClientError> {
    let config = connections.config();
    let deadline = Instant::now() + config.request_timeout;
    let mut backoff = Backoff::new(config.reconnect_backoff_min, config.reconnect_backoff_max);
    loop {
        let mut attempts: FuturesUnordered<_> = config
            .bootstrap
            .iter()
            .map(|endpoint| async move {
                let result = open(connections, endpoint).await;
                (endpoint.clone(), result)
            })
            .collect();
        let mut tried = Vec::new();
        let mut starting = false;
        while let Some((endpoint, result)) = attempts.next().await {
            match result {
                Ok((first, changes)) => {
                    let mut snapshot = ClusterSnapshot::default();
                    snapshot.merge_all(&first);
                    let view = Arc::new(View::new(snapshot));
                    return Ok(FirstView {
                        view,
                        endpoint,
                        changes,
                    });
                }
                Err(failure) => {
                    starting |= matches!(&failure, Failure::Refused(e) if e.code.is_retriable());
                    let own = config.security.tls.as_ref();
                    let own = own.and_then(|files| files.certificate.as_deref());
                    let reason = why_closed(failure.reason(), own);
                    tried.push(FailedAttempt { endpoint, reason });
                }
            }
        }
        let wait = backoff.on_failure();
        if !starting || Instant::now() + wait >= deadline {
            tried.sort_by(|a, b| a.endpoint.cmp(&b.endpoint));
            return Err(ClientError::Bootstrap { tried });
        }
        sleep(wait).await;
    }
}

/// Starts the task that follows the watch. It runs until it is aborted.
pub(crate) fn spawn(connections: Arc<Connections>, first: FirstView) -> JoinHandle<()> {
    let config = connections.config();
    let knows_controller = first.view.current().active_controller.is_some();
    let watcher = Watcher {
        backoff: Backoff::new(config.reconnect_backoff_min, config.reconnect_backoff_max),
        view: first.view,
        endpoint: first.endpoint,
        connections,
        is_unknown: false,
        alone_since: (!knows_controller).then(Instant::now),
        alone_max: ALONE_MIN,
    };
    tokio::spawn(watcher.run(first.changes))
}

struct Watcher {
    connections: Arc<Connections>,
    view: Arc<View>,
    /// The broker that the watch is connected to, or was last.
    endpoint: String,
    backoff: Backoff,
    /// Whether a broker does not accept the client's credentials, which rarely passes soon.
    is_unknown: bool,
    /// Since when the watched broker knows no active controller. The merged metadata do not say it:
    /// they may be newer than what this broker knows.
    alone_since: Option<Instant>,
    /// How long that may last.
    alone_max: Duration,
}

impl Watcher {
    async fn run(mut self, mut changes: Changes) {
        loop {
            let since = Instant::now();
            self.follow(changes, since).await;
            self.view.followed.send_replace(false);
            changes = self.reopen().await;
            self.view.followed.send_replace(true);
        }
    }

    /// Publishes changes until the stream ends or its metadata seem out of date.
    async fn follow(&mut self, mut changes: Changes, since: Instant) {
        loop {
            let alone_until = self.alone_since.map(|since| since + self.alone_max);
            let next = tokio::select! {
                next = changes.next() => next,
                () = self.view.suspected.notified() => {
                    if since.elapsed() < SUSPICION_PAUSE {
                        continue;
                    }
                    return;
                }
                () = passed(alone_until) => {
                    self.alone_max = (2 * self.alone_max).min(ALONE_MAX);
                    return;
                }
            };
            match next {
                Some(Ok(response)) => self.publish(&response),
                Some(Err(status)) => {
                    let reason = Failure::classify(&status).reason();
                    tracing::debug!(
                        endpoint = self.endpoint,
                        reason,
                        "the metadata watch failed"
                    );
                    return;
                }
                None => return,
            }
        }
    }

    /// Notes whether the watched broker knows an active controller.
    fn hear(&mut self, told: &v1::ClusterView) {
        if told.active_controller_id.is_some() {
            self.alone_since = None;
            self.alone_max = ALONE_MIN;
        } else {
            self.alone_since.get_or_insert_with(Instant::now);
        }
    }

    fn publish(&mut self, response: &v1::WatchClusterResponse) {
        if let Some(change) = &response.change {
            self.hear(change);
        }
        self.view.update(|snapshot| {
            let unchanged = v1::ClusterView::default();
            let change = response.change.as_ref().unwrap_or(&unchanged);
            snapshot.merge_change(change, &response.deleted_topic_ids);
            true
        });
    }

    /// Tries the other brokers, then the last one, until one answers.
    async fn reopen(&mut self) -> Changes {
        let began = Instant::now();
        let mut search = Search::new(&self.view.current().unique_id, Elapsed::ZERO);
        loop {
            let candidates = self.candidates(&self.view.current());
            let asked = candidates.len();
            for endpoint in candidates {
                if let Some(changes) = self.try_at(endpoint, &mut search).await {
                    return changes;
                }
            }
            let replaced = search.replaced(Elapsed::ZERO + began.elapsed(), asked);
            if let Some(error) = &replaced {
                for endpoint in search.strangers() {
                    let failure = Failure::Refused(error.clone());
                    self.connections.refuse(endpoint, failure);
                }
            }
            self.view.update(|snapshot| snapshot.set_replaced(replaced));
            let pause = self.backoff.on_failure();
            sleep(match std::mem::take(&mut self.is_unknown) {
                true => pause.max(UNKNOWN_PAUSE),
                false => pause,
            })
            .await;
        }
    }

    /// Opens a watch at this address if it belongs to the cluster.
    async fn try_at(&mut self, endpoint: String, search: &mut Search) -> Option<Changes> {
        let reason = match open(&self.connections, &endpoint).await {
            Ok((first, changes)) => {
                let known = self.view.current().unique_id.clone();
                if known.is_empty() || super::snapshot::unique_id(&first) == known {
                    self.connections.allow_all();
                    self.backoff.on_success();
                    self.endpoint = endpoint;
                    self.alone_since = None;
                    self.hear(&first);
                    self.view.update(|snapshot| {
                        snapshot.set_replaced(None);
                        snapshot.merge_all(&first);
                        true
                    });
                    return Some(changes);
                }
                search.on_stranger(&endpoint, super::snapshot::unique_id(&first));
                let other = super::snapshot::unique_id(&first);
                let reason = format!("it belongs to the cluster {other}, not to {known}");
                let failure = Failure::NotConnected(reason.clone());
                self.connections.refuse(&endpoint, failure);
                reason
            }
            Err(failure) => {
                search.on_silence(&endpoint);
                self.is_unknown |= matches!(
                    &failure,
                    Failure::Refused(error) if error.code == ErrorCode::SaslAuthenticationFailed
                );
                failure.reason()
            }
        };
        tracing::debug!(endpoint, reason, "cannot open a metadata watch");
        None
    }

    fn candidates(&self, snapshot: &ClusterSnapshot) -> Vec<String> {
        let mut all = endpoints(snapshot, &self.connections.config().bootstrap);
        // The broker that was just left comes last.
        if let Some(at) = all.iter().position(|endpoint| *endpoint == self.endpoint) {
            all.rotate_left(at + 1);
        }
        all
    }
}

/// Waits for a time, or for ever if there is none.
async fn passed(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// All known addresses: brokers in service, then fenced ones, then the bootstrap addresses.
pub(crate) fn endpoints(snapshot: &ClusterSnapshot, bootstrap: &[String]) -> Vec<String> {
    let brokers = || snapshot.brokers.values();
    let serving = brokers().filter(|b| !b.fenced && !b.in_controlled_shutdown);
    let others = brokers().filter(|b| b.fenced || b.in_controlled_shutdown);
    let mut all: Vec<String> = Vec::new();
    let known = serving.chain(others).map(|broker| &broker.endpoint);
    for endpoint in known.chain(bootstrap) {
        if !endpoint.is_empty() && !all.contains(endpoint) {
            all.push(endpoint.clone());
        }
    }
    all
}

/// Opens a watch and waits for its first response, whichever cluster it comes from.
async fn open(
    connections: &Connections,
    endpoint: &str,
) -> Result<(v1::ClusterView, Changes), Failure> {
    let mut client = connections.any_cluster(endpoint)?;
    // One connect timeout for the connection, and as much again for the first response.
    let limit = connections.config().connect_timeout * 2;
    let deadline = Instant::now() + limit;
    let late = || Failure::Broken(format!("no answer within {limit:?}"));
    let request = v1::WatchClusterRequest { topics: Vec::new() };
    let mut changes = timeout_at(deadline, client.watch_cluster(request))
        .await
        .map_err(|_| late())?
        .map_err(|status| Failure::classify(&status))?
        .into_inner();
    let first = timeout(
        deadline.saturating_duration_since(Instant::now()),
        changes.message(),
    )
    .await
    .map_err(|_| late())?
    .map_err(|status| Failure::classify(&status))?;
    let first = first
        .and_then(|response| response.change)
        .ok_or_else(|| Failure::Broken("the metadata watch ended without a response".to_owned()))?;
    Ok((first, changes))
}
