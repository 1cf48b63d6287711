//! Why a server refuses a client: one sentence for the client, the reason for the server's log.

use crate::bearer::InvalidToken;

/// An authentication that failed. Its text is what the client is told; `reason` is for the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("authentication failed")]
pub struct Failure {
    /// The name that the client claimed, if it got that far.
    pub user: Option<String>,
    pub reason: Reason,
}

/// The reason of a failure. It contains no secret, but tells whether a user exists.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("the message has {bytes} bytes, at most {max} are allowed")]
    TooLong { bytes: usize, max: usize },
    #[error("the message is malformed: {0}")]
    Malformed(&'static str),
    #[error("the client demands channel binding, which is not supported")]
    ChannelBinding,
    #[error("the header in the client's final message differs from the one in its first")]
    OtherHeader,
    #[error("the client uses a delegation token, which is not supported")]
    DelegationToken,
    #[error("the client demands an unknown extension")]
    Extension,
    #[error("the client wants to act as another user than it authenticates as")]
    OtherUser,
    #[error("there is no such user with a password for this mechanism")]
    UnknownUser,
    #[error("the nonce is not the one of this exchange")]
    OtherNonce,
    #[error("wrong password")]
    WrongPassword,
    #[error("no issuer of tokens is configured")]
    NoIssuer,
    #[error(transparent)]
    Token(#[from] InvalidToken),
    #[error("the session has expired, or was opened before the password was changed")]
    Session,
    #[error("the exchange is over")]
    Over,
}

impl Reason {
    /// The failure of a client that claimed this name.
    pub(crate) fn of(self, user: &str) -> Failure {
        Failure {
            user: Some(user.to_owned()),
            reason: self,
        }
    }
}

impl From<Reason> for Failure {
    fn from(reason: Reason) -> Failure {
        Failure { user: None, reason }
    }
}
