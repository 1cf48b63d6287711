//! Shows when a node's certificates expire: in its log, in a metric and, through the broker, in the
//! cluster's health.

use ottla_broker::CertificateExpiries;
use ottla_model::limits::CERTIFICATE_EXPIRY_NOTICE;
use ottla_shell::metrics::{Family, Metrics};

const EXPIRY: Family = Family::gauge(
    "ottla_certificate_expiry_timestamp_seconds",
    "When a certificate in use or its CA expires, in seconds since 1970. Only with TLS.",
    &["file"],
);

pub fn export(metrics: &Metrics, expiries: CertificateExpiries) {
    metrics.gather(move |sheet| {
        let expiries = expiries.borrow();
        if expiries.is_empty() {
            return;
        }
        let section = sheet.open(&EXPIRY);
        for (file, at) in expiries.iter() {
            section.put(&[&file.display()], at);
        }
    });
}

/// A sentence for each certificate that clients and other nodes will soon refuse.
pub fn warnings(expiries: &CertificateExpiries) -> Vec<String> {
    let now = ottla_shell::env::since_epoch().as_secs().cast_signed();
    let notice = CERTIFICATE_EXPIRY_NOTICE.as_secs().cast_signed();
    let expiries = expiries.borrow();
    let soon = expiries.iter().filter(|(_, at)| **at - now < notice);
    let warning = |(file, at): (&std::path::PathBuf, &i64)| match at - now {
        ..0 => format!("the certificate {} has expired; replace it", file.display()),
        left => format!(
            "the certificate {} expires soon, in {} hours; replace it",
            file.display(),
            left / 3_600
        ),
    };
    soon.map(warning).collect()
}
