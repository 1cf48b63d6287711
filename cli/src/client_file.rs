//! The client configuration: how commands reach a cluster, and who they are there.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use ottla_client::{Credentials, Security, TlsFiles};
use ottla_node::config::{Problem, parse_toml};
use serde::Deserialize;

/// The keys of the file. Relative paths are relative to its directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ClientFile {
    /// The brokers to connect to first, as `host:port`.
    pub bootstrap: Vec<String>,
    /// The certificates of the authorities that the command trusts, in PEM form. With them,
    /// connections are encrypted.
    pub authorities: Option<PathBuf>,
    /// The user's certificate, in PEM form.
    pub certificate: Option<PathBuf>,
    /// The private key of the certificate, in PEM form.
    pub key: Option<PathBuf>,
    /// The name of a user who has a password.
    pub user: Option<String>,
    /// The file with the password. Without it, the environment variable `OTTLA_PASSWORD` has it.
    pub password_file: Option<PathBuf>,
    /// The file with a token (JWT).
    pub token_file: Option<PathBuf>,
}

/// A client configuration that was read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientSettings {
    pub bootstrap: Vec<String>,
    pub security: Security,
}

impl ClientSettings {
    /// Reads a file, and the files with secrets that it names. `password` is used if the file names
    /// a user and no file with the password.
    pub fn load(path: &Path, password: Option<String>) -> anyhow::Result<ClientSettings> {
        let text = ottla_text::read(path)
            .with_context(|| format!("cannot read the client configuration {}", path.display()))?;
        let home = path.parent().unwrap_or(Path::new(""));
        Ok(parse_toml(path, &text, |file| check(file, home, password))?)
    }
}

fn fault(key: &str, message: impl Into<String>) -> Problem {
    Problem {
        key: key.to_owned(),
        message: message.into(),
    }
}

fn check(
    file: ClientFile,
    home: &Path,
    password: Option<String>,
) -> Result<ClientSettings, Problem> {
    let missing = |key, other| fault(key, format!("is missing; {other} needs it"));
    match (&file.certificate, &file.key) {
        (Some(_), None) => return Err(missing("key", "certificate")),
        (None, Some(_)) => return Err(missing("certificate", "key")),
        (Some(_), _) if file.authorities.is_none() => {
            return Err(missing("authorities", "certificate"));
        }
        _ => {}
    }
    let credentials = match (file.user, file.token_file) {
        (Some(_), Some(_)) => {
            let message = "excludes user; keep one of them";
            return Err(fault("token_file", message));
        }
        (None, _) if file.password_file.is_some() => {
            return Err(missing("user", "password_file"));
        }
        (Some(user), None) => {
            let password = match &file.password_file {
                Some(path) => secret("password_file", &home.join(path))?,
                None => password.ok_or_else(|| {
                    let message = "has no password; add password_file, or set OTTLA_PASSWORD";
                    fault("user", message)
                })?,
            };
            Some(Credentials::Password { user, password })
        }
        (None, Some(path)) => Some(Credentials::Token(secret("token_file", &home.join(path))?)),
        (None, None) => None,
    };
    let tls = file.authorities.map(|authorities| TlsFiles {
        authorities: Some(home.join(authorities)),
        certificate: file.certificate.map(|path| home.join(path)),
        key: file.key.map(|path| home.join(path)),
    });
    Ok(ClientSettings {
        bootstrap: file.bootstrap,
        security: Security { tls, credentials },
    })
}

/// The content of a file with a secret, without the end of its line.
fn secret(key: &str, path: &Path) -> Result<String, Problem> {
    let shown = path.display();
    let text = ottla_text::read(path);
    let text = text.map_err(|error| fault(key, format!("cannot read {shown}: {error}")))?;
    let secret = text.trim_end_matches('\n');
    match secret.is_empty() {
        true => Err(fault(key, format!("{shown} is empty"))),
        false => Ok(secret.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use ottla_tls::issue::{Folder, Validity};

    use super::*;

    fn load(text: &str, password: Option<&str>) -> Result<ClientSettings, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("client.toml");
        std::fs::write(&path, text).unwrap();
        std::fs::write(folder.path().join("secret"), "p w\n").unwrap();
        std::fs::write(folder.path().join("none"), "\n").unwrap();
        let settings = ClientSettings::load(&path, password.map(str::to_owned));
        let home = folder.path().display().to_string();
        settings.map_err(|error| error.to_string().replace(&home, "DIR"))
    }

    #[test]
    fn secrets_come_from_files_beside_the_configuration_or_from_the_environment() {
        let password = |password: &str| {
            let password = password.to_owned();
            let user = "ann".to_owned();
            Some(Credentials::Password { user, password })
        };
        let file = load("user = 'ann'\npassword_file = 'secret'", Some("other"));
        assert_eq!(file.unwrap().security.credentials, password("p w"));
        let environment = load("user = 'ann'", Some("other"));
        assert_eq!(environment.unwrap().security.credentials, password("other"));
        // The environment's password is for nobody.
        assert_eq!(load("", Some("other")), Ok(ClientSettings::default()));
    }

    #[test]
    fn the_file_that_comes_with_a_certificate_can_be_used_as_it_is() {
        let home = tempfile::tempdir().unwrap();
        let (folder, days) = (Folder::new(home.path(), false), Validity::from_now(1));
        folder.init(days).unwrap();
        let bootstrap = ["b1:9092".to_owned(), "b2:9092".to_owned()];
        let user = folder.user("admin", &bootstrap, days).unwrap().directory;
        let settings = ClientSettings::load(&user.join("client.toml"), None).unwrap();
        assert_eq!(settings.bootstrap, bootstrap);
        ottla_tls::ClientTls::load(settings.security.tls.unwrap()).unwrap();
    }

    #[test]
    fn what_is_wrong_is_named_with_its_line() {
        for (text, said) in [
            ("\nauthority = 'ca.crt'", "DIR/client.toml:2"),
            ("authority = 'ca.crt'", "did you mean `authorities`?"),
            ("certificate = 'c'", "key: is missing; certificate needs it"),
            ("certificate = 'c'\nkey = 'k'", "authorities: is missing"),
            ("user = 'ann'", "DIR/client.toml:1: user: has no password"),
            ("password_file = 'secret'", "user: is missing"),
            ("user = 'ann'\npassword_file = 'none'", "DIR/none is empty"),
            ("token_file = 'gone'", "cannot read DIR/gone"),
            ("token_file = 'secret'\nuser = 'ann'", "excludes user"),
            ("password = 'x'", "unknown field `password`"),
        ] {
            let refused = load(text, None).unwrap_err();
            assert!(refused.contains(said), "{text}: {refused}");
        }
    }
}
