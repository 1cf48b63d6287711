//! A pool of schema workers. A worker starts when it is first needed, and one that has ended is
//! replaced by the next job.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::config::BrokerConfig;
use ottla_schema::limits::USED_SCHEMAS_BYTES_MAX;
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::{self, Job, JobRecords, Output, Worker};
use ottla_schema::{Code, Error, Result};
use ottla_shell::FairSemaphore;
use ottla_shell::env::worker::{WorkerFailure, WorkerProcess, WorkerRequest};
use ottla_shell::env::{self, BlockingError};
use parking_lot::Mutex;
use tokio::time::Instant;

/// What a loaded schema counts as besides its text.
const SCHEMA_BYTES: usize = 2 << 10;

pub struct WorkerPool {
    /// `None` to run jobs on threads.
    program: Option<PathBuf>,
    memory_bytes_max: u64,
    niceness: i32,
    permits: FairSemaphore,
    /// The last one was used most recently.
    idle: Mutex<Vec<PooledWorker>>,
}

enum Backend {
    Process(WorkerProcess),
    Thread(Box<Worker>),
}

struct PooledWorker {
    backend: Backend,
    loaded: BTreeSet<SchemaId>,
    loaded_bytes: usize,
}

/// The time that workers have spent on a job. It is also known after the job was cancelled.
#[derive(Default)]
pub struct WorkerTime {
    finished: Duration,
    running_since: Option<Instant>,
}

impl WorkerTime {
    /// A call without a response counts with its duration, and others with their CPU time.
    pub fn total(&self) -> Duration {
        self.finished + self.running_since.map_or(Duration::ZERO, |it| it.elapsed())
    }
}

impl WorkerPool {
    /// One tenant gets all workers but one.
    pub fn new(config: &BrokerConfig, workers: usize, niceness: i32) -> WorkerPool {
        WorkerPool {
            program: config.schema_worker.clone(),
            memory_bytes_max: config.machine.schema_worker_bytes(),
            niceness,
            permits: FairSemaphore::new(workers, (workers - 1).max(1)),
            idle: Mutex::default(),
        }
    }

    /// The caller limits the time. A cancelled job ends its worker.
    pub async fn run(
        &self,
        tenants: &[&str],
        job: &Job,
        records: &JobRecords,
        time: &mut WorkerTime,
    ) -> Result<Output> {
        let _permit = self.permits.acquire(tenants).await;
        let mut used = self.idle.lock().pop();
        loop {
            let is_fresh = used.is_none();
            match self.attempt(used.take(), job, records, time).await {
                Ok(result) => return worker::decode(&result)?,
                // A used worker may have ended before, or may be full of the schemas of others.
                Err(failure) if !is_fresh && failure != WorkerFailure::CpuTime => {}
                Err(failure) => return Err(self.refusal(&failure)),
            }
        }
    }

    async fn attempt(
        &self,
        used: Option<PooledWorker>,
        job: &Job,
        records: &JobRecords,
        time: &mut WorkerTime,
    ) -> Result<Vec<u8>, WorkerFailure> {
        let mut worker = used.map_or_else(|| self.start(), Ok)?;
        for (id, bundle) in &records.schemas {
            if worker.loaded.insert(*id) {
                worker.loaded_bytes += bundle.bytes() + SCHEMA_BYTES;
                let load = Job::Load(*id, bundle.as_ref().into());
                (worker.backend, _) = worker.backend.call(&load, &Bytes::new(), time).await?;
            }
        }
        let result;
        (worker.backend, result) = worker.backend.call(job, &records.bytes, time).await?;
        if worker.loaded_bytes <= USED_SCHEMAS_BYTES_MAX {
            self.idle.lock().push(worker);
        }
        Ok(result)
    }

    fn start(&self) -> std::io::Result<PooledWorker> {
        let backend = match &self.program {
            Some(program) => Backend::Process(WorkerProcess::start(
                program,
                self.memory_bytes_max,
                self.niceness,
            )?),
            None => Backend::Thread(Box::default()),
        };
        Ok(PooledWorker {
            backend,
            loaded: BTreeSet::new(),
            loaded_bytes: 0,
        })
    }

    fn refusal(&self, failure: &WorkerFailure) -> Error {
        let reason = match failure {
            WorkerFailure::CpuTime => "exceeded its CPU time limit".to_owned(),
            WorkerFailure::Memory => format!(
                "exceeded its memory limit (at most {} MiB on this broker)",
                self.memory_bytes_max >> 20
            ),
            WorkerFailure::Crashed(status) => format!("crashed ({status})"),
            WorkerFailure::Unavailable(reason) => {
                return Code::STORE.with(format!(
                    "a schema worker could not start, or was killed: {reason}"
                ));
            }
        };
        Code::TOO_LARGE.with(format!(
            "the schema worker {reason}; simplify the schema or its records"
        ))
    }
}

impl Backend {
    async fn call(
        self,
        job: &Job,
        records: &Bytes,
        time: &mut WorkerTime,
    ) -> Result<(Backend, Vec<u8>), WorkerFailure> {
        let (message, budget) = (worker::encode(job), job.budget(records));
        time.finished = time.total();
        time.running_since = Some(Instant::now());
        match self {
            Backend::Process(process) => {
                let request = WorkerRequest {
                    cpu_time: budget.cpu_time,
                    memory_bytes: budget.memory_bytes,
                    message: &message,
                    payload: records,
                };
                let (process, response) = process.call(request).await?;
                time.finished += response.cpu_time;
                time.running_since = None;
                Ok((Backend::Process(process), response.message))
            }
            Backend::Thread(mut worker) => {
                let records = records.clone();
                let answered = env::spawn_blocking(move || {
                    let result = worker.answer(&message, &records);
                    (Backend::Thread(worker), result)
                });
                answered.await.map_err(|error| match error {
                    BlockingError::Panicked(_) => WorkerFailure::Crashed("a panic".to_owned()),
                    BlockingError::Cancelled => WorkerFailure::Unavailable(error.to_string()),
                })
            }
        }
    }
}
