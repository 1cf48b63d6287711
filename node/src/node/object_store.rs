//! Opens the object store that a broker's configuration names.

use std::path::Path;
use std::sync::Arc;

use ottla_shell::env::ObjectStore;
use ottla_stores::{Access, ReloadingStore, Store, parse_options};

use super::NodeError;
use crate::config::{NodeConfig, TieredStorageSection};

/// Sends no request, so a broker starts while its store is away.
pub fn open(config: &NodeConfig) -> Result<Option<Arc<dyn ObjectStore>>, NodeError> {
    let section = config
        .tiered_storage
        .as_ref()
        .filter(|_| config.roles.broker);
    let store = section.map(open_section).transpose();
    store.map_err(|error| NodeError(format!("tiered_storage: {error}")))
}

fn open_section(section: &TieredStorageSection) -> Result<Arc<dyn ObjectStore>, String> {
    if let Some(dir) = section.directory() {
        return Ok(Arc::new(Store::in_directory(dir.as_ref())?));
    }
    let owned = section.clone();
    Ok(Arc::new(ReloadingStore::in_cloud(
        &section.url,
        Arc::new(move || read_access(&owned)),
    )?))
}

fn read_access(section: &TieredStorageSection) -> Result<Access, String> {
    let options = section.options_file.as_deref().map(read_options);
    let variables = std::env::vars_os();
    let variables = variables.filter_map(|it| it.0.into_string().ok().zip(it.1.into_string().ok()));
    Ok(Access {
        environment: variables.collect(),
        options: options.transpose()?.unwrap_or_default(),
        uses_instance_metadata: section.instance_metadata,
    })
}

fn read_options(file: &Path) -> Result<Vec<(String, String)>, String> {
    let text = ottla_text::read(file).map_err(|error| error.to_string());
    let options = text.and_then(|text| parse_options(&text));
    options.map_err(|error| format!("{}: {error}", file.display()))
}
