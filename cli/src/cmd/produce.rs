//! `ottla produce`: writes records from standard input to a topic.

mod encoding;
mod failure;
mod input;
mod progress;
mod tally;
mod waiting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use futures::FutureExt as _;
use ottla_client::{
    Acks, Compression, DeliveryFuture, ProduceError, Producer, ProducerConfig, ProducerRecord,
    RecordHeader, Transaction, TransactionalConfig,
};
use ottla_model::{ErrorCode, PartitionIndex};
use serde::Serialize;
use tokio::sync::mpsc;

pub use self::input::read_input;

use self::encoding::{Encoding, EncodingArgs};
use self::failure::Failure;
use self::input::{CHUNK_RECORDS, Chunk};
use self::progress::Progress;
use self::tally::Tally;
use self::waiting::Waiting;
use crate::args::{RequestArgs, batch_bytes};
use crate::duration;
use crate::exit::{CommandError, CommandResult};
use crate::format::{InputFormat, InputRecord, parse_header};
use crate::output::{self, counted};
use crate::{session, signals};

/// The maximum number of unacknowledged records.
const OUTSTANDING_MAX: usize = 100_000;

/// Options of `ottla produce`.
#[derive(Debug, Args)]
pub struct ProduceArgs {
    /// The topic to write to
    topic: String,
    /// The format of a record in the input: %k key, %v value, %p partition, %h headers as a=b,c=d,
    /// and \n \t \r \\ %% in the text between. An empty key means no key. By default each line is a
    /// value
    ///
    /// Lines may end in \n or \r\n. If the format itself ends in \n, a \r before it is part of the
    /// data. A byte-order mark at the start is skipped, unless the format is '%v\n', which stores
    /// every byte
    #[arg(short, long)]
    format: Option<InputFormat>,
    /// The text that stands for null in keys, values and header values. A record whose value is
    /// null deletes its key from a compacted topic. With '' every empty value is null
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// The key of every record
    #[arg(short, long)]
    key: Option<String>,
    /// The partition of every record; by default chosen by key, and in turn for records without a
    /// key
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// A header of every record; can be given several times
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// The compression of batches: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, default_value_t = Compression::None)]
    compression: Compression,
    /// When a record counts as written: on the disks of all in-sync replicas, on the leader's disk,
    /// or when it is sent
    #[arg(long, value_enum, default_value = "all")]
    acks: AcksArg,
    /// How long a batch waits for more records, such as 5ms or 1s; a bare number means seconds. The
    /// end of the input ends the wait
    #[arg(long, default_value = "5ms", value_name = "DURATION", value_parser = duration::parse)]
    linger: Duration,
    /// The size at which a batch is sent without waiting, such as 64KiB or 2MiB
    #[arg(long, default_value = "128KiB", value_name = "BYTES", value_parser = batch_bytes)]
    batch_bytes: usize,
    /// Write all records in one transaction of this id: consumers with --read-committed see all of
    /// them, or none after an error
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// How long the transaction may be open before the cluster aborts it, such as 30s or 5m; a bare
    /// number means seconds
    #[arg(
        long,
        default_value = "1m",
        value_name = "DURATION",
        value_parser = duration::parse,
        requires = "transactional_id"
    )]
    transaction_timeout: Duration,
    #[command(flatten)]
    encoding: EncodingArgs,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum AcksArg {
    #[value(alias = "-1")]
    All,
    #[value(alias = "1")]
    Leader,
    #[value(alias = "0")]
    None,
}

impl From<AcksArg> for Acks {
    fn from(acks: AcksArg) -> Acks {
        match acks {
            AcksArg::All => Acks::All,
            AcksArg::Leader => Acks::Leader,
            AcksArg::None => Acks::None,
        }
    }
}

#[derive(Debug, Clone)]
struct Header(String, Vec<u8>);

fn header(text: &str) -> Result<Header, String> {
    parse_header(text.as_bytes()).map(|(name, value)| Header(name, value))
}

