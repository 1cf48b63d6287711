//! Every test of a crate runs in `.ci/full` or in a part of `.ci/long`. `tests/system/plugin.py`
//! checks the same for the system tests.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use cargo_metadata::MetadataCommand;
use ottla_tests::workspace::{files_ending, root};

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).expect("a readable file")
}

/// The names of the functions that follow an attribute, each with the attribute's line.
fn marked<'a>(text: &'a str, attribute: &str) -> Vec<(&'a str, &'a str)> {
    let (mut lines, mut found) = (text.lines().map(str::trim), Vec::new());
    while let Some(line) = lines.find(|line| line.starts_with(attribute)) {
        let function = lines.find_map(|line| line.split_once("fn "));
        let name = function.and_then(|(_, rest)| rest.split('(').next());
        found.push((name.expect("a function"), line));
    }
    found
}

#[test]
fn a_script_names_every_ignored_test() {
    let scripts = [".ci/steps.sh", ".ci/long"].map(|script| read(&root().join(script)));
    let mut count = 0;
    for path in files_ending(".rs") {
        for (name, attribute) in marked(&read(&path), "#[ignore") {
            count += 1;
            assert!(
                scripts.iter().any(|script| script.contains(name)),
                "{}: neither .ci/full nor .ci/long runs {name} ({attribute})",
                path.display()
            );
        }
    }
    assert!(count > 0, "no ignored test was found");
}

/// `test = false` and `doctest = false` save the compiler a program, and would hide a new test.
#[test]
fn no_test_is_in_a_target_that_cargo_does_not_test() {
    let mut command = MetadataCommand::new();
    command.manifest_path(root().join("Cargo.toml")).no_deps();
    let metadata = command.exec().expect("cargo metadata");
    let sources = files_ending(".rs");
    let targets = metadata.packages.iter().flat_map(|it| &it.targets);
    for target in targets.filter(|target| target.is_lib() || target.is_bin()) {
        let folder = target.src_path.parent().expect("a folder");
        for path in sources.iter().filter(|path| path.starts_with(folder)) {
            let (text, file) = (read(path), path.display());
            let has_test = text.contains("#[test]") || text.contains("#[tokio::test");
            assert!(target.test || !has_test, "{file}: remove `test = false`");
            let has_doctest = opening_fences(&text).any(|language| language != "text");
            let is_hidden = target.is_lib() && !target.doctest && has_doctest;
            assert!(!is_hidden, "{file}: remove `doctest = false`");
        }
    }
}

/// The languages of the code blocks in a file's documentation.
fn opening_fences(text: &str) -> impl Iterator<Item = &str> {
    let comments = text
        .lines()
        .map(str::trim)
        .filter(|it| it.starts_with("//"));
    let fences = comments.filter_map(|line| Some(line.split_once("```")?.1));
    fences.step_by(2)
}

#[test]
fn a_script_tests_every_other_workspace() {
    let long = read(&root().join(".ci/long"));
    let mut others = Vec::from_iter(files_ending("Cargo.lock").into_iter().filter_map(|lock| {
        let folder = lock.parent()?.strip_prefix(root()).ok()?;
        Some(folder.to_str()?.to_owned()).filter(|folder| !folder.is_empty())
    }));
    others.sort();
    assert_eq!(others, ["deploy/operator", "tests/fuzz"]);
    assert!(long.contains("cargo_operator test") && long.contains("tests/fuzz/run"));
}

/// Each library with its features, as `cargo tree` selects them with these arguments.
fn libraries(arguments: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "tree",
        "--offline",
        "--prefix",
        "none",
        "--format",
        "{p} {f}",
    ]);
    let output = cargo.args(arguments).current_dir(root()).output();
    let tree = String::from_utf8(output.expect("cargo runs").stdout).expect("text");
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.map(str::to_owned).collect()
}

#[test]
fn running_and_testing_share_one_build() {
    let running = libraries(&["--edges", "normal,build"]);
    let testing = libraries(&["--workspace"]);
    assert!(running.len() > 300, "{running:?}");
    let built_again = Vec::from_iter(running.difference(&testing));
    assert!(
        built_again.is_empty(),
        "tests need more features of {built_again:?}; add those to tests/features/Cargo.toml"
    );
}
