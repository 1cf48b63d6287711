//! What `kafka-storage format` is told about a new cluster. It is kept in the data directory.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ottla_access::{AccessChange, Credential, Mechanism};
use ottla_auth::{ITERATIONS_DEFAULT, Secret};
use ottla_log::{Disk, RealDisk};
use serde::{Deserialize, Serialize};

use super::settings::Sources;
use super::{Translation, quorum};
use crate::config::Overrides;
use crate::directory::make_private;

const FILE: &str = "format.toml";
const CLUSTER_ID_BYTES_MAX: usize = 255;

/// The flags of `kafka-storage format` that have an effect.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Format {
    pub cluster_id: Option<String>,
    pub is_standalone: bool,
    pub initial_controllers: Option<String>,
    pub users: Vec<ScramUser>,
}

/// A credential of `--add-scram`. The password itself is not kept.
#[derive(Serialize, Deserialize)]
pub struct ScramUser {
    name: String,
    mechanism: String,
    iterations: u32,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl ScramUser {
    /// Reads the value of `--add-scram`. Errors do not quote it, because it has a password.
    pub fn parse(text: &str) -> Result<ScramUser, String> {
        const FORM: &str = "write --add-scram 'SCRAM-SHA-512=[name=NAME,password=PASSWORD]'";
        let (mechanism, options) = text
            .strip_suffix(']')
            .and_then(|it| it.split_once("=["))
            .ok_or(FORM)?;
        let mechanism = Mechanism::from_name(mechanism).ok_or(FORM)?;
        let options = options.split(',').map(|it| {
            it.split_once('=')
                .map(|(key, value)| (key.trim(), value.trim_matches('"')))
        });
        let mut options: BTreeMap<_, _> = options.collect::<Option<_>>().ok_or(FORM)?;
        let name = options.remove("name").ok_or(FORM)?.to_owned();
        let iterations = options
            .remove("iterations")
            .map_or(Ok(ITERATIONS_DEFAULT), str::parse)
            .map_err(|_| "iterations is no number")?;
        let mut bytes = |key| {
            options
                .remove(key)
                .map(|it| BASE64_STANDARD.decode(it))
                .transpose()
                .map_err(|_| format!("{key} is not Base64"))
        };
        let credential = match (
            bytes("salt")?,
            bytes("saltedpassword")?,
            options.remove("password"),
        ) {
            _ if !options.is_empty() => return Err(FORM.to_owned()),
            (Some(salt), Some(salted), None) => {
                ottla_auth::from_salted_password(mechanism, &salted, &salt, iterations)
            }
            (salt, None, Some(password)) => {
                let salt = salt.unwrap_or_else(|| ottla_auth::salt(ottla_shell::env::random()));
                ottla_auth::derive(mechanism, &Secret::new(password), &salt, iterations)
            }
            _ => return Err(FORM.to_owned()),
        };
        let Credential {
            salt,
            iterations,
            stored_key,
            server_key,
        } = credential.map_err(|it| it.to_string())?;
        let user = ScramUser {
            name,
            mechanism: mechanism.name().to_owned(),
            iterations,
            salt,
            stored_key,
            server_key,
        };
        user.change().map(|_| user)
    }

    pub(super) fn change(&self) -> Result<AccessChange, String> {
        let change = AccessChange::SetCredential {
            user: self.name.clone(),
            mechanism: Mechanism::from_name(&self.mechanism).ok_or("unknown SCRAM mechanism")?,
            credential: Some(Credential {
                salt: self.salt.clone(),
                iterations: self.iterations,
                stored_key: self.stored_key.clone(),
                server_key: self.server_key.clone(),
            }),
        };
        change.check().map_err(|it| it.to_string())?;
        Ok(change)
    }
}

/// As in Kafka, the id need not be a UUID.
pub(super) fn check_cluster_id(id: &str) -> Result<(), String> {
    match (1..=CLUSTER_ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control) {
        true => Ok(()),
        false => Err(format!(
            "a cluster id is one line of 1 to {CLUSTER_ID_BYTES_MAX} bytes"
        )),
    }
}

impl Format {
    /// Writes the flags into the data directory of a configuration. Returns the directory, and
    /// whether it was new. One that is formatted, or that a node has used, stays as it is; it is an
    /// error if that has another cluster id.
    pub fn save(&self, sources: &Sources, overrides: Overrides) -> Result<(PathBuf, bool), String> {
        self.cluster_id
            .as_deref()
            .map(check_cluster_id)
            .transpose()?;
        self.initial_controllers
            .as_deref()
            .map(quorum::voters)
            .transpose()?;
        let dir = Translation::new(sources).and_then(|mut it| it.data_dir(overrides));
        let dir = dir.map_err(|it| format!("{}: {}", it.name, it.message))?;
        if [FILE, "controller", "broker"]
            .iter()
            .any(|it| dir.join(it).exists())
        {
            return match (Format::load(&dir)?.cluster_id, &self.cluster_id) {
                (Some(found), Some(given)) if found != *given => Err(format!(
                    "{} is formatted for the cluster id {found}, not {given}",
                    dir.display()
                )),
                _ => Ok((dir, false)),
            };
        }
        let text = toml::to_string(self).map_err(|it| it.to_string())?;
        let written = make_private(&dir)
            .and_then(|()| (&RealDisk as &dyn Disk).replace(&dir.join(FILE), text.as_bytes()));
        written.map_err(|it| format!("cannot format {}: {it}", dir.display()))?;
        Ok((dir, true))
    }

    /// Tells the standalone controller of this data directory that there is no cluster yet.
    pub fn declare_new_cluster(dir: &Path) -> Result<(), String> {
        let disk: std::sync::Arc<dyn Disk> = std::sync::Arc::new(RealDisk);
        if ottla_controller::has_cluster(&disk, &dir.join("controller")) {
            return Err(format!("{} already belongs to a cluster", dir.display()));
        }
        let file = dir.join(ottla_controller::NEW_CLUSTER_FILE);
        let written = disk.replace(&file, b"");
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    /// The default for a directory that was not formatted.
    pub(super) fn load(dir: &Path) -> Result<Format, String> {
        let file = dir.join(FILE);
        let read = match std::fs::read_to_string(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound || !file.exists() => {
                return Ok(Format::default());
            }
            Err(error) => Err(error.to_string()),
            Ok(text) => toml::from_str(&text).map_err(|it| it.message().to_owned()),
        };
        read.map_err(|it| format!("cannot read {}: {it}", file.display()))
    }

    /// Adds the flags in `STORAGE_FORMAT_ARGS`.
    pub(super) fn add_arguments(&mut self, arguments: &str) -> Result<(), String> {
        let words = arguments
            .split_whitespace()
            .flat_map(|it| it.splitn(if it.starts_with('-') { 2 } else { 1 }, '='));
        let mut words = words.map(|it| it.trim_matches(['"', '\'']));
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(format!("{word} needs a value"));
            match word {
                "--standalone" | "-s" => self.is_standalone = true,
                "--initial-controllers" | "-I" => {
                    self.initial_controllers = Some(value()?.to_owned())
                }
                "--add-scram" | "-S" => self.users.push(ScramUser::parse(value()?)?),
                _ => {}
            }
        }
        Ok(())
    }
}
