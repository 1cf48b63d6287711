//! The HTTP door of a node: health, metrics and the schema registry for programs, and the console
//! for people. It is handed what it shows: the node through [`Node`], the cluster through a client
//! of its own, and drills through [`Drills`]. Reads need no JavaScript, and every page is also
//! there as JSON.

mod admission;
mod answer;
mod base_path;
mod connect;
mod console;
mod door;
mod drills;
mod hosts;
mod json_nulls;
mod login;
mod node;
mod pages;
mod registry;
mod request;
mod router;
mod unique_names;
mod visit;
mod visitor;

pub use base_path::BasePath;
pub use door::{HttpRuntimes, Node, Site, SiteSettings, door, with_http2};
pub use drills::Drills;
pub use visitor::{Denied, Session, Visitor};
