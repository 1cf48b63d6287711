//! `ottla consume --share-group`: takes records as a member of a share group.

use std::io;
use std::time::Duration;

use ottla_client::{
    AcknowledgeType, Client, ClientError, ShareConsumer, ShareConsumerConfig, ShareRecord,
};
use ottla_model::ErrorCode;
use ottla_views::groups::share;
use ottla_views::place::places;
use ottla_views::position::Position;

use super::printer::{Printer, Printing};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output;
use crate::signals::{self, StopSignals};

/// The group setting that says where a group without offsets starts.
const AUTO_RESET: &str = "share.auto.offset.reset";

/// What a member takes, and what it does with it.
pub struct Worker {
    pub group: String,
    pub topic: String,
    pub max_messages: Option<u64>,
    pub timeout: Option<Duration>,
    /// What becomes of a record once it is printed.
    pub acknowledgement: AcknowledgeType,
    /// Whether a record that cannot be formatted is rejected. Otherwise it ends the command.
    pub rejects_on_error: bool,
}

/// Why a member stopped without an error.
#[derive(Debug, Clone, Copy)]
pub enum End {
    /// It has taken `max_messages`.
    Enough,
    /// No record arrived for this long.
    Idle(Duration),
    Signal(&'static str),
}

/// With `from_beginning`, lets the group start with the oldest record where it has no offset yet.
/// Otherwise says so if it is going to skip the records that are there.
pub async fn choose_start(client: &Client, worker: &Worker, from_beginning: bool) -> CommandResult {
    let Worker { group, topic, .. } = worker;
    let started = async || {
        let found = share::find(client, group).await?;
        let starts = found.iter().flat_map(share::start_offsets);
        let starts = starts.filter(|((name, _), _)| name == topic);
        Ok::<Vec<i32>, ClientError>(starts.map(|((_, partition), _)| partition).collect())
    };
    // `None` without the ACL for it.
    let auto_reset = async || {
        let configs = client.admin().group_configs(group).await.ok()?;
        Some(configs.into_iter().find(|it| it.name == AUTO_RESET)?.value)
    };
    let known = started().await?;
    if known.is_empty()
        && let Ok(found) = client.groups().describe(group).await
        && let Some(other) = found.summary.filter(|it| it.protocol != share::PROTOCOL)
    {
        let reason = anyhow::anyhow!("{group} is a {} group, not a share group", other.protocol);
        return Err(CommandError::new(Exit::Failure, reason)
            .advised("choose another name, or read with --group"));
    }
    if !from_beginning {
        if known.is_empty() && auto_reset().await.is_none_or(|it| it == "latest") {
            output::note(format_args!(
                "share group {group} has no offsets for {topic} yet, and starts at its end unless \
                 the group setting {AUTO_RESET} says otherwise; a first run with \
                 --from-beginning, or `ottla group reset`, gives it the older records"
            ));
        }
        return Ok(());
    }
    let mut oldest = places(client, topic, Position::Earliest).await?;
    oldest.retain(|partition, _| !known.contains(partition));
    if oldest.is_empty() {
        return Ok(());
    }
    let offsets = oldest
        .iter()
        .map(|(index, it)| (topic.clone(), *index, it.at.0));
    match client
        .groups()
        .alter_share_offsets(group, offsets.collect())
        .await
    {
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
            // Another member may have been started in the same way.
            if !started().await?.is_empty() || auto_reset().await.is_some_and(|it| it == "earliest")
            {
                return Ok(());
            }
            Err(CommandError::from(error).advised(format!(
                "--from-beginning cannot set the offsets of a group with members; stop them, or \
                 run `ottla group alter {group} --config {AUTO_RESET}=earliest`"
            )))
        }
        altered => Ok(altered?),
    }
}

/// Takes and prints records until an end is reached or a signal comes. A record is acknowledged
/// after it is flushed; all others are released. Also returns the number of acknowledged records.
pub async fn run(
    client: &Client,
    worker: &Worker,
    printing: Printing,
) -> (u64, CommandResult<End>) {
    let stop = match signals::stop() {
        Ok(stop) => stop,
        Err(error) => return (0, Err(error.into())),
    };
    let config = ShareConsumerConfig::new(&worker.group, [&worker.topic]);
    let mut taking = Taking {
        worker,
        max_records: config.max_records,
        consumer: client.share_consumer(config),
        printer: Printer::new(io::stdout(), printing),
        stop,
        taken: 0,
    };
    let end = taking.run().await;
    let left = taking.consumer.close().await;
    (taking.taken, end.and_then(|end| Ok(left.map(|()| end)?)))
}

struct Taking<'a> {
    worker: &'a Worker,
    consumer: ShareConsumer,
    max_records: u32,
    printer: Printer,
    stop: StopSignals,
    taken: u64,
}

impl Taking<'_> {
    async fn run(&mut self) -> CommandResult<End> {
        let timeout = self.worker.timeout.unwrap_or(Duration::MAX);
        loop {
            let left = self.worker.max_messages.unwrap_or(u64::MAX);
            match left.saturating_sub(self.taken).min(self.max_records.into()) {
                0 => return Ok(End::Enough),
                left => self.consumer.set_max_records(left as u32),
            }
            let records = tokio::select! {
                // Nothing is taken for a reader that is gone.
                biased;
                () = output::reader_gone(io::stdout()) => return Err(output::StdoutClosed.into()),
                signal = self.stop.wait() => return Ok(End::Signal(signal)),
                records = self.consumer.receive(timeout) => records?,
            };
            if records.is_empty() {
                return Ok(End::Idle(timeout));
            }
            self.printer
                .prepare(&mut records.iter().map(|it| &**it))
                .await?;
            let (kinds, formatted) = self.format(&records);
            tokio::select! {
                biased;
                written = self.printer.write() => written?,
                signal = self.stop.wait() => return Ok(End::Signal(signal)),
            }
            for (record, kind) in records.iter().zip(kinds) {
                self.consumer.acknowledge(record, kind);
                self.taken += 1;
            }
            if let Err(error) = self.consumer.commit().await {
                output::note(format_args!("warning: {error}"));
            }
            formatted?;
        }
    }

    /// Formats records up to one that ends the command. Returns what is to become of each.
    fn format(&mut self, records: &[ShareRecord]) -> (Vec<AcknowledgeType>, anyhow::Result<()>) {
        let mut kinds = Vec::new();
        for record in records {
            match self.printer.add_delivery(record) {
                Ok(()) => kinds.push(self.worker.acknowledgement),
                Err(error) if self.worker.rejects_on_error => {
                    output::note(format_args!("rejected a record: {error}"));
                    kinds.push(AcknowledgeType::Reject);
                }
                Err(error) => return (kinds, Err(error)),
            }
        }
        (kinds, Ok(()))
    }
}
