//! The authority of a cluster: when it changes, and the certificates that it issues. Pure, but for
//! the randomness of new keys.
//!
//! A rotation has three steps, and all nodes restart before the next one begins: everybody trusts
//! the new authority, too; it issues new certificates; nobody trusts the old one any more. Until
//! then, nodes also present the new authority as the old one signed it, so that clients need to
//! know only one of the two.

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use ottla_tls::issue::{self, ClientLogin, Validity};
use ring::digest::{SHA256, digest};

use crate::resources::Security;

const DAY: SignedDuration = SignedDuration::from_hours(24);

/// What the Secret of the authority has, and its keys there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// Issues certificates.
    pub certificate: String,
    pub key: String,
    /// What takes over from it, with its key.
    pub next: Option<(String, String)>,
    /// What was there before, and is still trusted.
    pub old: Option<String>,
    /// The certificate that the old one gave this one.
    pub cross: Option<String>,
    /// The last request for a rotation that was begun.
    pub rotated: String,
    /// When it issued its first certificates, in seconds since 1970.
    pub since: i64,
}

/// What happens to the authority next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Another one is made, and trusted from now on.
    Begin,
    /// The next one issues certificates from now on.
    Promote,
    /// The old one is not trusted any more.
    Forget,
}

impl Authority {
    /// A new authority. It trusts `old`, if there was one whose key is lost.
    pub fn create(
        old: Option<String>,
        security: &Security,
        now: Timestamp,
    ) -> anyhow::Result<Self> {
        let (certificate, key) = new_authority(security, now)?;
        Ok(Authority {
            certificate,
            key,
            next: None,
            old,
            cross: None,
            rotated: security.rotate.clone().unwrap_or_default(),
            since: now.as_second(),
        })
    }

    /// The authority that a Secret has.
    pub fn read(data: &BTreeMap<String, String>) -> Option<Authority> {
        let get = |key: &str| data.get(key).cloned();
        Some(Authority {
            certificate: get("ca.crt")?,
            key: get("ca.key")?,
            next: get("next.crt").zip(get("next.key")),
            old: get("old.crt"),
            cross: get("cross.crt"),
            rotated: get("rotated").unwrap_or_default(),
            since: get("since")?.parse().ok()?,
        })
    }

    /// What the Secret has to have.
    pub fn data(&self) -> BTreeMap<&'static str, String> {
        let mut data = BTreeMap::from([
            ("ca.crt", self.certificate.clone()),
            ("ca.key", self.key.clone()),
            ("rotated", self.rotated.clone()),
            ("since", self.since.to_string()),
        ]);
        if let Some((certificate, key)) = &self.next {
            data.insert("next.crt", certificate.clone());
            data.insert("next.key", key.clone());
        }
        data.extend(self.old.clone().map(|old| ("old.crt", old)));
        data.extend(self.cross.clone().map(|cross| ("cross.crt", cross)));
        data
    }

    /// The certificates that everybody trusts.
    pub fn trusted(&self) -> String {
        let next = self.next.as_ref().map(|(certificate, _)| certificate);
        let all = [Some(&self.certificate), next, self.old.as_ref()];
        all.into_iter().flatten().map(String::as_str).collect()
    }

    /// The next step of a rotation. `all_follow` tells whether every node runs with what the
    /// authority is now.
    pub fn step(&self, security: &Security, all_follow: bool, now: Timestamp) -> Option<Step> {
        let age = now.as_second().saturating_sub(self.since) / 86_400;
        if self.next.is_some() {
            return all_follow.then_some(Step::Promote);
        }
        if self.old.is_some() {
            let is_over = age >= i64::from(security.old_authority_days);
            return (all_follow && is_over).then_some(Step::Forget);
        }
        let asked = security.rotate.as_ref();
        let is_asked = asked.is_some_and(|it| *it != self.rotated);
        // What it issues must not outlive it.
        let lasts = security.authority_days * 2 / 3;
        (is_asked || age >= i64::from(lasts)).then_some(Step::Begin)
    }

    /// The authority after a step.
    pub fn after(&self, step: Step, security: &Security, now: Timestamp) -> anyhow::Result<Self> {
        let mut after = self.clone();
        match step {
            Step::Begin => {
                after.next = Some(new_authority(security, now)?);
                after.rotated = security.rotate.clone().unwrap_or_default();
            }
            Step::Promote => {
                let next = after.next.take().context("no CA takes over")?;
                let validity = validity(security.authority_days, now);
                after.cross = Some(self.issuer()?.cross_sign(&next.1, validity)?);
                after.old = Some(std::mem::replace(&mut after.certificate, next.0));
                after.key = next.1;
                after.since = now.as_second();
            }
            Step::Forget => (after.old, after.cross) = (None, None),
        }
        Ok(after)
    }

    fn issuer(&self) -> anyhow::Result<issue::Authority> {
        issue::Authority::load_unchecked(self.certificate.clone(), &self.key)
            .context("cannot use the CA")
    }
}

