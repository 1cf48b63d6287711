//! The settings `ssl.*` that name keystores and truststores, or contain keys and certificates.

mod jks;
mod keystore;
mod pkcs8;

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_tls::{Files, HostNames, in_memory};

use crate::invalid;
use crate::properties::read_bytes;

/// The file of a keystore or a truststore.
struct Store {
    /// `truststore` or `keystore`.
    name: &'static str,
    path: String,
    password: Option<String>,
}

impl Store {
    fn take(properties: &mut BTreeMap<String, String>, name: &'static str) -> Option<Store> {
        // The content decides. Java, too, reads PKCS12 if the type is JKS, which is the default.
        properties.remove(&format!("ssl.{name}.type"));
        let password = properties.remove(&format!("ssl.{name}.password"));
        let path = properties.remove(&format!("ssl.{name}.location"))?;
        Some(Store {
            name,
            path,
            password,
        })
    }

    fn error(&self, error: &anyhow::Error) -> anyhow::Error {
        let Store { name, path, .. } = self;
        invalid(format_args!("ssl.{name}.location {path}: {error:#}"))
    }

    /// A PEM file with the trusted certificates.
    fn trusted(&self) -> anyhow::Result<PathBuf> {
        let file = read_bytes(&self.path)?;
        match keystore::as_pem(&file) {
            Some(_) => Ok(PathBuf::from(&self.path)),
            None => Ok(in_memory(
                self.name,
                &keystore::trusted(&file, self.password.as_deref())?,
            )),
        }
    }

    /// A PEM file with the key and its chain. As in Java, a store need not have a key.
    fn identity(
        &self,
        key_password: Option<&str>,
        warn: fn(&str),
    ) -> anyhow::Result<Option<PathBuf>> {
        let Store { path, password, .. } = self;
        let file = read_bytes(path)?;
        if let Some(text) = keystore::as_pem(&file) {
            return Ok(Some(match keystore::pem_identity(&text, key_password)? {
                Some(converted) => in_memory(self.name, &converted),
                None => path.into(),
            }));
        }
        let (aliases, first) = keystore::identity(&file, password.as_deref(), key_password)?;
        match &aliases[..] {
            [] => warn(&format!("WARN: {path} has no private key")),
            [_] => {}
            [alias, ..] => warn(&format!("WARN: {path} has several keys; using {alias}")),
        }
        Ok(first.map(|it| in_memory(self.name, &it)))
    }
}

/// The keystore and the truststore that settings describe. Not `Debug`: it has passwords.
pub struct Stores {
    trusted: Option<Store>,
    own: Option<Store>,
    authorities: Option<String>,
    chain: Option<String>,
    key: Option<String>,
    key_password: Option<String>,
    checks_names: bool,
}

impl Stores {
    /// Removes the settings from `properties`. Reads no file.
    pub fn take(properties: &mut BTreeMap<String, String>) -> Stores {
        let algorithm = properties.remove("ssl.endpoint.identification.algorithm");
        Stores {
            trusted: Store::take(properties, "truststore"),
            own: Store::take(properties, "keystore"),
            authorities: properties.remove("ssl.truststore.certificates"),
            chain: properties.remove("ssl.keystore.certificate.chain"),
            key: properties.remove("ssl.keystore.key"),
            key_password: properties.remove("ssl.key.password"),
            checks_names: algorithm.is_none_or(|it| it.eq_ignore_ascii_case("https")),
        }
    }

    pub fn host_names(&self) -> HostNames {
        if self.checks_names {
            HostNames::OrCommonName
        } else {
            HostNames::Ignored
        }
    }

    /// Reads the stores, and returns them in PEM form. `warn` gets each warning as a line.
    pub fn files(self, warn: fn(&str)) -> anyhow::Result<Files> {
        let authorities = match (&self.authorities, &self.trusted) {
            (Some(text), _) => Some(in_memory(
                "truststore",
                &inline_pem("ssl.truststore.certificates", text)?,
            )),
            (None, Some(store)) => Some(store.trusted().map_err(|it| store.error(&it))?),
            (None, None) => None,
        };
        let identity = self.identity(warn)?;
        Ok(Files {
            authorities,
            certificate: identity.clone(),
            key: identity,
        })
    }

