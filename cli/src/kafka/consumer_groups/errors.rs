//! Errors in the words of Kafka's clients, which scripts look for. Pure.

use ottla_client::ClientError;
use ottla_model::ErrorCode;

use crate::exit::CommandError;

pub const PACKAGE: &str = "org.apache.kafka.common.errors";

/// The exception of an error, without its package, and its message.
fn exception(code: ErrorCode) -> Option<(&'static str, &'static str)> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => (
            "UnknownTopicOrPartitionException",
            "This server does not host this topic-partition.",
        ),
        ErrorCode::InvalidGroupId => (
            "InvalidGroupIdException",
            "The configured groupId is invalid.",
        ),
        ErrorCode::UnknownMemberId => (
            "UnknownMemberIdException",
            "The coordinator is not aware of this member.",
        ),
        ErrorCode::NonEmptyGroup => ("GroupNotEmptyException", "The group is not empty."),
        ErrorCode::GroupIdNotFound => ("GroupIdNotFoundException", "The group id does not exist."),
        ErrorCode::GroupSubscribedToTopic => (
            "GroupSubscribedToTopicException",
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it.",
        ),
        _ => return None,
    })
}

/// The message of an error; `other` if Kafka has none.
pub fn message(code: Option<ErrorCode>, other: impl ToString) -> String {
    let known = code.and_then(exception);
    known.map_or_else(|| other.to_string(), |(_, message)| message.to_owned())
}

/// The exception of an error with its message; `other` if Kafka has none.
pub fn thrown(code: Option<ErrorCode>, other: impl ToString) -> String {
    match code.and_then(exception) {
        Some((name, message)) => format!("{PACKAGE}.{name}: {message}"),
        None => other.to_string(),
    }
}

/// Why a command for groups of a kind failed. Kafka's tools name the exception of a group, but not
/// that of a topic. Only the one for share groups passes on the cluster's message.
pub fn reason(kind: &str, error: &CommandError) -> String {
    let mut causes = error.reason.chain();
    let code = causes.find_map(|cause| cause.downcast_ref::<ClientError>()?.code());
    match code.and_then(exception) {
        _ if code == Some(ErrorCode::UnknownTopicOrPartition) => message(code, error),
        Some((name, _)) if kind == "share" => format!("{PACKAGE}.{name}: {error}"),
        _ => thrown(code, error),
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::error::ApiError;

    use super::*;

    #[test]
    fn what_kafka_knows_has_its_words() {
        let said = |code| {
            let error = ClientError::from(ApiError::new(code, "ours"));
            reason("consumer", &CommandError::from(error))
        };
        assert_eq!(
            said(ErrorCode::GroupIdNotFound),
            "org.apache.kafka.common.errors.GroupIdNotFoundException: The group id does not exist."
        );
        let unknown = "This server does not host this topic-partition.";
        assert_eq!(said(ErrorCode::UnknownTopicOrPartition), unknown);
        assert_eq!(said(ErrorCode::DiskFull), "ours");
    }
}
