//! Proving who one is: the SASL mechanisms SCRAM-SHA-256 and -512, PLAIN and OAUTHBEARER as Apache
//! Kafka speaks them, for servers and clients. Pure: messages in, messages and a decision out.
//! Random bytes, the time and the stored credentials are arguments.
//!
//! ```
//! use ottla_access::Mechanism::ScramSha256;
//! use ottla_auth::*;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let password = Secret::new("pencil");
//! let stored = derive(ScramSha256, &password, &salt([7; 17]), ITERATIONS_DEFAULT)?;
//! let realm = Realm {
//!     credentials: &|user, _| (user == "anna").then(|| stored.clone()),
//!     decoys: Decoys { secret: &[8; 32], iterations: ITERATIONS_DEFAULT },
//!     tokens: None,
//!     now_ms: 0,
//! };
//!
//! let login = Login::Scram { mechanism: ScramSha256, user: "anna".into(), password };
//! let mut server = Server::begin(login.mechanism(), [1; 24]);
//! let (mut client, mut message) = Client::begin(login, [2; 24])?;
//! let identity = loop {
//!     match server.step(&message, &realm) {
//!         Step::Continue(answer) => message = client.step(&answer)?.expect("an answer"),
//!         Step::Done(identity, answer) => {
//!             assert_eq!(client.step(&answer)?, None);
//!             break identity;
//!         }
//!         Step::Failed(failure) => return Err(failure.into()),
//!     }
//! };
//! assert_eq!(identity.principal.name(), "anna");
//! # Ok(())
//! # }
//! ```

mod bearer;
mod client;
mod failure;
mod gs2;
mod plain;
mod realm;
mod sasl;
mod scram;
mod secret;
mod server;
mod session;

#[cfg(test)]
mod tests;

pub use bearer::{Identity, InvalidKeySet, InvalidToken, KeySet, TokenRules};
pub use client::{Client, Login, LoginError};
pub use failure::{Failure, Reason};
pub use realm::Realm;
pub use sasl::SaslMechanism;
pub use scram::{
    Decoys, ITERATIONS, ITERATIONS_DEFAULT, InvalidCredential, SALT_RANDOM_BYTES, derive,
    from_salted_password, salt,
};
pub use secret::Secret;
pub use server::{NONCE_RANDOM_BYTES, Server, Step};
pub use session::{check_session, fingerprint, open_session};
