//! Writers: producers with their own threads, at a fixed rate or at full speed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use ottla_client::{
    Client, ClientConfig, DeliveryFuture, Producer, ProducerConfig, ProducerRecord,
};
use ottla_model::units::show_duration;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::clock::{Clock, Pacer};
use super::meter::Meter;
use super::payload::{Keys, Payload};
use super::schedule::Schedule;
use super::worker::Gate;
use crate::Progress;

/// The number of records whose outcome one task awaits. They are consecutive and so share one or
/// two batches; awaiting them in order does not distort their latency.
const CHUNK_RECORDS: usize = 128;

/// At full speed the clock is read once for so many records. Reading it for each would take a tenth
/// of the CPU time.
const RECORDS_PER_LOOK: u64 = 8;

/// The load to write.
#[derive(Debug, Clone)]
pub struct Writing {
    pub record_bytes: usize,
    /// The number of different keys; `None`: records have no key.
    pub keys: Option<u64>,
    /// The records of all writers together; `None`: limited by `duration` alone.
    pub records: Option<u64>,
    pub duration: Option<Duration>,
    /// Records per second of all writers together; `None`: as fast as possible.
    pub rate: Option<f64>,
    pub writers: u32,
    pub producer: ProducerConfig,
}

/// The state that a writer shares with the run.
#[derive(Debug, Clone)]
pub struct Shared {
    pub topic: Arc<str>,
    /// Identifies the records of this run, for its consumers.
    pub run: Option<u64>,
    pub meter: Arc<Mutex<Meter>>,
    /// Records handed to the producers.
    pub sent: Arc<AtomicU64>,
    pub stop: Arc<AtomicBool>,
    pub progress: Progress,
}

/// Runs one writer.
pub async fn write(
    client: ClientConfig,
    writing: Writing,
    writer: u32,
    shared: Shared,
    gate: Gate,
) -> anyhow::Result<()> {
    let client = Client::connect(client).await?;
    let mut writer = Writer {
        producer: client.producer(writing.producer.clone()),
        payload: Payload::new(writing.record_bytes, seed(writer)),
        keys: writing.keys.map(|count| Keys::new(count, seed(writer))),
        quota: quota(writing.records, writing.writers, writer),
        end: writing.duration.unwrap_or(Duration::MAX),
        schedule: writing
            .rate
            .map(|rate| Schedule::new(rate, writing.writers, writer)),
        timeout: writing.producer.delivery_timeout,
        shared,
        sent: 0,
        outcomes: JoinSet::new(),
    };
    let Some(clock) = gate.pass().await else {
        return Ok(());
    };
    let written = writer.write(clock).await;
    writer.producer.close().await;
    while writer.outcomes.join_next().await.is_some() {}
    written
}

/// The seed of a writer: different for each, and the same in every run.
fn seed(writer: u32) -> u64 {
    0x9e37_79b9 + u64::from(writer)
}

/// The number of records that one writer sends. They are divided evenly.
fn quota(records: Option<u64>, writers: u32, writer: u32) -> u64 {
    let Some(records) = records else {
        return u64::MAX;
    };
    let (writers, writer) = (u64::from(writers), u64::from(writer));
    records / writers + u64::from(writer < records % writers)
}

struct Writer {
    producer: Producer,
    payload: Payload,
    keys: Option<Keys>,
    quota: u64,
    end: Duration,
    schedule: Option<Schedule>,
    /// How long a record may wait for its acknowledgement.
    timeout: Duration,
    shared: Shared,
    sent: u64,
    outcomes: JoinSet<()>,
}

impl Writer {
    async fn write(&mut self, clock: Clock) -> anyhow::Result<()> {
        match self.schedule {
            Some(schedule) => self.write_on_schedule(clock, schedule).await,
            None => self.write_at_once(clock).await,
        }
    }

    async fn write_on_schedule(&mut self, clock: Clock, schedule: Schedule) -> anyhow::Result<()> {
        let stop = Arc::clone(&self.shared.stop);
        let pacer = Pacer::start(clock, schedule, self.end, stop)?;
        while let Some(due) = pacer.more_than(self.sent).await {
            let until = due.min(self.quota);
            while self.sent < until && !self.is_stopped() {
                let count = (until - self.sent).min(CHUNK_RECORDS as u64);
                let first = self.sent;
                self.send_chunk(clock, count, |number| schedule.due(first + number))
                    .await?;
            }
            if self.sent >= self.quota || self.is_stopped() {
                break;
            }
        }
        Ok(())
    }

