use ottla_access::Principal;
use ottla_auth::SaslMechanism;
use ottla_controller::bootstrap::Mode;

use super::*;
use crate::config::listener::Protocol;

const COMBINED: &str = "KAFKA_NODE_ID=2 KAFKA_PROCESS_ROLES=broker,controller \
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093 \
    KAFKA_LISTENERS=HOST://:9092,CONTROLLER://:9093,INNER://:19092 \
    KAFKA_ADVERTISED_LISTENERS=INNER://b:19092,HOST://localhost:39092 \
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,INNER:PLAINTEXT,HOST:PLAINTEXT \
    KAFKA_INTER_BROKER_LISTENER_NAME=INNER KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER";
const WITH_SASL: &str = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER:PLAINTEXT,HOST:SASL_PLAINTEXT \
    KAFKA_SASL_ENABLED_MECHANISMS=PLAIN \
    KAFKA_LISTENER_NAME_HOST_PLAIN_SASL_JAAS_CONFIG=Module~required~user_ann=\"secret\";";

/// Blanks separate variables, and `~` stands for one in a value.
fn sources(variables: &str) -> Sources {
    let pairs = variables
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap());
    Sources {
        variables: pairs
            .map(|(name, it)| (name.to_owned(), it.replace('~', " ")))
            .collect(),
        ..Sources::default()
    }
}

fn of(variables: &str) -> NodeConfig {
    NodeConfig::from_kafka(&sources(variables), Overrides::default()).unwrap()
}

fn refusal(variables: &str) -> String {
    NodeConfig::from_kafka(&sources(variables), Overrides::default())
        .unwrap_err()
        .to_string()
}

fn listeners(config: &NodeConfig) -> Vec<String> {
    let all = config.listeners.iter();
    all.map(|it| format!("{} {} {}", it.name, it.listen, it.advertise))
        .collect()
}

#[test]
fn without_settings_there_is_one_node_that_creates_topics() {
    let config = of("KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=10.0.0.1");
    assert_eq!(
        listeners(&config),
        ["PLAINTEXT 0.0.0.0:9092 localhost:9092"]
    );
    assert!(config.listen.internal.ip().is_loopback());
    assert_eq!(config.cluster["auto.create.topics.enable"], "true");
    assert!(config.kafka.unwrap().report.is_empty());
}

#[test]
fn the_listener_between_brokers_is_the_client_port() {
    let config = of(COMBINED);
    assert_eq!(
        listeners(&config),
        [
            "INNER 0.0.0.0:19092 b:19092",
            "HOST 0.0.0.0:9092 localhost:39092"
        ]
    );
    assert_eq!(config.advertise.internal.to_string(), "b:9093");
    let broker = of(&format!(
        "{COMBINED} KAFKA_NODE_ID=4 KAFKA_PROCESS_ROLES=broker"
    ));
    assert_eq!(broker.advertise.internal.to_string(), "b:20092");
    let controller = of(&format!(
        "{COMBINED} KAFKA_PROCESS_ROLES=controller KAFKA_NUM_PARTITIONS=3"
    ));
    assert!(controller.cluster.is_empty());
}

#[test]
fn every_setting_is_taken_or_said_to_have_no_effect() {
    let config = of(&format!(
        "{COMBINED} KAFKA_CFG_LOG_RETENTION_HOURS=3 KAFKA_LOG_RETENTION_HOURS=9 KAFKA_JMX_PORT=1 \
         KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=1 KAFKA_MAX_CONNECTIONS=2147483647 \
         KAFKA_OTTLA_LOG_DISK_RESERVE_BYTES=7 KAFKA_SSL_CIPHER_SUITES=x"
    ));
    assert_eq!(config.cluster["log.retention.hours"], "3");
    assert_eq!(
        (config.limits.connections, config.log.disk_reserve_bytes),
        (1_000_000, 7)
    );
    let report = config.kafka.unwrap().report;
    let ignored = report
        .iter()
        .filter(|(_, it)| matches!(it, Outcome::NoEffect(_)));
    let ignored: Vec<_> = ignored.map(|(name, _)| name).collect();
    assert_eq!(
        ignored,
        [
            "KAFKA_JMX_PORT",
            "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES",
            "KAFKA_SSL_CIPHER_SUITES"
        ]
    );
}

