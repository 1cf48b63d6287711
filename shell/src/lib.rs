//! What the shells of controllers and brokers need from the machine: their environment, supervised
//! tasks, a listener that identifies protocols, connections that can be closed, metrics, and the
//! text of errors. Does not depend on metadata or services. Of logs it knows only the disk and the
//! units.

mod authority;
mod clock;
mod coalesce;
mod connection;
mod dial;
mod door;
pub mod env;
mod fair;
mod held_stream;
pub mod link;
pub mod listener;
pub mod metrics;
mod peer;
mod pieces;
mod places;
pub mod tasks;
mod told;
pub mod transport;
mod usage;

pub use clock::Clock;
pub use connection::{Connection, Progress, WeakConnection};
pub use dial::{ANY_NODE, Dialer};
pub use door::{FORWARDING_PREFACE, REPLICATION_PREFACE};
pub use fair::{FairPermit, FairSemaphore};
pub use held_stream::HeldStream;
pub use peer::Peer;
pub use pieces::write_pieces;
pub use places::{ListenerName, Place, Places};
pub use told::{error_chain, remedy, told};
pub use usage::{LastError, Usage, UsageCounts};
