//! `ottla topic`: create, list, describe, alter and delete topics.

mod alter;
mod create;
mod describe;
mod min_isr;
mod replication_factor;
mod restore;

use clap::{Args, Subcommand};
use futures::future::join_all;
use ottla_client::v1::TopicSummary;
use ottla_client::{Client, ClientError};
use ottla_model::ErrorCode;
use ottla_model::config::Scope;
use ottla_views::nearest::nearest;
use ottla_views::topics::id_text;
use serde::Serialize;

use crate::args::{KeyValue, RequestArgs};
use crate::exit::{CommandError, CommandResult, Several};
use crate::output::{self, Table};
use crate::session;
pub use create::replica_assignment;

use alter::AlterArgs;
use create::CreateArgs;
use describe::NamesArgs;

/// Commands under `ottla topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    Create(CreateArgs),
    /// List the topics
    List(ListArgs),
    /// Show a topic's partitions and settings
    ///
    /// The column ELR appears while a partition has eligible leader replicas (KIP-966): replicas
    /// that are not in sync but have every acknowledged record, and can lead when no in-sync
    /// replica is left
    Describe(NamesArgs),
    /// Change a topic's settings, or add partitions
    Alter(AlterArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
    /// Delete the oldest records of a topic
    Trim(super::trim::TrimArgs),
    /// Bring back a deleted or spoiled topic from a restore point
    ///
    /// Takes the newest point that has the topic. The topic can be used at once
    Restore(restore::RestoreArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Include internal topics
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The topics
    #[arg(required = true)]
    names: Vec<String>,
    /// Succeed even if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    request: RequestArgs,
}

/// Runs a command under `ottla topic`.
pub async fn run(command: TopicCommand) -> CommandResult {
    match command {
        TopicCommand::Create(args) => create::create(args).await,
        TopicCommand::Restore(args) => restore::restore(args).await,
        TopicCommand::List(args) => list(args).await,
        TopicCommand::Describe(args) => describe::describe(args).await,
        TopicCommand::Alter(args) => alter::alter(args).await,
        TopicCommand::Delete(args) => delete(args).await,
        TopicCommand::Trim(args) => super::trim::run(args).await,
    }
}

pub fn pairs(configs: Vec<KeyValue>) -> Vec<(String, String)> {
    configs
        .into_iter()
        .map(|pair| (pair.key, pair.value))
        .collect()
}

async fn refused(client: &Client, error: ClientError, settings: &[String]) -> CommandError {
    refused_in(Scope::Topic, client, error, settings).await
}

/// The error for a refused request, with a hint: the known settings, or the controllers.
pub async fn refused_in(
    scope: Scope,
    client: &Client,
    error: ClientError,
    settings: &[String],
) -> CommandError {
    match is(&error, ErrorCode::InvalidConfig) {
        true => with_meant(scope, CommandError::from(error), settings),
        false => session::refused(client, error).await,
    }
}

/// The error for refused settings. For an unknown name it suggests the closest one, or lists the
/// known ones.
fn with_meant(scope: Scope, error: CommandError, settings: &[String]) -> CommandError {
    let told = error.to_string();
    let mut unknown = settings
        .iter()
        .filter(|name| scope.key(name).is_err() && told.contains(&format!("'{name}'")));
    let Some(unknown) = unknown.next() else {
        return error;
    };
    let known = scope.keys().iter().map(|key| key.name);
    match nearest(unknown, known.clone()) {
        Some(meant) => error.advised(format!("did you mean {meant}?")),
        None if told.contains("known are") => error,
        None => {
            let known: Vec<&str> = known.collect();
            error.advised(format!("known are: {}", known.join(", ")))
        }
    }
}

/// The names of the settings.
pub fn names(configs: &[(String, String)]) -> impl Iterator<Item = String> {
    configs.iter().map(|(name, _)| name.clone())
}

fn is(error: &ClientError, code: ErrorCode) -> bool {
    error.code() == Some(code)
}

#[derive(Debug, Serialize)]
struct Listed {
    name: String,
    topic_id: Option<String>,
    partitions: i32,
    replication_factor: i32,
    under_replicated: i32,
    leaderless: i32,
}

impl From<TopicSummary> for Listed {
    fn from(topic: TopicSummary) -> Listed {
        Listed {
            topic_id: id_text(&topic.topic_id),
            name: topic.name,
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            under_replicated: topic.under_replicated,
            leaderless: topic.leaderless,
        }
    }
}

async fn list(args: ListArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let topics = client.admin().list_topics(args.internal).await?;
    let topics: Vec<Listed> = topics.into_iter().map(Listed::from).collect();
    Ok(output::print(
        args.request.output.output,
        &topics,
        |topics| {
            let mut table = Table::new([
                "NAME",
                "PARTITIONS",
                "REPLICAS",
                "UNDER-REPLICATED",
                "LEADERLESS",
            ]);
            for topic in topics {
                table.row([
                    topic.name.clone(),
                    topic.partitions.to_string(),
                    topic.replication_factor.to_string(),
                    topic.under_replicated.to_string(),
                    topic.leaderless.to_string(),
                ]);
            }
            table.render()
        },
    )?)
}

#[derive(Debug, Serialize)]
struct Deleted {
    name: String,
    deleted: bool,
}

async fn delete(args: DeleteArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let admin = client.admin();
    let outcomes = join_all(args.names.iter().map(|name| admin.delete_topic(name))).await;
    let mut several = Several::default();
    let mut results = Vec::new();
    for (name, outcome) in args.names.into_iter().zip(outcomes) {
        let deleted = match outcome {
            Err(error) if args.if_exists && is(&error, ErrorCode::UnknownTopicOrPartition) => {
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        };
        if let Some(deleted) = several.take(deleted) {
            results.push(Deleted { name, deleted });
        }
    }
    output::print(args.request.output.output, &results, |results| {
        let line = |topic: &Deleted| match topic.deleted {
            true => format!("topic {} deleted\n", topic.name),
            false => format!("topic {} does not exist\n", topic.name),
        };
        results.iter().map(line).collect()
    })?;
    several.outcome()
}
