//! The bodies of the calls between controllers: Raft messages, encoded with postcard.

use std::time::Duration;

use bytes::Bytes;
use ottla_model::NodeId;
use ottla_model::checksum::crc32c;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::types::{LogId, SnapshotMeta, TypeConfig, Vote, VoteRequest, node_id};

/// The highest accepted term: one election per millisecond for nine thousand years. A term may be
/// far ahead of the receiver's own, because a controller that was away for long must be able to
/// return. But a term near the maximum of its type would make further elections impossible.
const TERM_MAX: u64 = 1 << 48;

/// What the `Vote` call carries. openraft's own request has another encoding than releases read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VoteBody {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// The leader asked for this election. No receiver uses it, but 0.4.0 expects the field.
    pub is_leadership_transfer: bool,
}

impl From<VoteRequest> for VoteBody {
    fn from(request: VoteRequest) -> VoteBody {
        VoteBody {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// The response to an append.
pub type AppendResponseBody = openraft::raft::StreamAppendResult<TypeConfig>;

/// What the `PreVote` call carries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PreVoteBody {
    /// Asks whether the receiver would grant this vote. The answer is openraft's response.
    Vote(VoteBody),
    /// Asks whether the receiver also finds that the leader's process ended, and whether the
    /// sender's log is long enough for its vote. The answer is a boolean. It allows an election
    /// before the lease expires.
    LeaderGone {
        leader: u64,
        term: u64,
        last_log_id: Option<LogId>,
    },
}

/// The first message of a snapshot transfer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotHead {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub bytes: u64,
}

/// The body of a call: the message, and behind it the CRC-32C of its bytes.
pub fn encode(body: &impl Serialize) -> Result<Bytes, Status> {
    let no_encoding = |error| Status::internal(format!("cannot encode a message: {error}"));
    let mut bytes = postcard::to_vec(body).map_err(no_encoding)?;
    let crc = crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    Ok(bytes.into())
}

/// Decodes a body. Postcard accepts almost any bytes and ignores trailing ones, and a damaged
/// message could carry any term and any vote. Therefore the checksum must match, and the message
/// must take up the whole body.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Status> {
    let unreadable = |why: &str| Status::invalid_argument(format!("invalid message body: {why}"));
    let Some((message, crc)) = body.split_last_chunk::<4>() else {
        return Err(unreadable("it is too short"));
    };
    if crc32c(message) != u32::from_be_bytes(*crc) {
        return Err(unreadable("its checksum does not match"));
    }
    match postcard::take_from_bytes(message) {
        Ok((decoded, [])) => Ok(decoded),
        Ok((_, rest)) => Err(unreadable(&format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(unreadable(&error.to_string())),
    }
}

/// Checks that a controller speaks in its own name and of a term that elections can have reached.
pub fn check_vote(vote: &Vote, from: NodeId) -> Result<(), Status> {
    let named = node_id(vote.leader_id.voted_for);
    if named != from {
        return Err(Status::invalid_argument(format!(
            "controller {from} sent a message that names controller {named} as its sender"
        )));
    }
    let term = vote.leader_id.term;
    if term > TERM_MAX {
        return Err(Status::invalid_argument(format!(
            "controller {from} sent a message with term {term}; the maximum is {TERM_MAX}"
        )));
    }
    Ok(())
}

/// A measured duration, as appends and their responses report it.
pub fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use openraft::raft::AppendError;
    use openraft::vote::RaftLeaderId as _;

    use super::super::types::{AppendResult, VoteResponse};
    use super::*;

    fn bytes(body: &impl Serialize) -> Vec<u8> {
        postcard::to_vec(body).unwrap()
    }

    fn log_id() -> LogId {
        LogId::new(Vote::new(4, 1).leader_id.to_committed(), 9)
    }

    #[test]
    fn votes_have_the_bytes_that_releases_read() {
        let mut request = VoteRequest::new(Vote::new(5, 2), Some(log_id()));
        let ordinary = VoteBody::from(request.clone());
        assert_eq!(bytes(&ordinary), [5, 1, 2, 0, 1, 4, 9, 0]);
        let pre_vote = PreVoteBody::Vote(ordinary);
        assert_eq!(bytes(&pre_vote), [0, 5, 1, 2, 0, 1, 4, 9, 0]);
        request.leadership_transfer_from = Some(Vote::new_committed(4, 1));
        assert_eq!(bytes(&VoteBody::from(request)), [5, 1, 2, 0, 1, 4, 9, 1]);
        let response = VoteResponse::new(Vote::new(5, 2), Some(log_id()), true);
        assert_eq!(bytes(&response), [5, 1, 2, 0, 1, 1, 4, 9]);
    }

    #[test]
    fn responses_to_appends_have_the_bytes_that_releases_read() {
        let sent = |result: AppendResult| {
            let body: AppendResponseBody = result.map_err(Into::into);
            bytes(&body)
        };
        let (log_id, hint) = (log_id(), None);
        assert_eq!(sent(Ok(Some(log_id))), [0, 1, 4, 9]);
        assert_eq!(
            sent(Err(AppendError::Conflict { log_id, hint })),
            [1, 0, 4, 9]
        );
        let later = AppendError::HigherVote(Vote::new_committed(5, 2));
        assert_eq!(sent(Err(later)), [1, 1, 5, 1, 2, 1]);
    }
}
