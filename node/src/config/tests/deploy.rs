//! The files under `deploy/` are ones that nodes accept.

use std::path::PathBuf;

use super::*;

fn deploy(path: &str) -> PathBuf {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");
    Path::new(root).join(path)
}

#[test]
fn every_configuration_file_is_valid() {
    let mut checked = 0;
    for folder in ["isolated", "compose", "deb"] {
        let files = std::fs::read_dir(deploy(folder)).unwrap();
        let files = files.map(|entry| entry.unwrap().path());
        for file in files.filter(|path| path.extension().is_some_and(|it| it == "toml")) {
            if let Err(error) = NodeConfig::load(&file, Overrides::default()) {
                panic!("{error}");
            }
            checked += 1;
        }
    }
    assert_eq!(checked, 13);
}

#[test]
fn the_first_cluster_of_the_readme_has_a_valid_configuration() {
    let page = std::fs::read_to_string(deploy("README.md")).unwrap();
    let start = page.find("    [node]").unwrap();
    let lines = page[start..].lines();
    let block = lines.take_while(|line| line.is_empty() || line.starts_with("    "));
    let text: String = block.map(|line| format!("{}\n", line.trim())).collect();
    assert_eq!(parse(&text).unwrap().controllers.len(), 3);
}

/// systemd counts starts within an interval. A node that recovers for ten minutes before each
/// failure must reach the limit too.
#[test]
fn a_node_that_fails_after_a_long_recovery_reaches_the_restart_limit() {
    let unit = std::fs::read_to_string(deploy("systemd/ottla.service")).unwrap();
    let value = |key: &str| {
        let found = unit.lines().find_map(|line| line.strip_prefix(key));
        found
            .unwrap_or_else(|| panic!("{key} is missing"))
            .to_owned()
    };
    let interval = ottla_model::units::parse_duration(&value("StartLimitIntervalSec=")).unwrap();
    let starts: u32 = value("StartLimitBurst=").parse().unwrap();
    assert!(interval >= starts * std::time::Duration::from_secs(600));
}
