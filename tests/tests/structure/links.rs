//! The manual's links lead somewhere.

use std::path::Path;

use ottla_tests::workspace::files_ending;

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).expect("a readable page")
}

fn headings(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim())
        .collect()
}

/// The anchor of a heading, as GitHub forms it.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|it| it.is_alphanumeric() || it == '-' || it == '_');
    anchor
}

#[test]
fn links_lead_to_files_and_headings() {
    for path in files_ending(".md") {
        let text = read(&path);
        for rest in text.split("](").skip(1) {
            let link = rest.split_once(')').map_or(rest, |(link, _)| link);
            if link.contains("://") {
                continue;
            }
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                path.clone()
            } else {
                path.parent().expect("a folder").join(file)
            };
            assert!(target.exists(), "{}: no file for {link}", path.display());
            if !fragment.is_empty() {
                let page = read(&target);
                let is_there = headings(&page).into_iter().any(|it| anchor(it) == fragment);
                assert!(is_there, "{}: no heading for {link}", path.display());
            }
        }
    }
}
