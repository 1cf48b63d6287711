//! The protocols through which clients and other nodes reach the broker. A door turns bytes into a
//! call of a service, and its result into bytes.

pub mod grpc;
pub mod http;
pub mod kafka;
