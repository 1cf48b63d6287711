//! The inside of a worker process. A watchdog thread ends the process when a request exceeds its
//! budget. Resource limits of the kernel would count reserved memory, and only whole seconds.

use std::io::{self, BufReader, Read, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use ottla_platform::{disable_core_dumps, platform, process_cpu_time};
use parking_lot::Mutex;

use super::{EXIT_CPU_TIME, EXIT_MEMORY};

const WATCHDOG_INTERVAL: Duration = Duration::from_millis(4);
/// An idle worker exits, which returns its memory.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A larger buffer is not kept for the next request.
const BUFFER_BYTES_KEPT: usize = 2 << 20;

/// The budget of the request that is being served.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Running {
    cpu_deadline: Duration,
    growth_bytes: u64,
}

static RUNNING: Mutex<Option<Running>> = Mutex::new(None);

/// Answers the message and the payload of each request, until the node closes the socket.
/// `arguments` are those after [`super::ARGUMENT`].
pub fn serve(
    arguments: &[String],
    mut answer: impl FnMut(&[u8], &[u8]) -> Vec<u8>,
) -> io::Result<()> {
    let [memory_bytes_max, niceness] = arguments else {
        return Err(io::Error::other("only a broker starts schema workers"));
    };
    let memory_bytes_max = memory_bytes_max.parse().map_err(io::Error::other)?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_read_timeout(Some(IDLE_TIMEOUT))?;
    disable_core_dumps()?;
    platform().volunteer_for_oom_kill();
    // The watchdog starts first, and so keeps the node's priority.
    let watchdog = thread::Builder::new().spawn(move || watch(memory_bytes_max))?;
    if let niceness @ 1.. = niceness.parse().map_err(io::Error::other)? {
        // The node itself may run with a lower priority.
        drop(platform().set_thread_niceness(niceness));
    }
    let (mut reader, mut buffer) = (BufReader::new(&socket), Vec::new());
    let mut head = [[0; 8]; 4];
    while reader.read_exact(head.as_flattened_mut()).is_ok() {
        let [micros, growth_bytes, message_bytes, payload_bytes] = head.map(u64::from_be_bytes);
        buffer.resize((message_bytes + payload_bytes) as usize, 0);
        reader.read_exact(&mut buffer)?;
        let (message, payload) = buffer.split_at(message_bytes as usize);
        let began = process_cpu_time();
        let cpu_deadline = began + Duration::from_micros(micros);
        *RUNNING.lock() = Some(Running {
            cpu_deadline,
            growth_bytes,
        });
        watchdog.thread().unpark();
        let response = answer(message, payload);
        *RUNNING.lock() = None;
        let micros = process_cpu_time().saturating_sub(began).as_micros() as u64;
        let head = [micros, response.len() as u64].map(u64::to_be_bytes);
        (&socket).write_all(&[head.as_flattened(), &response].concat())?;
        if buffer.len() > BUFFER_BYTES_KEPT {
            buffer = Vec::new();
        }
    }
    Ok(())
}

/// Growth counts from the first look at a request.
fn watch(memory_bytes_max: u64) {
    let (mut watched, mut limit) = (None, memory_bytes_max);
    loop {
        thread::sleep(WATCHDOG_INTERVAL);
        let running = *RUNNING.lock();
        let Some(request) = running else {
            thread::park();
            continue;
        };
        let (cpu_time, memory) = (process_cpu_time(), platform().private_memory_bytes());
        if watched.replace(request) != running {
            limit = memory
                .saturating_add(request.growth_bytes)
                .min(memory_bytes_max);
        }
        // While the lock is held, no other request can begin and take the blame.
        match RUNNING.lock() {
            now if *now != running => {}
            _now if cpu_time > request.cpu_deadline => std::process::exit(EXIT_CPU_TIME),
            _now if memory > limit => std::process::exit(EXIT_MEMORY),
            _ => {}
        }
    }
}
