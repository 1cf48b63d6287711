//! Limits the memory that clients occupy: responses to consumers and producers that they have not
//! read yet, and requests that producers have only partly sent. Each kind has a buffer limit of its
//! own.
//!
//! One host may use at most half of a buffer, however many connections it opens, so it cannot block
//! the others. If a buffer is full, calls that wait for room evict stalled calls, the longest
//! stalled first, by closing their connections: otherwise the HTTP/2 layer would keep the data for
//! the stalled reader. No call is evicted while there is room, or only because it is slow.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_model::limits::{
    ANSWER_BYTES_IN_FLIGHT, ANSWER_BYTES_PER_HOST, BATCH_BYTES_DEFAULT, FETCH_BYTES_IN_FLIGHT,
    FETCH_BYTES_MAX, FETCH_BYTES_PER_CONNECTION, FETCH_BYTES_PER_HOST, FETCH_BYTES_PER_STREAM,
    INCOMING_BYTES_IN_FLIGHT, INCOMING_BYTES_PER_HOST, VIEW_BYTES_IN_FLIGHT, VIEW_BYTES_PER_HOST,
};
use ottla_shell::{Connection, Progress};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::traces::RequestTrace;

/// A response is stalled if nothing of it, or of any other on its connection, was read for this
/// long. Even a slow reader needs much less for one piece.
const STALLED: Duration = Duration::from_secs(6);
/// The same for a response whose connection still reads others.
const STALLED_BESIDE_OTHERS: Duration = Duration::from_secs(60);
/// How long a call waits for room. Longer than [`STALLED`], and shorter than clients wait.
const PATIENCE: Duration = Duration::from_secs(9);
/// How often waiting calls look for stalled ones.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// From this many entries on, entries of calls that ended are removed.
const SWEEP_AT_LEAST: usize = 1_024;

/// A client machine, as far as addresses can tell. An IPv6 host can use any address of its network,
/// so the network counts as one host.
pub type Host = IpAddr;

pub fn host(peer: IpAddr) -> Host {
    match peer.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
        address => address,
    }
}

/// A part of a buffer, and when waiting calls last looked for stalled ones in it.
struct Part {
    room: Arc<Semaphore>,
    looked: Mutex<Option<Instant>>,
}

impl Part {
    fn new(bytes: usize) -> Part {
        Part {
            room: Arc::new(Semaphore::new(bytes)),
            looked: Mutex::new(None),
        }
    }

    /// Whether it is time to look for stalled calls again.
    fn looks(&self) -> bool {
        let now = Instant::now();
        let mut looked = self.looked.lock();
        let is_due = looked.is_none_or(|last| now >= last + LOOK_PAUSE);
        if is_due {
            *looked = Some(now);
        }
        is_due
    }
}

/// One buffer of a broker, with its limits.
pub struct UnreadRoom {
    /// Why it is full, as a message for people.
    full_of: &'static str,
    all: Part,
    bytes: usize,
    per_host: usize,
    hosts: Mutex<Hosts>,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Hosts {
    by_address: BTreeMap<Host, Weak<Part>>,
    sweep_at: usize,
}

#[derive(Default)]
struct Calls {
    list: Vec<Weak<Call>>,
    sweep_at: usize,
}

impl Default for UnreadRoom {
    fn default() -> UnreadRoom {
        let full_of = "fetch buffer full: consumers are not reading responses";
        UnreadRoom::new(full_of, FETCH_BYTES_IN_FLIGHT, FETCH_BYTES_PER_HOST)
    }
}

impl UnreadRoom {
    fn new(full_of: &'static str, bytes: usize, per_host: usize) -> UnreadRoom {
        UnreadRoom {
            full_of,
            all: Part::new(bytes),
            bytes,
            per_host,
            hosts: Mutex::default(),
            calls: Mutex::default(),
        }
    }

    /// The buffer for cluster metadata that is sent to clients. It is separate, so that slow
    /// consumers still learn of new leaders.
    pub fn of_views() -> UnreadRoom {
        let full_of = "metadata buffer full: clients are not reading updates";
        UnreadRoom::new(full_of, VIEW_BYTES_IN_FLIGHT, VIEW_BYTES_PER_HOST)
    }