    /// A PEM file with the client's key and certificate chain.
    fn identity(&self, warn: fn(&str)) -> anyhow::Result<Option<PathBuf>> {
        let password = self.key_password.as_deref();
        let inline = [
            ("ssl.keystore.key", &self.key),
            ("ssl.keystore.certificate.chain", &self.chain),
        ];
        let mut text = String::new();
        for (name, value) in inline {
            text.extend(value.as_ref().map(|it| inline_pem(name, it)).transpose()?);
        }
        match &self.own {
            None if text.is_empty() => return Ok(None),
            Some(store) if text.is_empty() => {
                return store
                    .identity(password, warn)
                    .map_err(|it| store.error(&it));
            }
            // The file has the other half.
            Some(store) if self.key.is_none() || self.chain.is_none() => {
                text.extend(keystore::as_pem(&read_bytes(&store.path)?));
            }
            _ => {}
        }
        let converted = keystore::pem_identity(&text, password).map_err(|error| {
            invalid(format_args!(
                "ssl.keystore.key and ssl.keystore.certificate.chain: {error:#}"
            ))
        })?;
        Ok(Some(in_memory("keystore", &converted.unwrap_or(text))))
    }
}

/// The certificates or the key that are the value of a setting.
fn inline_pem(name: &str, text: &str) -> anyhow::Result<String> {
    pem(text).ok_or_else(|| {
        invalid(format_args!(
            "{name} is not in PEM form, which begins with -----BEGIN"
        ))
    })
}

/// The sections of a text in PEM form, each part on a line of its own. In a file of properties they
/// may be separated by blanks.
fn pem(text: &str) -> Option<String> {
    let mut plain = String::new();
    let mut parts = text.split("-----").skip(1);
    while let (Some(begin), Some(content), Some(end)) = (parts.next(), parts.next(), parts.next()) {
        let content: String = content.split_whitespace().collect();
        plain += &format!("-----{begin}-----\n{content}\n-----{end}-----\n");
        // What is between two sections.
        parts.next();
    }
    (!plain.is_empty()).then_some(plain)
}

