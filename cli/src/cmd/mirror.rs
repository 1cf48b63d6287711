//! `ottla mirror`: copies topics from another cluster with their offsets, and switches over.

mod settings;
mod text;

use std::io::IsTerminal as _;

use clap::{ArgGroup, Args, Subcommand};
use ottla_client::{Client, ClientError};
use ottla_views::mirrors::{Transfer, copy_back, is_in_order, save_missing, verify};
use serde::Serialize;

use crate::args::RequestArgs;
use crate::confirm::confirm;
use crate::exit::{CommandError, CommandResult};
use crate::{output, session};
use settings::SettingArgs;

/// Commands under `ottla mirror`.
#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Read the source, and say what would be copied and what would not
    ///
    /// A broker of this cluster connects to the source. Changes nothing. Exits with 3 if selected
    /// topics or groups cannot be copied
    Check(CheckArgs),
    /// Begin to copy topics, group offsets, ACLs and quotas
    ///
    /// The topics are read-only until they are promoted. The source is never written to
    Create(CreateArgs),
    /// Change settings of a mirror, such as its bandwidth limit
    Alter(AlterArgs),
    /// Show the lag and the time left
    ///
    /// Exits with 3 if a topic has stopped or is not copied, if the source cannot be read, or if it
    /// still gets records for a promoted topic
    #[command(visible_alias = "list")]
    Status(StatusArgs),
    /// Read both clusters, and compare records and group offsets
    ///
    /// Compacted topics are compared by the last value of each key. Exits with 3 if they differ
    Verify(TopicArgs),
    /// Stop copying for now
    Pause(TopicArgs),
    /// Go on with paused and stopped topics. One whose reason persists stops again
    Resume(ResumeArgs),
    /// Make topics writable, without losing a record. This is final
    ///
    /// Stop the source's producers and consumers first. It waits until the copy is complete, copies
    /// the group offsets once more, and promotes all of the topics or none
    Promote(SwitchArgs),
    /// Make topics writable when the source is gone, and say what may be missing. This is final
    Failover(FailoverArgs),
    /// Go back: copy the records since the promotion, and the groups' offsets, to the source
    ///
    /// This writes to the source. Each run continues the last. Exits with 3 unless the source has
    /// everything, so also while clients still use the topics here
    CopyBack(SwitchArgs),
    /// After a failover, save the records that only the source has into topics named TOPIC.missing
    ///
    /// May be repeated. Exits with 3 unless everything is saved
    SaveMissing(SwitchArgs),
    /// Delete a mirror whose topics are all writable or deleted. The topics stay
    Delete(NameArgs),
}

#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    settings: SettingArgs,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct NameArgs {
    /// The mirror's name
    name: String,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    mirror: NameArgs,
    #[command(flatten)]
    settings: SettingArgs,
}

#[derive(Debug, Args)]
pub struct AlterArgs {
    #[command(flatten)]
    mirror: NameArgs,
    #[command(flatten)]
    settings: SettingArgs,
    /// Return a setting to its default; may be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// The mirror's name; all mirrors if omitted
    name: Option<String>,
    /// Show every partition
    #[arg(long)]
    partitions: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(flatten)]
    mirror: NameArgs,
    /// Only these topics; may be repeated
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ResumeArgs {
    #[command(flatten)]
    of: TopicArgs,
    /// Go on although the source has deleted records or tombstones that were not copied.
    /// Without --topic, this holds for the topics that have stopped
    #[arg(long)]
    accept_loss: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").args(["all", "topics"]).required(true))]
pub struct SwitchArgs {
    #[command(flatten)]
    of: TopicArgs,
    /// All topics of the mirror that the command applies to
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Args)]
pub struct FailoverArgs {
    #[command(flatten)]
    switch: SwitchArgs,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Runs a command under `ottla mirror`.
pub async fn run(command: MirrorCommand) -> CommandResult {
    match command {
        MirrorCommand::Check(args) => check(args).await,
        MirrorCommand::Create(CreateArgs { mirror, settings }) => {
            let configs = settings.with_source()?;
            let mirrors = session::open(&mirror.request).await?.mirrors();
            let value = |name: &str| {
                configs
                    .iter()
                    .find(|it| it.0 == name)
                    .map(|it| it.1.to_lowercase())
            };
            let copies_foreign_acls =
                value("topics.include").is_some() && value("sync.acls.enabled").is_none();
            mirrors.create(&mirror.name, configs).await?;
            if copies_foreign_acls {
                output::note(
                    "warning: ACLs of the source on '*' or a prefix are copied, too, and then apply to this cluster's own topics; sync.acls.enabled=false prevents that",
                );
            }
            done(&mirror, "created")
        }
        MirrorCommand::Alter(args) => alter(args).await,
        MirrorCommand::Status(args) => status(args).await,
        MirrorCommand::Verify(args) => compare(args).await,
        MirrorCommand::Pause(TopicArgs { mirror, topics }) => {
            let mirrors = session::open(&mirror.request).await?.mirrors();
            mirrors.pause(&mirror.name, &topics).await?;
            done_with(&mirror, &topics, "paused")
        }
        MirrorCommand::Resume(ResumeArgs { of, accept_loss }) => {
            let mirrors = session::open(&of.mirror.request).await?.mirrors();
            mirrors
                .resume(&of.mirror.name, &of.topics, accept_loss)
                .await?;
            done_with(&of.mirror, &of.topics, "resumed")
        }
        MirrorCommand::Promote(args) => {
            let TopicArgs { mirror, topics } = args.of;
            let mirrors = session::open(&mirror.request).await?.mirrors();
            let switched = mirrors.promote(&mirror.name, &topics).await?;
            Ok(output::print(
                mirror.request.output.output,
                &switched,
                text::promoted,
            )?)
        }
        MirrorCommand::Failover(args) => fail_over(args).await,
        MirrorCommand::CopyBack(args) => transfer(args.of, copy_back, text::copied_back).await,
        MirrorCommand::SaveMissing(args) => {
            transfer(args.of, save_missing, text::saved_missing).await
        }
        MirrorCommand::Delete(mirror) => {
            let mirrors = session::open(&mirror.request).await?.mirrors();
            mirrors.delete(&mirror.name).await?;
            done(&mirror, "deleted")
        }
    }
}

fn done(mirror: &NameArgs, change: &'static str) -> CommandResult {
    done_with(mirror, &[], change)
}

fn done_with(mirror: &NameArgs, topics: &[String], change: &'static str) -> CommandResult {
    #[derive(Serialize)]
    struct Done<'a> {
        name: &'a str,
        change: &'static str,
    }
    let name = &mirror.name;
    let text = |_: &Done<'_>| match topics.is_empty() {
        true => format!("mirror {name}: {change}\n"),
        false => format!("mirror {name}: {change} {}\n", topics.join(", ")),
    };
    Ok(output::print(
        mirror.request.output.output,
        &Done { name, change },
        text,
    )?)
}

