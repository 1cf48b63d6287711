//! Stored credentials: no password can be read from them.

use std::fmt;

use crate::numbers::numbered;

numbered! {
    /// How a user proves to know a password (RFC 5802). The numbers are Kafka's.
    Mechanism {
        ScramSha256 = 1 "SCRAM-SHA-256",
        ScramSha512 = 2 "SCRAM-SHA-512",
    }
}

impl Mechanism {
    /// The numbers of iterations that are accepted, as in Kafka.
    pub const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=16_384;

    /// The length of its keys, in bytes.
    pub const fn key_bytes(self) -> usize {
        match self {
            Mechanism::ScramSha256 => 32,
            Mechanism::ScramSha512 => 64,
        }
    }
}

/// What is stored of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: u32,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl fmt::Debug for Credential {
    /// Leaves the keys out: they help to guess the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
