//! The REST API of Confluent's schema registry: the routes that serve it, and a client that reads
//! and copies any registry that has it.

mod client;
mod copy;
mod handlers;
mod http1;
mod parameters;
mod routes;

pub use client::{Client, Transport, segment};
pub use copy::{Copier, Wanted};
pub use http::Method;
pub use http1::{Connect, Http, Socket, Url};
pub use routes::{CONTENT_TYPE, Registry, Serving, failure, is_route, serve};
