//! Who a certificate stands for: a node of the cluster, or a user.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use webpki::EndEntityCert;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Name;

use crate::mapping::PrincipalMapping;
use crate::subject::distinguished_name;

/// The prefix of the URI that names a node in its certificate.
const NODE_URI: &str = "ottla:node:";

/// A node of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeRef(pub i32);

impl NodeRef {
    /// The URI that a node's certificate has among its alternative names.
    pub fn uri(self) -> String {
        format!("{NODE_URI}{}", self.0)
    }

    fn parse(uri: &str) -> Option<NodeRef> {
        uri.strip_prefix(NODE_URI)?.parse().ok().map(NodeRef)
    }
}

/// Who a certificate stands for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// The node, if it is the certificate of one.
    pub node: Option<NodeRef>,
    /// What the mapping rules make of the subject. Without rules: its common name; with several,
    /// the whole distinguished name; with none, the first alternative name.
    pub user: Option<String>,
}

impl Identity {
    /// Reads the first certificate of a text in PEM form. Nothing is verified.
    pub fn of_pem(pem: &[u8]) -> Option<Identity> {
        let certificate = CertificateDer::from_pem_slice(pem).ok()?;
        Some(Identity::of(&certificate))
    }

    /// Reads a certificate that was verified.
    pub fn of(certificate: &CertificateDer<'_>) -> Identity {
        Identity::mapped(certificate, None)
    }

    pub(crate) fn mapped(der: &CertificateDer<'_>, rules: Option<&PrincipalMapping>) -> Identity {
        let leaf = crate::leaf::Leaf::new(der);
        let Ok(certificate) = EndEntityCert::try_from(&leaf.der) else {
            return Identity::default();
        };
        let uris = || certificate.valid_uri_names();
        let first = certificate.valid_dns_names().next();
        let first = first.or_else(|| uris().next());
        let parsed = parse_x509_certificate(der).ok();
        let node = uris().find_map(NodeRef::parse);
        let user = parsed.and_then(|(_, parsed)| {
            let subject = parsed.subject();
            match rules.map(|rules| rules.user(&distinguished_name(subject)?)) {
                // A node checks its own health with its certificate, whatever the rules match.
                Some(user) if user.is_some() || node.is_none() => user,
                _ => default_user(subject, first),
            }
        });
        Identity { node, user }
    }
}

fn default_user(subject: &X509Name<'_>, alternative: Option<&str>) -> Option<String> {
    let mut names = subject.iter_common_name();
    let (name, None) = (names.next(), names.next()) else {
        return distinguished_name(subject);
    };
    let name = name.and_then(|it| str::from_utf8(it.attr_value().data).ok());
    let name = name.filter(|name| !name.is_empty());
    match name.or(alternative) {
        // It could be the user of a subject with several common names.
        Some(name) if name.matches("CN=").count() > 1 => distinguished_name(subject),
        name => name.map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    fn user(subject: &[(DnType, &str)], rules: Option<&str>) -> Option<String> {
        let mut params = CertificateParams::new(["alternative".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in subject {
            params.distinguished_name.push(kind.clone(), *value);
        }
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let rules = rules.map(|it| it.parse().unwrap());
        let identity = Identity::mapped(certificate.der(), rules.as_ref());
        assert_eq!(identity.node, None);
        identity.user
    }

    #[test]
    fn several_common_names_are_one_distinguished_name() {
        let again = DnType::CustomDnType(vec![2, 5, 4, 3]);
        let subject = [(DnType::CommonName, "Users"), (again, "ottla:node:1")];
        assert_eq!(user(&subject, None).unwrap(), "CN=ottla:node:1,CN=Users");
        assert_eq!(
            user(&subject, Some("RULE:^CN=(.*),CN=Users$/$1/")).unwrap(),
            "ottla:node:1"
        );
        assert_eq!(user(&subject, Some("RULE:^CN=(.*),CN=Apps$/$1/")), None);
    }

    #[test]
    fn one_common_name_cannot_spell_a_subject_with_several() {
        let spelt = user(&[(DnType::CommonName, "CN=alice,CN=Users")], None);
        assert_eq!(spelt.unwrap(), r"CN=CN\=alice\,CN\=Users");
    }

    #[test]
    fn a_node_that_no_rule_matches_keeps_its_user() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "node-1");
        let uri = NodeRef(1).uri().try_into().unwrap();
        params.subject_alt_names.push(rcgen::SanType::URI(uri));
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let rules = "RULE:^CN=(.*),OU=Apps$/$1/".parse().unwrap();
        let identity = Identity::mapped(certificate.der(), Some(&rules));
        assert_eq!(identity.user.unwrap(), "node-1");
    }

    #[test]
    fn a_common_name_inside_another_attribute_is_none() {
        let unit = (
            DnType::OrganizationalUnitName,
            "\x06\x03\x55\x04\x03\x0c\x05admin",
        );
        let subject = [unit, (DnType::CommonName, "bob, jr.")];
        assert_eq!(user(&subject, None).unwrap(), "bob, jr.");
        assert_eq!(user(&subject[..1], None).unwrap(), "alternative");
    }

    #[test]
    fn subjects_are_printed_as_java_prints_them() {
        let subject = [
            (DnType::OrganizationName, " Zoë\0 b "),
            (DnType::CustomDnType(vec![2, 5, 4, 5]), "7"),
            (DnType::CommonName, r#"a,b+c=d#e;<>"\"#),
        ];
        let java = r#"CN=a\,b\+c\=d\#e\;\<\>\"\\,2.5.4.5=#0c0137,O=\ Zoë\00 b\ "#;
        assert_eq!(user(&subject, Some("DEFAULT")).unwrap(), java);
    }
}
