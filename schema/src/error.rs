//! The errors of the registry, with the codes of Confluent's REST API.

use serde::{Deserialize, Serialize};

/// The first three digits are the HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Code(pub u32);

impl Code {
    pub const BAD_REQUEST: Code = Code(400);
    pub const NO_ROUTE: Code = Code(404);
    pub const WRONG_METHOD: Code = Code(405);
    pub const UNAUTHENTICATED: Code = Code(40101);
    pub const FORBIDDEN: Code = Code(40301);
    pub const NO_SUBJECT: Code = Code(40401);
    pub const NO_VERSION: Code = Code(40402);
    pub const NO_SCHEMA: Code = Code(40403);
    pub const SUBJECT_SOFT_DELETED: Code = Code(40404);
    pub const SUBJECT_NOT_SOFT_DELETED: Code = Code(40405);
    pub const VERSION_SOFT_DELETED: Code = Code(40406);
    pub const VERSION_NOT_SOFT_DELETED: Code = Code(40407);
    pub const NO_CONFIG: Code = Code(40408);
    pub const NO_MODE: Code = Code(40409);
    pub const INCOMPATIBLE: Code = Code(40901);
    pub const INVALID_SCHEMA: Code = Code(42201);
    pub const INVALID_VERSION: Code = Code(42202);
    pub const INVALID_CONFIG: Code = Code(42203);
    pub const INVALID_MODE: Code = Code(42204);
    pub const NOT_PERMITTED: Code = Code(42205);
    pub const REFERENCED: Code = Code(42206);
    pub const ID_DIFFERS: Code = Code(42207);
    pub const INVALID_SUBJECT: Code = Code(42208);
    /// Also for input that exceeds its budget of time or memory.
    pub const TOO_LARGE: Code = Code(42209);
    pub const THROTTLED: Code = Code(42901);
    pub const STORE: Code = Code(50001);
    /// A change may have been made or not.
    pub const TIMEOUT: Code = Code(50002);
    pub const FORWARDING: Code = Code(50003);
    pub const NO_LEADER: Code = Code(50004);

    pub fn status(self) -> u16 {
        let status = if self.0 < 1_000 { self.0 } else { self.0 / 100 };
        u16::try_from(status).unwrap_or(500)
    }

    pub fn with(self, message: impl Into<String>) -> Error {
        Error {
            error_code: self,
            message: message.into(),
        }
    }
}

/// As in the body of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub error_code: Code,
    pub message: String,
}

impl Error {
    pub fn is_not_found(&self) -> bool {
        self.error_code.status() == 404
    }
}

pub type Result<T, E = Error> = std::result::Result<T, E>;
