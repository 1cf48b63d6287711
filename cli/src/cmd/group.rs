//! `ottla group`: manages consumer groups and share groups.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use ottla_client::Client;
use ottla_model::config::{DEAD_LETTER_TOPIC, Scope};
use ottla_views::groups::{reset, share};
use ottla_views::position::Position;

use super::topic::{names, pairs, refused_in};
use crate::args::{KeyValue, RequestArgs, topic_setting};
use crate::exit::{CommandError, CommandResult, Exit, Several};
use crate::groups::{self, redrive::Redrive};
use crate::output;
use crate::session;

/// Commands under `ottla group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the groups with their members and their lag
    List(RequestArgs),
    /// Show a group's members, offsets, lag and own settings
    ///
    /// LAG counts the records that are not read yet. LAG TIME says how long the oldest of them has
    /// been waiting, by its timestamp. For a share group, LAG counts the unfinished records, and a
    /// further table shows who holds which of them
    Describe(DescribeArgs),
    /// Change the settings of a group, which need not exist yet
    Alter(AlterArgs),
    /// Change the offsets from which a group continues; shows the plan unless --execute is given
    Reset(ResetArgs),
    /// Delete groups without members, with their offsets
    Delete(DeleteArgs),
    /// Send the dead letters of a share group back to their topics; shows the plan unless
    /// --execute is given
    ///
    /// Other groups of those topics see the records again. The position in the dead-letter topic is
    /// kept as the offsets of the consumer group NAME.redrive, so a later run sends only new ones
    Redrive(RedriveArgs),
}

#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// The group
    name: String,
    /// Also show why the group was rebalanced, and who moved its offsets from outside
    #[arg(long)]
    history: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct ResetArgs {
    /// The group; it must have no members
    name: String,
    /// Only this topic; may be given several times. By default all topics that the group has read
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only this partition of each --topic; may be given several times
    #[arg(long = "partition", value_name = "N", requires = "topics")]
    partitions: Vec<i32>,
    /// Where to continue: an offset, start, end, +N, -N, or @ and a time, as for `ottla consume
    /// --offset`
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Position,
    /// If the group does not exist, create it as a share group and not as a consumer group
    #[arg(long)]
    share: bool,
    /// Make the change
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The groups
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["configs", "delete_configs"])))]
pub struct AlterArgs {
    /// The group
    name: String,
    /// A setting to set, such as share.record.lock.duration.ms=45s; may be given several times
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = topic_setting)]
    configs: Vec<KeyValue>,
    /// A setting to return to its default; may be given several times
    #[arg(long = "delete-config", value_name = "KEY")]
    delete_configs: Vec<String>,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct RedriveArgs {
    /// The share group
    name: String,
    /// Send the records to this topic, partitioned by their keys, and not to where they came from
    #[arg(long, value_name = "TOPIC")]
    to_topic: Option<String>,
    /// Send the records
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    request: RequestArgs,
}

/// Runs a command under `ottla group`.
pub async fn run(command: GroupCommand) -> CommandResult {
    match command {
        GroupCommand::List(request) => list(request).await,
        GroupCommand::Describe(args) => describe(args).await,
        GroupCommand::Alter(args) => alter(args).await,
        GroupCommand::Redrive(args) => redrive(args).await,
        GroupCommand::Reset(args) => reset(args).await,
        GroupCommand::Delete(args) => delete(args).await,
    }
}

async fn list(request: RequestArgs) -> CommandResult {
    let client = session::open(&request).await?;
    let listed = ottla_views::groups::list::list(&client).await?;
    let format = request.output.output;
    Ok(output::print(format, &listed, |listed| {
        groups::list::text(listed)
    })?)
}

async fn describe(args: DescribeArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let (described, configs) = tokio::join!(
        ottla_views::groups::describe::describe(&client, args.name.clone()),
        own_configs(&client, &args.name)
    );
    let described = described.map_err(|error| {
        let error = CommandError::from(error);
        let set = configs.iter().flatten();
        let set: Vec<String> = set.map(|(name, value)| format!("{name}={value}")).collect();
        match error.exit == Exit::NotFound && !set.is_empty() {
            true => error.advised(format!("it only has settings: {}", set.join(", "))),
            false => error,
        }
    })?;
    let group = groups::describe::Group { described, configs };
    Ok(output::print(
        args.request.output.output,
        &group,
        |group| groups::describe::text(group, args.history),
    )?)
}