fn holds(is_fine: bool, otherwise: &'static str) -> CommandResult {
    match is_fine {
        true => Ok(()),
        false => Err(CommandError::condition_told(otherwise)),
    }
}

async fn check(args: CheckArgs) -> CommandResult {
    let configs = args.settings.with_source()?;
    let mirrors = session::open(&args.request).await?.mirrors();
    let checked = mirrors.check(configs).await?;
    output::print(args.request.output.output, &checked, text::checked)?;
    holds(checked.problems.is_empty(), "not everything can be copied")
}

async fn alter(args: AlterArgs) -> CommandResult {
    let set = args.settings.configs();
    if set.is_empty() && args.unset.is_empty() {
        return Err(CommandError::usage(
            "name a setting to change, such as --rate or --config",
        ));
    }
    let mirrors = session::open(&args.mirror.request).await?.mirrors();
    mirrors.alter(&args.mirror.name, set, args.unset).await?;
    done(&args.mirror, "changed")
}

async fn status(args: StatusArgs) -> CommandResult {
    let mirrors = session::open(&args.request).await?.mirrors();
    let all = mirrors
        .describe(args.name.as_deref(), args.partitions)
        .await?;
    output::print(args.request.output.output, &all, |all| text::status(all))?;
    holds(all.iter().all(is_in_order), "a mirror needs attention")
}

async fn compare(TopicArgs { mirror, topics }: TopicArgs) -> CommandResult {
    let client = session::open(&mirror.request).await?;
    let bar = match std::io::stderr().is_terminal() {
        true => indicatif::ProgressBar::no_length(),
        false => indicatif::ProgressBar::hidden(),
    };
    let progress = |done: usize, all: usize| {
        bar.set_length(all as u64);
        bar.set_position(done as u64);
    };
    let verified = verify(&client, &mirror.name, &topics, progress).await;
    bar.finish_and_clear();
    let verified = verified?;
    output::print(mirror.request.output.output, &verified, text::verified)?;
    holds(verified.equal, "the clusters differ")
}

async fn transfer(
    TopicArgs { mirror, topics }: TopicArgs,
    run: impl AsyncFn(&Client, &str, &[String]) -> Result<Transfer, ClientError>,
    text: fn(&Transfer) -> String,
) -> CommandResult {
    let client = session::open(&mirror.request).await?;
    let done = Box::pin(run(&client, &mirror.name, &topics)).await?;
    output::print(mirror.request.output.output, &done, text)?;
    holds(done.problems.is_empty(), "not everything is copied")
}

async fn fail_over(args: FailoverArgs) -> CommandResult {
    let TopicArgs { mirror, topics } = args.switch.of;
    let mirrors = session::open(&mirror.request).await?.mirrors();
    if !args.yes {
        let consequence = "a failover is final, and what is not copied yet never will be";
        confirm(&format!("Fail over? Note that {consequence}."), consequence)?;
    }
    let switched = mirrors.fail_over(&mirror.name, &topics).await?;
    Ok(output::print(
        mirror.request.output.output,
        &switched,
        text::failed_over,
    )?)
}
