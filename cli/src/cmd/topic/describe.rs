//! `ottla topic describe`.

use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use ottla_model::config::shown_value;
use ottla_views::topics::Described;

use crate::args::RequestArgs;
use crate::exit::{CommandResult, Several};
use crate::output::{self, Table, joined, or_dash};
use crate::session;

/// How long the leaders may take to return the offsets of their partitions. After it, the topic is
/// shown without them.
const OFFSETS_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub struct NamesArgs {
    /// The topics
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    request: RequestArgs,
}

/// Shows topics. A missing one does not prevent the others from being shown.
pub async fn describe(args: NamesArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let admin = client.admin();
    let replies = join_all(args.names.iter().map(|name| admin.describe_topic(name))).await;
    let mut several = Several::default();
    let found = replies.into_iter().filter_map(|reply| several.take(reply));
    let mut topics: Vec<Described> = found.map(Described::from).collect();
    let limit = args.request.timeout.min(OFFSETS_PATIENCE);
    join_all(topics.iter_mut().map(|it| it.add_offsets(&admin, limit))).await;
    output::print(args.request.output.output, &topics, |topics| {
        let texts: Vec<String> = topics.iter().map(describe_text).collect();
        texts.join("\n")
    })?;
    several.outcome()
}

/// The topic as text. The column ELR appears only if a partition has one.
fn describe_text(topic: &Described) -> String {
    let id = or_dash(topic.topic_id.as_ref());
    let mut text = format!("topic {} (id {id})\n\n", topic.name);
    let with_elr = topic
        .partitions
        .iter()
        .any(|partition| !partition.elr.is_empty());
    let mut columns = Table::new([
        "PARTITION",
        "LEADER",
        "EPOCH",
        "REPLICAS",
        "ISR",
        "MIN-ISR",
        "START",
        "END",
    ]);
    let mut columns_elr = Table::new([
        "PARTITION",
        "LEADER",
        "EPOCH",
        "REPLICAS",
        "ISR",
        "MIN-ISR",
        "START",
        "END",
        "ELR",
    ]);
    for partition in &topic.partitions {
        let cells = [
            partition.partition.to_string(),
            partition
                .leader
                .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            partition.leader_epoch.to_string(),
            joined(&partition.replicas),
            joined(&partition.isr),
            partition.min_insync_replicas.to_string(),
            or_dash(partition.start_offset),
            or_dash(partition.end_offset),
        ];
        if with_elr {
            let [index, leader, epoch, replicas, isr, min_isr, start, end] = cells;
            let elr = joined(&partition.elr);
            columns_elr.row([
                index, leader, epoch, replicas, isr, min_isr, start, end, elr,
            ]);
        } else {
            columns.row(cells);
        }
    }
    text.push_str(&if with_elr { columns_elr } else { columns }.render());
    if topic.configs.is_empty() {
        return text + "\nThe settings need the permission describe-configs.\n";
    }
    let mut settings = Table::new(["SETTING", "VALUE", "SOURCE"]);
    for setting in topic.configs.iter().filter(|it| it.is_listed()) {
        settings.row([
            setting.name.clone(),
            shown_value(&setting.name, &setting.value),
            setting.source(),
        ]);
    }
    text.push('\n');
    text.push_str(&settings.render());
    text
}