#[test]
fn a_file_is_overridden_by_variables_and_those_by_the_command_line() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.properties");
    let text = format!(
        "\u{feff}node.id = 7\r\nlog.dirs={}\r\nnum.partitions=2\r\nmessage.max.bytes=5\r\n\
         controller.quorum.bootstrap.servers=localhost:9093\r\n\
         listeners=PLAINTEXT://:9092,\\\r\n  CONTROLLER://:9093\r\n",
        dir.path().display()
    );
    std::fs::write(&file, text).unwrap();
    let sources = Sources {
        file: Some(file),
        overrides: vec!["message.max.bytes=9".to_owned()],
        ..sources("KAFKA_NUM_PARTITIONS=4 KAFKA_MESSAGE_MAX_BYTES=8")
    };
    let config = NodeConfig::from_kafka(&sources, Overrides::default()).unwrap();
    assert_eq!(
        (config.id.0, config.controllers[0].address.port()),
        (7, 9093)
    );
    assert_eq!(
        [
            &config.cluster["num.partitions"],
            &config.cluster["message.max.bytes"]
        ],
        ["4", "9"]
    );
    std::fs::write(dir.path().join("meta.properties"), "").unwrap();
    let refused = NodeConfig::from_kafka(&sources, Overrides::default()).unwrap_err();
    assert!(
        refused.to_string().contains("the data of Apache Kafka"),
        "{refused}"
    );
}

#[test]
fn zookeeper_leaves_one_node_with_a_warning_and_stops_several() {
    let old = "KAFKA_ZOOKEEPER_CONNECT=zk:2181 KAFKA_ADVERTISED_HOST_NAME=kafka KAFKA_BROKER_ID=1";
    let config = of(&format!("{old} KAFKA_CREATE_TOPICS=a:2:1,b:1:1:compact"));
    assert_eq!(listeners(&config), ["PLAINTEXT 0.0.0.0:9092 kafka:9092"]);
    let kafka = config.kafka.unwrap();
    assert!(kafka.warnings[0].contains("KAFKA_CONTROLLER_QUORUM_VOTERS=1@"));
    assert_eq!(
        (kafka.topics[0].partitions, &*kafka.topics[1].configs[0].1),
        (Some(2), "compact")
    );
    for sign in [
        "KAFKA_BROKER_ID=2",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
        "KAFKA_CREATE_TOPICS=a:1:2",
    ] {
        let refused = refusal(&format!("{old} {sign}"));
        assert!(
            refused.contains("KAFKA_CONTROLLER_QUORUM_VOTERS=1@"),
            "{refused}"
        );
    }
}