impl ProduceArgs {
    fn producer_config(&self) -> ProducerConfig {
        let defaults = ProducerConfig::default();
        ProducerConfig {
            acks: self.acks.into(),
            linger: self.linger,
            batch_bytes: self.batch_bytes,
            compression: self.compression,
            idempotent: matches!(self.acks, AcksArg::All),
            delivery_timeout: self.request.timeout,
            ..defaults
        }
    }

    fn transactional(&self, id: &str) -> TransactionalConfig {
        TransactionalConfig {
            timeout: self.transaction_timeout,
            producer: self.producer_config(),
            ..TransactionalConfig::new(id)
        }
    }

    /// Builds a record from the input; fields of the input override the options.
    fn record(&self, input: InputRecord) -> ProducerRecord {
        let fixed = self
            .headers
            .iter()
            .map(|Header(name, value)| (name.clone(), value.clone()));
        let headers = fixed.chain(input.headers).map(|(key, value)| RecordHeader {
            key,
            value: self.unless_null(value),
        });
        let partition = input.partition.or(self.partition).map(PartitionIndex);
        let key = match input.key {
            Some(key) => self.unless_null(key),
            None => self.key.clone().map(Bytes::from),
        };
        ProducerRecord {
            partition,
            key,
            value: self.unless_null(input.value),
            headers: headers.collect(),
            ..ProducerRecord::new(self.topic.clone(), Bytes::new())
        }
    }

    fn unless_null(&self, content: Vec<u8>) -> Option<Bytes> {
        let marker = self.null_marker.as_ref().map(String::as_bytes);
        (marker != Some(content.as_slice())).then(|| Bytes::from(content))
    }
}

/// Runs the command: writes standard input until its end.
pub async fn run(args: ProduceArgs) -> CommandResult {
    if args.format.as_ref().is_some_and(InputFormat::has_key) && args.key.is_some() {
        return Err(CommandError::usage(
            "--key and %k in --format exclude each other",
        ));
    }
    if args.transactional_id.is_some() && !matches!(args.acks, AcksArg::All) {
        return Err(CommandError::usage("a transaction needs --acks all"));
    }
    let client = session::open(&args.request).await?;
    let encoding = args.encoding.load(&client).await?;
    let mut transactional = match &args.transactional_id {
        Some(id) => Some(
            client
                .transactional_producer(args.transactional(id))
                .await?,
        ),
        None => None,
    };
    let transaction = match &mut transactional {
        Some(producer) => Some(producer.begin().await?),
        None => None,
    };
    let is_typed = input::is_typed();
    if is_typed {
        input::explain(args.format.as_ref());
    }
    let mut chunks = read_input(args.format.clone().unwrap_or_default())?;
    let mut sending = Sending {
        producer: match &transaction {
            Some(transaction) => transaction.producer().clone(),
            None => client.producer(args.producer_config()),
        },
        outstanding: VecDeque::new(),
        tally: Tally::new(args.acks),
        failure: None,
        progress: Progress::new(),
        waiting: Arc::default(),
    };
    let waiting = Arc::clone(&sending.waiting);
    let producer = sending.producer.clone();
    let mut stop = signals::stop()?;
    let outcome = tokio::select! {
        outcome = sending.all(&args, &encoding, &mut chunks) => outcome,
        never = waiting.tell(&producer) => match never {},
        signal = stop.wait() => end_of_input(signal, is_typed),
    };
    // Waits for the outcome of all records, even after an error or a signal. A second signal ends
    // that.
    let settled = tokio::select! {
        () = sending.settle() => Ok(()),
        never = waiting.tell(&producer) => match never {},
        signal = stop.wait() => Err(stopped(signal, "every record was acknowledged")),
    };
    let mut outcome = outcome.and(settled);
    if outcome.is_ok() && sending.tally.sent == 0 {
        // Without records, nothing has shown that the topic exists.
        outcome = session::check_topic(&client, &args.topic).await;
    }
    if let Some(transaction) = transaction {
        outcome = conclude(transaction, &mut sending, outcome).await;
    }
    sending.progress.finish();
    summarize(&args, sending, outcome)
}

