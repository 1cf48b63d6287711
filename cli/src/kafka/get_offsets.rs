//! `kafka-get-offsets`: prints an offset of each partition, as `topic:partition:offset`.

mod selection;

use std::time::Duration;

use futures::future::join_all;
use ottla_client::{Client, OffsetSpec};
use ottla_model::{PartitionIndex, TimestampMs};
use ottla_proto::v1::TierPosition;

use self::selection::Selection;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Syntax};
use super::include;
use crate::exit::{CommandError, CommandResult};
use crate::output::{self, print_text};

static SYNTAX: Syntax = Syntax {
    tool: "kafka-get-offsets",
    about: "print an offset of each partition",
    commands: &[],
    flags: &[
        BOOTSTRAP.formerly(&["broker-list"]),
        CONFIG_FILE,
        Flag::value(
            "topic",
            "NAME",
            "The topic, or a regular expression; by default all",
        ),
        Flag::value("partitions", "N[,…]", "The partitions; by default all"),
        Flag::value(
            "topic-partitions",
            "TOPIC:N[,…]",
            "Topics with their partitions, as a:1,b:0-3,c",
        ),
        Flag::value(
            "time",
            "WHEN",
            "latest (the default), earliest, earliest-local, latest-tiered, or ms since 1970",
        ),
        Flag::switch("exclude-internal-topics", "Leave out internal topics"),
    ],
    abbreviates: false,
};

/// How long a leader may take to answer.
const LEADER_LIMIT: Duration = Duration::from_secs(10);

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let config = connection::of_admin(&given)?;
    let wanted = Selection::of(&given)?;
    let position = position(given.text("time").unwrap_or("latest"))?;
    let client = config.connect().await?;
    let exclude_internal = given.has("exclude-internal-topics");
    let topics = include::topics(&client.cluster(), None, exclude_internal);
    let asked = topics.iter().filter_map(|topic| {
        let all = topic.partitions.iter().map(|it| it.partition);
        let partitions: Vec<_> = all.filter(|it| wanted.has(&topic.name, it.0)).collect();
        (!partitions.is_empty()).then(|| (&*topic.name, partitions))
    });
    let asked: Vec<(&str, Vec<PartitionIndex>)> = asked.collect();
    if asked.is_empty() {
        let reason = "Could not match any topic-partitions with the specified filters";
        return Err(occurred(reason));
    }
    let asking = asked
        .into_iter()
        .map(|(topic, partitions)| find(&client, topic, partitions, position));
    let mut lines = Vec::new();
    for found in join_all(asking).await {
        lines.extend(found?);
    }
    // By name as text, so that t-10 comes before t-2.
    lines.sort_by_cached_key(|(topic, partition, _)| format!("{topic}-{partition}"));
    let lines = lines
        .into_iter()
        .map(|(topic, partition, offset)| format!("{topic}:{partition}:{offset}\n"));
    Ok(print_text(&lines.collect::<String>())?)
}

/// The offsets of a topic's partitions. A partition without an answer is reported and left out.
async fn find<'t>(
    client: &Client,
    topic: &'t str,
    partitions: Vec<PartitionIndex>,
    (position, tier): (OffsetSpec, TierPosition),
) -> CommandResult<Vec<(&'t str, PartitionIndex, i64)>> {
    let admin = client.admin();
    let asked = partitions.into_iter().map(|it| (it, position)).collect();
    let mut found = Vec::new();
    let answers = admin.list_tier_offsets_once(topic, asked, tier, LEADER_LIMIT);
    for (partition, answer) in answers.await? {
        match answer {
            Ok(listed) => found.extend(listed.offset.map(|it| (topic, partition, it.0))),
            Err(error) => output::note(format_args!(
                "Skip getting offsets for topic-partition {topic}-{partition} due to error: {error}"
            )),
        }
    }
    Ok(found)
}

fn occurred(reason: impl std::fmt::Display) -> CommandError {
    CommandError::usage(format_args!("Error occurred: {reason}"))
}

/// What `--time` means, to brokers without tiered storage and to those with it.
fn position(text: &str) -> CommandResult<(OffsetSpec, TierPosition)> {
    let none = OffsetSpec::Timestamp(TimestampMs(i64::MAX));
    let plain = match text {
        "latest" | "-1" => OffsetSpec::Latest,
        "earliest" | "-2" => OffsetSpec::Earliest,
        "earliest-local" | "-4" => return Ok((OffsetSpec::Earliest, TierPosition::EarliestLocal)),
        "latest-tiered" | "-5" => return Ok((none, TierPosition::LatestTiered)),
        "earliest-pending-upload" | "-6" => return Ok((none, TierPosition::EarliestPendingUpload)),
        "max-timestamp" | "-3" => {
            return Err(occurred("--time max-timestamp is not supported yet"));
        }
        time => match time.parse() {
            Ok(time) if time >= 0 => OffsetSpec::Timestamp(TimestampMs(time)),
            _ => {
                return Err(occurred(format_args!(
                    "Malformed time argument {time}. Please use latest, earliest, or a timestamp \
                     in milliseconds"
                )));
            }
        },
    };
    Ok((plain, TierPosition::Unspecified))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_have_names_and_numbers() {
        for (text, expected) in [
            ("latest", OffsetSpec::Latest),
            ("-1", OffsetSpec::Latest),
            ("-2", OffsetSpec::Earliest),
            ("1700", OffsetSpec::Timestamp(TimestampMs(1700))),
        ] {
            assert_eq!(position(text).unwrap().0, expected, "{text}");
        }
        for (text, said) in [
            ("soon", "Malformed time argument soon"),
            ("-3", "not supported"),
        ] {
            let refused = position(text).unwrap_err().to_string();
            assert!(refused.contains(said), "{refused}");
        }
    }
}
