//! The files of an authority: its own, and a directory for each node and user that can be copied to
//! where it is needed.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Serialize;

use super::authority::{Authority, Host, Issued, Validity};
use super::client_files::{
    AUTHORITIES, CERTIFICATE, ClientLogin, FOR_KAFKA, FOR_OTTLA, KEY, client_files,
};

/// The file with the authority's key. Whoever has it can be anybody.
const AUTHORITY_KEY: &str = "ca.key";
/// A certificate has no longer names.
const USER_CHARACTERS_MAX: usize = 64;

/// The directory of an authority.
#[derive(Debug, Clone)]
pub struct Folder {
    path: PathBuf,
    /// Whether files that exist are replaced.
    replaces: bool,
}

/// The directory is not in the state that the request needs.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error(
        "there is no CA in {dir}; make one with: ottla certs init {dir}",
        dir = .0.display()
    )]
    NoCa(PathBuf),
    #[error("{} exists; --force replaces it", .0.display())]
    Exists(PathBuf),
}

/// What was made.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Made {
    pub directory: PathBuf,
    pub files: Vec<&'static str>,
}

/// A file to write.
struct Output<'a> {
    name: &'static str,
    text: &'a str,
    is_secret: bool,
}

fn public<'a>(name: &'static str, text: &'a str) -> Output<'a> {
    Output {
        name,
        text,
        is_secret: false,
    }
}

fn secret<'a>(name: &'static str, text: &'a str) -> Output<'a> {
    Output {
        is_secret: true,
        ..public(name, text)
    }
}

/// Whether a user can have this name in a certificate, and a directory of that name.
pub fn is_user_name(name: &str) -> bool {
    let is_bad = |it: char| it.is_control() || it == '/' || it == '\\';
    !name.is_empty()
        && name.chars().count() <= USER_CHARACTERS_MAX
        && name.len() < 0x80
        && !name.starts_with('.')
        && !name.contains(is_bad)
}

impl Folder {
    pub fn new(path: &Path, replaces: bool) -> Folder {
        Folder {
            path: path.to_owned(),
            replaces,
        }
    }

    /// Makes the authority.
    pub fn init(&self, validity: Validity) -> anyhow::Result<Made> {
        let (authority, key) = Authority::create(validity)?;
        let files = [
            secret(AUTHORITY_KEY, &key),
            public(AUTHORITIES, &authority.certificate),
        ];
        self.write(self.path.clone(), &files)
    }

    /// Makes the certificate of a node.
    pub fn node(&self, id: i32, hosts: &[Host], validity: Validity) -> anyhow::Result<Made> {
        let authority = self.authority()?;
        let Issued { certificate, key } = authority.of_node(id, hosts, validity)?;
        let files = [
            public(AUTHORITIES, &authority.certificate),
            secret("node.key", &key),
            public("node.crt", &certificate),
        ];
        self.write(self.path.join(format!("node-{id}")), &files)
    }

    /// Makes the certificate of a user, and the configuration of clients that use it.
    pub fn user(
        &self,
        name: &str,
        bootstrap: &[String],
        validity: Validity,
    ) -> anyhow::Result<Made> {
        let authority = self.authority()?;
        let own = authority.of_user(name, validity)?;
        let login = ClientLogin::Certificate {
            certificate: &own.certificate,
            key: &own.key,
        };
        let bootstrap: Vec<&str> = bootstrap.iter().map(String::as_str).collect();
        let texts = client_files(login, &bootstrap, &authority.certificate);
        let files = [
            public(AUTHORITIES, &texts[AUTHORITIES]),
            secret(KEY, &texts[KEY]),
            public(CERTIFICATE, &texts[CERTIFICATE]),
            public(FOR_OTTLA, &texts[FOR_OTTLA]),
            secret(FOR_KAFKA, &texts[FOR_KAFKA]),
        ];
        self.write(self.path.join(name), &files)
    }

    fn authority(&self) -> anyhow::Result<Authority> {
        let shown = self.path.display();
        let read = |name: &str| ottla_text::read(self.path.join(name));
        if !self.path.join(AUTHORITY_KEY).exists() {
            return Err(FolderError::NoCa(self.path.clone()).into());
        }
        let failed = || format!("cannot use the CA in {shown}");
        let certificate = read(AUTHORITIES).with_context(failed)?;
        let key = read(AUTHORITY_KEY).with_context(failed)?;
        Authority::load(certificate, &key).with_context(failed)
    }

    /// Writes all files, or none if one exists that must not be replaced.
    fn write(&self, directory: PathBuf, files: &[Output<'_>]) -> anyhow::Result<Made> {
        let mut paths = files.iter().map(|file| directory.join(file.name));
        if let Some(there) = paths.find(|path| !self.replaces && path.exists()) {
            return Err(FolderError::Exists(there).into());
        }
        let made = fs::create_dir_all(&directory);
        made.with_context(|| format!("cannot create {}", directory.display()))?;
        for file in files {
            write(&directory.join(file.name), file)?;
        }
        Ok(Made {
            files: files.iter().map(|file| file.name).collect(),
            directory,
        })
    }
}

/// Writes a file atomically. Nobody else can read a secret at any time.
fn write(path: &Path, file: &Output<'_>) -> anyhow::Result<()> {
    let mode = if file.is_secret { 0o600 } else { 0o644 };
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(mode);
    options
        .open(&temporary)
        .and_then(|mut opened| {
            // One that an interrupted command left keeps its mode otherwise.
            opened.set_permissions(Permissions::from_mode(mode))?;
            opened.write_all(file.text.as_bytes())
        })
        .and_then(|()| fs::rename(&temporary, path))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Files, NodeRef, NodeTls};

    #[test]
    fn certificates_can_be_used_as_they_are_made_and_are_kept_unless_forced() {
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::new(&home.path().join("certs"), false);
        let days = Validity::from_now(1);
        let early = folder.node(1, &[], days).unwrap_err().to_string();
        assert!(early.contains("ottla certs init"), "{early}");
        folder.init(days).unwrap();
        let host = "127.0.0.1".parse().unwrap();
        let node = folder.node(7, &[host], days).unwrap().directory;
        let files = Files {
            certificate: Some(node.join("node.crt")),
            key: Some(node.join("node.key")),
            authorities: Some(node.join("ca.crt")),
        };
        assert_eq!(NodeTls::load(files).unwrap().own(), Some(NodeRef(7)));

        let bootstrap = ["b1:9092".to_owned()];
        let user = folder.user("admin", &bootstrap, days).unwrap();
        let key = user.directory.join(KEY);
        let before = fs::read(&key).unwrap();
        for secret in [&key, &home.path().join("certs/ca.key")] {
            let mode = fs::metadata(secret).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{}", secret.display());
        }

        let refused = folder.user("admin", &bootstrap, days).unwrap_err();
        assert!(refused.to_string().contains("--force"), "{refused}");
        assert!(folder.init(days).is_err());
        assert_eq!(fs::read(&key).unwrap(), before);
        let forced = Folder::new(&home.path().join("certs"), true);
        forced.user("admin", &bootstrap, days).unwrap();
        assert_ne!(fs::read(&key).unwrap(), before);
    }

    #[test]
    fn a_user_cannot_be_called_like_another_directory() {
        for good in ["admin", "ann@example.com", "Jörg Ä"] {
            assert!(is_user_name(good), "{good}");
        }
        for wrong in ["", ".", "..", "../x", "a/b", "a\nb", &"x".repeat(65)] {
            assert!(!is_user_name(wrong), "{wrong}");
        }
    }
}
