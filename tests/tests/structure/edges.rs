//! Dependencies between crates, as `ARCHITECTURE.md` defines them. A new one needs a decision
//! record under `docs/adr/` and a line here.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{Dependency, DependencyKind, MetadataCommand};

/// The crates of the workspace that each crate may use.
const MAY_USE: &[(&str, &[&str])] = &[
    ("ottla-access", &[]),
    ("ottla-model", &["ottla-access"]),
    ("ottla-platform", &[]),
    ("ottla-text", &[]),
    (
        "ottla-test-features",
        &["ottla-broker-replicas", "ottla-broker-service"],
    ),
    ("ottla-tls", &["ottla-text"]),
    ("ottla-auth", &["ottla-access"]),
    ("ottla-metadata", &["ottla-access", "ottla-model"]),
    ("ottla-kafka", &[]),
    ("ottla-schema", &["ottla-access", "ottla-model"]),
    ("ottla-schema-rest", &["ottla-schema"]),
    ("ottla-kafka-client", &["ottla-auth", "ottla-kafka"]),
    ("ottla-log", &["ottla-model", "ottla-platform"]),
    ("ottla-proto", &["ottla-access", "ottla-model"]),
    (
        "ottla-shell",
        &["ottla-log", "ottla-model", "ottla-platform", "ottla-tls"],
    ),
    (
        "ottla-controller-core",
        &["ottla-access", "ottla-metadata", "ottla-model"],
    ),
    ("ottla-broker-core", &["ottla-model"]),
    (
        "ottla-controller",
        &[
            "ottla-access",
            "ottla-controller-core",
            "ottla-log",
            "ottla-metadata",
            "ottla-model",
            "ottla-platform",
            "ottla-proto",
            "ottla-shell",
        ],
    ),
    ("ottla-client", &["ottla-model", "ottla-proto", "ottla-tls"]),
    (
        "ottla-views",
        &[
            "ottla-access",
            "ottla-auth",
            "ottla-client",
            "ottla-model",
            "ottla-proto",
            "ottla-schema",
            "ottla-schema-rest",
        ],
    ),
    (
        "ottla-http",
        &[
            "ottla-access",
            "ottla-client",
            "ottla-model",
            "ottla-proto",
            "ottla-schema",
            "ottla-schema-rest",
            "ottla-shell",
            "ottla-text",
            "ottla-views",
        ],
    ),
    ("ottla-java", &["ottla-text", "ottla-tls"]),
    ("ottla-stores", &["ottla-shell"]),
    (
        "ottla-node",
        &[
            "ottla-access",
            "ottla-auth",
            "ottla-broker",
            "ottla-client",
            "ottla-controller",
            "ottla-http",
            "ottla-java",
            "ottla-kafka",
            "ottla-log",
            "ottla-metadata",
            "ottla-model",
            "ottla-platform",
            "ottla-proto",
            "ottla-schema-rest",
            "ottla-shell",
            "ottla-stores",
            "ottla-text",
            "ottla-tls",
            "ottla-views",
        ],
    ),
    (
        "ottla-sim",
        &[
            "ottla-access",
            "ottla-auth",
            "ottla-broker-core",
            "ottla-kafka",
            "ottla-log",
            "ottla-metadata",
            "ottla-model",
            "ottla-node",
            "ottla-proto",
        ],
    ),
    (
        "ottla-bench",
        &["ottla-client", "ottla-model", "ottla-views"],
    ),
    (
        "ottla-lab",
        &[
            "ottla-access",
            "ottla-auth",
            "ottla-client",
            "ottla-kafka",
            "ottla-kafka-client",
            "ottla-model",
            "ottla-node",
            "ottla-platform",
            "ottla-proto",
            "ottla-tls",
            "ottla-views",
        ],
    ),
    (
        "ottla-cli",
        &[
            "ottla-access",
            "ottla-auth",
            "ottla-bench",
            "ottla-client",
            "ottla-java",
            "ottla-kafka",
            "ottla-kafka-client",
            "ottla-lab",
            "ottla-log",
            "ottla-model",
            "ottla-node",
            "ottla-platform",
            "ottla-proto",
            "ottla-schema",
            "ottla-schema-rest",
            "ottla-shell",
            "ottla-text",
            "ottla-tls",
            "ottla-views",
        ],
    ),
];

/// The shell crates of the broker, without the prefix `ottla-broker-`, the lowest layer first. A
/// crate may use those of lower layers and [`BROKER_MAY_USE`]. `ottla-broker` is on top of all.
const BROKER_LAYERS: &[&[&str]] = &[
    &["base"],
    &["cluster"],
    &["replicas"],
    &["tier", "coordinators"],
    &["service"],
    &["share", "mirror", "backup", "gateway"],
    &["admin"],
    &["kafka-data", "grpc-data"],
    &["kafka", "grpc"],
];

const BROKER_MAY_USE: &[&str] = &[
    "ottla-access",
    "ottla-auth",
    "ottla-broker-core",
    "ottla-java",
    "ottla-kafka",
    "ottla-kafka-client",
    "ottla-log",
    "ottla-metadata",
    "ottla-model",
    "ottla-proto",
    "ottla-schema",
    "ottla-schema-rest",
    "ottla-shell",
    "ottla-tls",
];

/// The layer of a shell crate of the broker.
fn broker_layer(name: &str) -> Option<usize> {
    if name == "ottla-broker" {
        return Some(BROKER_LAYERS.len());
    }
    let name = name.strip_prefix("ottla-broker-")?;
    BROKER_LAYERS.iter().position(|layer| layer.contains(&name))
}

