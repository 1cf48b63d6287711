//! Schemas in Avro, Protobuf and JSON Schema: how they are parsed, printed and compared, and how
//! their records are decoded. [`registry`] has the state of the schema registry. Pure: no
//! reference is ever read from the network or a disk.

mod avro;
mod budget;
pub mod condition;
pub mod decoding;
mod definition;
mod error;
mod incompatibility;
mod json;
mod json_schema;
pub mod limits;
mod protobuf;
pub mod registry;
mod schema;
pub mod validation;
pub mod wire;
pub mod worker;

pub use definition::{Bundle, Definition, Format, Guid, Import, Reference};
pub use error::{Code, Error, Result};
pub use incompatibility::{Incompatibility, Sides};
pub use json::Json;
pub use schema::{Rendering, Schema};
