//! The bodies of the calls between controllers: Raft messages, encoded with postcard.

use std::time::Duration;

use bytes::Bytes;
use ottla_model::NodeId;
use ottla_model::checksum::crc32c;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::types::{LogId, SnapshotMeta, Vote, VoteRequest, node_id};

/// The highest accepted term: one election per millisecond for nine thousand years. A term may be
/// far ahead of the receiver's own, because a controller that was away for long must be able to
/// return. But a term near the maximum of its type would make further elections impossible.
const TERM_MAX: u64 = 1 << 48;

/// What the `PreVote` call carries.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PreVoteBody {
    /// openraft's pre-vote request, with openraft's response.
    Vote(VoteRequest),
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
    let mut bytes = postcard::to_stdvec(body).map_err(no_encoding)?;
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
