//! The flags that stand for a mirror's settings.

use std::collections::BTreeMap;

use clap::Args;
use ottla_model::config::{Scope, typed_value};
use ottla_model::units::parse_bytes;
use ottla_views::clock::now_ms;
use ottla_views::timestamp::PointInTime;

use crate::args::{KeyValue, key_value};
use crate::exit::{CommandError, CommandResult};

#[derive(Debug, Args)]
pub struct SettingArgs {
    /// Brokers of the source, unless its client.properties name them
    #[arg(long, value_name = "HOST:PORT[,…]")]
    source: Option<String>,
    /// The source's client.properties, for TLS and SASL. Every broker reads this file from its
    /// mirrors.config_dir: /etc/ottla/mirrors by default, or where `ottla dev` was started
    #[arg(long, value_name = "FILE")]
    source_config: Option<String>,
    /// The topics to copy: regular expressions for whole names, separated by commas [default: all]
    #[arg(long, value_name = "PATTERNS")]
    topics: Option<String>,
    /// The groups whose offsets are copied, in the same form [default: all]
    #[arg(long, value_name = "PATTERNS")]
    groups: Option<String>,
    /// The most that each broker fetches in a second, such as 50MiB; 0 is no limit
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<u64>,
    /// Leave out older records, except in compacted topics: now, a date, or a time ago such as -2h
    #[arg(long, value_name = "TIME", value_parser = start, allow_hyphen_values = true)]
    since: Option<i64>,
    /// Any setting of docs/settings.md, as name=value; may be repeated
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = setting)]
    configs: Vec<KeyValue>,
}

fn rate(text: &str) -> Result<u64, String> {
    parse_bytes(text.strip_suffix("/s").unwrap_or(text)).map_err(|error| error.to_string())
}

fn start(text: &str) -> Result<i64, String> {
    match text {
        "now" | "latest" => Ok(now_ms()),
        _ => Ok(PointInTime::parse(text)?.millis(now_ms())),
    }
}

fn setting(text: &str) -> Result<KeyValue, String> {
    let KeyValue { key, value } = key_value(text)?;
    let value = typed_value(&key, &value).map_err(|error| format!("{key}: {error}"))?;
    Scope::Mirror
        .check(&key, &value)
        .map_err(|it| it.to_string())?;
    Ok(KeyValue { key, value })
}

impl SettingArgs {
    pub fn configs(self) -> BTreeMap<String, String> {
        let flags = [
            ("bootstrap.servers", self.source),
            ("source.config.file", self.source_config),
            ("topics.include", self.topics),
            ("groups.include", self.groups),
            (
                "mirror.replication.throttled.rate",
                self.rate.map(|it| it.to_string()),
            ),
            ("start.timestamp.ms", self.since.map(|it| it.to_string())),
        ];
        let flags = flags.into_iter();
        let flags = flags.filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let configs = self.configs.into_iter().map(|it| (it.key, it.value));
        configs.chain(flags).collect()
    }

    /// The same, for a command that needs a source.
    pub fn with_source(self) -> CommandResult<BTreeMap<String, String>> {
        let configs = self.configs();
        let names = ["bootstrap.servers", "source.config.file"];
        match names.iter().any(|it| configs.contains_key(*it)) {
            true => Ok(configs),
            false => Err(CommandError::usage(
                "name the source with --source or --source-config; --bootstrap is this cluster",
            )),
        }
    }
}
