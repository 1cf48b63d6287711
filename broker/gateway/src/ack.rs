//! Turns a subscriber's acknowledgements into commits of its group's offsets.

use std::cmp::Reverse;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::gateway::AckToken;
use ottla_broker_core::groups::{Commit, MemberRef, Name, NewOffset};
use ottla_broker_core::transactions::{Producer, Version};
use ottla_broker_service::joining::InTransaction;
use ottla_broker_service::{DataPlane, groups};
use ottla_metadata::LEVEL_WHOLE_GRPC;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset};

use crate::coordinator::CoordinatorCall;
use crate::invalid;

const TOKENS_MAX: usize = 10_000;
const FIELD: &str = "ack_tokens";

/// What a client acknowledges.
#[derive(Debug, Clone, Default)]
pub struct Acknowledgement {
    pub tokens: Vec<String>,
    /// Limits the only token to the records before this offset.
    pub before: Option<Offset>,
}

pub async fn ack(
    broker: &DataPlane,
    caller: &Caller,
    acknowledgement: &Acknowledgement,
    timeout: Duration,
) -> Result<(), ApiError> {
    let tokens = checked_tokens(broker, caller, acknowledgement)?;
    CoordinatorCall::Commit {
        tokens,
        transaction: None,
    }
    .send_with_retries(broker, caller, timeout)
    .await
}

/// The last token of each partition, if the caller may commit them.
pub(crate) fn checked_tokens(
    broker: &DataPlane,
    caller: &Caller,
    acknowledgement: &Acknowledgement,
) -> Result<Vec<AckToken>, ApiError> {
    let texts = &acknowledgement.tokens;
    if !(1..=TOKENS_MAX).contains(&texts.len()) {
        return Err(invalid(
            FIELD,
            format!(
                "a call must have 1 to {TOKENS_MAX} ack tokens, not {}",
                texts.len()
            ),
        ));
    }
    let tokens: Option<Vec<_>> = texts.iter().map(|it| AckToken::parse(it)).collect();
    let mut tokens = tokens.ok_or_else(|| {
        invalid(
            FIELD,
            "an ack token is malformed; it must come from Subscribe with a group",
        )
    })?;
    let first = &tokens[0];
    if tokens
        .iter()
        .any(|it| (it.member, &it.group, &it.topic) != (first.member, &first.group, &first.topic))
    {
        return Err(invalid(
            FIELD,
            "the ack tokens of a call must come from the same stream",
        ));
    }
    broker.permit(caller, Operation::Read, Resource::group(&first.group))?;
    broker.permit(caller, Operation::Read, Resource::topic(&first.topic))?;
    if let Some(before) = acknowledgement.before {
        limit_token(broker, &mut tokens, before)?;
    }
    tokens.sort_by_key(|it| (it.partition, Reverse(it.next)));
    tokens.dedup_by_key(|it| it.partition);
    Ok(tokens)
}

fn limit_token(
    broker: &DataPlane,
    tokens: &mut [AckToken],
    before: Offset,
) -> Result<(), ApiError> {
    let problem = match tokens {
        // A broker of an earlier version would acknowledge the whole response.
        _ if broker.image.current().level() < LEVEL_WHOLE_GRPC => {
            format!("needs feature level {LEVEL_WHOLE_GRPC}; run `ottla cluster upgrade`")
        }
        [token] if (Offset::ZERO..=token.next).contains(&before) => {
            token.next = before;
            return Ok(());
        }
        [token] => format!(
            "is {before}, but the token's response ends before {}",
            token.next
        ),
        _ => "needs exactly one ack token".to_owned(),
    };
    Err(invalid(
        "ack_before_offset",
        format!("ack_before_offset {problem}"),
    ))
}

/// Commits at this broker, which coordinates the group. A commit names one member epoch.
pub(crate) async fn commit(
    broker: &DataPlane,
    caller: &Caller,
    tokens: &[AckToken],
    transaction: Option<&(String, Producer)>,
) -> Result<(), ApiError> {
    let image = broker.image.current();
    let is_of_earlier_topic = |token: &&AckToken| {
        let current = image.topic_by_name(&token.topic).map(|it| it.id);
        token
            .topic_id
            .is_some_and(|id| current.is_some_and(|it| it != id))
    };
    if let Some(token) = tokens.iter().find(is_of_earlier_topic) {
        return Err(topic_deleted(&token.topic));
    }
    let mut tokens = Vec::from_iter(tokens);
    tokens.sort_by_key(|it| it.epoch);
    for of_epoch in Vec::from_iter(tokens.chunk_by(|a, b| a.epoch == b.epoch)) {
        let (commit, AckToken { group, topic, .. }) = (commit_of(of_epoch), of_epoch[0]);
        let results = match transaction {
            None => groups::commit(&broker.groups, caller, commit).await,
            Some((id, producer)) => {
                let transaction = InTransaction {
                    id,
                    version: Version::Two,
                };
                groups::commit_in_transaction(
                    &broker.groups,
                    caller,
                    transaction,
                    *producer,
                    commit,
                )
                .await
            }
        };
        match results.map(|it| it.into_iter().collect()) {
            Ok(Ok(())) => {}
            Ok(Err(ErrorCode::UnknownTopicOrPartition)) => return Err(topic_deleted(topic)),
            Ok(Err(code)) | Err(code) => return Err(group_error(group, code, code.name())),
        }
    }
    Ok(())
}

fn topic_deleted(topic: &str) -> ApiError {
    let message = format!("the topic '{topic}' was deleted");
    ApiError::new(ErrorCode::UnknownTopicOrPartition, message).in_field(FIELD)
}

fn commit_of(tokens: &[&AckToken]) -> Commit {
    let offsets = tokens.iter().map(|it| NewOffset {
        topic: Name::from(&*it.topic),
        partition: it.partition.0,
        offset: it.next.0,
        leader_epoch: -1,
        metadata: Name::default(),
    });
    let at = MemberRef {
        group: Name::from(&*tokens[0].group),
        member: tokens[0].member.to_string().into(),
        instance: None,
        generation: tokens[0].epoch,
    };
    Commit {
        at,
        offsets: offsets.collect(),
    }
}

/// All ways to lose a partition have one error, because they have one remedy.
pub(crate) fn group_error(group: &str, code: ErrorCode, reason: &str) -> ApiError {
    use ErrorCode as E;
    match code {
        E::UnknownMemberId
        | E::StaleMemberEpoch
        | E::FencedMemberEpoch
        | E::IllegalGeneration
        | E::RebalanceInProgress => {
            let message = format!(
                "the stream has left the group '{group}', or has lost the partition; subscribe again"
            );
            ApiError::new(E::FencedMemberEpoch, message)
        }
        E::InvalidRecordState => {
            ApiError::new(code, "an ack token is committed already").in_field(FIELD)
        }
        _ => ApiError::new(code, format!("group '{group}': {reason}")),
    }
}
