//! A broker's loggers as a config resource (KIP-412). They are the modules of its log filter.

use std::collections::BTreeMap;

use ottla_access::{Operation, Resource};
use ottla_broker_base::config::LogFilter;
use ottla_broker_kafka_data::call::Call;
use ottla_kafka::messages::configs::{DescribedConfig, IncrementalConfig};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::metadata::text;
use super::operation;

const ROOT: &str = "root";
/// Listed whether or not they have a level of their own.
const LISTED: [&str; 5] = [
    ROOT,
    "openraft",
    "ottla_broker",
    "ottla_controller",
    "ottla_log",
];
const LEVELS: [&str; 6] = ["OFF", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
/// Kafka's number for the source of a logger's level.
const SOURCE: i8 = 6;

/// The levels that are set, by logger.
#[derive(Debug, PartialEq, Eq)]
struct Levels(BTreeMap<String, String>);

impl Levels {
    fn parse(filter: &str) -> Levels {
        let directives = filter.split(',').filter(|it| !it.is_empty());
        let level = |directive: &str| {
            let is_level = LEVELS.contains(&&*directive.to_uppercase());
            let bare = if is_level {
                (ROOT, directive)
            } else {
                (directive, "trace")
            };
            let (name, level) = directive.rsplit_once('=').unwrap_or(bare);
            (name.to_owned(), level.to_uppercase())
        };
        Levels(directives.map(level).collect())
    }

    fn filter(&self) -> String {
        let directives = self.0.iter().map(|(name, level)| match &**name {
            ROOT => level.to_lowercase(),
            _ => format!("{name}={}", level.to_lowercase()),
        });
        directives.collect::<Vec<_>>().join(",")
    }

    fn change(&mut self, config: &IncrementalConfig) -> Result<(), ApiError> {
        let name = &*config.name;
        let refuse = |code, message: String| Err(ApiError::new(code, message));
        let is_module = name.starts_with("ottla")
            && name.len() <= 128
            && name
                .chars()
                .all(|it| it.is_ascii_lowercase() || "_:".contains(it));
        if !LISTED.contains(&name) && !self.0.contains_key(name) && !is_module {
            let known = LISTED.join(", ");
            return refuse(
                ErrorCode::InvalidConfig,
                format!("there is no logger {name}; there are {known} and their modules"),
            );
        }
        match (config.config_operation, config.value.as_deref()) {
            (operation::SET, Some("FATAL")) => _ = self.0.insert(name.into(), "ERROR".into()),
            (operation::SET, Some(level)) if LEVELS.contains(&level) => {
                self.0.insert(name.into(), level.into());
            }
            (operation::SET, _) => {
                return refuse(
                    ErrorCode::InvalidConfig,
                    format!("the level of {name} must be one of {}", LEVELS.join(", ")),
                );
            }
            (operation::DELETE, _) if name != ROOT => _ = self.0.remove(name),
            _ => {
                return refuse(
                    ErrorCode::InvalidRequest,
                    "a level can be set, and deleted unless it is that of root".into(),
                );
            }
        }
        Ok(())
    }
}

fn filter_of<'c>(
    call: &'c Call,
    operation: Operation,
    broker: &str,
) -> Result<&'c dyn LogFilter, ApiError> {
    call.broker
        .permit(&call.caller, operation, Resource::cluster())?;
    let config = &call.broker.config;
    let filter = config
        .log_filter
        .as_deref()
        .filter(|_| broker == config.node_id.to_string());
    filter.ok_or_else(|| {
        let message = format!(
            "this is broker {}, not '{broker}'; ask that broker",
            config.node_id
        );
        ApiError::new(ErrorCode::InvalidRequest, message)
    })
}

pub fn describe(call: &Call, broker: &str) -> Result<Vec<DescribedConfig>, ApiError> {
    let Levels(mut levels) =
        Levels::parse(&filter_of(call, Operation::DescribeConfigs, broker)?.get());
    let root = levels
        .get(ROOT)
        .cloned()
        .unwrap_or_else(|| "OFF".to_owned());
    for name in LISTED {
        levels
            .entry(name.to_owned())
            .or_insert_with(|| root.clone());
    }
    let described = levels.iter().map(|(name, level)| DescribedConfig {
        name: text(name),
        value: Some(text(level)),
        config_source: SOURCE,
        ..DescribedConfig::default()
    });
    Ok(described.collect())
}

/// The change lasts until the process ends.
pub fn alter(
    call: &Call,
    broker: &str,
    configs: &[IncrementalConfig],
    validate_only: bool,
) -> Result<(), ApiError> {
    let filter = filter_of(call, Operation::AlterConfigs, broker)?;
    let mut levels = Levels::parse(&filter.get());
    configs.iter().try_for_each(|it| levels.change(it))?;
    match validate_only {
        true => Ok(()),
        false => filter
            .set(&levels.filter())
            .map_err(|it| ApiError::new(ErrorCode::InvalidConfig, it)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_one_logger_keeps_the_others() {
        let mut levels = Levels::parse("sled=warn,info");
        let mut change = |name: &str, config_operation, value: &str| {
            let config = IncrementalConfig {
                name: text(name),
                config_operation,
                value: Some(text(value)),
            };
            levels.change(&config).map_err(|it| it.code)
        };
        assert_eq!(change("root", operation::SET, "DEBUG"), Ok(()));
        assert_eq!(change("ottla_log::store", operation::SET, "FATAL"), Ok(()));
        assert_eq!(
            change("ottla,trace", operation::SET, "INFO"),
            Err(ErrorCode::InvalidConfig)
        );
        assert_eq!(
            change("root", operation::SET, "LOUD"),
            Err(ErrorCode::InvalidConfig)
        );
        assert_eq!(
            change("root", operation::DELETE, ""),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(levels.filter(), "ottla_log::store=error,debug,sled=warn");
    }
}
