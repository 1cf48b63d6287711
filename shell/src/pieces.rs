//! Writes a message that consists of several buffers.

use std::io::{self, IoSlice};

use bytes::Bytes;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

/// The most pieces that one call to the kernel writes.
const PIECES_AT_ONCE: usize = 256;

/// Writes the pieces without a copy. Calls `progressed` with the bytes of each step.
pub async fn write_pieces(
    stream: &mut (impl AsyncWrite + Unpin),
    pieces: &[Bytes],
    progressed: impl Fn(usize),
) -> io::Result<()> {
    for some in pieces.chunks(PIECES_AT_ONCE) {
        let mut slices = Vec::from_iter(some.iter().map(|it| IoSlice::new(it)));
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            let written = match &*rest {
                [only] => stream.write(only).await?,
                several => stream.write_vectored(several).await?,
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            progressed(written);
            IoSlice::advance_slices(&mut rest, written);
        }
    }
    // TLS buffers what a full socket does not take, and sends it only on a write or a flush.
    stream.flush().await
}