#[test]
fn a_listener_has_its_users_and_the_authorizer_its_super_users() {
    let config = of(&format!(
        "{COMBINED} {WITH_SASL} KAFKA_SUPER_USERS=User:ANONYMOUS;User:CN=a,O=b \
         KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    ));
    let host = config.listeners[1].security.as_ref().unwrap();
    assert_eq!(
        (host.protocol, &*host.mechanisms),
        (Protocol::SaslPlaintext, &[SaslMechanism::Plain][..])
    );
    assert_eq!(host.users.keys().collect::<Vec<_>>(), ["ann"]);
    let policy = config.kafka.unwrap().policy;
    assert!(policy.is_closed && policy.super_users.contains(&Principal::anonymous()));
    assert!(policy.super_users.contains(&Principal::user("CN=a,O=b")));
}

#[test]
fn a_single_secured_node_keeps_its_internal_port_on_loopback() {
    let config = of(&format!(
        "{COMBINED} {WITH_SASL} KAFKA_INTER_BROKER_LISTENER_NAME=HOST KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:9093"
    ));
    assert_eq!(config.listen.internal.to_string(), "127.0.0.1:9093");
    assert_eq!(config.controllers[0].address.to_string(), "127.0.0.1:9093");
}

#[test]
fn what_cannot_be_honoured_stops_the_start_and_is_named() {
    for (setting, hint) in [
        (
            "KAFKA_INTER_BROKER_LISTENER_NAME=HOST",
            "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: must be",
        ),
        (
            "KAFKA_SASL_ENABLED_MECHANISMS=GSSAPI",
            "KAFKA_SASL_ENABLED_MECHANISMS: GSSAPI",
        ),
        (
            "KAFKA_LISTENER_NAME_HOST_PLAIN_SASL_SERVER_CALLBACK_HANDLER_CLASS=x",
            "HANDLER_CLASS: Ottla cannot",
        ),
        (
            "KAFKA_LISTENER_NAME_HOST_CONNECTIONS_MAX_REAUTH_MS=soon",
            "REAUTH_MS: ",
        ),
        (
            "KAFKA_AUTHORIZER_CLASS_NAME=x",
            "KAFKA_AUTHORIZER_CLASS_NAME: only",
        ),
        (
            "KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME=x",
            "POLICY_CLASS_NAME: Ottla cannot",
        ),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER:PLAINTEXT,HOST:SSL",
            "KAFKA_SSL_KEYSTORE_LOCATION: is missing",
        ),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INNER:PLAINTEXT",
            "no protocol for the listener HOST",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS=HOST://0.0.0.0:9092",
            "KAFKA_ADVERTISED_LISTENERS: nobody",
        ),
        (
            "KAFKA_NUM_PARTITIONS=many",
            "KAFKA_NUM_PARTITIONS: cannot be 'many'",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS=HOST://a:1,host://b:1",
            "HOST twice",
        ),
        ("KAFKA_LISTENERS=HOST://:0", "choose a fixed port"),
        ("KAFKA_NODE_ID=9", "KAFKA_NODE_ID: 9"),
        ("KAFKA_OTTLA_LOG_SIZE=1", "unknown field `size`"),
    ] {
        let refused = refusal(&format!("{COMBINED} {WITH_SASL} {setting}"));
        assert!(
            refused.contains(hint) && !refused.contains("secret"),
            "{refused}"
        );
    }
}

#[test]
fn a_controller_founds_no_cluster_if_its_bootstrap_server_is_another_node() {
    let with = |host: &str, bootstrap: &str| {
        format!(
            "KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://{host}:9093 \
             KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={bootstrap}"
        )
    };
    for host in ["", "127.0.0.1"] {
        assert_eq!(
            of(&with(host, "localhost:9093")).bootstrap().mode,
            Mode::Standalone
        );
    }
    for (host, other) in [
        ("127.0.0.1", "127.0.0.2:9093"),
        ("", "localhost:9094"),
        ("", "192.0.2.1:9093"),
    ] {
        assert_eq!(of(&with(host, other)).bootstrap().mode, Mode::Join);
    }
}

#[test]
fn values_that_keep_all_records_are_not_dropped() {
    let config = of("KAFKA_LOG_CLEANUP_POLICY= KAFKA_LOG_RETENTION_MS=-2");
    assert_eq!(config.cluster["log.cleanup.policy"], "");
    assert_eq!(config.cluster["log.retention.ms"], "-1");
}

#[test]
fn a_typo_and_an_empty_value_that_removes_another_are_warned_of() {
    let config = of(
        "KAFKA_NUM_PARTITONS=3 KAFKA_BROKER_RACK=a KAFKA_CFG_BROKER_RACK= \
                     KAFKA_LOG_FLUSH_SCHEDULER_INTERVAL_MS=1 KAFKA_GROUP_SHARE_MAX_SIZE=5",
    );
    assert_eq!(
        config.kafka.unwrap().warnings,
        [
            "KAFKA_CFG_BROKER_RACK is empty, and so removes KAFKA_BROKER_RACK",
            "KAFKA_NUM_PARTITONS has no effect; is num.partitions meant?"
        ]
    );
}

#[test]
fn a_wildcard_includes_ipv6_where_the_machine_has_it() {
    let sources = Sources {
        has_ipv6: true,
        ..sources(COMBINED)
    };
    let config = NodeConfig::from_kafka(&sources, Overrides::default()).unwrap();
    assert_eq!(listeners(&config)[0], "INNER [::]:19092 b:19092");
    assert_eq!(config.listen.internal.to_string(), "[::]:9093");
}

