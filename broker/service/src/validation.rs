//! Validates the batches of a produce request. Those that must be decompressed, or are very large,
//! go to other threads, so that they do not delay the other connections of this one.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::Caller;
use ottla_model::batch::{BatchHeader, is_costly_to_validate};
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::limits::PRODUCE_MESSAGE_BYTES_MAX;
use ottla_model::{ErrorCode, TimestampMs};
use ottla_schema::validation::Ids;
use ottla_shell::env::{self, BlockingError};
use ottla_shell::{FairPermit, FairSemaphore};

use super::lookup::PartitionError;
use super::records::validate;

/// The most requests of one tenant that are validated at once. Each may hold a decompressed batch.
const WORKERS_MAX: usize = 8;
/// How long a request waits for a worker.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);

/// A batch and the settings of its topic, or why it is refused already.
pub type Unvalidated = Result<(Bytes, Arc<TopicConfig>), PartitionError>;
/// A batch as it is to be stored, with its schemas if the topic validates them.
pub type Valid = Result<(Bytes, BatchHeader, Option<Ids>), PartitionError>;

/// The results for a request's batches, in order.
pub struct Validated {
    pub batches: Vec<Valid>,
    /// Bounds the memory of batches that have grown, until the request's budget counts them.
    pub worker: Option<FairPermit>,
}

/// The threads that decompress and recompress batches.
pub struct Validators(FairSemaphore);

impl Default for Validators {
    fn default() -> Validators {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let workers = env::scheduler().threads(cores.min(WORKERS_MAX));
        Validators(FairSemaphore::new(workers + 1, workers))
    }
}

impl Validators {
    pub async fn validate(
        &self,
        caller: &Caller,
        batches: Vec<Unvalidated>,
        now: TimestampMs,
    ) -> Result<Validated, ApiError> {
        let mut candidates = batches.iter().flatten();
        if !candidates.any(|(batch, config)| is_costly_to_validate(batch, config)) {
            return Ok(validate_all(batches, now, None));
        }
        let tenant = caller.tenant();
        let Ok(worker) = tokio::time::timeout(WORKER_TIMEOUT, self.0.acquire(&[&tenant])).await
        else {
            let message = "too many batches are waiting to be validated; nothing was \
                           written, try again in a moment";
            return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message));
        };
        env::spawn_blocking(move || validate_all(batches, now, Some(worker)))
            .await
            .map_err(|error| match error {
                BlockingError::Panicked(_) => ApiError::new(
                    ErrorCode::InvalidRecord,
                    "a batch cannot be decompressed or decoded",
                ),
                BlockingError::Cancelled => {
                    ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down")
                }
            })
    }
}

fn validate_all(
    batches: Vec<Unvalidated>,
    now: TimestampMs,
    worker: Option<FairPermit>,
) -> Validated {
    let (mut sent, mut stored) = (0, 0);
    let batches = batches.into_iter().map(|batch| {
        let (mut batch, config) = batch?;
        if stored > PRODUCE_MESSAGE_BYTES_MAX {
            // Retriable: the client sends the remaining batches again.
            let message = format!(
                "with the compression.type of their topics, the batches of this request have more \
                 than {PRODUCE_MESSAGE_BYTES_MAX} bytes; this one was not appended"
            );
            return Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message).into());
        }
        let bytes = batch.len();
        let mut ids = config.validates_schemas().then(Ids::default);
        let header = match &mut ids {
            Some(ids) => validate(
                &mut batch,
                &config,
                now,
                Some(&mut |it| ids.note(&config, it)),
            ),
            None => validate(&mut batch, &config, now, None),
        }?;
        (sent, stored) = (sent + bytes, stored + batch.len());
        Ok((batch, header, ids))
    });
    Validated {
        batches: batches.collect(),
        worker: worker.filter(|_| stored > sent),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use ottla_model::batch::{BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;

    use super::*;

    fn batch(compression: Compression, bytes: usize) -> Unvalidated {
        let mut builder = BatchBuilder::new(compression);
        let record = NewRecord {
            value: Some(&vec![0; bytes]),
            ..NewRecord::default()
        };
        builder.push(&record).unwrap();
        let config = TopicConfig::resolve([("compression.type", "uncompressed")]);
        Ok((builder.build().unwrap(), Arc::new(config)))
    }

    #[tokio::test]
    async fn only_compressed_batches_wait_for_a_worker() {
        let validators = Validators(FairSemaphore::new(1, 1));
        let caller = Caller::this_broker("test");
        let validate = |compression| {
            validators.validate(&caller, vec![batch(compression, 999)], TimestampMs(0))
        };
        let grown = validate(Compression::Lz4).await.unwrap();
        assert!(validate(Compression::None).now_or_never().is_some());
        let mut waiting = Box::pin(validate(Compression::Lz4));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(validators.0.acquire(&[]).now_or_never().is_none());
        drop(grown);
        assert!(waiting.await.unwrap().batches[0].is_ok());
    }

    #[test]
    fn a_small_request_cannot_grow_without_bound() {
        let batches = vec![batch(Compression::Zstd, 1_000_000); 1_000];
        let validated = validate_all(batches, TimestampMs(0), None).batches;
        assert_eq!(validated.iter().flatten().count(), 106);
        assert!(
            validated[999]
                .as_ref()
                .unwrap_err()
                .error
                .code
                .is_retriable()
        );
    }
}
