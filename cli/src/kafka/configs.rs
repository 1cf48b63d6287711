//! `kafka-configs`: describes and changes the settings of topics, and the quotas and passwords of
//! clients. Brokers have their settings in files, so there is nothing to describe or change here.

mod changes;
mod clients;

use ottla_client::Client;
use ottla_client::v1::DescribedConfig;
use ottla_model::config::{CLUSTER_CONFIGS, TopicConfig, topic_config};
use ottla_model::{ErrorCode, NodeId};

use self::changes::Changes;
use self::clients::Clients;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE, CONTROLLERS};
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;
use crate::session;

const NO_GROUPS: &str = "Ottla has no settings of groups yet";

static SYNTAX: Syntax = Syntax {
    tool: "kafka-configs",
    about: "describe and change the settings of topics, users, clients and addresses",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        CONTROLLERS,
        Flag::switch("describe", "Show settings"),
        Flag::switch("alter", "Change settings"),
        Flag::switch("all", "Show the defaults, too"),
        Flag::value("topic", "NAME", "The topic"),
        Flag::value("broker", "ID", "The broker"),
        Flag::switch("broker-defaults", "The defaults of all brokers"),
        Flag::value("user", "NAME", "The user"),
        Flag::switch("user-defaults", "All users without settings of their own"),
        Flag::value("client", "ID", "The client id"),
        Flag::switch(
            "client-defaults",
            "All client ids without settings of their own",
        ),
        Flag::value("ip", "ADDRESS", "The IP address"),
        Flag::switch(
            "ip-defaults",
            "All IP addresses without settings of their own",
        ),
        Flag::value(
            "entity-type",
            "TYPE",
            "topics, brokers, users, clients (also after users) or ips",
        )
        .repeated(),
        Flag::value(
            "entity-name",
            "NAME",
            "The name of the topic, user, client or address, or the id of the broker",
        )
        .repeated(),
        Flag::switch(
            "entity-default",
            "The defaults of all that have no settings of their own",
        ),
        Flag::value(
            "add-config",
            "NAME=VALUE[,…]",
            "Settings to set; [a,b] is one value",
        ),
        Flag::value("add-config-file", "FILE", "A file with settings to set"),
        Flag::value(
            "delete-config",
            "NAME[,…]",
            "Settings to return to their defaults",
        )
        .repeated(),
        Flag::switch(
            "force",
            "Also remove your own last password; nothing is ever asked",
        ),
        Flag::refused("group", NO_GROUPS),
        Flag::refused("client-metrics", "Ottla collects no metrics of clients"),
        Flag::refused(
            "broker-logger",
            "set log levels with --log-level of `ottla server`",
        ),
    ],
    abbreviates: false,
};

/// What settings belong to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Entity {
    Topic(String),
    AllTopics,
    Broker(i32),
    BrokerDefaults,
    AllBrokers,
    Clients(Clients),
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let entity = check(&given)?;
    let config = connection::of_admin(&given)?;
    if given.has("describe") {
        let client = Client::connect(config).await?;
        return describe(&client, entity, given.has("all")).await;
    }
    let changes = Changes::of(&given)?;
    match entity {
        Entity::Topic(name) => alter(&Client::connect(config).await?, &name, changes).await,
        Entity::Clients(wanted) => {
            let client = Client::connect(config).await?;
            clients::alter(&client, &wanted, changes, given.has("force")).await
        }
        Entity::AllTopics => Err(CommandError::usage(
            "An entity name must be specified with --alter of topics",
        )),
        Entity::Broker(_) | Entity::BrokerDefaults | Entity::AllBrokers => {
            Err(CommandError::usage(
                "the settings of a broker are in its configuration file; change them there",
            ))
        }
    }
}

/// The entity, if the flags go together.
fn check(given: &Given) -> CommandResult<Entity> {
    if given.has("describe") == given.has("alter") {
        return Err(CommandError::usage(
            "Command must include exactly one action: --describe, --alter",
        ));
    }
    let changes = ["add-config", "add-config-file", "delete-config"];
    given.excludes("describe", &changes)?;
    if !given.has(BOOTSTRAP.name()) {
        return Err(CommandError::usage("--bootstrap-server must be specified"));
    }
    let entity = entity(given)?;
    if given.has("add-config") && given.has("add-config-file") {
        return Err(CommandError::usage(
            "Only one of --add-config or --add-config-file must be specified",
        ));
    }
    if given.has("alter") && !changes.iter().any(|change| given.has(change)) {
        return Err(CommandError::usage(
            "At least one of --add-config, --add-config-file, or --delete-config must be \
             specified with --alter",
        ));
    }
    Ok(entity)
}