/// Commits the transaction if all went well, and aborts it otherwise.
async fn conclude(
    transaction: Transaction<'_>,
    sending: &mut Sending,
    outcome: CommandResult,
) -> CommandResult {
    let failed = match sending.failure.take() {
        Some(failure) => {
            let code = failure.error.code;
            Err(with_its_end(failure.told(), code))
        }
        None => outcome,
    };
    let Err(error) = failed else {
        return transaction.commit().await.map_err(|error| {
            sending.tally.done = 0;
            let code = error.code;
            with_its_end(CommandError::from(error), code)
        });
    };
    sending.tally.done = 0;
    // If nobody answers, the transaction is aborted when its time is over.
    drop(transaction.abort().await);
    Err(error.context("nothing was committed"))
}

/// Says why a transaction may have ended before its input.
fn with_its_end(error: CommandError, code: ErrorCode) -> CommandError {
    use ErrorCode as E;
    match code {
        E::TransactionAbortable | E::ProducerFenced | E::InvalidProducerEpoch => error.advised(
            "the transaction ends after --transaction-timeout, by `ottla txn abort`, or when \
             another producer begins with the same --transactional-id",
        ),
        _ => error,
    }
}

/// Ctrl-C ends the input if it is typed. Any other signal is an error.
fn end_of_input(signal: &str, is_typed: bool) -> CommandResult {
    match is_typed && signal == "SIGINT" {
        true => Ok(()),
        false => Err(stopped(signal, "the end of the input")),
    }
}

fn stopped(signal: &str, before: &str) -> CommandError {
    anyhow::anyhow!("stopped by {signal} before {before}").into()
}

struct Sending {
    producer: Producer,
    /// In the order sent, which is roughly the order of acknowledgement.
    outstanding: VecDeque<Outstanding>,
    tally: Tally,
    /// The failure to report.
    failure: Option<Failure>,
    progress: Progress,
    waiting: Arc<Waiting>,
}

struct Outstanding {
    /// The record's number in the input, from 1.
    number: u64,
    has_key: bool,
    delivery: DeliveryFuture,
}

impl Sending {
    /// Sends records until the end of the input or the first failure.
    async fn all(
        &mut self,
        args: &ProduceArgs,
        encoding: &Encoding,
        chunks: &mut mpsc::Receiver<Chunk>,
    ) -> CommandResult {
        while let Some(chunk) = self.next_chunk(chunks).await {
            let chunk = chunk.inspect_err(|error| {
                self.tally.refused += u64::from(error.number().is_some());
            })?;
            for input in chunk {
                let has_key = input.key.is_some();
                let mut record = args.record(input);
                if !has_key && encoding.is_blank_line(&record) {
                    continue;
                }
                if let Err(error) = encoding.encode(&mut record) {
                    self.tally.refused += 1;
                    return Err(error
                        .context(format!("record {}", self.tally.sent + 1))
                        .into());
                }
                self.send(record).await;
                if self.failure.is_some() {
                    return Ok(());
                }
            }
            self.make_room().await;
            if self.failure.is_some() {
                return Ok(());
            }
            self.progress.show(&self.tally);
        }
        Ok(())
    }

    /// Waits for the next chunk and handles acknowledgements meanwhile; `None` at the end of the
    /// input or after a failure.
    async fn next_chunk(&mut self, chunks: &mut mpsc::Receiver<Chunk>) -> Option<Chunk> {
        while self.failure.is_none() {
            let Some(first) = self.outstanding.front_mut() else {
                return chunks.recv().await;
            };
            tokio::select! {
                biased;
                chunk = chunks.recv() => return chunk,
                ended = &mut first.delivery => self.count(ended.map(|_| ())),
            }
        }
        None
    }

    async fn send(&mut self, record: ProducerRecord) {
        let value = record.value.as_ref().map_or(0, Bytes::len);
        let size = record.key.as_ref().map_or(0, Bytes::len) + value;
        let number = self.tally.sent + 1;
        let has_key = record.key.is_some();
        self.waiting.begin();
        match self.producer.send(record).await {
            Ok(delivery) => {
                self.tally.sent += 1;
                self.tally.bytes += size as u64;
                self.outstanding.push_back(Outstanding {
                    number,
                    has_key,
                    delivery,
                });
            }
            Err(error) => {
                self.waiting.end();
                self.tally.refused += 1;
                self.note(Failure {
                    number,
                    has_key,
                    error,
                });
            }
        }
    }