    async fn write_at_once(&mut self, clock: Clock) -> anyhow::Result<()> {
        while self.sent < self.quota && clock.now() < self.end && !self.is_stopped() {
            let count = (self.quota - self.sent).min(CHUNK_RECORDS as u64);
            let mut now = Duration::ZERO;
            let due = |number| {
                if number % RECORDS_PER_LOOK == 0 {
                    now = clock.now();
                }
                now
            };
            self.send_chunk(clock, count, due).await?;
            // The producer runs on this thread too.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn is_stopped(&self) -> bool {
        self.shared.stop.load(Ordering::Relaxed)
    }

    async fn send_chunk(
        &mut self,
        clock: Clock,
        count: u64,
        mut due: impl FnMut(u64) -> Duration,
    ) -> anyhow::Result<()> {
        let mut chunk = Vec::with_capacity(CHUNK_RECORDS);
        let mut sent = Ok(());
        for number in 0..count {
            let due = due(number);
            let value = match self.shared.run {
                Some(run) => self.payload.stamped(run, due),
                None => self.payload.value(),
            };
            let bytes = value.len();
            let mut record = ProducerRecord::new(Arc::clone(&self.shared.topic), value);
            if let Some(keys) = &mut self.keys {
                record = record.with_key(keys.key());
            }
            match self.producer.send(record).await {
                Ok(delivery) => chunk.push((due, bytes, delivery)),
                Err(error) => {
                    sent = Err(error.into());
                    break;
                }
            }
        }
        self.sent += chunk.len() as u64;
        self.shared
            .sent
            .fetch_add(chunk.len() as u64, Ordering::Relaxed);
        while self.outcomes.try_join_next().is_some() {}
        let meter = Arc::clone(&self.shared.meter);
        let outage = Outage {
            timeout: self.timeout,
            stop: Arc::clone(&self.shared.stop),
            progress: self.shared.progress,
        };
        self.outcomes.spawn(settle(chunk, clock, meter, outage));
        sent
    }
}

/// Ends the run if the cluster acknowledges nothing: a record has waited for the whole timeout, and
/// no other record was acknowledged in that time.
struct Outage {
    timeout: Duration,
    stop: Arc<AtomicBool>,
    progress: Progress,
}

impl Outage {
    fn look(&self, due: Duration, now: Duration, meter: &Meter) {
        let lasts = now.saturating_sub(due) >= self.timeout && !meter.succeeded_since(due);
        if lasts && !self.stop.swap(true, Ordering::Relaxed) {
            let waited = show_duration(self.timeout);
            (self.progress)(&format!(
                "ending the run: no record was acknowledged for {waited} (--timeout)"
            ));
        }
    }
}

/// Awaits the outcomes. The clock is read and the meter locked once for all outcomes that are ready
/// at the same time.
async fn settle(
    chunk: Vec<(Duration, usize, DeliveryFuture)>,
    clock: Clock,
    meter: Arc<Mutex<Meter>>,
    outage: Outage,
) {
    let mut chunk = chunk.into_iter();
    let mut awaited = chunk.next();
    while let Some((due, bytes, delivery)) = awaited.take() {
        let mut known = Some((due, bytes, delivery.await));
        let now = clock.now();
        let mut meter = meter.lock();
        while let Some((due, bytes, result)) = known.take() {
            match result {
                Ok(_) => meter.done(due, now, bytes),
                Err(error) => {
                    meter.failed(due, || error.to_string());
                    outage.look(due, now, &meter);
                }
            }
            if let Some((due, bytes, mut delivery)) = chunk.next() {
                match (&mut delivery).now_or_never() {
                    Some(result) => known = Some((due, bytes, result)),
                    None => awaited = Some((due, bytes, delivery)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_ends_once_nothing_was_acknowledged_for_the_whole_timeout() {
        let seconds = Duration::from_secs;
        let outage = Outage {
            timeout: seconds(3),
            stop: Arc::default(),
            progress: |_| {},
        };
        let stopped = || outage.stop.load(Ordering::Relaxed);
        let mut meter = Meter::new(Duration::ZERO);
        meter.done(seconds(0), seconds(2), 1);
        outage.look(seconds(1), seconds(4), &meter);
        assert!(!stopped(), "another record was acknowledged meanwhile");
        outage.look(seconds(2), seconds(4), &meter);
        assert!(
            !stopped(),
            "the record was refused before its time was over"
        );
        outage.look(seconds(2), seconds(5), &meter);
        assert!(stopped());
    }

    #[test]
    fn writers_share_the_records_to_the_last_one() {
        let shares: Vec<u64> = (0..3).map(|writer| quota(Some(11), 3, writer)).collect();
        assert_eq!(shares, [4, 4, 3]);
        assert_eq!(quota(None, 3, 1), u64::MAX);
        assert_eq!(quota(Some(1), 3, 2), 0);
    }
}
