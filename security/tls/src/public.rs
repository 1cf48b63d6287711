//! The public authorities that the operating system trusts.

use std::path::{Path, PathBuf};

/// Where distributions keep the certificates of public authorities.
const PUBLIC_AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The file in which the operating system has the certificates of public authorities.
pub fn public_authorities() -> Option<PathBuf> {
    let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let known = || PUBLIC_AUTHORITIES.iter().map(Path::new);
    named.or_else(|| known().find(|path| path.exists()).map(Path::to_owned))
}
