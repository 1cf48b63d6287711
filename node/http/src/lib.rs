//! The HTTP door of a node: its health and its metrics for programs, and the console for people. It
//! is handed what it shows: the node through [`Node`], the cluster through a client of its own, and
//! drills through [`Drills`].
//! Reads need no JavaScript, and every page is also there as JSON.

mod answer;
mod console;
mod door;
mod drills;
mod hosts;
mod pages;
mod request;
mod router;
mod visitor;

pub use door::{Node, Site, door, with_http2};
pub use drills::Drills;
pub use visitor::{Denied, Session, Visitor};
