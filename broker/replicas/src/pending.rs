//! The appends of one request. Replicas complete them one by one, and the caller gets all results
//! at once.

use std::sync::Arc;
use std::time::Instant;

use ottla_broker_core::partition::{ProduceAck, ProduceError};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// The result of one append.
pub type Appended = Result<ProduceAck, ApiError>;

/// The results of a request, in the order of its partitions.
pub type AllAppended = oneshot::Receiver<Vec<Appended>>;

/// A request whose batches are being appended.
#[derive(Debug)]
pub struct PendingAppends(Mutex<State>);

#[derive(Debug)]
struct State {
    results: Vec<Option<Appended>>,
    missing: usize,
    caller: Option<oneshot::Sender<Vec<Appended>>>,
    /// The request's bytes in flight, held until all results are there.
    bytes: Option<OwnedSemaphorePermit>,
    /// When each result came, if somebody asks.
    times: Option<Vec<Instant>>,
}

impl PendingAppends {
    /// Waits for the results of `count` partitions, at least one.
    pub fn new(count: usize, bytes: OwnedSemaphorePermit) -> (Arc<PendingAppends>, AllAppended) {
        let (caller, results) = oneshot::channel();
        let state = State {
            results: vec![None; count],
            missing: count,
            caller: Some(caller),
            bytes: Some(bytes),
            times: None,
        };
        (Arc::new(PendingAppends(Mutex::new(state))), results)
    }

    /// From now on, notes when results come.
    pub fn note_times(&self) {
        let mut state = self.0.lock();
        state.times = Some(vec![Instant::now(); state.results.len()]);
    }

    /// When the results came, if that is noted.
    pub fn times(&self) -> Vec<Instant> {
        self.0.lock().times.clone().unwrap_or_default()
    }

    /// Sets the result of one partition.
    pub fn complete(&self, index: usize, result: Result<ProduceAck, ProduceError>) {
        self.set(
            index,
            result.map_err(|error| ApiError::new(error.code, error.to_string())),
        );
    }

    /// Sets an error as the result of one partition.
    pub fn fail(&self, index: usize, code: ErrorCode, message: &str) {
        self.set(index, Err(ApiError::new(code, message)));
    }

    fn set(&self, index: usize, result: Appended) {
        let mut state = self.0.lock();
        let before = state.results[index].replace(result);
        assert!(before.is_none(), "result {index} came twice");
        if let Some(times) = &mut state.times {
            times[index] = Instant::now();
        }
        state.missing -= 1;
        if state.missing > 0 {
            return;
        }
        let results = std::mem::take(&mut state.results);
        let caller = state.caller.take();
        // The records are accepted or refused. A client that does not read its response must not
        // hold up others.
        let bytes = state.bytes.take();
        drop(state);
        drop(bytes);
        if let Some(caller) = caller {
            // The caller may be gone.
            let _ = caller.send(results.into_iter().flatten().collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::Offset;
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn bytes_are_given_back_with_the_last_result() {
        let room = Arc::new(Semaphore::new(10));
        let bytes = Arc::clone(&room).acquire_many_owned(10).await.unwrap();
        let (pending, results) = PendingAppends::new(2, bytes);
        let ack = ProduceAck {
            base_offset: Offset(7),
            log_start: Offset(0),
            log_append_time: None,
            duplicate: false,
        };
        pending.complete(1, Ok(ack));
        assert_eq!(room.available_permits(), 0);
        pending.fail(0, ErrorCode::InvalidRecord, "no key");
        assert_eq!(room.available_permits(), 10);
        let refused = ApiError::new(ErrorCode::InvalidRecord, "no key");
        assert_eq!(results.await.unwrap(), [Err(refused), Ok(ack)]);
    }
}
