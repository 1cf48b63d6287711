//! Writes a frame as a list of pieces, so that large fields are not copied.

use bytes::{BufMut as _, Bytes, BytesMut};

/// Smaller fields are copied, because writing each as a piece would cost more.
const PIECE_BYTES_MIN: usize = 4 * 1024;

/// A frame that is being written.
#[derive(Debug, Default)]
pub struct Writer {
    pieces: Vec<Bytes>,
    last: BytesMut,
    bytes: usize,
}

impl Writer {
    /// The bytes that were written.
    pub fn len(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.last.put_slice(bytes);
        self.bytes += bytes.len();
    }

    /// Adds bytes without a copy if they are many.
    pub(crate) fn put_piece(&mut self, piece: &Bytes) {
        if piece.len() < PIECE_BYTES_MIN {
            self.put(piece);
            return;
        }
        if !self.last.is_empty() {
            self.pieces.push(self.last.split().freeze());
        }
        self.bytes += piece.len();
        self.pieces.push(piece.clone());
    }

    /// Adds an empty piece, in whose place the sender writes so many bytes. No other piece is
    /// empty.
    pub(crate) fn put_placeholder(&mut self, bytes: usize) {
        self.pieces
            .extend((!self.last.is_empty()).then(|| self.last.split().freeze()));
        self.pieces.push(Bytes::new());
        self.bytes += bytes;
    }

    pub(crate) fn put_uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.put(&[(value & 0x7f) as u8 | 0x80]);
            value >>= 7;
        }
        self.put(&[value as u8]);
    }

    /// Adds what another writer wrote.
    pub(crate) fn append(&mut self, other: Writer) {
        for piece in other.pieces.iter().chain([&other.last.freeze()]) {
            self.put_piece(piece);
        }
    }

    /// What was written, in one piece.
    pub fn into_bytes(self) -> Bytes {
        if self.pieces.is_empty() {
            return self.last.freeze();
        }
        let mut whole = BytesMut::with_capacity(self.bytes);
        for piece in &self.pieces {
            whole.put_slice(piece);
        }
        whole.put_slice(&self.last);
        whole.freeze()
    }

    /// The frame with its length, in pieces.
    pub fn frame(mut self) -> Vec<Bytes> {
        let length = u32::try_from(self.bytes).unwrap_or(u32::MAX);
        if self.pieces.is_empty() {
            let mut whole = BytesMut::with_capacity(4 + self.last.len());
            whole.put_u32(length);
            whole.put_slice(&self.last);
            return vec![whole.freeze()];
        }
        let mut pieces = Vec::with_capacity(self.pieces.len() + 2);
        pieces.push(Bytes::copy_from_slice(&length.to_be_bytes()));
        pieces.append(&mut self.pieces);
        if !self.last.is_empty() {
            pieces.push(self.last.freeze());
        }
        pieces
    }
}