/// Packages that must not be among a crate's direct or indirect dependencies.
const MUST_NOT_KNOW: &[(&str, &[&str])] = &[
    ("ottla-auth", &["tokio", "tonic", "rand", "tracing"]),
    (
        "ottla-model",
        &["tokio", "tonic", "prost", "rand", "tracing"],
    ),
    (
        "ottla-metadata",
        &["tokio", "tonic", "openraft", "sled", "rand", "ottla-log"],
    ),
    (
        "ottla-controller-core",
        &[
            "tokio",
            "tonic",
            "openraft",
            "sled",
            "rand",
            "ottla-proto",
            "ottla-shell",
        ],
    ),
    (
        "ottla-broker-core",
        &[
            "tokio",
            "tonic",
            "prost",
            "rand",
            "ottla-proto",
            "ottla-log",
            "ottla-shell",
        ],
    ),
    ("ottla-kafka", &["tokio", "tonic", "ottla-model"]),
    (
        "ottla-log",
        &["tokio", "tonic", "prost", "ottla-metadata", "ottla-proto"],
    ),
    (
        "ottla-client",
        &[
            "openraft",
            "sled",
            "ottla-log",
            "ottla-metadata",
            "ottla-shell",
        ],
    ),
    (
        "ottla-broker",
        &["openraft", "sled", "ottla-controller", "ottla-client"],
    ),
    ("ottla-broker-service", &["ottla-kafka-client"]),
    ("ottla-controller", &["ottla-broker", "ottla-client"]),
    ("ottla-http", &["ottla-broker", "ottla-controller"]),
    ("ottla-java", &["tokio", "tonic"]),
    ("ottla-schema", &["tokio", "tonic", "hyper", "reqwest"]),
];

/// The direct and indirect dependencies of a package, without those for tests and builds.
fn reach(name: &str, edges: &BTreeMap<String, BTreeSet<String>>) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let mut waiting = vec![name.to_owned()];
    while let Some(next) = waiting.pop() {
        for dependency in edges.get(&next).into_iter().flatten() {
            if seen.insert(dependency.clone()) {
                waiting.push(dependency.clone());
            }
        }
    }
    seen
}

/// The direct dependencies of each package that `counts` accepts.
fn edges_where(counts: fn(&Dependency) -> bool) -> BTreeMap<String, BTreeSet<String>> {
    let metadata = MetadataCommand::new()
        .manifest_path(ottla_tests::workspace::root().join("Cargo.toml"))
        .other_options(vec!["--offline".to_owned(), "--locked".to_owned()])
        .no_deps()
        .exec()
        .expect("cargo metadata");
    let used = |package: &cargo_metadata::Package| {
        let dependencies = package.dependencies.iter();
        let counted = dependencies.filter(|d| counts(d));
        counted.map(|d| d.name.clone()).collect::<BTreeSet<_>>()
    };
    metadata
        .packages
        .iter()
        .map(|package| (package.name.to_string(), used(package)))
        .collect()
}

fn direct_edges() -> BTreeMap<String, BTreeSet<String>> {
    edges_where(|d| d.kind == DependencyKind::Normal)
}

#[test]
fn crates_use_only_what_the_architecture_allows() {
    let edges = direct_edges();
    for (name, allowed) in MAY_USE {
        let used = edges
            .get(*name)
            .unwrap_or_else(|| panic!("there is no crate {name}"));
        for dependency in used.iter().filter(|d| d.starts_with("ottla-")) {
            assert!(
                allowed.contains(&dependency.as_str()),
                "{name} must not use {dependency}"
            );
        }
    }
    for (name, used) in &edges {
        assert!(
            name == "ottla-tests"
                || broker_layer(name).is_some()
                || MAY_USE.iter().any(|(listed, _)| listed == name),
            "{name} is missing in MAY_USE"
        );
        assert!(
            !used.contains("ottla-tests"),
            "{name} must not use the tests"
        );
    }
}

#[test]
fn crates_of_the_broker_use_only_lower_layers() {
    for (name, used) in edges_where(|_| true) {
        let Some(own) = broker_layer(&name) else {
            continue;
        };
        for dependency in used.iter().filter(|d| d.starts_with("ottla-")) {
            let is_allowed = match broker_layer(dependency) {
                Some(layer) => layer < own,
                None => BROKER_MAY_USE.contains(&dependency.as_str()),
            };
            assert!(is_allowed, "{name} must not use {dependency}");
        }
    }
}

#[test]
fn crates_do_not_depend_on_what_they_must_not_know() {
    let edges = direct_edges();
    for (name, forbidden) in MUST_NOT_KNOW {
        let known = reach(name, &edges);
        for other in *forbidden {
            assert!(!known.contains(*other), "{name} must not know {other}");
        }
    }
}

/// Crates below them do use it: coordinators store their records in Kafka's formats.
#[test]
fn use_cases_name_no_message_of_kafka() {
    let edges = direct_edges();
    for name in ["service", "share", "backup", "admin"] {
        let name = format!("ottla-broker-{name}");
        assert!(!edges[&name].contains("ottla-kafka"), "{name} uses it");
    }
}

#[test]
fn the_command_line_reaches_servers_only_through_the_node_even_in_tests() {
    let edges = edges_where(|_| true);
    for name in ["ottla-cli", "ottla-lab"] {
        for server in ["ottla-broker", "ottla-controller"] {
            assert!(
                !edges[name].contains(server),
                "{name} must use ottla-node, not {server}"
            );
        }
    }
}
