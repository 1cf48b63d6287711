//! Which schema workers run a job, and who pays for their time.

use std::time::Duration;

use futures::future::BoxFuture;
use ottla_access::LimitKey;
use ottla_broker_base::config::BrokerConfig;
use ottla_broker_base::{Caller, Listener};
use ottla_broker_core::costly_producers::CostlyProducers;
use ottla_schema::worker::{Job, JobRecords, Output, Workers};
use ottla_schema::{Code, Result};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::pool::{WorkerPool, WorkerTime};
use crate::SchemaRegistry;

const REGISTRY_NICENESS: i32 = 10;
const COSTLY_NICENESS: i32 = 10;
/// The longest pause for a quota. After it, a request of the registry is refused.
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub struct SchemaWorkers {
    /// For produced batches.
    records: WorkerPool,
    /// For the registry and the console, so that those never delay producers.
    registry: WorkerPool,
    /// For the batches of costly producers.
    costly: WorkerPool,
    penalties: Mutex<CostlyProducers>,
}

impl SchemaWorkers {
    pub fn new(config: &BrokerConfig) -> SchemaWorkers {
        SchemaWorkers {
            records: WorkerPool::new(config, config.machine.record_workers(), 0),
            registry: WorkerPool::new(config, config.machine.registry_workers(), REGISTRY_NICENESS),
            costly: WorkerPool::new(config, 1, COSTLY_NICENESS),
            penalties: Mutex::default(),
        }
    }
}

/// Counts the time of a job when it is dropped, so that a cancelled job counts, too.
struct Bill<'a> {
    workers: &'a CallerWorkers<'a>,
    time: WorkerTime,
    /// The topic and the tenant of a batch.
    producer: Option<&'a [String; 2]>,
    budget: Duration,
}

impl Drop for Bill<'_> {
    fn drop(&mut self) {
        let (registry, time) = (self.workers.registry, self.time.total());
        registry.count_use(
            &self.workers.payer(),
            LimitKey::RequestPercentage,
            time.as_secs_f64() * 100.0,
        );
        if let Some(producer) = self.producer {
            registry.workers.penalties.lock().on_batch(
                registry.clock.now(),
                producer,
                time,
                self.budget,
            );
        }
    }
}

/// The workers, for one request.
pub struct CallerWorkers<'a> {
    pub registry: &'a SchemaRegistry,
    pub caller: &'a Caller,
    pub deadline: Instant,
}

impl CallerWorkers<'_> {
    /// Only this broker knows the time of its workers, so it also counts forwarded requests.
    fn payer(&self) -> Caller {
        Caller {
            listener: Listener::Client,
            ..self.caller.clone()
        }
    }

    /// Waits while the caller is over its quota of time, and fails if that lasts.
    pub async fn throttle(&self) -> Result<()> {
        let payer = self.payer();
        let paused = self
            .registry
            .pause_or_refuse(&payer, LimitKey::RequestPercentage, PAUSE_MAX);
        paused.await.map_err(|it| Code::THROTTLED.with(it.message))
    }

    async fn run_job(&self, job: Job, records: JobRecords) -> Result<Output> {
        let (pools, tenant) = (&self.registry.workers, self.caller.tenant());
        let producer = match &job {
            Job::Inspect(batch) => Some([batch.topic.clone(), tenant.clone()]),
            _ => None,
        };
        let is_costly = |it| {
            pools
                .penalties
                .lock()
                .contains(self.registry.clock.now(), it)
        };
        let (pool, tenants) = match &producer {
            Some(it) if is_costly(it) => (&pools.costly, vec![&*tenant]),
            Some([topic, _]) => (&pools.records, vec![&**topic, &*tenant]),
            None => (&pools.registry, vec![&*tenant]),
        };
        let mut bill = Bill {
            workers: self,
            time: WorkerTime::default(),
            producer: producer.as_ref(),
            budget: job.budget(&records.bytes).cpu_time,
        };
        let result = timeout_at(
            self.deadline,
            pool.run(&tenants, &job, &records, &mut bill.time),
        )
        .await;
        let timed_out = "timeout in the schema workers: they are busy, or the request is too costly; nothing was changed";
        let result = result.unwrap_or_else(|_| Err(Code::TIMEOUT.with(timed_out)));
        if let Err(error) = &result
            && error.error_code != Code::INVALID_SCHEMA
            && self.registry.is_new_problem(self.caller, &error.message)
        {
            let topic = producer.as_ref().map(|[topic, _]| topic);
            tracing::warn!(caller = %self.caller, topic, %error, "a job of a schema worker failed");
        }
        result
    }
}

impl Workers for CallerWorkers<'_> {
    fn run(&self, job: Job, records: JobRecords) -> BoxFuture<'_, Result<Output>> {
        Box::pin(self.run_job(job, records))
    }
}