/// The settings that a group does not take from the cluster or the defaults.
async fn own_configs(client: &Client, group: &str) -> Option<BTreeMap<String, String>> {
    let configs = client.admin().group_configs(group).await.ok()?;
    let own = configs.into_iter().filter(|it| it.is_set);
    Some(own.map(|it| (it.name, it.value)).collect())
}

async fn alter(args: AlterArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let (set, unset) = (pairs(args.configs), args.delete_configs);
    let altered = serde_json::json!({
        "name": args.name,
        "set": names(&set).collect::<Vec<_>>(),
        "unset": unset,
    });
    let settings: Vec<_> = names(&set).chain(unset.clone()).collect();
    let dead_letter_topic = set.iter().find(|(name, _)| name == DEAD_LETTER_TOPIC);
    let dead_letter_topic = dead_letter_topic.map(|(_, topic)| topic.clone());
    if let Err(error) = client
        .admin()
        .alter_group_configs(&args.name, set, unset)
        .await
    {
        return Err(refused_in(Scope::Group, &client, error, &settings).await);
    }
    if let Some(topic) = dead_letter_topic.filter(|it| !it.is_empty())
        && let Some(problem) = share::dead_letter_topic_problem(&client, &topic).await
    {
        output::note(format_args!("warning: {problem}"));
    }
    Ok(output::print(args.request.output.output, &altered, |_| {
        format!("group {} altered\n", args.name)
    })?)
}

async fn redrive(args: RedriveArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let mut redrive = Redrive::prepare(&client, args.name, args.to_topic).await?;
    let outcome = redrive.run(args.execute).await;
    let report = redrive.report;
    if outcome.is_ok() || !report.records.is_empty() {
        output::print(args.request.output.output, &report, groups::redrive::text)?;
    }
    outcome?;
    if !report.records.is_empty() {
        output::note("every group that reads these topics gets the records, not only this one");
    }
    if !report.executed && !report.records.is_empty() {
        output::note("nothing was sent; add --execute to send the records");
    } else if report.executed && report.skipped > 0 {
        let reason = anyhow::anyhow!(
            "{} could not be sent",
            output::counted(report.skipped, "dead letter")
        );
        return Err(CommandError::new(Exit::Partly, reason));
    }
    Ok(())
}

async fn reset(args: ResetArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let topics = args.topics.into_iter().collect();
    let plan = reset::plan(&client, args.name, topics, args.to, args.share).await;
    let mut plan = plan.map_err(groups::reset::failed)?;
    let is_planned = |wanted: &&i32| plan.offsets.iter().any(|it| it.partition == **wanted);
    if let Some(missing) = args.partitions.iter().find(|it| !is_planned(it)) {
        let reason = anyhow::anyhow!("there is no partition {missing} in these topics");
        return Err(CommandError::new(Exit::NotFound, reason));
    }
    if !args.partitions.is_empty() {
        (plan.offsets).retain(|it| args.partitions.contains(&it.partition));
    }
    if args.execute {
        reset::execute(&client, &mut plan)
            .await
            .map_err(groups::reset::failed)?;
    }
    output::print(args.request.output.output, &plan, groups::reset::text)?;
    if !plan.executed {
        output::note("nothing was changed; add --execute to make the change");
    }
    Ok(())
}

async fn delete(args: DeleteArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let groups = client.groups();
    let mut several = Several::default();
    let mut deleted = Vec::new();
    for name in args.names {
        if several.take(groups.delete(&name).await).is_some() {
            deleted.push(name);
        }
    }
    output::print(args.request.output.output, &deleted, |deleted| {
        deleted
            .iter()
            .map(|name| format!("group {name} deleted\n"))
            .collect()
    })?;
    several.outcome()
}
