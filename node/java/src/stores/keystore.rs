//! Converts keystores and truststores to PEM. Their content says which format they have. Pure.

use anyhow::{Context as _, anyhow, ensure};
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pem::Pem;

use super::{jks, pkcs8};

pub const WRONG_PASSWORD: &str = "the store's password is wrong or missing, or the file is corrupt";
const CERTIFICATE: &str = "CERTIFICATE";
const KEY: &str = "PRIVATE KEY";
const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// What a JKS or PKCS12 store has, in DER form.
#[derive(Default)]
pub struct Entries {
    pub trusted: Vec<Vec<u8>>,
    pub keys: Vec<KeyEntry>,
}

pub struct KeyEntry {
    pub alias: String,
    pub key: Vec<u8>,
    /// The key's own certificate comes first.
    pub chain: Vec<Vec<u8>>,
}

/// The text of a file, if it is in PEM form.
pub fn as_pem(file: &[u8]) -> Option<String> {
    let text = ottla_text::decode_lines(file).ok()?;
    text.contains("-----BEGIN ").then_some(text)
}

/// The trusted certificates of a JKS or PKCS12 store. As in Java, those of its keys count.
pub fn trusted(file: &[u8], password: Option<&str>) -> anyhow::Result<String> {
    let Entries { mut trusted, keys } = entries(file, password)?;
    trusted.extend(
        keys.into_iter()
            .filter_map(|it| it.chain.into_iter().next()),
    );
    ensure!(!trusted.is_empty(), "the store has no certificate");
    Ok(trusted.iter().map(|it| encode(CERTIFICATE, it)).collect())
}

/// The aliases of the keys in a JKS or PKCS12 store, and the first of these keys with its chain.
pub fn identity(
    file: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> anyhow::Result<(Vec<String>, Option<String>)> {
    let mut keys = entries(file, password)?.keys;
    keys.sort_by(|a, b| a.alias.cmp(&b.alias));
    let aliases = keys.iter().map(|it| it.alias.clone()).collect();
    let Some(KeyEntry { mut key, chain, .. }) = keys.into_iter().next() else {
        return Ok((aliases, None));
    };
    if file.starts_with(jks::HEADER) {
        key = jks::decrypt_key(&key, key_password.or(password).unwrap_or_default())?;
    }
    Ok((aliases, Some(encode_identity(&key, &chain)?)))
}

/// The decrypted key and the chain in a PEM text. `None` if the text can be used as it is.
pub fn pem_identity(text: &str, key_password: Option<&str>) -> anyhow::Result<Option<String>> {
    ensure!(!text.contains("DEK-Info:"), pkcs8::UNSUPPORTED_CIPHER);
    let sections = pem::parse_many(text).context("invalid PEM")?;
    let chain = sections.iter().filter(|it| it.tag() == CERTIFICATE);
    let chain: Vec<_> = chain.map(|it| it.contents().to_vec()).collect();
    let own = chain.first().context("there is no certificate")?;
    let key = sections.iter().find(|it| it.tag().ends_with(KEY));
    let key = key.context("there is no private key")?;
    let key = match key.tag() {
        ENCRYPTED_KEY => Some(pkcs8::decrypt(
            key.contents(),
            key_password.unwrap_or_default(),
        )?),
        _ => pkcs8::with_public_key(key.contents(), own),
    };
    key.map(|key| encode_identity(&key, &chain)).transpose()
}

fn encode_identity(key: &[u8], chain: &[Vec<u8>]) -> anyhow::Result<String> {
    let own = chain.first().context("the key has no certificate")?;

    let completed = pkcs8::with_public_key(key, own);
    let mut text = encode(KEY, completed.as_deref().unwrap_or(key));
    text.extend(chain.iter().map(|it| encode(CERTIFICATE, it)));
    Ok(text)
}

fn encode(tag: &str, der: &[u8]) -> String {
    pem::encode(&Pem::new(tag, der))
}

fn entries(file: &[u8], password: Option<&str>) -> anyhow::Result<Entries> {
    if file.starts_with(jks::HEADER) {
        return jks::read(file, password);
    }
    let open = |policy| {
        let store = KeyStore::from_pkcs12(file, password.unwrap_or_default(), policy);
        store.map_err(|error| match error {
            Error::MacError(_) => anyhow!(WRONG_PASSWORD),
            Error::UnpadError | Error::Pkcs5Error(_) => {
                anyhow!("{WRONG_PASSWORD}, or its key has another password, which is not supported")
            }
            other => anyhow!(
                "cannot read it as JKS, PKCS12 or PEM ({other}); convert other types with \
                 `keytool -importkeystore`"
            ),
        })
    };
    let mut store = open(Pkcs12ImportPolicy::Strict)?;
    if store.entries_len() == 0 {
        // Unlike keytool, openssl does not mark certificates as trusted.
        store = open(Pkcs12ImportPolicy::Raw)?;
    }
    let mut entries = Entries::default();
    for (alias, entry) in store.entries() {
        match entry {
            KeyStoreEntry::Certificate(it) => entries.trusted.push(it.as_der().to_vec()),
            KeyStoreEntry::PrivateKeyChain(it) => entries.keys.push(KeyEntry {
                alias: alias.clone(),
                key: it.key().as_der().to_vec(),
                chain: it.certs().iter().map(|it| it.as_der().to_vec()).collect(),
            }),
            KeyStoreEntry::Secret(_) => {}
        }
    }
    Ok(entries)
}
