//! The system calls that differ between Linux and other Unix systems. No other crate names a
//! platform.
//!
//! Syncs need nothing from here: on macOS, `File::sync_data` and `File::sync_all` use
//! `F_FULLFSYNC`.

#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Makes Linux take the paths of other systems, if it is set.
pub const PORTABLE_VARIABLE: &str = "OTTLA_PORTABLE";

/// The platform of this process.
pub fn platform() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    {
        use std::sync::LazyLock;
        static IS_PORTABLE: LazyLock<bool> =
            LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_some());
        if !*IS_PORTABLE {
            return &linux::Linux;
        }
    }
    &portable::Portable
}

/// What a process uses. What the system does not tell is zero.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
    pub open_files: u64,
    pub open_files_max: u64,
    /// In seconds since 1970.
    pub start_time: f64,
}

/// What only some systems can do, or each does in its own way.
pub trait Platform: Sync {
    /// Opens a file for IO past the page cache. `None` if the file system cannot do that.
    fn open_direct(&self, options: &OpenOptions, path: &Path) -> io::Result<Option<File>>;
    /// Makes further IO of such a file go through the page cache.
    fn end_direct(&self, file: &File) -> io::Result<()>;
    /// Reserves space, and extends the file. `false` if the file system cannot do that.
    fn allocate(&self, file: &File, range: Range<u64>) -> io::Result<bool>;
    /// Starts to write a range to the disk. Only a hint.
    fn start_write_back(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()>;
    /// Waits for what was started so. Makes nothing durable.
    fn wait_for_write_back(&self, file: &File) -> io::Result<()>;
    /// Only a hint.
    fn disable_read_ahead(&self, file: &File);
    /// Starts to read a range into the page cache. Only a hint.
    fn read_ahead(&self, file: &File, offset: u64, bytes: u64);
    /// Appends the bytes to `out` as far as the page cache has them, and returns their number.
    /// Fails if the page cache has none, or the system cannot tell.
    fn read_cached(
        &self,
        file: &File,
        offset: u64,
        bytes: usize,
        out: &mut Vec<u8>,
    ) -> io::Result<usize>;

    /// Whether the page cache has all of a range. False if the system does not tell.
    fn is_cached(&self, _file: &File, _range: Range<u64>) -> bool {
        false
    }

    /// Sends as much of a range as the socket takes, without a copy in user space.
    fn send_file(
        &self,
        _socket: BorrowedFd<'_>,
        _file: &File,
        _range: Range<u64>,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Closes a connection whose peer has taken none of the sent bytes for so long. Without this,
    /// the system's limit of retransmissions applies.
    fn limit_unacknowledged(&self, _socket: BorrowedFd<'_>, _time: Duration) -> io::Result<()> {
        Ok(())
    }
    /// Whether [`Platform::sync_file_system`] waits for all writes, and reports every loss since
    /// the file was opened.
    fn can_sync_file_system(&self, file: &File) -> io::Result<bool>;
    fn sync_file_system(&self, file: &File) -> io::Result<()>;

    /// Has this process killed when its present parent ends.
    fn exit_with_parent(&self) -> io::Result<()>;
    /// Whether a process has exited. A zombie has.
    fn has_exited(&self, pid: u32) -> bool;

    /// The command line of each process.
    fn command_lines(&self) -> io::Result<BTreeMap<u32, Vec<String>>>;
    /// The working directory of a process, where the system tells it.
    fn working_dir(&self, _pid: u32) -> Option<std::path::PathBuf> {
        None
    }
    /// The local ports of a process's TCP connections.
    fn tcp_ports(&self, pid: u32) -> io::Result<BTreeSet<u16>>;
    /// Lowers the CPU priority of this thread, where threads have their own.
    fn set_thread_niceness(&self, niceness: i32) -> io::Result<()>;
    fn usage(&self) -> Usage;
    /// The resident memory of this process, without mapped files where the system tells them apart.
    fn private_memory_bytes(&self) -> u64;
    /// Asks the kernel to end this process first when memory runs out. Only a hint.
    fn volunteer_for_oom_kill(&self);
    /// A path that starts this program. On Linux it also works after the file was replaced.
    fn own_program(&self) -> io::Result<PathBuf>;
    /// The memory of the machine, or the limit of this process's cgroup if that is lower.
    fn memory_limit_bytes(&self) -> Option<u64>;
    /// The bytes that this process has read from disks and written to them.
    fn disk_bytes(&self) -> (u64, u64);
    /// The CPU time of this process's threads, by their names.
    fn thread_cpu_seconds(&self) -> BTreeMap<String, f64>;
}

/// The CPU time that all threads of this process have used.
pub fn process_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

pub fn disable_core_dumps() -> io::Result<()> {
    use rustix::process::{Resource, Rlimit, setrlimit};
    let (current, maximum) = (Some(0), Some(0));
    Ok(setrlimit(Resource::Core, Rlimit { current, maximum })?)
}

/// Raises the limit of open files as far as the system allows, and returns it.
pub fn raise_open_files_limit() -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    // macOS has no hard limit, but refuses more than `kern.maxfilesperproc`.
    const FALLBACKS: [u64; 3] = [61_440, 24_576, 10_240];
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    let fallbacks = FALLBACKS.into_iter().filter(|it| *it > current).map(Some);
    let mut wanted = std::iter::once(maximum).chain(fallbacks);
    let set =
        wanted.find(|&current| setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok());
    set.map_or(current, |it| it.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::process::Command;

    use super::*;

    fn both() -> [&'static dyn Platform; 2] {
        [platform(), &portable::Portable]
    }

    #[test]
    fn a_zombie_has_exited() {
        for platform in both() {
            let mut child = Command::new("sleep").arg("60").spawn().unwrap();
            assert!(!platform.has_exited(child.id()));
            child.kill().unwrap();
            let began = std::time::Instant::now();
            while !platform.has_exited(child.id()) {
                assert!(began.elapsed().as_secs() < 30);
            }
            child.wait().unwrap();
            assert!(platform.has_exited(child.id()));
        }
    }

    #[test]
    fn a_process_knows_what_it_uses() {
        for usage in both().map(Platform::usage) {
            assert!(usage.resident_bytes > 100_000, "{usage:?}");
            assert!(usage.open_files >= 3, "{usage:?}");
            assert!(usage.open_files_max > usage.open_files, "{usage:?}");
            assert!(usage.start_time > 1.7e9, "{usage:?}");
        }
    }

    #[test]
    fn the_port_of_a_connection_is_found() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let ports = platform().tcp_ports(std::process::id()).unwrap();
        assert!(ports.contains(&client.local_addr().unwrap().port()));
    }
}
