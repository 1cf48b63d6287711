//! `--delete` and `--delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Client, ClientError};
use ottla_model::ErrorCode;
use ottla_views::groups::partitions::At;

use super::errors::{message, thrown};
use super::scope::Topics;
use super::table::{self, Column};
use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;
use crate::output::print_text;

/// Deletes groups. One that cannot be deleted does not stop the others.
pub async fn groups(client: &Client, names: BTreeSet<String>) -> CommandResult {
    let service = client.groups();
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for name in names {
        match service.delete(&name).await {
            Ok(()) => deleted.push(name),
            Err(error) => failed.push((name, thrown(error.code(), error))),
        }
    }
    Ok(print_text(&deletion("consumer", &deleted, &failed))?)
}

/// What became of groups of a kind.
pub fn deletion(kind: &str, deleted: &[String], failed: &[(String, String)]) -> String {
    let deleted: Vec<String> = deleted.iter().map(|name| format!("'{name}'")).collect();
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        return format!("Deletion of requested {kind} groups ({deleted}) was successful.\n");
    }
    let mut text = format!("\nError: Deletion of some {kind} groups failed:\n");
    for (name, reason) in failed {
        text += &format!("* Group '{name}' could not be deleted due to: {reason}\n");
    }
    if !deleted.is_empty() {
        text += &format!("\nThese {kind} groups were deleted successfully: {deleted}\n");
    }
    text
}

/// The topics whose offsets are to be deleted.
pub fn topics(given: &Given) -> CommandResult<Topics> {
    if !given.has("group") || !given.has("topic") {
        return Err(CommandError::usage(
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ));
    }
    given.only("group")?;
    Topics::of(given)
}

/// The outcome for each partition. A topic that does not exist has none.
type Results = BTreeMap<(String, Option<i32>), Result<(), String>>;

pub async fn offsets(client: &Client, group: &str, topics: &Topics) -> CommandResult {
    let mut results = Results::new();
    let mut partitions: Vec<At> = Vec::new();
    for (topic, found) in topics.partitions(client).await {
        match found {
            Ok(found) => partitions.extend(found),
            Err(error) => {
                let reason = thrown(error.code(), error);
                results.insert((topic.to_owned(), None), Err(reason));
            }
        }
    }
    let deleted = match partitions.is_empty() {
        true => Ok(Vec::new()),
        false => {
            client
                .groups()
                .delete_offsets(group, partitions.clone())
                .await
        }
    };
    let deleted: Vec<Result<(), ClientError>> = match deleted {
        Ok(deleted) => deleted
            .into_iter()
            .map(|it| it.map_err(ClientError::from))
            .collect(),
        Err(error) => vec![Err(error); partitions.len()],
    };
    let first = deleted
        .iter()
        .find_map(|result| result.as_ref().err().cloned());
    for ((topic, partition), result) in partitions.into_iter().zip(deleted) {
        let result = result.map_err(|error| thrown(error.code(), error));
        results.insert((topic, Some(partition)), result);
    }
    Ok(print_text(&deletion_of_offsets(
        group,
        first.as_ref(),
        &results,
    ))?)
}

/// What became of the offsets. `first` is the first error that the coordinator returned.
fn deletion_of_offsets(group: &str, first: Option<&ClientError>, results: &Results) -> String {
    let outcome = match first.map(|error| (error.code(), error)) {
        None => format!("Request succeeded for deleting offsets from group {group}."),
        Some((Some(ErrorCode::GroupSubscribedToTopic | ErrorCode::UnknownTopicOrPartition), _)) => {
            "\nError: Encountered some partition-level error, see the follow-up details.".to_owned()
        }
        Some((code, error)) => format!("\nError: {}", message(code, error)),
    };
    // By name as text, so that t10 comes before t2.
    let mut results: Vec<_> = results.iter().collect();
    results.sort_by_cached_key(|((topic, partition), _)| {
        format!("{topic}{}", partition.unwrap_or(-1))
    });
    let rows = results.into_iter().map(|((topic, partition), result)| {
        vec![topic.clone(), table::or_dash(*partition), status(result)]
    });
    let columns = [
        Column::growing("TOPIC", 15),
        Column::fixed("PARTITION", 10),
        Column::fixed("STATUS", 15),
    ];
    let rows: Vec<Vec<String>> = rows.collect();
    format!("{outcome}\n\n{}", table::render(&columns, &rows))
}

pub fn status(result: &Result<(), String>) -> String {
    match result {
        Ok(()) => "Successful".to_owned(),
        Err(reason) => format!("Error: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::error::ApiError;

    use super::*;

    #[test]
    fn groups_that_were_deleted_are_named_apart_from_the_others() {
        let names = ["a".to_owned(), "b".to_owned()];
        let all = deletion("consumer", &names, &[]);
        let expected = "Deletion of requested consumer groups ('a', 'b') was successful.\n";
        assert_eq!(all, expected);
        let some = deletion(
            "consumer",
            &names[..1],
            &[("c".to_owned(), "it is used".to_owned())],
        );
        let expected = "\nError: Deletion of some consumer groups failed:
* Group 'c' could not be deleted due to: it is used

These consumer groups were deleted successfully: 'a'\n";
        assert_eq!(some, expected);
    }

    #[test]
    fn each_partition_has_its_outcome() {
        let used = ClientError::from(ApiError::new(ErrorCode::GroupSubscribedToTopic, "used"));
        let at = |partition| ("t".to_owned(), partition);
        let results = Results::from([
            (at(Some(1)), Ok(())),
            (at(None), Err("it is used".to_owned())),
        ]);
        let text = deletion_of_offsets("g", Some(&used), &results);
        assert!(
            text.starts_with("\nError: Encountered some partition-level error"),
            "{text}"
        );
        let lines: Vec<&str> = text.lines().skip(4).map(str::trim_end).collect();
        let expected = [
            "t               -          Error: it is used",
            "t               1          Successful",
        ];
        assert_eq!(lines, expected);
    }
}
