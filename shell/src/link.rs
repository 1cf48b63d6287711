//! Links between nodes that are secured as Kafka's listeners are. The node implements both ends.

use std::fmt::Debug;
use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_model::NodeId;

use crate::connection::Connection;
pub use crate::door::Door;
use crate::env::Socket;
use crate::transport::Transport;

/// Which of Kafka's listeners secures a connection to an internal port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// Calls of controllers, and calls to them.
    Controller,
    /// Replication, and other calls between brokers.
    Broker,
}

/// Opens connections to internal ports.
pub trait LinkClient: Debug + Send + Sync {
    /// Returns a connection that is ready for HTTP/2.
    fn connect<'a>(
        &'a self,
        link: Link,
        node: NodeId,
        address: (&'a str, u16),
        timeout: Duration,
    ) -> BoxFuture<'a, io::Result<Transport>>;
}

/// Called with an admitted connection before its first call is read.
pub type OnOpen = Box<dyn FnOnce(&Connection) + Send>;

/// Takes all connections of an internal port, but those of HTTP/1.
pub trait LinkServer: Send + Sync {
    /// Returns the connection of a node, ready for HTTP/2. Serves or refuses any other.
    fn accept(
        &self,
        stream: Box<dyn Socket>,
        door: Door,
    ) -> BoxFuture<'_, Option<(Transport, OnOpen)>>;
}
