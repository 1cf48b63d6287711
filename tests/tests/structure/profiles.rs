//! The build profiles in `Cargo.toml`.

use std::collections::BTreeMap;

use ottla_tests::workspace::root;

/// The settings for single packages in a profile, such as `sled.opt-level`, with their values.
fn package_settings(profile: &str) -> BTreeMap<String, String> {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("a manifest");
    let header = format!("[profile.{profile}.package]");
    let lines = manifest.lines().skip_while(|line| *line != header).skip(1);
    let table = lines.take_while(|line| !line.starts_with('['));
    let settings = table.filter(|line| !line.starts_with('#'));
    let pairs = settings.filter_map(|line| line.split_once(" = "));
    pairs
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// A profile inherits the exceptions of its parent.
#[test]
fn packages_and_images_are_fully_optimised() {
    let (release, dist) = (package_settings("release"), package_settings("dist"));
    assert!(release.contains_key("sled.opt-level"), "{release:?}");
    for key in release.keys() {
        let best = if key.ends_with(".opt-level") {
            "3"
        } else {
            "1"
        };
        let value = dist.get(key).map(String::as_str);
        assert_eq!(value, Some(best), "{key} in [profile.dist.package]");
    }
    assert_eq!(dist.len(), release.len(), "dist has a needless exception");
}
