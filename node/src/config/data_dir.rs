//! Resolves a relative `node.data_dir`. It is relative to the directory of the configuration file,
//! so that both can be moved together.

use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

/// The data directory for the value `named` in `file`.
///
/// In earlier versions a relative path is relative to the working directory. If a node's data is
/// there and the path relative to the file does not exist, the data there is used.
pub(super) fn resolve(file: &Path, named: PathBuf) -> PathBuf {
    if named.is_absolute() {
        return named;
    }
    let beside_file = file.parent().map(|home| home.join(&named));
    let beside_file = beside_file.as_deref().unwrap_or(&named);
    let is_nodes = ["broker", "controller"].map(|role| named.join(role).is_dir());
    let chosen = match !beside_file.exists() && is_nodes.contains(&true) {
        true => {
            tracing::warn!(
                data_dir = %named.display(),
                "node.data_dir is relative and the node's data is below the working directory, not \
                 beside the configuration file; write an absolute path"
            );
            &named
        }
        false => beside_file,
    };
    std::path::absolute(chosen).unwrap_or_else(|_| chosen.to_owned())
}

/// Changes `node.data_dir` in the text of a configuration file from `from` to `to`. Returns `None`
/// if it has another value. The rest of the text does not change.
pub fn renamed(text: &str, from: &Path, to: &str) -> Option<String> {
    let document = DeTable::parse(text).ok()?;
    let DeValue::Table(node) = document.get_ref().get("node")?.get_ref() else {
        return None;
    };
    let value = node.get("data_dir")?;
    match value.get_ref() {
        DeValue::String(named) if Path::new(named.as_ref()) == from => {}
        _ => return None,
    }
    let quoted = toml::Value::String(to.to_owned()).to_string();
    let mut text = text.to_owned();
    text.replace_range(value.span(), &quoted);
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_directory_is_beside_the_file_that_names_it() {
        let file = Path::new("/etc/ottla/ottla.toml");
        let named = |dir: &str| resolve(file, dir.into());
        assert_eq!(named("data"), Path::new("/etc/ottla/data"));
        assert_eq!(named("/var/lib/ottla"), Path::new("/var/lib/ottla"));
        let here = std::env::current_dir().unwrap();
        let beside = resolve(Path::new("ottla.toml"), "no-such-data".into());
        assert_eq!(beside, here.join("no-such-data"));
    }

    #[test]
    fn data_below_the_working_directory_stays_in_use() {
        let here = std::env::current_dir().unwrap();
        let node = tempfile::tempdir_in(&here).unwrap();
        std::fs::create_dir(node.path().join("broker")).unwrap();
        let name = node.path().strip_prefix(&here).unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let file = elsewhere.path().join("ottla.toml");
        assert_eq!(resolve(&file, name.into()), node.path());
        let beside_file = elsewhere.path().join(name);
        std::fs::create_dir(&beside_file).unwrap();
        assert_eq!(resolve(&file, name.into()), beside_file);
    }

    #[test]
    fn only_the_directory_changes_in_the_text() {
        let text = "# mine\nnode = { id = 1, data_dir = '/old/data' } # here\n";
        let changed = renamed(text, Path::new("/old/data"), "data");
        let expected = "# mine\nnode = { id = 1, data_dir = \"data\" } # here\n";
        assert_eq!(changed.as_deref(), Some(expected));
        assert_eq!(renamed(text, Path::new("/other"), "data"), None);
    }
}