#[test]
fn tiered_storage_needs_the_url_of_its_store() {
    let enabled = format!("{COMBINED} KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE=true");
    let refusal = NodeConfig::from_kafka(&sources(&enabled), Overrides::default()).unwrap_err();
    assert!(refusal.to_string().contains("ottla.tiered_storage.url"));
    let config = of(&format!(
        "{enabled} KAFKA_OTTLA_TIERED_STORAGE_URL=file:///objects"
    ));
    assert_eq!(config.tiered_storage.unwrap().url, "file:///objects");
}

const NODE_TLS: &str = "KAFKA_OTTLA_SECURITY_CERTIFICATE=c KAFKA_OTTLA_SECURITY_KEY=k KAFKA_OTTLA_SECURITY_AUTHORITIES=a";

#[test]
fn a_placeholder_is_resolved_from_any_source_and_never_becomes_a_password() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secrets");
    std::fs::write(&file, "password=secret\n").unwrap();
    let jaas = |key| WITH_SASL.replace("secret", &format!("${{my-file:{}:{key}}}", file.display()));
    let class = "KAFKA_CONFIG_PROVIDERS_MY___FILE_CLASS=org.apache.kafka.common.config.provider.FileConfigProvider";
    let mut sources = sources(&format!("{COMBINED} {class} {}", jaas("password")));
    sources
        .overrides
        .push("config.providers=my-file".to_owned());
    let resolved = NodeConfig::from_kafka(&sources, Overrides::default()).unwrap();
    assert_eq!(
        resolved.listeners,
        of(&format!("{COMBINED} {WITH_SASL}")).listeners
    );
    let provider = format!("KAFKA_CONFIG_PROVIDERS=my-file {class}");
    let misplaced = format!(
        "{COMBINED} {provider} KAFKA_NUM_PARTITIONS=${{my-file:{}:password}}",
        file.display()
    );
    assert!(refusal(&misplaced).contains("cannot be the value of '${my-file:"));
    for given in [
        jaas("password"),
        format!(
            "{provider} KAFKA_CONFIG_PROVIDERS_MY___FILE_PARAM_ALLOWED_PATHS=/other {}",
            jaas("password")
        ),
        format!("KAFKA_CONFIG_PROVIDERS=my-file {class} {}", jaas("typo")),
    ] {
        assert!(refusal(&format!("{COMBINED} {given}")).contains("JAAS_CONFIG: has a placeholder"));
    }
}

#[test]
fn keys_of_the_security_section_reach_the_acls() {
    let policy = |more| {
        of(&format!(
            "{COMBINED} {NODE_TLS} KAFKA_SUPER_USERS=User:a {more}"
        ))
        .acl_policy()
    };
    assert!(!policy("").enforces_acls());
    assert!(policy("KAFKA_OTTLA_SECURITY_MODE=closed").enforces_acls());
    assert!(policy("KAFKA_OTTLA_SECURITY_MODE=transition").only_reports);
    assert!(policy("KAFKA_OTTLA_SECURITY_OPEN_WITHOUT_RULES=true").opens_resources_without_rules);
    let users = policy("KAFKA_OTTLA_SECURITY_SUPER_USERS=[\"User:b\"]").super_users;
    assert_eq!(users, ["a", "b"].map(Principal::user).into());
}

