//! When a controller sends heartbeats, starts an election, or grants a pre-vote. Raft decides who
//! wins. No safety depends on these rules, because no read relies on a lease.

mod election_timer;
#[cfg(test)]
mod tests;
mod timeouts;

pub use election_timer::{Effect, ElectionTimer, Input, PreVote, RaftState};
pub use timeouts::{PeerDelays, RaftTimeouts, TimeoutConfig};