/// Whom a certificate is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    pub name: String,
    /// The node's id. Users have none.
    pub node: Option<i32>,
    /// Where clients reach the node.
    pub hosts: Vec<String>,
}

impl Subject {
    pub fn user(name: &str) -> Subject {
        Subject {
            name: name.to_owned(),
            node: None,
            hosts: Vec::new(),
        }
    }
}

/// A certificate with its key, and what says whether it can be kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued {
    pub certificate: String,
    pub key: String,
    /// A hash of all that the certificate depends on, and of itself.
    pub mark: String,
    /// When to renew it, in seconds since 1970.
    pub renew: i64,
}

impl Issued {
    /// How a client authenticates with it.
    pub fn login(&self) -> ClientLogin<'_> {
        ClientLogin::Certificate {
            certificate: &self.certificate,
            key: &self.key,
        }
    }
}

/// Keeps a certificate if it is still right; otherwise issues a new one.
pub fn keep_or_issue(
    known: Option<Issued>,
    subject: &Subject,
    authority: &Authority,
    days: u32,
    now: Timestamp,
) -> anyhow::Result<Issued> {
    let mark = |certificate: &str, key: &str| {
        let parts = [&authority.certificate, certificate, key, &days.to_string()];
        hash(&format!("{subject:?} {parts:?}"))
    };
    if let Some(known) = known
        && known.mark == mark(&known.certificate, &known.key)
        && now.as_second() < known.renew
    {
        return Ok(known);
    }
    let (certificate, key) = issue(subject, authority, days, now)?;
    let renew = now + DAY * i32::try_from(days)? * 2 / 3;
    Ok(Issued {
        mark: mark(&certificate, &key),
        certificate,
        key,
        renew: renew.as_second(),
    })
}