#[test]
fn no_protection_is_dropped_in_silence() {
    let with = |more: &str| format!("{COMBINED} {NODE_TLS} {more}");
    let revocation = "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true";
    for (setting, hint) in [
        (revocation, "KAFKA_OTTLA_TLS_CRL"),
        ("KAFKA_OPTS=-Djdk.tls.server.protocols=TLSv1.3", "TLSv1.2"),
        ("KAFKA_OTTLA_SECURITY_CLIENT_TLS=required", "does not apply"),
        ("KAFKA_OTTLA_TRACES_HEADERS=Bearer~secret", "write a table"),
    ] {
        let refused = refusal(&with(setting));
        assert!(
            refused.contains(hint) && !refused.contains("secret"),
            "{refused}"
        );
    }
    assert!(
        of(&with(&format!("{revocation} KAFKA_OTTLA_TLS_CRL=/crl")))
            .crl
            .is_some()
    );
    let warnings = of(&with("KAFKA_LISTENER_NAME_HOST_MAX_CONNECTIONS=1"))
        .kafka
        .unwrap()
        .warnings;
    assert!(
        warnings
            .concat()
            .contains("MAX_CONNECTIONS: this limit is not enforced")
    );
    let renamed = of(&with(WITH_SASL).replace("HOST", "OUTSIDE_TCP"));
    assert_eq!(
        renamed.listeners[1].security.as_ref().unwrap().users.len(),
        1
    );
}

#[test]
fn variables_have_the_escapes_of_a_properties_file() {
    for (value, rack) in [("a\\\n   b", "ab"), (r"a\\b\u0041", r"a\bA")] {
        let mut sources = sources("");
        sources
            .variables
            .insert("KAFKA_BROKER_RACK".into(), value.into());
        let config = NodeConfig::from_kafka(&sources, Overrides::default()).unwrap();
        assert_eq!(config.rack.unwrap(), rack);
    }
    assert!(refusal(r"KAFKA_BROKER_RACK=c:\users").contains("KAFKA_BROKER_RACK"));
}

#[test]
fn what_kafka_ignores_is_ignored_with_a_warning() {
    let config = of(&format!(
        "{COMBINED} {WITH_SASL} KAFKA_SASL_PROTOCOL=PLAIN \
         KAFKA_OPTS=-Djava.security.auth.login.config=/missing"
    ));
    assert_eq!(
        config.kafka.unwrap().warnings,
        ["KAFKA_SASL_PROTOCOL has no effect"]
    );
}

#[test]
fn only_a_controller_that_is_told_so_founds_a_cluster_alone() {
    for (more, mode) in [
        ("127.0.0.1:9093", Mode::Standalone),
        ("127.0.0.2:9093", Mode::Join),
        ("127.0.0.1:9093,127.0.0.2:9093", Mode::Join),
        (
            "127.0.0.1:9093,127.0.0.2:9093 STORAGE_FORMAT_ARGS=--standalone",
            Mode::Standalone,
        ),
        (
            "127.0.0.2:9093 KAFKA_INITIAL_CONTROLLERS=1@a:9093:x,2@b:9093:y",
            Mode::Voters,
        ),
        (
            "127.0.0.2:9093 KAFKA_INITIAL_CONTROLLERS=2@b:9093:y",
            Mode::Join,
        ),
    ] {
        let config = of(&format!(
            "KAFKA_PROCESS_ROLES=controller KAFKA_LISTENERS=CONTROLLER://127.0.0.1:9093 \
             KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={more}"
        ));
        assert_eq!(config.bootstrap().mode, mode, "{more}");
    }
}

#[test]
fn a_wrong_scram_user_is_refused_without_showing_its_password() {
    assert!(ScramUser::parse(r#"SCRAM-SHA-256=[name="a",password="x=y",iterations=8192]"#).is_ok());
    for options in [
        "password=hidden",
        "name=a",
        "name=a,password=hidden,iterations=1",
        "name=a,password=hid,den",
        "name=a,password=hidden,salt=AA==",
    ] {
        let error = ScramUser::parse(&format!("SCRAM-SHA-256=[{options}]"))
            .err()
            .unwrap();
        assert!(!error.contains("hid"), "{error}");
    }
}

#[test]
fn a_broker_may_advertise_the_controller_listener() {
    let config = of(&format!(
        "{COMBINED} KAFKA_NODE_ID=4 KAFKA_PROCESS_ROLES=broker KAFKA_LISTENERS=INNER://:19092 \
         KAFKA_ADVERTISED_LISTENERS=INNER://d:19092,CONTROLLER://a:9093"
    ));
    assert_eq!(listeners(&config), ["INNER 0.0.0.0:19092 d:19092"]);
}
