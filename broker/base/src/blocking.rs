//! Reads of logs on threads that may block, for calls that wait for them. A read that panics says
//! nothing of what is stored: it is logged, and its caller gets an error that clients retry.

use ottla_log::ReadError;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::env::{self, BlockingError};
use ottla_shell::error_chain;

/// Runs a read on a thread that may block.
pub async fn read_blocking<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let reason = match env::spawn_blocking(read).await {
        Ok(read) => return Ok(read),
        Err(BlockingError::Panicked(reason)) => reason,
        Err(BlockingError::Cancelled) => {
            let message = "the broker is shutting down";
            return Err(ApiError::new(ErrorCode::NodeShuttingDown, message));
        }
    };
    tracing::error!(reason, "a read from disk panicked");
    let message = "a read from disk failed unexpectedly; the broker's log has the reason";
    Err(ApiError::new(ErrorCode::StorageError, message))
}

/// The answer for a log that cannot be read.
pub fn read_failed(error: &ReadError) -> ApiError {
    match error {
        ReadError::OutOfRange { .. } => {
            ApiError::new(ErrorCode::OffsetOutOfRange, error.to_string())
        }
        _ => ApiError::new(ErrorCode::StorageError, error_chain(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_that_panics_is_an_error_that_clients_retry() {
        let read = read_blocking(|| -> Vec<u8> { panic!("on purpose") }).await;
        let error = read.expect_err("no data was read");
        assert_eq!(error.code, ErrorCode::StorageError);
        assert!(error.code.is_retriable());
        assert_eq!(read_blocking(|| 7).await, Ok(7));
    }
}