/// A short hash of a text.
pub fn hash(text: &str) -> String {
    let digest = digest(&SHA256, text.as_bytes());
    let bytes = digest.as_ref().iter().take(10);
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

fn new_authority(security: &Security, now: Timestamp) -> anyhow::Result<(String, String)> {
    let (made, key) = issue::Authority::create_rotatable(validity(security.authority_days, now))?;
    Ok((made.certificate, key))
}

fn issue(
    subject: &Subject,
    authority: &Authority,
    days: u32,
    now: Timestamp,
) -> anyhow::Result<(String, String)> {
    let (issuer, validity) = (authority.issuer()?, validity(days, now));
    let mut issued = match subject.node {
        Some(id) => issuer.of_node(id, &subject.hosts, validity)?,
        None => issuer.of_user(&subject.name, validity)?,
    };
    if subject.node.is_some() {
        issued.certificate.extend(authority.cross.as_deref());
    }
    Ok((issued.certificate, issued.key))
}

fn validity(days: u32, now: Timestamp) -> Validity {
    Validity {
        from: now.into(),
        days,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(day: i64) -> Timestamp {
        Timestamp::from_second(day * 86_400).unwrap()
    }

    fn asked(rotate: &str) -> Security {
        Security {
            rotate: Some(rotate.to_owned()),
            ..Security::default()
        }
    }

    #[test]
    fn a_rotation_waits_for_all_nodes_and_then_for_the_clients() {
        let first = Authority::create(None, &Security::default(), at(0)).unwrap();
        assert_eq!(first.step(&Security::default(), true, at(1)), None);
        let security = asked("now");
        assert_eq!(first.step(&security, false, at(1)), Some(Step::Begin));
        let begun = first.after(Step::Begin, &security, at(1)).unwrap();
        assert!(begun.trusted().starts_with(&first.certificate));
        assert_eq!(begun.step(&security, false, at(1)), None);
        assert_eq!(begun.step(&security, true, at(1)), Some(Step::Promote));
        let promoted = begun.after(Step::Promote, &security, at(1)).unwrap();
        assert_ne!(promoted.certificate, first.certificate);
        assert!(promoted.trusted().ends_with(&first.certificate));
        assert_eq!(promoted.step(&security, true, at(7)), None);
        assert_eq!(promoted.step(&security, false, at(8)), None);
        assert_eq!(promoted.step(&security, true, at(8)), Some(Step::Forget));
        let done = promoted.after(Step::Forget, &security, at(8)).unwrap();
        assert_eq!(done.trusted(), promoted.certificate);
        assert_eq!(done.step(&security, true, at(9)), None);
    }

    #[test]
    fn nodes_present_the_new_authority_as_the_old_one_signed_it() {
        let security = asked("now");
        let node = Subject {
            node: Some(1),
            ..Subject::user("node-1")
        };
        let mut authority = Authority::create(None, &security, at(0)).unwrap();
        let certificates = |authority: &Authority, subject: &Subject| {
            let issued = keep_or_issue(None, subject, authority, 90, at(1)).unwrap();
            issued.certificate.matches("BEGIN CERTIFICATE").count()
        };
        for (step, expected) in [(Step::Begin, 1), (Step::Promote, 2), (Step::Forget, 1)] {
            authority = authority.after(step, &security, at(1)).unwrap();
            assert_eq!(certificates(&authority, &node), expected, "{step:?}");
            assert_eq!(certificates(&authority, &Subject::user("ann")), 1);
        }
    }

    #[test]
    fn an_authority_is_replaced_before_it_expires() {
        let security = Security::default();
        let authority = Authority::create(None, &security, at(0)).unwrap();
        assert_eq!(authority.step(&security, true, at(1_215)), None);
        assert_eq!(
            authority.step(&security, true, at(1_216)),
            Some(Step::Begin)
        );
    }

    #[test]
    fn a_secret_keeps_everything() {
        let security = asked("x");
        let first = Authority::create(Some("old".to_owned()), &security, at(3)).unwrap();
        let begun = first.after(Step::Begin, &security, at(4)).unwrap();
        let promoted = begun.after(Step::Promote, &security, at(4)).unwrap();
        for authority in [first, begun, promoted] {
            let data = authority.data().into_iter();
            let data = data.map(|(key, value)| (key.to_owned(), value)).collect();
            assert_eq!(Authority::read(&data), Some(authority));
        }
    }

    #[test]
    fn a_certificate_is_kept_until_something_it_depends_on_changes() {
        let security = Security::default();
        let authority = Authority::create(None, &security, at(0)).unwrap();
        let subject = Subject {
            name: "node-1".to_owned(),
            node: Some(1),
            hosts: vec!["b1.example.com".to_owned(), "10.0.0.1".to_owned()],
        };
        let issue = |known: Option<&Issued>, subject: &Subject, authority: &Authority, day| {
            keep_or_issue(known.cloned(), subject, authority, 90, at(day)).unwrap()
        };
        let first = issue(None, &subject, &authority, 0);
        assert_eq!(issue(Some(&first), &subject, &authority, 59), first);
        assert_ne!(issue(Some(&first), &subject, &authority, 60), first);
        let mut moved = subject.clone();
        moved.hosts.pop();
        assert_ne!(issue(Some(&first), &moved, &authority, 1), first);
        let other = Authority::create(None, &security, at(0)).unwrap();
        assert_ne!(issue(Some(&first), &subject, &other, 1), first);
        let damaged = Issued {
            key: "x".to_owned(),
            ..first.clone()
        };
        assert_ne!(issue(Some(&damaged), &subject, &authority, 1), damaged);
    }
}
