//! The settings of the producer, from flags and from the properties of Kafka's client. Flags take
//! precedence.

use std::time::Duration;

use ottla_client::{Acks, Compression, ProducerConfig};

use crate::exit::{CommandError, CommandResult};
use crate::kafka::connection;
use crate::kafka::flags::Given;
use crate::kafka::properties::Properties;

/// Flags that set a property.
const FLAGS: [(&str, &str); 7] = [
    ("request-required-acks", "acks"),
    ("timeout", "linger.ms"),
    ("batch-size", "batch.size"),
    ("max-memory-bytes", "buffer.memory"),
    ("max-block-ms", "max.block.ms"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("retry-backoff-ms", "retry.backoff.ms"),
];

/// Properties that cannot be ignored, because they decide where and how records are written.
const UNSUPPORTED: [&str; 3] = [
    "partitioner.class",
    "partitioner.ignore.keys",
    "transactional.id",
];

/// How to reach the cluster, how to write to it, and whether partitions take turns.
pub fn of(given: &Given) -> CommandResult<(connection::Target, ProducerConfig, bool)> {
    let pairs = Some("command-property");
    let mut properties = Properties::of_client(given, pairs)?;
    for (flag, name) in FLAGS {
        if let Some(value) = given.text(flag) {
            properties.put(name, value);
        }
    }
    if given.has("compression-codec") {
        let codec = given.text("compression-codec").unwrap_or_default();
        let codec = if codec.is_empty() { "gzip" } else { codec };
        properties.put("compression.type", codec);
    }
    let connection = connection::take(given, &mut properties)?;
    let partitioner = properties.take("partitioner.class").unwrap_or_default();
    let is_round_robin = partitioner == "org.apache.kafka.clients.producer.RoundRobinPartitioner";
    if !is_round_robin {
        properties.put("partitioner.class", &partitioner);
    }
    let settings = take(&mut properties)?;
    properties.ignore_rest();
    Ok((connection, settings, is_round_robin))
}

pub fn take(properties: &mut Properties) -> CommandResult<ProducerConfig> {
    for name in UNSUPPORTED {
        if properties
            .take(name)
            .is_some_and(|it| !["", "false"].contains(&it.as_str()))
        {
            return Err(CommandError::usage(format_args!(
                "the property {name} is not supported; leave it out"
            )));
        }
    }
    let defaults = ProducerConfig::default();
    let acks = match properties.take("acks").as_deref() {
        None => defaults.acks,
        Some("all" | "-1") => Acks::All,
        Some("1") => Acks::Leader,
        Some("0") => Acks::None,
        Some(other) => {
            return Err(CommandError::usage(format_args!(
                "acks cannot be '{other}'; use all, -1, 1 or 0"
            )));
        }
    };
    let compression = properties.take("compression.type");
    let compression =
        compression.map(|name| name.parse::<Compression>().map_err(CommandError::usage));
    let is_idempotent = properties.take_bool("enable.idempotence").unwrap_or(true);
    let mut duration = |name: &str, default: Duration| {
        let millis = properties.take_number(name)?;
        Ok::<_, CommandError>(millis.map_or(default, Duration::from_millis))
    };
    Ok(ProducerConfig {
        acks,
        compression: compression.transpose()?.unwrap_or(defaults.compression),
        idempotent: is_idempotent && acks == Acks::All,
        linger: duration("linger.ms", defaults.linger)?,
        delivery_timeout: duration("delivery.timeout.ms", defaults.delivery_timeout)?,
        retry_backoff_min: duration("retry.backoff.ms", defaults.retry_backoff_min)?,
        topic_wait: duration("max.block.ms", defaults.topic_wait)?,
        batch_bytes: properties
            .take_number("batch.size")?
            .unwrap_or(defaults.batch_bytes),
        buffer_bytes: properties
            .take_number("buffer.memory")?
            .unwrap_or(defaults.buffer_bytes),
        ..defaults
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(pairs: &[(&str, &str)]) -> CommandResult<ProducerConfig> {
        let mut properties = Properties::default();
        for (name, value) in pairs {
            properties.put(name, value);
        }
        take(&mut properties)
    }

    #[test]
    fn settings_of_kafkas_client_apply() {
        let config = taken(&[
            ("acks", "1"),
            ("linger.ms", "20"),
            ("compression.type", "lz4"),
        ]);
        let config = config.unwrap();
        assert_eq!((config.acks, config.idempotent), (Acks::Leader, false));
        assert_eq!(config.linger, Duration::from_millis(20));
        assert_eq!(config.compression, Compression::Lz4);
        assert!(taken(&[]).unwrap().idempotent);
        for wrong in [
            ("acks", "2"),
            ("compression.type", "zip"),
            ("linger.ms", "x"),
            ("partitioner.class", "a.B"),
        ] {
            assert!(taken(&[wrong]).is_err(), "{wrong:?}");
        }
    }
}
