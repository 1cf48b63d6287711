//! `ottla topic restore`.

use clap::Args;
use ottla_client::{Client, v1};
use ottla_views::topics::restore;

use crate::args::{KeyValue, RequestArgs, at_least_one, topic_setting};
use crate::cmd::backup::{PointArgs, when};
use crate::exit::{CommandError, CommandResult};
use crate::output::{self, counted};
use crate::session;

#[derive(Debug, Args)]
#[command(mut_arg("timeout", |it| it.default_value("10m")))]
pub struct RestoreArgs {
    /// The topic's name in the restore point
    name: String,
    /// Restore it under this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    #[command(flatten)]
    point: PointArgs,
    /// Also commit the offsets that consumer groups had in it; the groups must have no members
    #[arg(long)]
    group_offsets: bool,
    /// A setting in place of the point's, such as retention.ms=-1; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = topic_setting)]
    configs: Vec<KeyValue>,
    /// Give it at most so many replicas
    #[arg(long, value_name = "N", value_parser = at_least_one::<u32>)]
    max_replication_factor: Option<u32>,
    /// Restore what is left, although the point lacks records or objects
    #[arg(long)]
    allow_incomplete: bool,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
}

pub async fn restore(args: RestoreArgs) -> CommandResult {
    let (client, point) = (session::open(&args.request).await?, args.point.request());
    let name = args.new_name.unwrap_or_else(|| args.name.clone());
    let mut request = v1::RestoreTopicRequest {
        topic: args.name,
        new_name: name.clone(),
        from: point.from,
        before_ms: point.before_ms,
        configs: super::pairs(args.configs).into_iter().collect(),
        max_replication_factor: args.max_replication_factor.unwrap_or(0),
        allow_incomplete: args.allow_incomplete,
        validate_only: true,
        request_id: 0,
    };
    if args.group_offsets {
        let planned = client.operations().restore_topic(request.clone()).await?;
        refuse_active_groups(&client, &planned.group_offsets).await?;
        request.from = planned.point.unwrap_or_default().id;
    }
    request.validate_only = args.dry_run;
    let restored = client.operations().restore_topic(request).await?;
    let verb = if args.dry_run {
        "would restore"
    } else {
        "restored"
    };
    output::print(args.request.output.output, &restored, |it| {
        text(verb, it, args.group_offsets)
    })?;
    match args.group_offsets && !args.dry_run {
        true => commit_offsets(&client, &name, &restored.group_offsets).await,
        false => Ok(()),
    }
}

async fn refuse_active_groups(client: &Client, offsets: &[v1::RestoredOffset]) -> CommandResult {
    match restore::active_group(client, offsets).await? {
        Some(group) => Err(anyhow::anyhow!(
            "the group '{group}' has members; stop them, or leave out --group-offsets"
        )
        .into()),
        None => Ok(()),
    }
}

async fn commit_offsets(
    client: &Client,
    topic: &str,
    offsets: &[v1::RestoredOffset],
) -> CommandResult {
    let failures = restore::commit_offsets(client, topic, offsets).await;
    for failure in &failures {
        output::note(format_args!("error: {failure}"));
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(CommandError::condition_told(
            "some groups lack their offsets",
        )),
    }
}

fn text(verb: &str, restored: &v1::RestoreTopicResponse, commits_offsets: bool) -> String {
    let (point, topic) = (
        restored.point.clone().unwrap_or_default(),
        restored.topic.clone().unwrap_or_default(),
    );
    let offsets: i64 = topic
        .partitions
        .iter()
        .map(|it| it.end_offset - it.start_offset)
        .sum();
    let mut text = format!(
        "{verb} topic {} with {} and {}\nas of {}\nfrom the restore point {}\n",
        topic.name,
        counted(topic.partitions.len(), "partition"),
        counted(offsets, "offset"),
        when(&point),
        point.id
    );
    let groups = restored
        .group_offsets
        .chunk_by(|one, next| one.group == next.group)
        .count();
    if groups > 0 {
        let groups = counted(groups, "group");
        text += &match commits_offsets {
            true => format!("with the offsets of {groups}\n"),
            false => format!(
                "note: the point has the offsets of {groups}, which only --group-offsets restores\n"
            ),
        };
    }
    if groups == 0 && commits_offsets {
        text += &format!("warning: {}\n", restore::NO_GROUPS);
    }
    text.extend(restored.notes.iter().map(|it| format!("note: {it}\n")));
    text.extend(
        (!topic.incomplete.is_empty()).then(|| format!("incomplete: {}\n", topic.incomplete)),
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_offsets_without_a_group_draw_a_warning() {
        let warns = |commits| text("restored", &Default::default(), commits).contains("warning");
        assert!(warns(true) && !warns(false));
    }
}
