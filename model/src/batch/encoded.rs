//! Records that stay in their batch's encoding, so that reading them allocates nothing.

use bytes::Bytes;

use super::records::RecordForm;
use super::rewrite::take_nullable;
use super::varint::take_varint;
use crate::offset::Offset;
use crate::time::TimestampMs;

/// A verified record, which shares the memory of its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedRecord {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub header_count: usize,
    content: Bytes,
}

impl EncodedRecord {
    /// The size of the key, the value and the headers, with their lengths.
    pub fn content_bytes(&self) -> usize {
        self.content.len()
    }

    pub fn content(&self) -> RecordContent<'_> {
        RecordContent::split(&self.content).expect("the record was verified")
    }
}

impl RecordForm for EncodedRecord {
    fn of(offset: Offset, timestamp: TimestampMs, content: &[u8], all: &Bytes) -> Option<Self> {
        Some(EncodedRecord {
            offset,
            timestamp,
            header_count: RecordContent::verified(content)?.header_count,
            content: all.slice_ref(content),
        })
    }
}

/// The key, the value and the headers of a record.
#[derive(Debug, Clone, Copy)]
pub struct RecordContent<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    header_count: usize,
    headers: &'a [u8],
}

impl<'a> RecordContent<'a> {
    fn split(mut rest: &'a [u8]) -> Option<RecordContent<'a>> {
        Some(RecordContent {
            key: take_nullable(&mut rest)?,
            value: take_nullable(&mut rest)?,
            header_count: take_varint(&mut rest)?.max(0) as usize,
            headers: rest,
        })
    }

    pub(super) fn verified(bytes: &'a [u8]) -> Option<RecordContent<'a>> {
        let content = RecordContent::split(bytes)?;
        let mut rest = content.headers;
        for _ in 0..content.header_count {
            take_header(&mut rest)?;
        }
        rest.is_empty().then_some(content)
    }

    pub fn headers(&self) -> impl Iterator<Item = (&'a str, Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.headers;
        (0..self.header_count).map_while(move |_| take_header(&mut rest))
    }
}

fn take_header<'a>(rest: &mut &'a [u8]) -> Option<(&'a str, Option<&'a [u8]>)> {
    let key = str::from_utf8(take_nullable(rest)??).ok()?;
    Some((key, take_nullable(rest)?))
}