fn entity(given: &Given) -> CommandResult<Entity> {
    let generic = ["entity-type", "entity-name", "entity-default"];
    let specific = [
        "topic",
        "broker",
        "broker-defaults",
        "user",
        "user-defaults",
        "client",
        "client-defaults",
        "ip",
        "ip-defaults",
    ];
    let named = specific.iter().filter(|flag| given.has(flag)).count();
    if named > 0 && generic.iter().any(|flag| given.has(flag)) {
        return Err(CommandError::usage(
            "--entity-{type,name,default} should not be used in conjunction with specific entity \
             flags",
        ));
    }
    if let Some(clients) = clients::named(given)? {
        return Ok(Entity::Clients(clients));
    }
    if named > 1 || given.texts("entity-type").len() > 1 {
        return Err(CommandError::usage("only one topic or broker may be named"));
    }
    if let Some(topic) = given.text("topic") {
        return Ok(Entity::Topic(topic.to_owned()));
    }
    if given.has("broker-defaults") {
        return Ok(Entity::BrokerDefaults);
    }
    if let Some(id) = given.number("broker")? {
        return Ok(Entity::Broker(id));
    }
    let name = given.text("entity-name");
    match (given.text("entity-type"), name) {
        (None, _) => Err(CommandError::usage(
            "At least one entity type must be specified",
        )),
        (Some("topics"), _) if given.has("entity-default") => Err(CommandError::usage(
            "--entity-default must not be specified with topics",
        )),
        (Some("topics"), Some(name)) => Ok(Entity::Topic(name.to_owned())),
        (Some("topics"), None) => Ok(Entity::AllTopics),
        (Some("brokers"), None) if given.has("entity-default") => Ok(Entity::BrokerDefaults),
        (Some("brokers"), None) => Ok(Entity::AllBrokers),
        (Some("brokers"), Some(name)) => match name.parse() {
            Ok(id) => Ok(Entity::Broker(id)),
            Err(_) => Err(CommandError::usage(format_args!(
                "The entity name for brokers must be a valid integer broker id, but it is: {name}"
            ))),
        },
        (Some(other), _) => Err(CommandError::usage(format_args!(
            "--entity-type {other} is not supported; use topics, brokers, users, clients or ips"
        ))),
    }
}

async fn describe(client: &Client, entity: Entity, all: bool) -> CommandResult {
    let kind = if all { "All" } else { "Dynamic" };
    let cluster = client.cluster();
    let topics = match entity {
        Entity::Clients(wanted) => return clients::describe(client, &wanted).await,
        Entity::Topic(name) => vec![name],
        Entity::AllTopics => cluster.topics().map(|it| it.name.to_string()).collect(),
        Entity::Broker(id) => {
            let is_known = all || cluster.brokers.contains_key(&NodeId(id));
            return Ok(print_text(&match is_known {
                true => format!("{kind} configs for broker {id} are:\n"),
                false => nothing("broker", id),
            })?);
        }
        Entity::BrokerDefaults | Entity::AllBrokers => {
            let brokers = cluster
                .brokers
                .keys()
                .filter(|_| entity == Entity::AllBrokers);
            let brokers = brokers.map(|id| format!("{kind} configs for broker {id} are:\n"));
            let mut configs = client.admin().cluster_configs().await?;
            configs.retain(|config| all || config.is_set);
            let lines: String = configs.iter().map(default_line).collect();
            let defaults = format!("Default configs for brokers in the cluster are:\n{lines}");
            return Ok(print_text(&brokers.chain([defaults]).collect::<String>())?);
        }
    };
    for name in topics {
        let described = client.admin().describe_topic(&name).await;
        let reply = match described {
            Err(error) if !all && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                return Ok(print_text(&nothing("topic", name))?);
            }
            described => described?,
        };
        let partitions = reply.topic.unwrap_or_default().partitions;
        let replicas = partitions.first().map_or(1, |it| it.replicas.len());
        let mut configs = reply.configs;
        if configs.is_empty() {
            let denied = anyhow::anyhow!("the configs of topic {name} need DescribeConfigs on it");
            return Err(denied.into());
        }
        configs.retain(|config| all || config.is_set);
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        let lines = configs.into_iter().map(|config| line(config, replicas));
        let lines: String = lines.collect();
        print_text(&format!("{kind} configs for topic {name} are:\n{lines}"))?;
    }
    Ok(())
}

/// Says that there is nothing to describe. As in Kafka, that is no error.
fn nothing(kind: &str, name: impl std::fmt::Display) -> String {
    format!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.\n")
}

