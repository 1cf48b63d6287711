//! What every other crate of the broker may use: its configuration and identity, errors, limits of
//! memory, quotas, traces, and the signal to stop.

pub mod blocking;
mod caller;
pub mod config;
mod errors;
pub mod identity;
pub mod kafka_access;
mod login_policy;
mod measures;
pub mod memory;
pub mod meters;
pub mod net;
mod offset_at;
pub mod pattern;
pub mod sizing;
pub mod stop;
pub mod throughput;
mod trace_context;
pub mod traces;
pub mod traffic;
pub mod work;

pub use caller::{Caller, Listener, certified};
pub use errors::Fatal;
pub use login_policy::LoginPolicy;
pub use measures::Measures;
pub use offset_at::{Isolation, OffsetAt};
pub use trace_context::{TRACE_PARENT, TraceContext};