    /// The buffer for requests of producers that have not arrived completely.
    pub fn of_requests() -> UnreadRoom {
        let full_of = "request buffer full: producers are not completing their requests";
        UnreadRoom::new(full_of, INCOMING_BYTES_IN_FLIGHT, INCOMING_BYTES_PER_HOST)
    }

    /// The buffer for responses to producers. It is separate, so that producers never wait for
    /// consumers.
    pub fn of_answers() -> UnreadRoom {
        let full_of = "response buffer full: producers are not reading responses";
        UnreadRoom::new(full_of, ANSWER_BYTES_IN_FLIGHT, ANSWER_BYTES_PER_HOST)
    }

    /// The bytes that are reserved now.
    pub fn used_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.all.room.available_permits())
    }

    pub fn limit_bytes(&self) -> usize {
        self.bytes
    }

    fn part_of(&self, host: Host) -> Arc<Part> {
        let mut hosts = self.hosts.lock();
        if let Some(part) = hosts.by_address.get(&host).and_then(Weak::upgrade) {
            return part;
        }
        if hosts.by_address.len() >= hosts.sweep_at {
            hosts.by_address.retain(|_, part| part.strong_count() > 0);
            hosts.sweep_at = SWEEP_AT_LEAST.max(2 * hosts.by_address.len());
        }
        let part = Arc::new(Part::new(self.per_host));
        hosts.by_address.insert(host, Arc::downgrade(&part));
        part
    }

    fn enter(&self, connection: &Connection) -> Arc<Call> {
        let host = connection.peer().map(host);
        let call = Arc::new(Call {
            connection: connection.clone(),
            host,
            part: host.map(|host| self.part_of(host)),
            held: AtomicUsize::new(0),
            taken: Progress::begin(),
        });
        let mut calls = self.calls.lock();
        if calls.list.len() >= calls.sweep_at {
            calls.list.retain(|call| call.strong_count() > 0);
            calls.sweep_at = SWEEP_AT_LEAST.max(2 * calls.list.len());
        }
        calls.list.push(Arc::downgrade(&call));
        call
    }

    /// Closes the connections of the longest stalled calls, of one host or of all, until there is
    /// room for one response.
    fn push_out(&self, of: Option<Host>) {
        let mut stalled: Vec<_> = {
            let calls = self.calls.lock();
            let live = calls.list.iter().filter_map(Weak::upgrade);
            let here = live.filter(|call| of.is_none() || call.host == of);
            here.filter(|call| call.is_stalled()).collect()
        };
        stalled.sort_by_key(|call| std::cmp::Reverse(call.taken.idle()));
        let mut freed = 0;
        for call in stalled {
            if freed >= FETCH_BYTES_MAX {
                return;
            }
            freed += call.held.load(Ordering::Relaxed);
            tracing::info!(
                host = ?call.host,
                held_bytes = call.held.load(Ordering::Relaxed),
                "closed a stalled connection while other calls waited: {}",
                self.full_of
            );
            call.connection.close();
        }
    }

    /// Reserves bytes of a part, and evicts stalled calls from it if necessary.
    async fn reserve(
        &self,
        part: &Part,
        of: Option<Host>,
        bytes: u32,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, ApiError> {
        // This never overtakes waiting calls: the semaphore serves them first.
        if let Ok(permit) = Arc::clone(&part.room).try_acquire_many_owned(bytes) {
            return Ok(permit);
        }
        let granted = Arc::clone(&part.room).acquire_many_owned(bytes);
        tokio::pin!(granted);
        loop {
            if part.looks() {
                self.push_out(of);
            }
            let pause = deadline.min(Instant::now() + LOOK_PAUSE);
            tokio::select! {
                biased;
                Ok(permit) = &mut granted => return Ok(permit),
                () = sleep_until(pause) => {}
            }
            if Instant::now() >= deadline {
                let message = format!("{}; retry in a moment", self.full_of);
                return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message));
            }
        }
    }
}

/// A call whose responses or requests occupy a buffer.
struct Call {
    connection: Connection,
    host: Option<Host>,
    /// The host's part of the buffer. It lives as long as something in it is held.
    part: Option<Arc<Part>>,
    held: AtomicUsize,
    taken: Progress,
}

