//! Reads Java's JKS format: a header, entries, and a SHA-1 checksum that covers the password. Pure.

use anyhow::{Context as _, bail, ensure};
use bytes::Buf as _;
use ring::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use super::keystore::{Entries, KeyEntry, WRONG_PASSWORD};

/// The magic number, and version 2.
pub const HEADER: &[u8] = b"\xfe\xed\xfe\xed\0\0\0\x02";
const KEY_TAG: u32 = 1;
const CERTIFICATE_TAG: u32 = 2;
/// The checksum covers this text, too.
const CHECKSUM_SALT: &[u8] = b"Mighty Aphrodite";
const CORRUPT: &str = "the JKS file is truncated or corrupt";

/// The entries, with keys still encrypted. As in Java, only a password has the checksum verified.
pub fn read(file: &[u8], password: Option<&str>) -> anyhow::Result<Entries> {
    let mut rest = file;
    let entries = entries(&mut rest).context(CORRUPT)?;
    let checksum = rest.get(..SHA1_OUTPUT_LEN).context(CORRUPT)?;
    if let Some(password) = password {
        let covered = [CHECKSUM_SALT, &file[..file.len() - rest.len()]].concat();
        ensure!(
            sha1(password, &covered).as_ref() == checksum,
            WRONG_PASSWORD
        );
    }
    Ok(entries)
}

fn entries(rest: &mut &[u8]) -> Option<Entries> {
    *rest = rest.strip_prefix(HEADER)?;
    let mut entries = Entries::default();
    for _ in 0..rest.try_get_u32().ok()? {
        let tag = rest.try_get_u32().ok()?;
        let alias = String::from_utf8_lossy(&field(rest, 2)?).into_owned();
        let _created = rest.try_get_u64().ok()?;
        match tag {
            KEY_TAG => {
                let key = field(rest, 4)?;
                let chain = (0..rest.try_get_u32().ok()?).map(|_| certificate(rest));
                let chain = chain.collect::<Option<_>>()?;
                entries.keys.push(KeyEntry { alias, key, chain });
            }
            CERTIFICATE_TAG => entries.trusted.push(certificate(rest)?),
            _ => return None,
        }
    }
    Some(entries)
}

fn certificate(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let _type = field(rest, 2)?;
    field(rest, 4)
}

/// Bytes that follow their length, which is `width` bytes wide.
fn field(rest: &mut &[u8], width: usize) -> Option<Vec<u8>> {
    let length = usize::try_from(rest.try_get_uint(width).ok()?).ok()?;
    rest.split_off(..length).map(<[u8]>::to_vec)
}

/// The PKCS#8 key of an entry. That has a salt, the key XORed with repeated hashes of the salt, and
/// a hash of the key.
pub fn decrypt_key(encrypted: &[u8], password: &str) -> anyhow::Result<Vec<u8>> {
    let data = yasna::parse_der(encrypted, |reader| {
        reader.read_sequence(|fields| {
            let _algorithm = fields.next().read_der()?;
            fields.next().read_bytes()
        })
    });
    let data = data.ok().context(CORRUPT)?;
    let (salt, rest) = data.split_at_checked(SHA1_OUTPUT_LEN).context(CORRUPT)?;
    let (key, checksum) = rest
        .split_last_chunk::<SHA1_OUTPUT_LEN>()
        .context(CORRUPT)?;
    let mut key = key.to_vec();
    let mut mask = sha1(password, salt);
    for block in key.chunks_mut(SHA1_OUTPUT_LEN) {
        for (byte, mask) in block.iter_mut().zip(mask.as_ref()) {
            *byte ^= mask;
        }
        mask = sha1(password, mask.as_ref());
    }
    if sha1(password, &key).as_ref() != checksum {
        bail!("cannot decrypt the key: ssl.key.password is wrong or missing");
    }
    Ok(key)
}

fn sha1(password: &str, data: &[u8]) -> Digest {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend(data);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input)
}
