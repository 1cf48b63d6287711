//! Child processes for work whose recursion or growth cannot be bounded. This file is the node's
//! side, and [`serve`] the child's. Requests and responses alternate on a socket, which is the
//! child's standard input.

mod child;

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::Buf as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::oneshot;

pub use self::child::serve;
use crate::tasks::Task;

/// The first argument of a program that is to call [`serve`].
pub const ARGUMENT: &str = "schema-worker";
const RESPONSE_BYTES_MAX: u64 = 64 << 20;
const EXIT_CPU_TIME: i32 = 81;
const EXIT_MEMORY: i32 = 82;
const EXIT_PANIC: i32 = 101;
/// SIGHUP, SIGINT, SIGKILL and SIGTERM come from outside, and say nothing about the request.
const EXTERNAL_SIGNALS: [i32; 4] = [1, 2, 9, 15];

/// On the socket, the two budgets and the two lengths come first, as four `u64`.
pub struct WorkerRequest<'a> {
    pub cpu_time: Duration,
    /// How much the worker may grow.
    pub memory_bytes: u64,
    pub message: &'a [u8],
    pub payload: &'a [u8],
}

/// On the socket, the CPU time and the length come first, as two `u64`.
pub struct WorkerResponse {
    pub cpu_time: Duration,
    pub message: Vec<u8>,
}

/// Why a worker has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WorkerFailure {
    CpuTime,
    Memory,
    Crashed(String),
    /// The request is not at fault.
    Unavailable(String),
}

impl From<io::Error> for WorkerFailure {
    fn from(error: io::Error) -> WorkerFailure {
        WorkerFailure::Unavailable(error.to_string())
    }
}

impl From<ExitStatus> for WorkerFailure {
    fn from(status: ExitStatus) -> WorkerFailure {
        let has_crashed = status
            .signal()
            .is_some_and(|it| !EXTERNAL_SIGNALS.contains(&it));
        match status.code() {
            Some(EXIT_CPU_TIME) => WorkerFailure::CpuTime,
            Some(EXIT_MEMORY) => WorkerFailure::Memory,
            code if has_crashed || code == Some(EXIT_PANIC) => {
                WorkerFailure::Crashed(status.to_string())
            }
            _ => WorkerFailure::Unavailable(status.to_string()),
        }
    }
}

/// Dropping it kills the process.
pub struct WorkerProcess {
    /// Registered with a runtime only during a call, because each call may come from another one.
    socket: UnixStream,
    exit: oneshot::Receiver<io::Result<ExitStatus>>,
}

impl WorkerProcess {
    pub fn start(
        program: &Path,
        memory_bytes_max: u64,
        niceness: i32,
    ) -> io::Result<WorkerProcess> {
        let (socket, of_child) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let mut child = Command::new(program)
            .arg0("ottla")
            .args([
                ARGUMENT,
                &memory_bytes_max.to_string(),
                &niceness.to_string(),
            ])
            .stdin(OwnedFd::from(of_child))
            .stdout(Stdio::null())
            // The message of a panic may quote a record.
            .stderr(Stdio::null())
            // Ctrl-C is for the node, which still serves while it shuts down.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let (mut exited, exit) = oneshot::channel();
        Task::request(async move {
            tokio::select! {
                status = child.wait() => drop(exited.send(status)),
                () = exited.closed() => drop(child.kill().await),
            }
        })
        .start();
        Ok(WorkerProcess { socket, exit })
    }

    /// The process is killed if the call is cancelled.
    pub async fn call(
        self,
        request: WorkerRequest<'_>,
    ) -> Result<(WorkerProcess, WorkerResponse), WorkerFailure> {
        let (mut socket, exit) = (tokio::net::UnixStream::from_std(self.socket)?, self.exit);
        match exchange(&mut socket, request).await {
            Ok(response) => Ok((
                WorkerProcess {
                    socket: socket.into_std()?,
                    exit,
                },
                response,
            )),
            Err(error) if error.kind() == io::ErrorKind::OutOfMemory => Err(WorkerFailure::Memory),
            Err(error) => {
                drop(socket);
                Err(exit.await.unwrap_or(Err(error))?.into())
            }
        }
    }
}

async fn exchange(
    socket: &mut tokio::net::UnixStream,
    request: WorkerRequest<'_>,
) -> io::Result<WorkerResponse> {
    let (message, payload) = (request.message, request.payload);
    let micros = request.cpu_time.as_micros() as u64;
    let head = [
        micros,
        request.memory_bytes,
        message.len() as u64,
        payload.len() as u64,
    ]
    .map(u64::to_be_bytes);
    let mut frame = bytes::Buf::chain(head.as_flattened(), message).chain(payload);
    socket.write_all_buf(&mut frame).await?;
    let mut reader = BufReader::new(socket);
    let cpu_time = Duration::from_micros(reader.read_u64().await?);
    let length @ ..=RESPONSE_BYTES_MAX = reader.read_u64().await? else {
        return Err(io::ErrorKind::OutOfMemory.into());
    };
    let mut message = vec![0; length as usize];
    reader.read_exact(&mut message).await?;
    Ok(WorkerResponse { cpu_time, message })
}
