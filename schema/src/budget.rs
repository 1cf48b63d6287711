//! Limits the JSON that a record decodes to. A few bytes can stand for many fields with long names.

use crate::json::Json;
use crate::limits::DECODED_BYTES_MAX;

/// Even an empty Protobuf message shows all its fields.
const BASE_BYTES: usize = 4 << 20;
const BYTES_PER_PAYLOAD_BYTE: usize = 1_024;

/// The memory that the decoding of a key or a value may still take.
pub struct DecodeBudget(usize);

impl DecodeBudget {
    pub fn for_payload(bytes: usize) -> DecodeBudget {
        let proportional = bytes.saturating_mul(BYTES_PER_PAYLOAD_BYTE);
        DecodeBudget(proportional.min(DECODED_BYTES_MAX - BASE_BYTES) + BASE_BYTES)
    }

    /// Counts a JSON value or a name, with the bytes of its text.
    pub fn spend(&mut self, text_bytes: usize) -> Result<(), String> {
        let left = self.0.checked_sub(size_of::<Json>() + text_bytes);
        self.0 = left.ok_or("the record expands to too much JSON for its size")?;
        Ok(())
    }

    /// Counts a name of the schema, and copies the name.
    pub fn copy(&mut self, name: &str) -> Result<String, String> {
        self.spend(name.len()).map(|()| name.to_owned())
    }
}
