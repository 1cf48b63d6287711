//! `kafka-console-producer`: writes each line of standard input as a record.

mod line;
pub(super) mod settings;

use std::io::{self, IsTerminal as _};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ottla_client::{ProduceError, Producer, ProducerRecord};

use self::line::LineFormat;
use super::connection::{BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Syntax};
use crate::cmd::produce::read_input;
use crate::exit::CommandResult;
use crate::format::InputFormat;
use crate::output::{self, print_text};

const ALWAYS_FOLLOWED: &str = "leave it out; the client learns of changes at once";

static SYNTAX: Syntax = Syntax {
    tool: "kafka-console-producer",
    about: "write each line of standard input as a record",
    commands: &[],
    flags: &[
        BOOTSTRAP.formerly(&["broker-list"]),
        CONFIG_FILE.formerly(&["producer.config"]),
        Flag::value("command-property", "KEY=VALUE", "A setting of the client")
            .formerly(&["producer-property"])
            .repeated(),
        Flag::value("topic", "NAME", "The topic (required)"),
        Flag::value(
            "reader-property",
            "KEY=VALUE",
            "How to read a line: parse.key=true, key.separator, parse.headers=true, \
             headers.delimiter, headers.separator, headers.key.separator, null.marker, ignore.error",
        )
        .formerly(&["property"])
        .repeated(),
        Flag::value("reader-config", "FILE", "A file with such properties"),
        Flag::refused("line-reader", "lines are read as --reader-property says"),
        Flag::switch("sync", "Wait for each record's acknowledgement; stop at an error"),
        Flag::maybe_value(
            "compression-codec",
            "CODEC",
            "none, gzip (also without a value), snappy, lz4 or zstd",
        ),
        Flag::value("request-required-acks", "ACKS", "all (or -1, the default), 1 or 0"),
        Flag::value("timeout", "MS", "How long a batch waits for more records"),
        Flag::value("batch-size", "BYTES", "The size at which a batch is sent")
            .formerly(&["max-partition-memory-bytes"]),
        Flag::value("max-memory-bytes", "BYTES", "The memory for unacknowledged records"),
        Flag::value("max-block-ms", "MS", "How long to wait for a topic that is missing"),
        Flag::value("request-timeout-ms", "MS", "How long a request may take"),
        Flag::value("retry-backoff-ms", "MS", "The wait before the first retry"),
        Flag::refused(
            "message-send-max-retries",
            "retries end after --command-property delivery.timeout.ms=MS",
        ),
        Flag::refused("metadata-expiry-ms", ALWAYS_FOLLOWED),
        Flag::refused("socket-buffer-size", "leave it out"),
    ],
    abbreviates: false,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let topic = given.required("topic")?.to_owned();
    let (connection, settings, is_round_robin) = settings::of(&given)?;
    let format = LineFormat::of(&given)?;
    let client = super::wire::connect_for_topic(&connection, &topic).await?;
    let mut sending = Sending {
        producer: client.producer(settings),
        round_robin: is_round_robin.then_some(client),
        topic,
        format,
        is_sync: given.has("sync"),
        has_prompt: io::stdin().is_terminal() && io::stdout().is_terminal(),
    };
    let mut stop = crate::signals::stop()?;
    tokio::select! {
        outcome = sending.all() => outcome,
        signal = stop.wait() => {
            sending.producer.flush().await;
            super::end_by(signal)
        }
    }
}

/// The outcome of a record. A failure says which record it was.
type Outcome = BoxFuture<'static, Result<(), (About, ProduceError)>>;

struct Sending {
    producer: Producer,
    /// Knows the partitions, if they take turns.
    round_robin: Option<ottla_client::Client>,
    topic: String,
    format: LineFormat,
    is_sync: bool,
    has_prompt: bool,
}

impl Sending {
    /// Sends the lines until the end of the input, and waits for the outcome of every record.
    async fn all(&mut self) -> CommandResult {
        let mut outcomes = FuturesUnordered::new();
        let ended = self.lines(&mut outcomes).await;
        let producer = self.producer.clone();
        let rest = async {
            while let Some(outcome) = outcomes.next().await {
                self.report(outcome);
            }
        };
        tokio::join!(producer.flush(), rest);
        ended
    }

    /// Unless each record is waited for, failures are reported and do not end the input, as with
    /// Kafka's tool.
    async fn lines(&self, outcomes: &mut FuturesUnordered<Outcome>) -> CommandResult {
        let mut chunks = read_input(InputFormat::default())?;
        let mut number = 0;
        self.prompt()?;
        loop {
            let chunk = tokio::select! {
                biased;
                Some(outcome) = outcomes.next() => {
                    self.report(outcome);
                    continue;
                }
                chunk = chunks.recv() => chunk,
            };
            let Some(chunk) = chunk else {
                return Ok(());
            };
            for line in chunk? {
                number += 1;
                let mut record = self.format.record(&self.topic, number, &line.value)?;
                if let Some(client) = &self.round_robin {
                    let count = client
                        .cluster()
                        .topic(&self.topic)
                        .map_or(1, |it| it.partitions.len().max(1));
                    record.partition = Some(ottla_model::PartitionIndex(
                        ((number - 1) % count as u64) as i32,
                    ));
                }
                let about = About::of(&record);
                let sent = self.producer.send(record).await;
                if self.is_sync {
                    sent?.await?;
                } else {
                    let outcome = async move {
                        let delivered = async { sent?.await.map(|_| ()) };
                        delivered.await.map_err(|error| (about, error))
                    };
                    outcomes.push(outcome.boxed());
                }
                self.prompt()?;
            }
        }
    }

    fn report(&self, outcome: Result<(), (About, ProduceError)>) {
        if let Err((about, error)) = outcome {
            output::note(format_args!(
                "Error when sending message to topic {} with {about} with error: {error}",
                self.topic
            ));
        }
    }

    fn prompt(&self) -> CommandResult {
        if self.has_prompt {
            print_text(">")?;
        }
        Ok(())
    }
}

/// The sizes of a record, for the report of its failure.
struct About {
    key: Option<usize>,
    value: Option<usize>,
}

impl About {
    fn of(record: &ProducerRecord) -> About {
        About {
            key: record.key.as_ref().map(bytes::Bytes::len),
            value: record.value.as_ref().map(bytes::Bytes::len),
        }
    }
}

impl std::fmt::Display for About {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let size = |size: Option<usize>| match size {
            Some(size) => format!("{size} bytes"),
            None => "null".to_owned(),
        };
        write!(f, "key: {}, value: {}", size(self.key), size(self.value))
    }
}
