//! The wire protocol of Apache Kafka: frames, headers and messages in all versions that brokers
//! advertise. It turns bytes into messages and back, and makes no decisions.
//!
//! Received bytes are not trusted: a count is checked against the bytes that are left, and a
//! message takes no more memory than four times its frame and a constant. Large fields are slices
//! of the frame.

mod codec;
pub mod consumer_protocol;
mod fields;
pub mod group_records;
mod header;
mod message;
pub mod messages;
mod reader;
pub mod share_records;
pub mod streams_records;
pub mod transaction_records;
mod writer;

pub use bytestring::ByteString as Text;
pub use codec::{Topic, Version, Wire};
pub use fields::{Id, Nullable, Records};
pub use header::{RequestHeader, response_header};
pub use message::Message;
pub use reader::{DecodeError, Reader};
pub use writer::Writer;

#[cfg(test)]
mod tests;
