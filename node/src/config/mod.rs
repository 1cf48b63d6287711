//! The configuration of a node: reads one TOML file, refuses unknown keys, and checks all values
//! into a [`NodeConfig`]. A node may have Kafka's configuration instead. Changes no files.

mod check;
mod data_dir;
mod endpoint;
mod error;
mod file;
mod kafka;
mod listener;
pub mod node_config;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

pub use check::Problem;
pub use data_dir::renamed as with_data_dir;
pub use endpoint::Endpoint;
pub use error::ConfigError;
pub use file::{
    ClientTlsMode, ConfigFile, ControllerEntry, DrillsSection, MirrorsSection, NodeSection,
    RoleName, SecurityMode, SecuritySection, TieredStorageSection, TlsSection, TokensSection,
};
pub use kafka::{
    Format, FromKafka, LinkSasl, LinkSecurity, LinkSettings, Outcome, ScramUser, Sources,
};
pub use listener::{ClientAuth, Listener, ListenerSecurity, Protocol};
pub use node_config::{LogSettings, NodeConfig, SecuritySettings, TraceSettings};

/// The environment variable for `mirrors.config_dir`, which counts where no file sets it.
pub const MIRROR_CONFIG_DIR: &str = "OTTLA_MIRROR_CONFIG_DIR";

/// Values from the command line or the environment, which override the file's.
#[derive(Debug, Clone, Default)]
pub struct Overrides {
    pub data_dir: Option<PathBuf>,
}

impl NodeConfig {
    /// How the node treats ACLs. Without security it cannot know who its clients are, so ACLs would
    /// only lock everybody out.
    pub fn acl_policy(&self) -> ottla_access::Policy {
        match (&self.kafka, &self.security) {
            (Some(kafka), _) => kafka.policy.clone(),
            (None, Some(security)) => security.policy.clone(),
            (None, None) => ottla_access::Policy {
                ignores_rules: true,
                ..Default::default()
            },
        }
    }

    /// The links between nodes, if Kafka's listeners say how they are secured.
    pub fn links(&self) -> Option<&LinkSettings> {
        self.kafka.as_ref()?.links.as_ref()
    }

    pub(crate) fn bootstrap(&self) -> ottla_controller::bootstrap::Bootstrap {
        self.kafka
            .as_ref()
            .map(|it| it.bootstrap.clone())
            .unwrap_or_default()
    }

    /// Reads and checks the file at `path`.
    pub fn load(path: &Path, overrides: Overrides) -> Result<NodeConfig, ConfigError> {
        let text = ottla_text::read(path).map_err(|error| ConfigError::unreadable(path, error))?;
        let is_the_files = overrides.data_dir.is_none();
        let mut config = NodeConfig::parse(path, &text, overrides)?;
        if is_the_files {
            config.data_dir = data_dir::resolve(path, config.data_dir);
        }
        for dir in &mut config.log.dirs {
            *dir = data_dir::resolve(path, std::mem::take(dir));
        }
        if let (Some(crl), Some(home)) = (&mut config.crl, path.parent()) {
            *crl = home.join(&*crl);
        }
        if let (Some(cluster), Some(home)) = (&mut config.console.drills, path.parent()) {
            *cluster = home.join(&*cluster);
        }
        if let (Some(dir), Some(home)) = (&mut config.mirror_config_dir, path.parent()) {
            *dir = home.join(&*dir);
        }
        if let (Some(store), Some(home)) = (&mut config.tiered_storage, path.parent()) {
            store.options_file = store.options_file.take().map(|it| home.join(it));
            if let Some(dir) = store.directory() {
                store.url = format!("file://{}", home.join(dir).display());
            }
        }
        if let (Some(tls), Some(home)) = (&mut config.traces.tls, path.parent()) {
            let files = [&mut tls.certificate, &mut tls.key, &mut tls.authorities];
            for file in files.into_iter().flatten() {
                *file = home.join(&*file);
            }
        }
        if let (Some(security), Some(home)) = (&mut config.security, path.parent()) {
            security.for_each_file(|file| *file = home.join(&*file));
        }
        let own = config
            .listeners
            .iter_mut()
            .filter_map(|it| it.security.as_mut()?.tls.as_mut());
        for (tls, home) in own.filter_map(|it| Some((it, path.parent()?))) {
            let files = [&mut tls.certificate, &mut tls.key, &mut tls.authorities];
            files
                .into_iter()
                .flatten()
                .for_each(|file| *file = home.join(&*file));
        }
        Ok(config)
    }

    /// The directory whose files mirrors may name.
    pub(crate) fn mirror_config_dir(&self) -> PathBuf {
        let of_environment = || std::env::var_os(MIRROR_CONFIG_DIR).map(PathBuf::from);
        let dir = self.mirror_config_dir.clone().or_else(of_environment);
        dir.unwrap_or_else(|| "/etc/ottla/mirrors".into())
    }

    /// Checks the text of a file. `path` is used in errors only.
    pub fn parse(path: &Path, text: &str, overrides: Overrides) -> Result<NodeConfig, ConfigError> {
        let mut file: ConfigFile =
            toml::from_str(text).map_err(|error| ConfigError::syntax(path, text, &error))?;
        if let Some(data_dir) = overrides.data_dir {
            file.node.data_dir = Some(data_dir);
        }
        check::check(&file, false).map_err(|problem| ConfigError::key(path, text, problem))
    }
}

/// Parses and checks another kind of TOML file, with errors in the form that a node's file has.
/// `path` is used in errors only.
pub fn parse_toml<F: DeserializeOwned, T>(
    path: &Path,
    text: &str,
    check: impl FnOnce(F) -> Result<T, Problem>,
) -> Result<T, ConfigError> {
    let file = toml::from_str(text).map_err(|error| ConfigError::syntax(path, text, &error))?;
    check(file).map_err(|problem| ConfigError::key(path, text, problem))
}
