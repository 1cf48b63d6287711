//! The page of settings says what the code does: no key is missing, none is invented, and defaults
//! and ranges are those in force.

use std::collections::BTreeMap;

use ottla_model::config::Scope;

use super::*;

/// The section with every key. Those without a default have what the page says instead.
const SECURITY: &str = r#"
certificate = "none: required"
key = "none: required"
authorities = "none: required"
client_certificate = "that for nodes"
client_key = "that for nodes"
client_certificate_ca = "the system's CAs"
client_tls = "required"
principal_mapping_rules = "the common name"
[tokens]
keys = "none: required"
issuer = "none: required"
audiences = []
"#;

struct Row {
    default: String,
    range: String,
}

fn page() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/settings.md");
    std::fs::read_to_string(path).unwrap()
}

/// The rows of the tables that give type, default and range of a key of the file.
fn rows(page: &str) -> BTreeMap<String, Row> {
    let (of_file, _) = page.split_once("## A topic's settings").unwrap();
    let mut rows = BTreeMap::new();
    for line in of_file.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").map(str::trim).collect();
        if let [key, _kind, default, range, _doc] = cells.as_slice() {
            let row = Row {
                default: default.trim_matches('`').to_owned(),
                range: range.replace('`', ""),
            };
            let twice = rows.insert(key.trim_matches('`').to_owned(), row);
            assert!(twice.is_none(), "{key} stands twice on the page");
        }
    }
    rows
}

/// Every key that a file may have, with its default; `null` where there is none.
fn defaults() -> BTreeMap<String, serde_json::Value> {
    let mut file: ConfigFile = toml::from_str(MINIMAL).unwrap();
    file.node.rack = Some(String::new());
    (file.node.cores, file.node.memory_bytes) = (Some(0), Some(0));
    (file.broker.threads, file.log.tail_cache_bytes) = (Some(0), Some(0));
    file.log.compaction_bytes_per_second = Some(0);
    // Optional keys are written only if they have a value.
    file.traces.endpoint = Some("none".to_owned());
    file.limits.sasl_max_receive_bytes =
        Some(parse(MINIMAL).unwrap().limits.sasl_max_receive_bytes);
    let election = parse(MINIMAL).unwrap().controller.election_timeout;
    let bounds = [election.start(), election.end()];
    file.controller.election_timeout_ms = Some(bounds.map(|it| it.as_millis() as u64));
    file.traces.ca = Some("the system's CAs".into());
    file.traces.certificate = Some("none".into());
    file.traces.key = Some("none".into());
    file.log.dirs = Some(Vec::new());
    file.traces.headers = Some(Vec::new());
    file.listeners = vec![Default::default()];
    file.tls = Some(crate::config::TlsSection {
        crl: Some("none".into()),
    });
    file.drills = Some(Default::default());
    file.console.cluster_name = Some("none".into());
    file.console.base_path = Some("none".into());
    file.console.drills = Some("none".into());
    file.mirrors = Some(crate::config::MirrorsSection {
        config_dir: "/etc/ottla/mirrors".into(),
    });
    file.tiered_storage = Some(crate::config::TieredStorageSection {
        read_only: false,
        url: "none".into(),
        options_file: Some("none".into()),
        instance_metadata: false,
    });
    file.security = Some(toml::from_str(SECURITY).unwrap());
    let serde_json::Value::Object(sections) = serde_json::to_value(&file).unwrap() else {
        panic!("a file is a table");
    };
    let mut all = BTreeMap::new();
    for (section, value) in sections {
        let (value, is_list) = match value {
            serde_json::Value::Array(items) => (items[0].clone(), true),
            value => (value, false),
        };
        let given = matches!(section.as_str(), "node" | "advertise") || is_list;
        for (key, value) in value.as_object().unwrap() {
            let key = format!("{section}.{key}");
            match value {
                _ if given && (is_list || value != 0) => {
                    _ = all.insert(key, serde_json::Value::Null)
                }
                serde_json::Value::Object(keys) => {
                    let keys = keys.iter();
                    all.extend(keys.map(|(name, value)| (format!("{key}.{name}"), value.clone())));
                }
                value => _ = all.insert(key, value.clone()),
            }
        }
    }
    all
}

#[test]
fn every_key_of_the_file_is_on_the_page_with_its_default() {
    let (rows, defaults) = (rows(&page()), defaults());
    let on_page: Vec<_> = rows.keys().collect();
    assert_eq!(on_page, defaults.keys().collect::<Vec<_>>());
    for (key, default) in defaults.iter().filter(|(_, value)| !value.is_null()) {
        let told = match default {
            serde_json::Value::String(text) => text.clone(),
            zero if zero == 0 => "by the machine".to_owned(),
            other => other.to_string().replace(',', ", "),
        };
        assert_eq!(rows[key].default, told, "{key}");
    }
}

#[test]
fn the_ranges_on_the_page_are_those_in_force() {
    let (rows, defaults) = (rows(&page()), defaults());
    let mut checked = 0;
    for (key, row) in &rows {
        let Some((_, most)) = row.range.split_once(" to ") else {
            continue;
        };
        let above = most.parse::<u64>().unwrap() + 1;
        let (section, name) = key.split_once('.').unwrap();
        let value = match &defaults[key] {
            serde_json::Value::Array(_) => format!("[1000, {above}]"),
            _ => above.to_string(),
        };
        // Two beats must fit a session, whose own rule is not what is asked for here.
        let session = match section {
            "controller" => "",
            _ => "[controller]\nsession_timeout_ms = 600000\n",
        };
        let said = refusal(&match section {
            "node" => MINIMAL.replace("[node]\n", &format!("[node]\n{name} = {value}\n")),
            _ => format!("{MINIMAL}{session}[{section}]\n{name} = {value}\n"),
        });
        let range = defaults
            .iter()
            .fold(row.range.clone(), |range, (key, value)| {
                range.replace(key, &value.to_string())
            });
        assert!(said.ends_with(&format!("use {range}")), "{key}: {said}");
        checked += 1;
    }
    // All that are numbers, but for node ids.
    let numbers = defaults
        .values()
        .filter(|value| value.is_number() || value[0].is_number());
    assert_eq!(checked, numbers.count());
}

#[test]
fn the_tables_of_topic_group_and_cluster_settings_are_the_registrys() {
    let mut missing = String::new();
    for scope in [Scope::Topic, Scope::Group, Scope::Mirror, Scope::Cluster] {
        let mut table = match scope {
            Scope::Mirror | Scope::Cluster => "| setting | default | values | what it does |\n|---|---|---|---|\n",
            _ => "| setting | default | values | what it does | the cluster's default |\n|---|---|---|---|---|\n",
        }
        .to_owned();
        let mut keys: Vec<_> = scope
            .keys()
            .iter()
            .filter(|it| it.default_of.is_none())
            .collect();
        keys.sort_by_key(|it| !it.has_effect);
        for key in keys {
            let default = match key.default {
                "" => key.default_in_words.to_owned(),
                default => format!("`{default}`"),
            };
            let values = key.expected().replace("a whole number from ", "");
            let mut cells = vec![
                format!("`{}`", key.name),
                default,
                values,
                key.documentation(),
            ];
            if matches!(scope, Scope::Topic | Scope::Group) {
                let names: Vec<_> = key.inherited_from().map(|it| format!("`{it}`")).collect();
                cells.push(names.join(", "));
            }
            table += &format!("| {} |\n", cells.join(" | "));
        }
        if !page().contains(&table) {
            missing += &format!("\n{table}");
        }
    }
    assert!(missing.is_empty(), "docs/settings.md must hold:{missing}");
}
