//! Warns of certificates that expire soon.

use std::collections::BTreeMap;

use ottla_model::limits::CERTIFICATE_EXPIRY_NOTICE;
use ottla_proto::v1::CertificateView;

use super::{Finding, FindingKind};
use crate::timestamp;

/// One warning for each such certificate of the nodes with this role.
pub fn warnings(
    role: &str,
    by_node: &BTreeMap<i32, Vec<CertificateView>>,
    now_ms: i64,
) -> Vec<Finding> {
    let notice_ms = CERTIFICATE_EXPIRY_NOTICE.as_secs().cast_signed() * 1_000;
    let mut warnings = Vec::new();
    for (node, certificates) in by_node {
        for certificate in certificates {
            let verb = match certificate.expires_ms.saturating_sub(now_ms) {
                ..0 => "expired",
                left if left < notice_ms => "expires",
                _ => continue,
            };
            let (file, time) = (&certificate.file, timestamp::show(certificate.expires_ms));
            warnings.push(Finding {
                kind: FindingKind::CertificateExpiry,
                count: 1,
                text: format!(
                    "the certificate {file} of {role} {node} {verb} at {time}; replace it"
                ),
            });
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_named_from_two_weeks_before_it_expires() {
        let day = 86_400_000;
        let certificate = CertificateView {
            file: "node.crt".to_owned(),
            expires_ms: 20 * day,
        };
        let by_broker = BTreeMap::from([(2, vec![certificate])]);
        assert_eq!(warnings("broker", &by_broker, 6 * day), []);
        let text = |now_ms| warnings("broker", &by_broker, now_ms).remove(0).text;
        assert!(text(7 * day).contains("node.crt of broker 2 expires at 1970-01-21"));
        assert!(text(21 * day).contains("expired at"));
    }
}
