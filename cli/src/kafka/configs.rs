//! `kafka-configs`: describes and changes the settings of topics, groups, brokers and the cluster,
//! and the quotas and passwords of clients.

mod changes;
mod clients;

use ottla_client::Client;
use ottla_client::v1::DescribedConfig;
use ottla_model::config::{
    ClusterConfig, Overrides, Scope, Setting, Synonym, TopicConfig, with_own_settings,
};
use ottla_model::{ErrorCode, NodeId};

use self::changes::Changes;
use self::clients::Clients;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE, CONTROLLERS};
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;
use crate::session;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-configs",
    about: "describe and change the settings of topics, groups, brokers, users, clients and addresses",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        CONTROLLERS,
        Flag::switch("describe", "Show settings"),
        Flag::switch("alter", "Change settings"),
        Flag::switch("all", "Show the defaults, too"),
        Flag::value("topic", "NAME", "The topic"),
        Flag::value("group", "ID", "The consumer group"),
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
            "topics, groups, brokers, users, clients (also after users) or ips",
        )
        .repeated(),
        Flag::value(
            "entity-name",
            "NAME",
            "The name of the topic, group, user, client or address, or the id of the broker",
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
    Group(String),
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
        let client = config.connect().await?;
        return describe(&client, entity, given.has("all")).await;
    }
    let changes = Changes::of(&given)?;
    match entity {
        Entity::Topic(_) | Entity::Group(_) | Entity::BrokerDefaults | Entity::Broker(_) => {
            alter(&config.connect().await?, entity, changes).await
        }
        Entity::Clients(wanted) => {
            let client = config.connect().await?;
            clients::alter(&client, &wanted, changes, given.has("force")).await
        }
        Entity::AllTopics => Err(CommandError::usage(
            "An entity name must be specified with --alter of topics",
        )),
        Entity::AllBrokers => Err(CommandError::usage(
            "An entity-name or default entity must be specified with --alter of brokers",
        )),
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
        "group",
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
    if let Some(group) = given.text("group") {
        return Ok(Entity::Group(group.to_owned()));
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
        (Some("groups"), Some(name)) => Ok(Entity::Group(name.to_owned())),
        (Some("groups"), None) => Err(CommandError::usage(
            "An entity name must be specified with groups",
        )),
        (Some("brokers"), None) if given.has("entity-default") => Ok(Entity::BrokerDefaults),
        (Some("brokers"), None) => Ok(Entity::AllBrokers),
        (Some("brokers"), Some(name)) => match name.parse() {
            Ok(id) => Ok(Entity::Broker(id)),
            Err(_) => Err(CommandError::usage(format_args!(
                "The entity name for brokers must be a valid integer broker id, but it is: {name}"
            ))),
        },
        (Some(other), _) => Err(CommandError::usage(format_args!(
            "--entity-type {other} is not supported; use topics, groups, brokers, users, clients or ips"
        ))),
    }
}

async fn describe(client: &Client, entity: Entity, all: bool) -> CommandResult {
    let kind = if all { "All" } else { "Dynamic" };
    let cluster = client.cluster();
    let topics = match entity {
        Entity::Clients(wanted) => return clients::describe(client, &wanted).await,
        Entity::Topic(name) => vec![name],
        Entity::Group(name) => {
            let own = client.admin().group_configs(&name).await?;
            let cluster = client.admin().cluster_configs().await.unwrap_or_default();
            let lines = lines(
                &Scope::Group.describe(&set(&own), &set(&cluster)),
                Scope::Group,
                all,
                &cluster,
            );
            return Ok(print_text(&format!(
                "{kind} configs for group {name} are:\n{lines}"
            ))?);
        }
        Entity::AllTopics => cluster.topics().map(|it| it.name.to_string()).collect(),
        Entity::Broker(id) => {
            let is_known = all || cluster.brokers.contains_key(&NodeId(id));
            return Ok(print_text(&match is_known {
                true => of_broker(client, NodeId(id), all).await?,
                false => nothing("broker", id),
            })?);
        }
        Entity::BrokerDefaults | Entity::AllBrokers => {
            let brokers = cluster
                .brokers
                .keys()
                .filter(|_| entity == Entity::AllBrokers);
            for id in brokers {
                print_text(&of_broker(client, *id, all).await?)?;
            }
            let configs = client.admin().cluster_configs().await?;
            let lines = default_lines(&configs, cluster.brokers.len(), all);
            let defaults = format!("Default configs for brokers in the cluster are:\n{lines}");
            return Ok(print_text(&defaults)?);
        }
    };
    // Without the permission for them, inherited values are shown without their source.
    let of_cluster = client.admin().cluster_configs().await.unwrap_or_default();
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
        let configs = reply.configs;
        if configs.is_empty() {
            let denied = anyhow::anyhow!("the configs of topic {name} need DescribeConfigs on it");
            return Err(denied.into());
        }
        let mut settings = TopicConfig::describe(&set(&configs), &set(&of_cluster), replicas);
        for setting in &mut settings {
            let described = configs.iter().find(|it| it.name == setting.key.name);
            if let Some(described) = described.filter(|it| !it.value.is_empty()) {
                setting.value.clone_from(&described.value);
            }
        }
        let lines = lines(&settings, Scope::Topic, all, &of_cluster);
        print_text(&format!("{kind} configs for topic {name} are:\n{lines}"))?;
    }
    Ok(())
}