impl Call {
    fn is_stalled(&self) -> bool {
        let idle = self.taken.idle();
        self.held.load(Ordering::Relaxed) > 0
            && idle >= STALLED
            && (self.connection.idle() >= STALLED || idle >= STALLED_BESIDE_OTHERS)
    }
}

/// The budget of one call or stream. Reservations count against the limits of the stream, the
/// connection, the host and the broker, in this order, so that a call that waits for its own limit
/// holds nothing of the shared ones.
#[derive(Clone)]
pub struct CallBudget {
    room: Arc<UnreadRoom>,
    /// `None` for calls that this broker makes to itself.
    call: Option<Arc<Call>>,
    stream: Option<Arc<Semaphore>>,
}

impl CallBudget {
    /// The budget of a call by itself, on this connection.
    pub fn of_call(room: &Arc<UnreadRoom>, connection: Option<&Connection>) -> CallBudget {
        CallBudget {
            room: Arc::clone(room),
            call: connection.map(|connection| room.enter(connection)),
            stream: None,
        }
    }

    pub fn of_stream(room: &Arc<UnreadRoom>, connection: Option<&Connection>) -> CallBudget {
        let stream = Some(Arc::new(Semaphore::new(FETCH_BYTES_PER_STREAM)));
        CallBudget {
            stream,
            ..CallBudget::of_call(room, connection)
        }
    }

    /// The budget of a stream that has one message in flight at a time.
    pub fn of_messages(room: &Arc<UnreadRoom>, connection: Option<&Connection>) -> CallBudget {
        let stream = Some(Arc::new(Semaphore::new(FETCH_BYTES_MAX)));
        CallBudget {
            stream,
            ..CallBudget::of_call(room, connection)
        }
    }

    /// Reserves room for a message of this size. Waits without limit until the previous message of
    /// the stream was read, and for a bounded time for the shared limits.
    pub async fn reserve_message(&self, bytes: usize) -> Result<Unread, ApiError> {
        let mut permits = Vec::with_capacity(3);
        if let Some(own) = &self.stream {
            // Never closed.
            if let Ok(permit) = Arc::clone(own)
                .acquire_many_owned(FETCH_BYTES_MAX as u32)
                .await
            {
                permits.push(permit);
            }
        }
        self.reserve_shared(permits, bytes.clamp(1, FETCH_BYTES_MAX))
            .await
    }

    /// Reserves room for the response to a producer, before its request is processed. Waits for a
    /// bounded time.
    pub async fn reserve_answer(&self, bytes: usize) -> Result<Unread, ApiError> {
        let bytes = bytes.clamp(1, ANSWER_BYTES_PER_HOST);
        self.reserve_shared(Vec::new(), bytes).await
    }

    /// Reserves room for a request that has begun to arrive. From now on, its sender can stall.
    /// Waits for a bounded time.
    pub async fn reserve_request(&self, bytes: usize) -> Result<Unread, ApiError> {
        let bytes = bytes.clamp(1, INCOMING_BYTES_PER_HOST);
        let mut request = self.reserve_shared(Vec::new(), bytes).await?;
        request.answer(bytes);
        Ok(request)
    }

    /// Reserves room for one response: for `max_bytes`, and at least for a batch of default size. A
    /// connection that has read little gets less. Waits without limit for the connection's own
    /// unread responses, and for a bounded time for the shared limits.
    pub async fn reserve(&self, max_bytes: usize) -> Result<Unread, ApiError> {
        if let Some(large) = self.try_reserve_large(max_bytes) {
            return Ok(large);
        }
        let mut most = max_bytes.clamp(BATCH_BYTES_DEFAULT, FETCH_BYTES_MAX);
        if let Some(call) = &self.call {
            most = most.min(BATCH_BYTES_DEFAULT.max(call.connection.share() / 2));
        }
        let bytes = u32::try_from(most).unwrap_or(u32::MAX);
        let mut permits = Vec::with_capacity(4);
        let connection = self
            .call
            .as_ref()
            .map(|call| call.connection.unread_bytes());
        for own in self.stream.iter().chain(connection) {
            // Never closed.
            if let Ok(permit) = Arc::clone(own).acquire_many_owned(bytes).await {
                permits.push(permit);
            }
        }
        self.reserve_shared(permits, most).await
    }

