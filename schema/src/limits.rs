//! The limits of schemas and their records. `docs/schema-registry.md` states them.

pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Of `metadata`, `ruleSet` and the references of a schema together.
pub const ANNEX_BYTES_MAX: usize = 256 << 10;
pub const SUBJECT_BYTES_MAX: usize = 1_024;
/// Levels of objects and arrays in JSON, in a schema or in a record.
pub const JSON_DEPTH_MAX: usize = 100;
/// Levels of brackets in a Protobuf file.
pub const PROTOBUF_DEPTH_MAX: usize = 32;
/// Dots in one declaration of a Protobuf file, such as in the path of an option.
pub const PROTOBUF_DOTS_MAX: usize = 64;
/// Of an Avro decimal. PostgreSQL has the same limit.
pub const DECIMAL_DIGITS_MAX: usize = 1_000;
/// The texts of all schemas that a batch or a page of the console names.
pub const USED_SCHEMAS_BYTES_MAX: usize = 32 << 20;
/// Levels of types within types, also through names and references.
pub const TYPE_DEPTH_MAX: usize = 128;
/// Direct and indirect references of one schema.
pub const IMPORTS_MAX: usize = 500;
pub const IMPORT_DEPTH_MAX: usize = 32;
pub const IMPORT_BYTES_MAX: usize = 8 << 20;
/// The largest key or value that is decoded.
pub const PAYLOAD_BYTES_MAX: usize = 8 << 20;
/// The most memory of a decoded key or value.
pub const DECODED_BYTES_MAX: usize = 128 << 20;
/// Pairs of types that one compatibility check looks at.
pub const COMPARISONS_MAX: usize = 200_000;
/// Incompatibilities that are named for one pair of schemas.
pub const INCOMPATIBILITIES_MAX: usize = 10;
