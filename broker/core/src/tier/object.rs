//! The names of objects, and their checksummed sections.
//!
//! A section is its content, the content's length, a CRC-32C of the object's id and the content,
//! and the magic `OTT1`. Numbers have four bytes, big endian. So an object can be read from its end
//! without a manifest, and one under a wrong name is corrupt.

use std::fmt::Display;

use bytes::Bytes;
use ottla_model::checksum::crc32c_of;
use ottla_model::tier::ObjectId;
use serde::Serialize;
use serde::de::DeserializeOwned;

const MAGIC: [u8; 4] = *b"OTT1";
pub const TRAILER_BYTES: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Batches, and a section with their index.
    Segment,
    /// A section with a manifest, and one with the producer state at its end.
    Manifest,
    /// A section with entries of segments.
    Page,
}

impl Kind {
    pub fn name(self, id: ObjectId) -> String {
        match self {
            Kind::Segment => format!("{id}.segment"),
            Kind::Manifest => format!("{id}.manifest"),
            Kind::Page => format!("{id}.page"),
        }
    }
}

/// `None` for a key that no broker has written.
pub fn parse_key(key: &str) -> Option<ObjectId> {
    let name = key.rsplit('/').next()?;
    let id = ObjectId::parse(
        key.split('/').next()?.parse().ok()?,
        name.split_once('.')?.0,
    )?;
    let kinds = [Kind::Segment, Kind::Manifest, Kind::Page];
    kinds.iter().any(|it| it.name(id) == name).then_some(id)
}

/// The bytes are not those that were uploaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corruption;

fn trailer(id: impl Display, content: &[u8]) -> [[u8; 4]; 3] {
    let crc = crc32c_of([id.to_string().as_bytes(), content]);
    [
        (content.len() as u32).to_be_bytes(),
        crc.to_be_bytes(),
        MAGIC,
    ]
}

pub fn seal(id: impl Display, mut content: Vec<u8>) -> Bytes {
    content.extend(trailer(id, &content).as_flattened());
    content.into()
}

pub fn unseal(id: impl Display, section: &[u8]) -> Result<&[u8], Corruption> {
    let (content, found) = section
        .split_last_chunk::<TRAILER_BYTES>()
        .ok_or(Corruption)?;
    let is_intact = found == trailer(id, content).as_flattened();
    is_intact.then_some(content).ok_or(Corruption)
}

/// The size of the section that ends with this trailer.
pub fn section_bytes(trailer: &[u8]) -> Result<u64, Corruption> {
    let length = trailer
        .first_chunk()
        .filter(|_| trailer.ends_with(&MAGIC))
        .ok_or(Corruption)?;
    Ok(u64::from(u32::from_be_bytes(*length)) + TRAILER_BYTES as u64)
}

/// A section with JSON.
pub fn encode(id: ObjectId, value: &impl Serialize) -> Bytes {
    seal(
        id,
        serde_json::to_vec(value).expect("numbers and text are valid JSON"),
    )
}

pub fn decode<T: DeserializeOwned>(id: ObjectId, section: &[u8]) -> Result<T, Corruption> {
    serde_json::from_slice(unseal(id, section)?).map_err(|_| Corruption)
}
