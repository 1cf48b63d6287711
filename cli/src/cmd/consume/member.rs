//! `ottla consume --group`: reads as a member of a consumer group.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use ottla_client::{Client, GroupConsumer, GroupConsumerConfig, Rebalance, StartPosition};
use tokio::time::Instant;

use super::printer::{Printer, Printing};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, counted};
use crate::signals;

/// The time limit of one poll.
const POLL_TIMEOUT: Duration = Duration::from_millis(250);

/// What a member reads.
pub struct Membership {
    pub group: String,
    pub topic: String,
    pub start: StartPosition,
    pub max_messages: Option<u64>,
    pub timeout: Option<Duration>,
    pub read_committed: bool,
    /// Whether to report rebalances.
    pub reports: bool,
}

/// Reads and prints until an end is reached or a signal comes. What was printed is committed.
/// Returns the number of records that were printed, also after an error.
pub async fn run(
    client: &Client,
    membership: Membership,
    printing: Printing,
) -> (u64, CommandResult) {
    let mut printed = 0;
    let outcome = read_until_stopped(client, membership, printing, &mut printed).await;
    (printed, outcome)
}

/// How a member ends when no record has arrived for `timeout`: too few records are an error.
pub fn idle(timeout: Duration, max_messages: Option<u64>) -> CommandResult {
    if max_messages.is_none() {
        return Ok(());
    }
    let waited = crate::duration::show(timeout);
    let reason = anyhow::anyhow!("no record arrived for {waited}");
    Err(CommandError::new(Exit::TimedOut, reason))
}

async fn read_until_stopped(
    client: &Client,
    membership: Membership,
    printing: Printing,
    printed: &mut u64,
) -> CommandResult {
    let mut config = GroupConsumerConfig {
        start: membership.start,
        ..GroupConsumerConfig::new(&membership.group, [&membership.topic])
    };
    config.consumer.read_committed = membership.read_committed;
    let mut consumer = client.group_consumer(config);
    let mut printer = Printer::new(io::stdout(), printing);
    let mut stop = signals::stop()?;
    let read = tokio::select! {
        read = read(&mut consumer, &membership, &mut printer, printed) => read,
        _ = stop.wait() => Ok(()),
    };
    let left = consumer.close().await;
    read?;
    Ok(left?)
}

async fn read(
    consumer: &mut GroupConsumer,
    membership: &Membership,
    printer: &mut Printer,
    printed: &mut u64,
) -> CommandResult {
    let is_enough = |printed: u64| membership.max_messages.is_some_and(|most| printed >= most);
    let mut last = Instant::now();
    loop {
        if is_enough(*printed) {
            return Ok(());
        }
        let waited = membership
            .timeout
            .filter(|timeout| last.elapsed() >= *timeout);
        if let Some(timeout) = waited {
            return idle(timeout, membership.max_messages);
        }
        let records = consumer.poll(POLL_TIMEOUT).await?;
        let rebalances = consumer.take_rebalances();
        if membership.reports && !rebalances.is_empty() {
            let count =
                |which: fn(&Rebalance) -> usize| rebalances.iter().map(which).sum::<usize>();
            output::note(format_args!(
                "group {}: {} gained, {} given up; this member reads {}",
                membership.group,
                count(|it| it.gained.len()),
                count(|it| it.lost.len()),
                counted(consumer.assignment().len(), "partition"),
            ));
        }
        let prepared = printer.prepare(&mut records.iter()).await;
        let mut kept = BTreeSet::new();
        for record in &records {
            if is_enough(*printed) || prepared.is_err() {
                // What is not printed stays for the next run.
                if kept.insert(record.partition) {
                    consumer.seek(&record.topic, record.partition, record.offset)?;
                }
                continue;
            }
            *printed += u64::from(printer.add(&record.topic, record)?);
        }
        prepared?;
        printer.write().await?;
        if !records.is_empty() {
            last = Instant::now();
        }
    }
}
