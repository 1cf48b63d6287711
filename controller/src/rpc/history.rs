//! `ReadHistory` and `ReadMetadataAt`: the cluster's past, as this controller has it.

use std::time::Duration;

use ottla_metadata::encode_snapshot;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TimestampMs};
use ottla_proto::v1;
use ottla_shell::env::spawn_blocking;
use tokio::sync::Semaphore;

use super::ControllerHandler;
use crate::history::{IMAGE_BYTES_MAX, Page, Question, Unknown, requested};

const EVENTS_DEFAULT: usize = 100;
const EVENTS_MAX: usize = 1_000;
/// How long a response waits for events that are not written yet.
const PATIENCE: Duration = Duration::from_secs(1);
/// Each read uses a thread.
static READS: Semaphore = Semaphore::const_new(4);
/// Each reads whole images into memory.
static IMAGES: Semaphore = Semaphore::const_new(1);

/// `NOT_CONTROLLER` if this controller is not part of a quorum, or has no history.
pub async fn read(
    handler: &ControllerHandler,
    request: v1::DescribeHistoryRequest,
) -> Result<v1::ReadHistoryResponse, ApiError> {
    let question = question(&request)?;
    let end = handler.feed.current().image.offset;
    let history = ready(handler).await?;
    let written = history.written();
    let _place = place(&READS).await?;
    let (reader, asked) = (history.clone(), question.clone());
    let page = spawn_blocking(move || reader.page(&asked, end)).await;
    let page = page.ok().flatten().ok_or_else(no_history)?;
    let response = response(page, written.0.min(end.0), handler);
    Ok(v1::ReadHistoryResponse {
        response: Some(response),
    })
}

/// The same, and `INVALID_REQUEST` for a time that the history does not reach back to.
pub async fn metadata_at(
    handler: &ControllerHandler,
    request: v1::ReadMetadataAtRequest,
) -> Result<v1::ReadMetadataAtResponse, ApiError> {
    let time = TimestampMs(request.timestamp_ms);
    if time.0 < 0 {
        return Err(invalid("timestamp_ms", "the time is before 1970"));
    }
    let history = ready(handler).await?.clone();
    let _place = place(&IMAGES).await?;
    let reading = spawn_blocking(move || {
        let past = history.metadata_at(time)?;
        Some(past.and_then(|past| {
            let records = encode_snapshot(&past.image);
            let bytes: usize = records.iter().map(|record| record.len() + 8).sum();
            match bytes > IMAGE_BYTES_MAX {
                true => Err(Unknown::TooLarge),
                false => Ok((past, records)),
            }
        }))
    });
    let (past, records) = reading
        .await
        .ok()
        .flatten()
        .ok_or_else(no_history)?
        .map_err(|unknown| refused(&unknown))?;
    Ok(v1::ReadMetadataAtResponse {
        records,
        changed_ms: past.changed.0,
        active_controller_id: past.active_controller,
    })
}

fn refused(unknown: &Unknown) -> ApiError {
    match unknown {
        Unknown::Earlier | Unknown::Gap | Unknown::TooLarge => {
            invalid("timestamp_ms", &unknown.to_string())
        }
        Unknown::Store(_) | Unknown::Io(_) => {
            tracing::warn!(
                error = unknown as &dyn std::error::Error,
                "cannot read the past"
            );
            ApiError::new(ErrorCode::UnknownServerError, unknown.to_string())
        }
    }
}

/// The history with everything that this controller has applied.
async fn ready(handler: &ControllerHandler) -> Result<&crate::history::History, ApiError> {
    if handler.quorum.guard().is_outside() {
        let message = "this controller is not part of the quorum yet";
        return Err(ApiError::new(ErrorCode::NotController, message));
    }
    let end = handler.feed.current().image.offset;
    if !handler.history.reach(end, PATIENCE).await {
        // The broker retries. A partial history would deny events that the client has seen.
        let message = "this controller's history lags behind the metadata log";
        return Err(ApiError::new(ErrorCode::NotController, message));
    }
    Ok(&handler.history)
}

async fn place(places: &Semaphore) -> Result<tokio::sync::SemaphorePermit<'_>, ApiError> {
    places.acquire().await.map_err(|_| no_history())
}

/// The broker asks another controller.
fn no_history() -> ApiError {
    ApiError::new(
        ErrorCode::NotController,
        "this controller cannot read its history",
    )
}

fn invalid(field: &str, message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

fn question(request: &v1::DescribeHistoryRequest) -> Result<Question, ApiError> {
    let v1::DescribeHistoryRequest {
        object,
        from_ms,
        to_ms,
        newest_first,
        limit,
        page_token,
    } = request;
    let after = match page_token.as_str() {
        "" => None,
        token => {
            let offset = token.parse().ok().filter(|offset: &i64| *offset >= 0);
            Some(offset.ok_or_else(|| invalid("page_token", "no response had this page token"))?)
        }
    };
    let limit = match usize::try_from(*limit) {
        Ok(0) => EVENTS_DEFAULT,
        Ok(limit) => limit.min(EVENTS_MAX),
        Err(_) => return Err(invalid("limit", "the limit is negative")),
    };
    if from_ms.zip(*to_ms).is_some_and(|(from, to)| from > to) {
        return Err(invalid(
            "to_ms",
            "the end of the time span is before its start",
        ));
    }
    Ok(Question {
        object: object.as_ref().map(requested).transpose()?,
        from: from_ms.map(TimestampMs),
        to: to_ms.map(TimestampMs),
        newest_first: *newest_first,
        limit,
        after,
    })
}

fn response(
    page: Page,
    end_offset: i64,
    handler: &ControllerHandler,
) -> v1::DescribeHistoryResponse {
    let last = page.events.last().filter(|_| page.has_more);
    v1::DescribeHistoryResponse {
        next_page_token: last.map_or_else(String::new, |event| event.offset.to_string()),
        events: page.events,
        begins_ms: page.begins.map(|begins| begins.0),
        gaps: page.gaps,
        end_offset,
        answered_by: handler.quorum.guard().identity().node_id.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_makes_no_sense_is_refused_with_its_field() {
        let refused = |change: fn(&mut v1::DescribeHistoryRequest)| {
            let mut request = v1::DescribeHistoryRequest::default();
            change(&mut request);
            question(&request).unwrap_err().field.unwrap_or_default()
        };
        assert_eq!(refused(|it| it.limit = -1), "limit");
        assert_eq!(refused(|it| it.page_token = "x".to_owned()), "page_token");
        assert_eq!(refused(|it| it.page_token = "-3".to_owned()), "page_token");
        let backwards = refused(|it| (it.from_ms, it.to_ms) = (Some(2), Some(1)));
        assert_eq!(backwards, "to_ms");
    }

    #[test]
    fn a_response_has_a_limit_even_if_the_request_has_none() {
        let limit = |limit| {
            let request = v1::DescribeHistoryRequest {
                limit,
                ..v1::DescribeHistoryRequest::default()
            };
            question(&request).unwrap().limit
        };
        assert_eq!(limit(0), EVENTS_DEFAULT);
        assert_eq!(limit(7), 7);
        assert_eq!(limit(i32::MAX), EVENTS_MAX);
    }
}
