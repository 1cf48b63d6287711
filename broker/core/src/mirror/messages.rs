//! The errors and phrases that several calls of a mirror share.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

/// An error that clients do not retry.
pub fn refusal(message: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message)
}

pub fn no_such_mirror(name: &str) -> ApiError {
    let message = format!("there is no mirror '{name}'");
    ApiError::new(ErrorCode::ResourceNotFound, message).in_field("name")
}

pub fn source_timeout() -> ApiError {
    refusal("timed out waiting for the source".to_owned())
}

/// The first few of many things, for a message.
pub fn some_of(all: impl IntoIterator<Item = String>) -> String {
    const SHOWN: usize = 5;
    let mut all = all.into_iter();
    let mut shown: Vec<String> = all.by_ref().take(SHOWN).collect();
    let more = all.count();
    shown.extend((more > 0).then(|| format!("and {more} more")));
    shown.join(", ")
}