    /// Room for more than an ordinary response, if it is free now, and the connection has read much
    /// and has nothing unread.
    fn try_reserve_large(&self, bytes: usize) -> Option<Unread> {
        let call = self.call.as_ref().filter(|_| bytes > FETCH_BYTES_MAX)?;
        let take = |room: &Arc<Semaphore>, bytes: usize| {
            Arc::clone(room)
                .try_acquire_many_owned(u32::try_from(bytes).ok()?)
                .ok()
        };
        let mut permits = vec![take(
            call.connection.unread_bytes(),
            FETCH_BYTES_PER_CONNECTION,
        )?];
        for part in call.part.as_deref().into_iter().chain([&self.room.all]) {
            // Half of what is free stays for others.
            let is_free = part.room.available_permits() >= 2 * bytes;
            permits.push(is_free.then(|| take(&part.room, bytes))??);
        }
        Some(Unread {
            permits,
            bytes,
            call: self.call.clone(),
            is_answer: false,
            trace: None,
        })
    }

    /// Reserves room for a response with a batch that is larger than the limits of a stream and a
    /// connection. Only the shared limits count it.
    pub async fn reserve_oversized(&self, bytes: usize) -> Result<Unread, ApiError> {
        let bytes = bytes.min(FETCH_BYTES_PER_HOST);
        self.reserve_shared(Vec::new(), bytes).await
    }

    /// Adds the reservations of the shared limits to those of the call's own.
    async fn reserve_shared(
        &self,
        mut permits: Vec<OwnedSemaphorePermit>,
        most: usize,
    ) -> Result<Unread, ApiError> {
        let bytes = u32::try_from(most).unwrap_or(u32::MAX);
        let deadline = Instant::now() + PATIENCE;
        if let Some(call) = &self.call
            && let Some(part) = &call.part
        {
            permits.push(self.room.reserve(part, call.host, bytes, deadline).await?);
        }
        let all = &self.room.all;
        permits.push(self.room.reserve(all, None, bytes, deadline).await?);
        Ok(Unread {
            permits,
            bytes: most,
            call: self.call.clone(),
            is_answer: false,
            trace: None,
        })
    }
}

/// A reservation, which ends when this is dropped.
pub struct Unread {
    permits: Vec<OwnedSemaphorePermit>,
    bytes: usize,
    call: Option<Arc<Call>>,
    /// Whether the bytes wait for the client.
    is_answer: bool,
    /// The trace of the request, which ends with the reservation.
    pub trace: Option<Box<RequestTrace>>,
}

impl Unread {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// From now on, this many bytes wait for the client. The rest of the reservation is released.
    pub fn answer(&mut self, bytes: usize) {
        assert!(!self.is_answer, "{bytes} bytes are answered once");
        self.is_answer = true;
        self.bytes = bytes.min(self.bytes);
        for permit in &mut self.permits {
            let rest = permit.num_permits().saturating_sub(self.bytes);
            drop(permit.split(rest));
        }
        if let Some(call) = &self.call
            && call.held.fetch_add(self.bytes, Ordering::Relaxed) == 0
        {
            call.taken.mark();
        }
    }

    /// Takes up to this many bytes, for one of several responses that share the reservation.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Unread {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Unread {
            permits: self
                .permits
                .iter_mut()
                .filter_map(|it| it.split(bytes))
                .collect(),
            bytes,
            call: self.call.clone(),
            is_answer: self.is_answer,
            trace: None,
        }
    }

    /// The client has read this many bytes, and is ready for more.
    pub fn took(&self, bytes: usize) {
        if let Some(call) = &self.call {
            call.taken.mark();
            call.connection.took(bytes);
        }
    }

    /// Some of the bytes were sent.
    pub fn left(&self) {
        if let Some(call) = &self.call {
            call.taken.mark();
        }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        if let Some(call) = self.call.as_ref().filter(|_| self.is_answer) {
            call.held.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests;