async fn of_broker(client: &Client, id: NodeId, all: bool) -> CommandResult<String> {
    let (own, cluster) = (
        client.admin().broker_configs(id).await?,
        client.admin().cluster_configs().await?,
    );
    let mut settings = ClusterConfig::describe(&set(&cluster), client.cluster().brokers.len());
    with_own_settings(
        &mut settings,
        Scope::Broker.describe(&set(&own), &set(&cluster)),
    );
    let kind = if all { "All" } else { "Dynamic" };
    Ok(format!(
        "{kind} configs for broker {id} are:\n{}",
        lines(&settings, Scope::Broker, all, &cluster)
    ))
}

/// Says that there is nothing to describe. As in Kafka, that is no error.
fn nothing(kind: &str, name: impl std::fmt::Display) -> String {
    format!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.\n")
}

fn set(configs: &[DescribedConfig]) -> Overrides<'_> {
    let set = configs.iter().filter(|it| it.is_set);
    set.map(|it| (&*it.name, &*it.value)).collect()
}

/// The dynamic defaults of all brokers.
fn default_lines(configs: &[DescribedConfig], brokers: usize, all: bool) -> String {
    let mut settings = ClusterConfig::describe(&set(configs), brokers);
    settings.retain(|it| all || !is_static(configs, it.key.name));
    for setting in settings.iter_mut().filter(|it| it.source.is_some()) {
        setting.synonyms.truncate(1);
    }
    lines(&settings, Scope::Cluster, all, configs)
}

fn is_static(cluster: &[DescribedConfig], name: &str) -> bool {
    cluster.iter().any(|it| it.name == name && it.is_static)
}

/// The settings that were set in this scope, or all, each with its synonyms.
fn lines(settings: &[Setting], own: Scope, all: bool, cluster: &[DescribedConfig]) -> String {
    let synonym = |it: &Synonym| {
        let source = match it.source {
            Some(Scope::Topic) => "DYNAMIC_TOPIC_CONFIG",
            Some(Scope::Broker) => "DYNAMIC_BROKER_CONFIG",
            Some(Scope::Group) => "DYNAMIC_GROUP_CONFIG",
            Some(Scope::Cluster) if is_static(cluster, it.name) => "STATIC_BROKER_CONFIG",
            Some(Scope::Cluster) => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            None | Some(Scope::Mirror) => "DEFAULT_CONFIG",
        };
        format!("{source}:{}={}", it.name, it.value)
    };
    let line = |it: &Setting| {
        let value = it.key.printed(&it.value).unwrap_or("null".into());
        let synonyms: Vec<_> = it.synonyms.iter().map(synonym).collect();
        let (name, synonyms) = (it.key.name, synonyms.join(", "));
        format!("  {name}={value} sensitive=false synonyms={{{synonyms}}}\n")
    };
    let shown = settings.iter().filter(|it| all || it.source == Some(own));
    shown.map(line).collect()
}

async fn alter(client: &Client, entity: Entity, changes: Changes) -> CommandResult {
    let (admin, Changes { set, unset }) = (client.admin(), changes);
    let (altered, what) = match entity {
        Entity::Topic(name) => (
            admin.alter_topic(&name, set, unset).await,
            format!("config for topic {name}"),
        ),
        Entity::Group(name) => (
            admin.alter_group_configs(&name, set, unset).await,
            format!("config for group {name}"),
        ),
        Entity::Broker(id) => (
            admin.alter_broker_configs(NodeId(id), set, unset).await,
            format!("config for broker {id}"),
        ),
        _ => (
            admin.alter_cluster(set, unset).await,
            "default config for brokers in the cluster".to_owned(),
        ),
    };
    if let Err(error) = altered {
        let error = session::refused(client, error).await;
        return Err(error.context("Error while executing config command"));
    }
    Ok(print_text(&format!("Completed updating {what}.\n"))?)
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
        assert_eq!(described("--group g"), Ok(Entity::Group("g".to_owned())));
        assert_eq!(described("--broker-defaults"), Ok(Entity::BrokerDefaults));
        let both =
            described("--entity-type clients --entity-default --entity-type users --entity-name u");
        assert_eq!(both, described("--client-defaults --user u"));
        assert!(matches!(both, Ok(Entity::Clients(_))));
        for (line, said) in [
            ("", "At least one entity type"),
            ("--topic t --entity-type topics", "specific entity flags"),
            ("--entity-type groups", "name must be specified"),
            ("--entity-type things", "things is not supported"),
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
    fn a_setting_is_shown_with_its_synonyms() {
        let own = Overrides::from([("segment.bytes", "4096")]);
        let cluster = Overrides::from([("log.segment.bytes", "8192")]);
        assert_eq!(
            lines(
                &TopicConfig::describe(&own, &cluster, 3),
                Scope::Topic,
                false,
                &[]
            ),
            "  segment.bytes=4096 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:segment.bytes=4096, \
             DYNAMIC_DEFAULT_BROKER_CONFIG:log.segment.bytes=8192, \
             DEFAULT_CONFIG:log.segment.bytes=1073741824}\n"
        );
    }
}
