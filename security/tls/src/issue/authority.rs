//! Issues certificates. Pure, but for the randomness of new keys.

use std::net::IpAddr;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};

use crate::{Identity, NodeRef};

const DAY: Duration = Duration::from_secs(86_400);
/// Clocks of other machines may be this much behind.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3_600);

/// How long a certificate is valid.
#[derive(Debug, Clone, Copy)]
pub struct Validity {
    pub from: SystemTime,
    pub days: u32,
}

impl Validity {
    pub fn from_now(days: u32) -> Validity {
        Validity {
            from: SystemTime::now(),
            days,
        }
    }

    fn apply(self, params: &mut CertificateParams) {
        let since = self.from.duration_since(UNIX_EPOCH).unwrap_or_default();
        let at = |since: Duration| date_time_ymd(1970, 1, 1) + since;
        params.not_before = at(since.saturating_sub(CLOCK_TOLERANCE));
        params.not_after = at(since + DAY * self.days);
    }
}

/// A name or address at which clients reach a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host(String);

impl AsRef<str> for Host {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Host, String> {
        let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let host = inner.unwrap_or(text);
        if host.parse::<IpAddr>().is_ok() {
            return Ok(Host(host.to_owned()));
        }
        let name = host.strip_prefix("*.").unwrap_or(host);
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_letter);
        match name.split('.').all(is_label) {
            true => Ok(Host(host.to_owned())),
            false => Err("write a host name or an IP address, without a port".to_owned()),
        }
    }
}

/// A certificate and its key, in PEM form.
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate, in PEM form.
    pub certificate: String,
}

impl Authority {
    /// A new authority, and its key in PEM form.
    pub fn create(validity: Validity) -> anyhow::Result<(Authority, String)> {
        Authority::with_path_length(0, validity)
    }

    /// Like [`Authority::create`], for a CA that may cross-sign its successor.
    pub fn create_rotatable(validity: Validity) -> anyhow::Result<(Authority, String)> {
        Authority::with_path_length(1, validity)
    }

    fn with_path_length(length: u8, validity: Validity) -> anyhow::Result<(Authority, String)> {
        let key = KeyPair::generate()?;
        let mut params = params_of(&key);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(length));
        validity.apply(&mut params);
        let certificate = params.self_signed(&key)?.pem();
        let text = key.serialize_pem();
        let issuer = Issuer::new(params, key);
        let authority = Authority {
            issuer,
            certificate,
        };
        Ok((authority, text))
    }

    /// The authority with this certificate and key, which [`Authority::create`] made.
    pub fn load(certificate: String, key: &str) -> anyhow::Result<Authority> {
        let authority = Authority::load_unchecked(certificate, key)?;
        let key = authority.issuer.key();
        let name = name_of(&params_of(key), key);
        let is_own = Identity::of_pem(authority.certificate.as_bytes())
            .is_some_and(|identity| identity.user.as_ref() == Some(&name));
        ensure!(
            is_own,
            "its certificate and key do not belong together, or another program made them"
        );
        Ok(authority)
    }

    /// Like [`Authority::load`], without checking that certificate and key belong together.
    pub fn load_unchecked(certificate: String, key: &str) -> anyhow::Result<Authority> {
        let key = KeyPair::from_pem(key).context("its key cannot be read")?;
        let issuer = Issuer::new(params_of(&key), key);
        Ok(Authority {
            issuer,
            certificate,
        })
    }

    /// A certificate for the CA with the key `successor`, so that whoever trusts this CA accepts
    /// what that one issues. In PEM form.
    pub fn cross_sign(&self, successor: &str, validity: Validity) -> anyhow::Result<String> {
        let key = KeyPair::from_pem(successor).context("its successor's key cannot be read")?;
        let mut params = params_of(&key);
        params.use_authority_key_identifier_extension = true;
        validity.apply(&mut params);
        Ok(params.signed_by(&key, &self.issuer)?.pem())
    }

    /// A certificate for a node, which clients reach at these hosts.
    pub fn of_node(
        &self,
        id: i32,
        hosts: &[impl AsRef<str>],
        validity: Validity,
    ) -> anyhow::Result<Issued> {
        let hosts: Vec<_> = hosts.iter().map(|host| host.as_ref().to_owned()).collect();
        let mut params = CertificateParams::new(hosts)?;
        let uri = NodeRef(id).uri().try_into()?;
        params.subject_alt_names.push(SanType::URI(uri));
        let purposes = [
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        self.issue(params, &format!("node-{id}"), &purposes, validity)
    }

    /// A certificate with which a user connects.
    pub fn of_user(&self, name: &str, validity: Validity) -> anyhow::Result<Issued> {
        let purposes = [ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(CertificateParams::default(), name, &purposes, validity)
    }

    fn issue(
        &self,
        mut params: CertificateParams,
        name: &str,
        purposes: &[ExtendedKeyUsagePurpose],
        validity: Validity,
    ) -> anyhow::Result<Issued> {
        set_name(&mut params, name);
        validity.apply(&mut params);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes.to_vec();
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        let key = key.serialize_pem();
        Ok(Issued { certificate, key })
    }
}

fn set_name(params: &mut CertificateParams, name: &str) {
    // Without the one that `rcgen` gives by default.
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
}

/// What follows from an authority's key. Its name does, too, so that authorities are not taken for
/// each other.
fn params_of(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let name = name_of(&params, key);
    set_name(&mut params, &name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn name_of(params: &CertificateParams, key: &KeyPair) -> String {
    let id = params.key_identifier(key);
    let digits = id.iter().take(4).map(|byte| format!("{byte:02x}"));
    format!("Ottla authority {}", digits.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_is_loaded_with_its_own_key_only() {
        let (first, key) = Authority::create(Validity::from_now(1)).unwrap();
        let (_, other) = Authority::create(Validity::from_now(1)).unwrap();
        assert!(Authority::load(first.certificate.clone(), &key).is_ok());
        let refused = Authority::load(first.certificate, &other).err().unwrap();
        let refused = refused.to_string();
        assert!(refused.contains("do not belong together"), "{refused}");
    }

    #[test]
    fn a_rotatable_ca_vouches_for_what_its_successor_issues() {
        let days = Validity::from_now(1);
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            std::fs::write(dir.path().join(name), text).unwrap();
            Some(dir.path().join(name))
        };
        let (old, _) = Authority::create_rotatable(days).unwrap();
        let (new, key) = Authority::create_rotatable(days).unwrap();
        let node = new.of_node(1, &["localhost"], days).unwrap();
        let chain = node.certificate + &old.cross_sign(&key, days).unwrap();
        let files = crate::Files {
            certificate: file("node.crt", chain),
            key: file("node.key", node.key),
            authorities: file("ca.crt", old.certificate),
        };
        crate::verify_node(&files).unwrap();
    }

    #[test]
    fn hosts_are_names_or_addresses() {
        for good in ["b1.example.com", "localhost", "*.example.com", "10.0.0.1"] {
            assert_eq!(good.parse(), Ok(Host(good.to_owned())));
        }
        assert_eq!("[::1]".parse(), Ok(Host("::1".to_owned())));
        for wrong in ["b1:9092", "", "http://b1", "a..b", "a b"] {
            assert!(wrong.parse::<Host>().is_err(), "{wrong}");
        }
    }
}