#[cfg(test)]
mod tests {
    use ottla_tls::read_pem;
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};

    use super::*;

    fn taken(pairs: &[(&str, &str)]) -> Result<Files, String> {
        let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        let mut properties = pairs.iter().map(owned).collect();
        let stores = Stores::take(&mut properties);
        assert!(properties.is_empty(), "{properties:?}");
        stores.files(|_| {}).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn certificates_come_from_files_or_from_the_settings_themselves() {
        let section = "-----BEGIN CERTIFICATE----- QUJD\n REVG -----END CERTIFICATE-----";
        let two = format!("{section} {section}");
        let own = tempfile::NamedTempFile::new().unwrap();
        let made = rcgen::generate_simple_self_signed([]).unwrap();
        std::fs::write(&own, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
        let tls = taken(&[
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.certificates", &two),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", own.path().to_str().unwrap()),
        ]);
        let tls = tls.unwrap();
        assert_eq!(tls.certificate, Some(own.path().into()));
        assert_eq!(tls.key, tls.certificate);
        let kept = String::from_utf8(read_pem(&tls.authorities.unwrap()).unwrap()).unwrap();
        let one = "-----BEGIN CERTIFICATE-----\nQUJDREVG\n-----END CERTIFICATE-----\n";
        assert_eq!(kept, one.repeat(2));
    }

    fn fixture(name: &str) -> String {
        format!("{}/src/stores/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))
    }

    /// Opens a store with its password and that of its key, as far as they are given.
    fn open(store: &str, name: &str, passwords: &[&str]) -> Result<Files, String> {
        let [location, password] = ["location", "password"].map(|it| format!("ssl.{store}.{it}"));
        let path = fixture(name);
        let mut pairs = vec![(location.as_str(), path.as_str())];
        pairs.extend(
            [&password, "ssl.key.password"]
                .into_iter()
                .zip(passwords.iter().copied()),
        );
        taken(&pairs)
    }

    fn certificates(path: PathBuf) -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(&read_pem(&path).unwrap())
            .map(Result::unwrap)
            .collect()
    }

    /// The length of the chain, once rustls has accepted it with the key.
    fn chain_length(files: Files) -> usize {
        let key = PrivateKeyDer::from_pem_slice(&read_pem(&files.key.unwrap()).unwrap()).unwrap();
        let chain = certificates(files.certificate.unwrap());
        let pair = rustls::sign::CertifiedKey::from_der(chain, key, &ottla_tls::crypto());
        pair.unwrap().cert.len()
    }

    #[test]
    fn truststores_of_keytool_and_openssl_are_read() {
        let expected = certificates(fixture("ca.pem").into());
        for name in ["trust.jks", "trust.p12", "trust-openssl.p12", "ca.pem"] {
            let files = open("truststore", name, &["store-pass"]).unwrap();
            assert_eq!(certificates(files.authorities.unwrap()), expected, "{name}");
        }
        let unverified = open("truststore", "trust.jks", &[]).unwrap();
        assert_eq!(certificates(unverified.authorities.unwrap()), expected);
    }

    #[test]
    fn keystores_of_keytool_and_openssl_are_read() {
        for (name, length) in [
            ("rsa.jks", 1),
            ("ec.p12", 1),
            ("openssl.p12", 2),
            ("legacy.p12", 2),
            ("aes.pem", 1),
            ("des3.pem", 1),
            ("pbes1.pem", 1),
        ] {
            let files = open("keystore", name, &["store-pass", "key-pass"]);
            assert_eq!(files.map(chain_length), Ok(length), "{name}");
        }
        let text = std::fs::read_to_string(fixture("aes.pem"))
            .unwrap()
            .replace('\n', " ");
        let (key, chain) = text.split_at(text.find("-----BEGIN CERT").unwrap());
        let inline = taken(&[
            ("ssl.keystore.key", key),
            ("ssl.keystore.certificate.chain", chain),
            ("ssl.key.password", "key-pass"),
            ("ssl.endpoint.identification.algorithm", ""),
        ]);
        assert_eq!(chain_length(inline.unwrap()), 1);
    }

    #[test]
    fn an_error_says_which_password_is_wrong() {
        for (name, passwords, said) in [
            ("rsa.jks", &["guess"][..], "store's password is wrong"),
            ("openssl.p12", &["guess"], "store's password is wrong"),
            ("openssl.p12", &[], "store's password is wrong or missing"),
            ("rsa.jks", &["store-pass"], "ssl.key.password is wrong"),
            ("aes.pem", &["", "guess"], "ssl.key.password is wrong"),
            ("pbes1.pem", &[], "ssl.key.password is wrong or missing"),
            ("make.sh", &[], "JKS, PKCS12 or PEM"),
        ] {
            let error = open("keystore", name, passwords).unwrap_err();
            assert!(error.contains(name) && error.contains(said), "{error}");
        }
    }

    #[test]
    fn a_truncated_or_corrupt_jks_file_is_refused() {
        let file = std::fs::read(fixture("rsa.jks")).unwrap();
        for at in 0..file.len() {
            assert!(keystore::trusted(&file[..at], None).is_err(), "{at}");
            let mut corrupt = file.clone();
            corrupt[at] ^= 0xff;
            assert!(
                keystore::trusted(&corrupt, Some("store-pass")).is_err(),
                "{at}"
            );
        }
    }

    #[test]
    fn a_certificate_of_version_1_serves() {
        let files = open("keystore", "v1.p12", &["store-pass"]).unwrap();
        ottla_tls::ServerTls::load(files, ottla_tls::ClientCertificates::Ignored).unwrap();
    }
}
