//! `kafka-producer-perf-test`: writes records at a rate, and prints throughput and latency.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hdrhistogram::Histogram;
use ottla_client::{Producer, ProducerRecord};
use ottla_java::properties::read_text;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::console_producer::settings;
use super::flags::{Flag, Given, Syntax};
use super::properties::Properties;
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

const PROPERTY: Flag = Flag::value("command-property", "KEY=VALUE…", "Settings of the client")
    .formerly(&["producer-props"])
    .repeated();

static SYNTAX: Syntax = Syntax {
    tool: "kafka-producer-perf-test",
    about: "measure the throughput and the latency of a producer",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE.formerly(&["producer.config"]),
        PROPERTY,
        Flag::value("topic", "NAME", "The topic (required)"),
        Flag::value("num-records", "N", "How many records (required)"),
        Flag::value(
            "throughput",
            "N",
            "The most records a second; -1 for no limit (required)",
        ),
        Flag::value("record-size", "BYTES", "Values of random capital letters"),
        Flag::value(
            "payload-file",
            "FILE",
            "Values that are chosen from this file",
        ),
        Flag::value(
            "payload-delimiter",
            "TEXT",
            "What separates them; by default a line break",
        ),
        Flag::switch("payload-monotonic", "Values that count from 0"),
        Flag::value(
            "reporting-interval",
            "MS",
            "How often to print the progress; 5000",
        ),
        Flag::switch("print-metrics", "Has no effect"),
        Flag::refused("transactional-id", "use Apache's tool")
            .formerly(&["transaction-duration-ms", "warmup-records"]),
    ],
    abbreviates: true,
};

/// Random values are cut from so many letters, which no batch can compress by repeating them.
const LETTERS: usize = 4 << 20;
const QUEUED_MAX: usize = 1_024;

type Payloads = Box<dyn Fn(u64) -> Bytes + Send + Sync>;

/// Repeats the flag before each further `key=value`, since Kafka's tool takes several.
fn with_repeated_flags(arguments: &[String]) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for argument in arguments {
        if let [.., flag, _] = &all[..]
            && ["--command-property", "--producer-props"].contains(&flag.as_str())
            && !argument.starts_with('-')
        {
            all.push(flag.clone());
        }
        all.push(argument.clone());
    }
    all
}

fn payloads(given: &Given) -> CommandResult<Payloads> {
    match (
        given.number::<usize>("record-size")?,
        given.text("payload-file"),
        given.has("payload-monotonic"),
    ) {
        (Some(size @ ..=ottla_model::limits::BATCH_BYTES_MAX), None, false) => {
            let mut letters = vec![0_u8; LETTERS + size];
            rand::fill(&mut letters[..]);
            let letters = Bytes::from_iter(letters.into_iter().map(|it| b'A' + it % 26));
            Ok(Box::new(move |number| {
                let start = (number as usize).wrapping_mul(size) % LETTERS;
                letters.slice(start..start + size)
            }))
        }
        (Some(_), None, false) => Err(CommandError::usage(
            "--record-size is larger than any batch may be",
        )),
        (None, Some(path), false) => {
            let text = read_text(path)?;
            let delimiter = given
                .text("payload-delimiter")
                .filter(|it| *it != r"\n")
                .unwrap_or("\n");
            let all = Vec::from_iter(
                text.split_terminator(delimiter)
                    .map(|it| Bytes::from(it.to_owned())),
            );
            match all.is_empty() {
                true => Err(CommandError::usage(format_args!("{path} is empty"))),
                false => Ok(Box::new(move |_| {
                    all[rand::random_range(0..all.len())].clone()
                })),
            }
        }
        (None, None, true) => Ok(Box::new(|number| number.to_string().into())),
        _ => Err(CommandError::usage(
            "name one of --record-size, --payload-file and --payload-monotonic",
        )),
    }
}

/// The acknowledged records of a time.
struct Stats {
    began: Instant,
    bytes: usize,
    micros: Histogram<u64>,
}

