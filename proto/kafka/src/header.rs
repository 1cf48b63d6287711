//! The headers of requests and responses.

use bytes::Bytes;

use crate::Text;
use crate::codec::{Version, Wire};
use crate::message::skip_tagged;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// What a request says before its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: i16,
    pub api_version: i16,
    pub correlation_id: i32,
    pub client_id: Option<Text>,
}

/// The client id has a fixed length in all versions of the header.
const FIXED: Version = Version {
    number: 1,
    is_flexible: false,
};

impl RequestHeader {
    /// Begins a request. `has_tags` is whether its version is flexible.
    pub fn write(&self, has_tags: bool) -> Writer {
        let mut writer = Writer::default();
        self.api_key.write(&mut writer, FIXED);
        self.api_version.write(&mut writer, FIXED);
        self.correlation_id.write(&mut writer, FIXED);
        self.client_id.write(&mut writer, FIXED);
        if has_tags {
            writer.put_uvarint(0);
        }
        writer
    }

    /// Reads the header of a frame. `flexible_from` gives the first flexible version of an API.
    ///
    /// # Errors
    /// If the frame is too short, or the client id is not valid.
    pub fn read(
        frame: Bytes,
        flexible_from: impl FnOnce(i16) -> Option<i16>,
    ) -> Result<(RequestHeader, Reader), DecodeError> {
        let mut reader = Reader::new(frame);
        let header = RequestHeader {
            api_key: i16::read(&mut reader, FIXED)?,
            api_version: i16::read(&mut reader, FIXED)?,
            correlation_id: i32::read(&mut reader, FIXED)?,
            client_id: Option::read(&mut reader, FIXED)?,
        };
        let first = flexible_from(header.api_key);
        if first.is_some_and(|first| header.api_version >= first) {
            skip_tagged(&mut reader)?;
        }
        Ok((header, reader))
    }
}

/// Begins a response. `has_tags` is whether the header has tagged fields: in flexible versions,
/// except in those of `ApiVersions`, whose header clients read before they know the version.
pub fn response_header(correlation_id: i32, has_tags: bool) -> Writer {
    let mut writer = Writer::default();
    writer.put(&correlation_id.to_be_bytes());
    if has_tags {
        writer.put_uvarint(0);
    }
    writer
}
