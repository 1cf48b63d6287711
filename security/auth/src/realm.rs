//! What a server checks clients against.

use ottla_access::{Credential, Mechanism};

use crate::bearer::TokenRules;
use crate::scram::Decoys;

/// What a server knows when a message arrives.
#[derive(Clone, Copy)]
pub struct Realm<'a> {
    /// Finds the stored credential of a user.
    pub credentials: &'a dyn Fn(&str, Mechanism) -> Option<Credential>,
    /// Answers for users who do not exist.
    pub decoys: Decoys<'a>,
    /// Which tokens are accepted. `None` refuses all.
    pub tokens: Option<&'a TokenRules>,
    /// The time in milliseconds since 1970.
    pub now_ms: i64,
}

impl Realm<'_> {
    /// The credential of a user, or a made-up one, and whether the user has one. The work is the
    /// same for both.
    pub(crate) fn credential(&self, user: &str, mechanism: Mechanism) -> (Credential, bool) {
        let made_up = self.decoys.credential(user, mechanism);
        match (self.credentials)(user, mechanism) {
            Some(stored) => (stored, true),
            None => (made_up, false),
        }
    }
}