    /// Handles the acknowledgements that have arrived, and waits if too many are outstanding.
    async fn make_room(&mut self) {
        while let Some(first) = self.outstanding.front_mut() {
            let ended = match (&mut first.delivery).now_or_never() {
                Some(ended) => ended,
                None if self.outstanding.len() <= OUTSTANDING_MAX => return,
                None => (&mut self.outstanding[0].delivery).await,
            };
            self.count(ended.map(|_| ()));
        }
    }

    /// Sends the batches that still wait for more records, and waits for all outcomes.
    async fn settle(&mut self) {
        let producer = self.producer.clone();
        tokio::join!(producer.flush(), self.take_outcomes());
    }

    async fn take_outcomes(&mut self) {
        while let Some(first) = self.outstanding.front_mut() {
            let ended = (&mut first.delivery).await;
            self.count(ended.map(|_| ()));
            if self.outstanding.len().is_multiple_of(CHUNK_RECORDS) {
                self.progress.show(&self.tally);
            }
        }
    }

    /// Counts the outcome of the oldest outstanding record. It stays in the queue until then, so
    /// that a signal during the wait loses none.
    fn count(&mut self, ended: Result<(), ProduceError>) {
        let Some(Outstanding {
            number, has_key, ..
        }) = self.outstanding.pop_front()
        else {
            return;
        };
        self.waiting.end();
        match ended {
            Ok(()) => self.tally.done += 1,
            Err(error) => {
                self.tally.failed += 1;
                self.note(Failure {
                    number,
                    has_key,
                    error,
                });
            }
        }
    }

    fn note(&mut self, failure: Failure) {
        let told = self.failure.as_ref();
        if told.is_none_or(|told| failure.is_told_before(told)) {
            self.failure = Some(failure);
        }
    }
}

#[derive(Debug, Serialize)]
struct Summary {
    topic: String,
    sent: u64,
    acknowledged: u64,
    failed: u64,
    bytes: u64,
    seconds: f64,
}

fn summarize(args: &ProduceArgs, sending: Sending, outcome: CommandResult) -> CommandResult {
    let seconds = sending.progress.started.elapsed().as_secs_f64();
    let tally = &sending.tally;
    let outcome = match sending.failure {
        Some(failure) => Err(tally.blame_record(failure)),
        None => outcome.map_err(|error| tally.blame(error)),
    };
    let summary = Summary {
        topic: args.topic.clone(),
        sent: tally.sent,
        acknowledged: match tally.acks {
            AcksArg::None => 0,
            AcksArg::All | AcksArg::Leader => tally.done,
        },
        failed: tally.failed,
        bytes: tally.bytes,
        seconds,
    };
    if args.request.output.output == output::OutputFormat::Json {
        output::print_line(output::OutputFormat::Json, &summary, |_| String::new())?;
    } else if outcome.is_ok() {
        output::note(format_args!(
            "{} {} in {seconds:.2} s ({:.0} records/s, {:.1} MB/s)",
            counted(tally.done, "record"),
            tally.done_word(),
            tally.done as f64 / seconds.max(0.001),
            tally.bytes as f64 / seconds.max(0.001) / 1e6,
        ));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_person_who_types_may_end_the_input_with_ctrl_c() {
        assert!(end_of_input("SIGINT", true).is_ok());
        assert!(end_of_input("SIGINT", false).is_err());
        assert!(end_of_input("SIGTERM", true).is_err());
    }

    #[test]
    fn the_default_size_of_a_batch_is_the_clients_own() {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            args: ProduceArgs,
        }
        let line: Line = clap::Parser::parse_from(["produce", "t"]);
        assert_eq!(line.args.batch_bytes, ProducerConfig::default().batch_bytes);
    }
}
