//! The client over real sockets, against an in-memory cluster whose failures can be ordered.

// The lint exempts only functions marked as tests, not their helpers.
#![allow(clippy::unwrap_used)]

mod admin;
mod consumer;
mod fake;
mod groups;
mod producer;
mod records;
mod replaced;
mod secure;