impl Stats {
    fn begin() -> anyhow::Result<Stats> {
        Ok(Stats {
            began: Instant::now(),
            bytes: 0,
            micros: Histogram::new_with_max(86_400_000_000, 3)?,
        })
    }

    fn add(&mut self, bytes: usize, latency: Duration) {
        self.bytes += bytes;
        self.micros.saturating_record(latency.as_micros() as u64);
    }

    fn text(&self, rate_digits: usize, digits: usize) -> String {
        let (count, seconds) = (self.micros.len(), self.began.elapsed().as_secs_f64());
        format!(
            "{count} records sent, {:.rate_digits$} records/sec ({:.2} MB/sec), {:.digits$} ms avg \
             latency, {:.digits$} ms max latency",
            count as f64 / seconds,
            self.bytes as f64 / seconds / f64::from(1 << 20),
            self.micros.mean() / 1e3,
            self.micros.max() as f64 / 1e3
        )
    }
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, &with_repeated_flags(arguments))? else {
        return Ok(());
    };
    let payloads = payloads(&given)?;
    let mut properties = Properties::of_client(&given, Some(PROPERTY.name()))?;
    let target = match properties
        .take("bootstrap.servers")
        .filter(|_| !given.has(BOOTSTRAP.name()))
    {
        Some(servers) => connection::at(&servers, &given, &mut properties)?,
        None => connection::take(&given, &mut properties)?,
    };
    let settings = settings::take(&mut properties)?;
    properties.ignore_rest();
    let client = super::wire::connect_for_topic(&target, given.required("topic")?).await?;
    let total = measure(&given, &client.producer(settings), payloads).await?;
    let [p50, p95, p99, p999] =
        [0.5, 0.95, 0.99, 0.999].map(|it| total.micros.value_at_quantile(it) / 1_000);
    Ok(print_text(&format!(
        "{}, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th.\n",
        total.text(6, 2)
    ))?)
}

/// Ends with the first record that fails. The producer's buffer bounds the records in flight.
async fn measure(given: &Given, producer: &Producer, payloads: Payloads) -> CommandResult<Stats> {
    let topic: Arc<str> = given.required("topic")?.into();
    let (count, rate): (u64, f64) = (
        given.required_number("num-records")?,
        given.required_number("throughput")?,
    );
    let interval = Duration::from_millis(given.number("reporting-interval")?.unwrap_or(5_000));
    let (mut total, mut window) = (Stats::begin()?, Stats::begin()?);
    let (began, (sender, mut queued)) = (total.began, mpsc::channel(QUEUED_MAX));
    let send = async move {
        for number in 0..count {
            let due = Duration::try_from_secs_f64(number as f64 / rate)
                .ok()
                .and_then(|it| began.checked_add(it));
            if let Some(due) = due.filter(|it| *it > Instant::now()) {
                sleep_until(due).await;
            }
            let (value, at) = (payloads(number), Instant::now());
            let bytes = value.len();
            let record = ProducerRecord {
                topic: Arc::clone(&topic),
                partition: None,
                key: None,
                value: Some(value),
                headers: Vec::new(),
                timestamp: None,
            };
            let delivery = producer.send(record).await?;
            // The receiver ends only with an error, which ends this, too.
            let _ = sender
                .send(async move { delivery.await.map(|_| (bytes, at.elapsed())) })
                .await;
        }
        producer.flush().await;
        CommandResult::Ok(())
    };
    let acknowledge = async {
        let mut in_flight = FuturesUnordered::new();
        loop {
            let (bytes, latency) = tokio::select! {
                Some(delivery) = queued.recv() => {
                    in_flight.push(delivery);
                    continue;
                }
                Some(delivered) = in_flight.next() => delivered?,
                else => return CommandResult::Ok(()),
            };
            total.add(bytes, latency);
            window.add(bytes, latency);
            if window.began.elapsed() >= interval {
                print_text(&(window.text(1, 1) + ".\n"))?;
                window = Stats::begin()?;
            }
        }
    };
    tokio::try_join!(send, acknowledge)?;
    Ok(total)
}
