//! Reads a frame, without trust in what it says about its own size.

use bytes::{Buf as _, Bytes};

/// The memory that a message may take besides four times its frame.
const MEMORY_MIN: usize = 4 * 1024 * 1024;
/// What a frame has beyond this are record batches, which take no further memory.
const COUNTED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Why a frame is not a valid message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the request ends early: it needs {needed} more bytes, and has {left}")]
    Truncated { needed: usize, left: usize },
    #[error("the request is malformed: a number has more digits than its type allows")]
    InvalidNumber,
    #[error("the request is malformed: a text is not valid UTF-8")]
    InvalidText,
    #[error("the request has too many small entries")]
    TooManyEntries,
}

/// The bytes of a frame that are not read yet.
#[derive(Debug)]
pub struct Reader {
    rest: Bytes,
    /// The memory that the message may still take.
    memory: usize,
}

impl Reader {
    /// What is left to read. The fields of the message will be slices of it.
    pub fn unread(&self) -> Bytes {
        self.rest.clone()
    }

    pub fn new(frame: Bytes) -> Reader {
        let memory = 4 * frame.len().min(COUNTED_BYTES_MAX) + MEMORY_MIN;
        Reader {
            rest: frame,
            memory,
        }
    }

    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The next bytes, without a copy.
    pub(crate) fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        self.need(count)?;
        Ok(self.rest.split_to(count))
    }

    fn need(&self, needed: usize) -> Result<(), DecodeError> {
        let left = self.remaining();
        match needed <= left {
            true => Ok(()),
            false => Err(DecodeError::Truncated { needed, left }),
        }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.need(N)?;
        let mut bytes = [0; N];
        self.rest.copy_to_slice(&mut bytes);
        Ok(bytes)
    }

    /// An unsigned number in groups of seven bits, the lowest first.
    pub(crate) fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value: u32 = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                return Err(DecodeError::InvalidNumber);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::InvalidNumber)
    }

    /// Room for `count` entries. Each takes at least one byte of the frame.
    pub(crate) fn room<T>(&mut self, count: usize) -> Result<Vec<T>, DecodeError> {
        self.need(count)?;
        let bytes = count.saturating_mul(size_of::<T>());
        let left = self.memory.checked_sub(bytes);
        self.memory = left.ok_or(DecodeError::TooManyEntries)?;
        Ok(Vec::with_capacity(count))
    }
}
