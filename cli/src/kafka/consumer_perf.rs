//! `kafka-consumer-perf-test`: reads records in a group, and prints the throughput.

use std::time::Duration;

use ottla_client::{GroupConsumerConfig, StartPosition};
use ottla_views::clock::now_ms;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Given, Syntax};
use super::properties::Properties;
use crate::exit::CommandResult;
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-consumer-perf-test",
    about: "measure the throughput of a consumer",
    commands: &[],
    flags: &[
        BOOTSTRAP.formerly(&["broker-list"]),
        CONFIG_FILE.formerly(&["consumer.config"]),
        Flag::value("command-property", "KEY=VALUE", "A setting of the client").repeated(),
        Flag::value("topic", "NAME", "The topic"),
        Flag::value("include", "REGEX", "The topics, in place of --topic"),
        Flag::value("num-records", "N", "How many records (required)").formerly(&["messages"]),
        Flag::value("group", "ID", "The group; by default a new one"),
        Flag::switch(
            "from-latest",
            "Without committed offsets, read only new records",
        ),
        Flag::value("timeout", "MS", "The longest time without a record; 10000"),
        Flag::switch("hide-header", "Leave out the first line"),
        Flag::switch("show-detailed-stats", "Print a line for each interval"),
        Flag::value("reporting-interval", "MS", "That interval; 5000"),
        Flag::value("fetch-size", "N", "Has no effect")
            .formerly(&["socket-buffer-size", "threads", "num-fetch-threads"])
            .repeated(),
        Flag::switch("print-metrics", "Has no effect"),
    ],
    abbreviates: false,
};

const POLL_TIMEOUT: Duration = Duration::from_millis(20);
const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                       rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// The totals at a moment.
#[derive(Clone, Copy, Default)]
struct Totals {
    at_ms: i64,
    records: u64,
    megabytes: f64,
    rebalance_ms: i64,
}

impl Totals {
    /// In UTC.
    fn time(self) -> String {
        let text = ottla_views::timestamp::show(self.at_ms).replace('T', " ");
        format!("{text:.19}:{:03}", self.at_ms % 1_000)
    }

    fn since(self, before: Totals) -> String {
        let (all_ms, rebalance_ms) = (
            self.at_ms - before.at_ms,
            self.rebalance_ms - before.rebalance_ms,
        );
        let rates = |ms: i64| {
            [
                self.megabytes - before.megabytes,
                (self.records - before.records) as f64,
            ]
            .map(|it| it * 1e3 / ms.max(1) as f64)
        };
        let (all, fetch) = (rates(all_ms), rates(all_ms - rebalance_ms));
        format!(
            "{:.4}, {:.4}, {}, {:.4}, {rebalance_ms}, {}, {:.4}, {:.4}\n",
            self.megabytes,
            all[0],
            self.records,
            all[1],
            all_ms - rebalance_ms,
            fetch[0],
            fetch[1]
        )
    }
}

fn member(given: &Given, properties: &mut Properties) -> CommandResult<GroupConsumerConfig> {
    given.excludes("topic", &["include"])?;
    let group = given.text("group").map_or_else(
        || format!("perf-consumer-{}", rand::random::<u32>()),
        str::to_owned,
    );
    let mut config = match given.text("include") {
        Some(pattern) => GroupConsumerConfig::matching(group, pattern),
        None => GroupConsumerConfig::new(group, [given.required("topic")?]),
    };
    config.start = if given.has("from-latest") {
        StartPosition::Latest
    } else {
        StartPosition::Earliest
    };
    config.consumer.read_committed = properties
        .take("isolation.level")
        .is_some_and(|it| it == "read_committed");
    Ok(config)
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let wanted: u64 = given.required_number("num-records")?;
    let timeout_ms = given.number("timeout")?.unwrap_or(10_000);
    let interval_ms = given.number("reporting-interval")?.unwrap_or(5_000);
    let mut properties = Properties::of_client(&given, Some("command-property"))?;
    let (target, config) = (
        connection::take(&given, &mut properties)?,
        member(&given, &mut properties)?,
    );
    properties.ignore_rest();
    let mut consumer = target.connect().await?.group_consumer(config);
    let is_detailed = given.has("show-detailed-stats");
    if !given.has("hide-header") {
        let first = if is_detailed {
            "time, threadId"
        } else {
            "start.time, end.time"
        };
        print_text(&format!("{first}, {COLUMNS}\n"))?;
    }
    let start = Totals {
        at_ms: now_ms(),
        ..Totals::default()
    };
    let (mut now, mut reported, mut last_record_ms) = (start, start, start.at_ms);
    while now.records < wanted && now.at_ms - last_record_ms <= timeout_ms {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        let before_ms = std::mem::replace(&mut now.at_ms, now_ms());
        if !records.is_empty() {
            last_record_ms = now.at_ms;
        } else if consumer.assignment().is_empty() {
            now.rebalance_ms += now.at_ms - before_ms;
        }
        let bytes: usize = records
            .iter()
            .flat_map(|it| [&it.key, &it.value])
            .flatten()
            .map(|it| it.len())
            .sum();
        now.records += records.len() as u64;
        now.megabytes += bytes as f64 / f64::from(1 << 20);
        if is_detailed && now.at_ms - reported.at_ms >= interval_ms {
            print_text(&format!("{}, 0, {}", now.time(), now.since(reported)))?;
            reported = now;
        }
    }
    if now.records < wanted {
        print_text(&format!(
            "WARNING: Exiting before consuming the expected number of records: timeout \
             ({timeout_ms} ms) exceeded.\n"
        ))?;
    }
    if !is_detailed {
        print_text(&format!(
            "{}, {}, {}",
            start.time(),
            now.time(),
            now.since(start)
        ))?;
    }
    Ok(consumer.close().await?)
}
