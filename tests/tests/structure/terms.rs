//! The manual has the terms that users of Kafka search for, and its links lead somewhere.

use std::path::Path;

use ottla_tests::workspace::{files_ending, root};

/// Pages, and terms that one of their headings must have.
const HEADINGS: [(&str, &[&str]); 7] = [
    ("docs/security.md", &["mTLS", "SASL", "OIDC", "CA"]),
    ("docs/acls.md", &["Create an ACL", "Super users", "SCRAM"]),
    (
        "docs/changing-clusters.md",
        &["Rolling restart", "decommission", "reassignment"],
    ),
    ("docs/upgrades.md", &["Rolling upgrade", "Feature levels"]),
    ("docs/drills.md", &["Failover", "Drill a deployed cluster"]),
    ("docs/recovery.md", &["corruption"]),
    ("docs/production.md", &["Production checklist"]),
];

/// Words that the manual avoids outside of code, and the terms to use.
const AVOIDED: [(&str, &str); 9] = [
    ("closed cluster", "secured cluster"),
    ("open cluster", "unsecured cluster"),
    ("no rule", "no ACL"),
    ("the authorit", "the CA"),
    ("patience", "timeout"),
    ("damage", "corruption"),
    ("unpack", "decompress"),
    ("founded", "bootstrapped"),
    ("refill", "rebuild, or catch up"),
];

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
fn headings_have_the_terms_that_people_search_for() {
    for (page, terms) in HEADINGS {
        let text = read(&root().join(page));
        let found = headings(&text).join("\n");
        for term in terms {
            assert!(found.contains(*term), "{page} needs a heading with {term}");
        }
    }
}

#[test]
fn the_manual_uses_the_standard_terms() {
    let docs = root().join("docs");
    for path in files_ending(".md") {
        // The pages on testing use the names in the code.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_exempt = name.starts_with("testing");
        let is_manual = path.parent() == Some(docs.as_path()) && !is_exempt;
        if !is_manual && path != root().join("README.md") {
            continue;
        }
        let text = read(&path).to_lowercase();
        let outside_code: Vec<&str> = text.split('`').step_by(2).collect();
        let prose = outside_code.join(" ").replace('\n', " ");
        for (avoided, term) in AVOIDED {
            assert!(
                !prose.contains(&format!(" {avoided}")),
                "{} says \"{avoided}\"; the term is \"{term}\"",
                path.display()
            );
        }
    }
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