/// A topic's setting, with its own value and its default.
fn line(mut config: DescribedConfig, replicas: usize) -> String {
    let default = topic_config(&config.name).map_or("", |key| key.default);
    let default = match default {
        // It depends on the number of replicas.
        "" => TopicConfig::resolve([])
            .min_insync_replicas_for(replicas)
            .to_string(),
        default => default.to_owned(),
    };
    if config.value.is_empty() {
        config.value.clone_from(&default);
    }
    with_synonyms(&config, "DYNAMIC_TOPIC_CONFIG", &default)
}

/// A setting of the cluster, which Kafka has as a default of all brokers.
fn default_line(config: &DescribedConfig) -> String {
    let mut keys = CLUSTER_CONFIGS.iter();
    let default = keys
        .find(|key| key.name == config.name)
        .map_or("", |key| key.default);
    with_synonyms(config, "DYNAMIC_DEFAULT_BROKER_CONFIG", default)
}

fn with_synonyms(config: &DescribedConfig, source: &str, default: &str) -> String {
    let DescribedConfig { name, value, .. } = config;
    let own = match config.is_set {
        true => format!("{source}:{name}={value}, "),
        false => String::new(),
    };
    format!("  {name}={value} sensitive=false synonyms={{{own}DEFAULT_CONFIG:{name}={default}}}\n")
}

async fn alter(client: &Client, topic: &str, changes: Changes) -> CommandResult {
    let admin = client.admin();
    if let Err(error) = admin.alter_topic(topic, changes.set, changes.unset).await {
        let error = session::refused(client, error).await;
        return Err(error.context("Error while executing config command"));
    }
    let done = format!("Completed updating config for topic {topic}.\n");
    Ok(print_text(&done)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(line: &str) -> Result<Entity, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let given = SYNTAX.read(&words).map_err(|error| error.to_string())?;
        check(&given).map_err(|error| error.to_string())
    }

    #[test]
    fn an_entity_is_named_in_two_ways() {
        let described = |line: &str| checked(&format!("--bootstrap-server b --describe {line}"));
        let topic = Ok(Entity::Topic("t".to_owned()));
        assert_eq!(described("--topic t"), topic);
        assert_eq!(described("--entity-type topics --entity-name t"), topic);
        assert_eq!(described("--entity-type topics"), Ok(Entity::AllTopics));
        assert_eq!(
            described("--entity-type brokers --entity-name 1"),
            Ok(Entity::Broker(1))
        );
        assert_eq!(described("--broker-defaults"), Ok(Entity::BrokerDefaults));
        let both =
            described("--entity-type clients --entity-default --entity-type users --entity-name u");
        assert_eq!(both, described("--client-defaults --user u"));
        assert!(matches!(both, Ok(Entity::Clients(_))));
        for (line, said) in [
            ("", "At least one entity type"),
            ("--topic t --entity-type topics", "specific entity flags"),
            ("--entity-type groups", "groups is not supported"),
            (
                "--entity-type topics --entity-type users",
                "may be specified together",
            ),
            ("--user u --ip 192.0.2.1", "may be specified together"),
            (
                "--entity-type ips --entity-type ips",
                "Duplicate entity type",
            ),
            (
                "--entity-type brokers --entity-name x",
                "valid integer broker id",
            ),
            ("--group g", "--group is not supported"),
            ("--topic t --add-config a=b", "can't be used"),
        ] {
            let refused = described(line).unwrap_err();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }

    #[test]
    fn an_alteration_needs_a_change() {
        let line = "--bootstrap-server b --alter --topic t";
        assert!(
            checked(line)
                .unwrap_err()
                .contains("At least one of --add-config")
        );
        assert!(checked(&format!("{line} --delete-config a")).is_ok());
        assert!(
            checked("--topic t")
                .unwrap_err()
                .contains("exactly one action")
        );
        assert!(
            checked("--describe --topic t")
                .unwrap_err()
                .contains("--bootstrap-server")
        );
    }

    #[test]
    fn a_setting_is_shown_with_its_default() {
        let mut config = DescribedConfig {
            name: "retention.ms".to_owned(),
            value: "1000".to_owned(),
            is_set: true,
            ..DescribedConfig::default()
        };
        assert_eq!(
            line(config.clone(), 3),
            "  retention.ms=1000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=1000, \
             DEFAULT_CONFIG:retention.ms=604800000}\n"
        );
        (config.value, config.is_set) = ("604800000".to_owned(), false);
        assert!(line(config, 3).contains("synonyms={DEFAULT_CONFIG:retention.ms=604800000}"));
    }
}
