//! Linux: direct IO, control of write-back, and `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Advice, FallocateFlags, OFlags};
use rustix::process::Signal;

use crate::{Platform, Usage};

/// The kernel reports times of processes in this unit on every architecture that we build for.
const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) struct Linux;

impl Platform for Linux {
    fn open_direct(&self, options: &OpenOptions, path: &Path) -> io::Result<Option<File>> {
        match options.clone().custom_flags(libc::O_DIRECT).open(path) {
            // The file system does not support `O_DIRECT`, for example one in memory.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn end_direct(&self, file: &File) -> io::Result<()> {
        let flags = rustix::fs::fcntl_getfl(file)?;
        Ok(rustix::fs::fcntl_setfl(file, flags - OFlags::DIRECT)?)
    }

    fn allocate(&self, file: &File, range: Range<u64>) -> io::Result<bool> {
        let bytes = range.end - range.start;
        match rustix::fs::fallocate(file, FallocateFlags::empty(), range.start, bytes) {
            Ok(()) => Ok(true),
            Err(rustix::io::Errno::OPNOTSUPP) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn start_write_back(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let (Ok(offset), Ok(bytes)) = (i64::try_from(offset), i64::try_from(bytes)) else {
            return Ok(());
        };
        sync_range(file, offset, bytes, libc::SYNC_FILE_RANGE_WRITE)
    }

    fn wait_for_write_back(&self, file: &File) -> io::Result<()> {
        sync_range(file, 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE)
    }

    fn disable_read_ahead(&self, file: &File) {
        let _ = rustix::fs::fadvise(file, 0, None, Advice::Random);
    }

    fn read_ahead(&self, file: &File, offset: u64, bytes: u64) {
        if let Some(bytes) = NonZeroU64::new(bytes) {
            let _ = rustix::fs::fadvise(file, offset, Some(bytes), Advice::WillNeed);
        }
    }

    #[allow(unsafe_code)]
    fn read_cached(
        &self,
        file: &File,
        offset: u64,
        bytes: usize,
        out: &mut Vec<u8>,
    ) -> io::Result<usize> {
        out.reserve_exact(bytes);
        let part = libc::iovec {
            iov_base: out.spare_capacity_mut().as_mut_ptr().cast(),
            iov_len: bytes,
        };
        let (fd, flags) = (file.as_raw_fd(), libc::RWF_NOWAIT);
        // The offset has a low and a high word. A kernel of 64 bits ignores the high word.
        let (low, high) = (offset as usize, (offset >> 32) as usize);
        // SAFETY: the kernel writes at most `bytes` bytes, for which the buffer has room.
        let read = unsafe {
            libc::syscall(
                libc::SYS_preadv2,
                fd,
                &raw const part,
                1_usize,
                low,
                high,
                flags,
            )
        };
        let read = usize::try_from(read).map_err(|_| io::Error::last_os_error())?;
        // SAFETY: the kernel has initialised so many bytes.
        unsafe { out.set_len(out.len() + read) };
        Ok(read)
    }

    #[allow(unsafe_code)]
    fn is_cached(&self, file: &File, range: Range<u64>) -> bool {
        // `mmap` would store the access time, and wait for the disk with a lock of the whole
        // process.
        let flags = rustix::fs::fcntl_getfl(file);
        let without_atime = flags.and_then(|it| match it.contains(OFlags::NOATIME) {
            true => Ok(()),
            false => rustix::fs::fcntl_setfl(file, it | OFlags::NOATIME),
        });
        if without_atime.is_err() {
            return false;
        }
        // SAFETY: the call takes no memory.
        let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let start = range.start - range.start % page as u64;
        let bytes = range.end.saturating_sub(start) as usize;
        let mut pages = vec![0_u8; bytes.div_ceil(page)];
        let (anywhere, fd, offset) = (std::ptr::null_mut(), file.as_raw_fd(), start as libc::off_t);
        // SAFETY: the mapping is new, is never accessed, and ends here. `pages` has one byte for
        // each of its pages.
        let is_known = unsafe {
            let map = libc::mmap(
                anywhere,
                bytes,
                libc::PROT_NONE,
                libc::MAP_SHARED,
                fd,
                offset,
            );
            if map == libc::MAP_FAILED {
                return false;
            }
            let is_known = libc::mincore(map, bytes, pages.as_mut_ptr()) == 0;
            libc::munmap(map, bytes);
            is_known
        };
        is_known && pages.iter().all(|it| it & 1 == 1)
    }

    fn limit_unacknowledged(&self, socket: BorrowedFd<'_>, time: Duration) -> io::Result<()> {
        let ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        Ok(rustix::net::sockopt::set_tcp_user_timeout(socket, ms)?)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        mut range: Range<u64>,
    ) -> io::Result<usize> {
        let bytes = (range.end - range.start) as usize;
        Ok(rustix::fs::sendfile(
            socket,
            file,
            Some(&mut range.start),
            bytes,
        )?)
    }

    fn memory_limit_bytes(&self) -> Option<u64> {
        let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let files = memory_limit_files(&cgroups).into_iter();
        // A cgroup without a limit has "max".
        let limits = files.filter_map(|it| fs::read_to_string(it).ok()?.trim().parse().ok());
        let machine = 1024 * number("/proc/meminfo", "MemTotal:");
        limits.chain([machine]).filter(|it| *it > 0).min()
    }

    /// Linux does since 5.8; stacked file systems may not.
    fn can_sync_file_system(&self, file: &File) -> io::Result<bool> {
        const EXT4: u64 = 0xef53;
        const XFS: u64 = 0x5846_5342;
        let kind = rustix::fs::fstatfs(file)?.f_type as u64;
        let release = rustix::system::uname();
        let release = release.release().to_string_lossy();
        Ok(matches!(kind, EXT4 | XFS) && is_at_least(&release, (5, 8)))
    }

    fn sync_file_system(&self, file: &File) -> io::Result<()> {
        rustix::fs::syncfs(file)?;
        // XFS does not flush the disk's cache if it has no log entries to write. The sync of any
        // file does.
        file.sync_data()
    }

    fn exit_with_parent(&self) -> io::Result<()> {
        Ok(rustix::process::set_parent_process_death_signal(Some(
            Signal::KILL,
        ))?)
    }

    fn has_exited(&self, pid: u32) -> bool {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The main thread is a zombie while other threads still hold the process's files and ports.
        let threads = fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        threads <= 1 && matches!(fields(&stat).first(), None | Some(&("Z" | "X")))
    }

    fn command_lines(&self) -> io::Result<BTreeMap<u32, Vec<String>>> {
        let process = |entry: std::fs::DirEntry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let line = std::fs::read_to_string(entry.path().join("cmdline")).ok()?;
            Some((
                pid,
                line.split_terminator('\0').map(str::to_owned).collect(),
            ))
        };
        Ok(std::fs::read_dir("/proc")?
            .flatten()
            .filter_map(process)
            .collect())
    }

    fn working_dir(&self, pid: u32) -> Option<std::path::PathBuf> {
        fs::read_link(format!("/proc/{pid}/cwd")).ok()
    }

    fn tcp_ports(&self, pid: u32) -> io::Result<BTreeSet<u16>> {
        let home = Path::new("/proc").join(pid.to_string());
        let mut sockets = BTreeSet::new();
        for entry in fs::read_dir(home.join("fd"))? {
            // A file that was closed meanwhile is no connection.
            let Ok(target) = fs::read_link(entry?.path()) else {
                continue;
            };
            let inode = target.to_str().and_then(|name| {
                let name = name.strip_prefix("socket:[")?;
                name.strip_suffix(']')?.parse::<u64>().ok()
            });
            sockets.extend(inode);
        }
        let table = fs::read_to_string(home.join("net/tcp"))?;
        let ports = table.lines().skip(1).filter_map(port_and_inode);
        let own = ports.filter(|(_, inode)| sockets.contains(inode));
        Ok(own.map(|(port, _)| port).collect())
    }

    fn set_thread_niceness(&self, niceness: i32) -> io::Result<()> {
        Ok(rustix::process::setpriority_process(None, niceness)?)
    }

    fn usage(&self) -> Usage {
        let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let (cpu_seconds, started) = times(&stat).unwrap_or_default();
        let open = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        Usage {
            cpu_seconds,
            resident_bytes: 1024 * number("/proc/self/status", "VmRSS:"),
            // One of them reads the directory.
            open_files: (open as u64).saturating_sub(1),
            open_files_max: number("/proc/self/limits", "Max open files"),
            start_time: number("/proc/stat", "btime") as f64 + started,
        }
    }

    fn private_memory_bytes(&self) -> u64 {
        // Sandboxes such as gVisor have only the total.
        let keys = ["RssAnon:", "VmRSS:"].into_iter();
        1024 * keys
            .map(|it| number("/proc/self/status", it))
            .find(|it| *it > 0)
            .unwrap_or(0)
    }

    fn volunteer_for_oom_kill(&self) {
        drop(fs::write("/proc/self/oom_score_adj", "1000"));
    }

    fn own_program(&self) -> io::Result<std::path::PathBuf> {
        std::env::current_exe().map(|_| "/proc/self/exe".into())
    }

    fn disk_bytes(&self) -> (u64, u64) {
        let bytes = |key| number("/proc/self/io", key);
        (bytes("read_bytes:"), bytes("write_bytes:"))
    }

    fn thread_cpu_seconds(&self) -> BTreeMap<String, f64> {
        let mut seconds = BTreeMap::new();
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten();
        for thread in threads.filter_map(Result::ok) {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            let name = stat
                .split_once('(')
                .and_then(|(_, rest)| rest.rsplit_once(')'));
            if let (Some((name, _)), Some((cpu, _))) = (name, times(&stat)) {
                *seconds.entry(name.to_owned()).or_default() += cpu;
            }
        }
        seconds
    }
}

#[allow(unsafe_code)]
fn sync_range(file: &File, offset: i64, bytes: i64, flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: the call takes no memory, and the file keeps its descriptor open during the call.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset, bytes, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        // Not every file system supports this. The sync then does all the work.
        Some(libc::ENOSYS | libc::EINVAL | libc::ESPIPE | libc::EOPNOTSUPP) => Ok(()),
        _ => Err(error),
    }
}

/// Whether a kernel release, such as `6.1.0-13-amd64`, is at least this version.
fn is_at_least(release: &str, version: (u32, u32)) -> bool {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|part| part.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= version
}

/// The first number behind a key at the start of a line; zero if there is none.
fn number(path: &str, key: &str) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_default();
    let rest = text.lines().find_map(|line| line.strip_prefix(key));
    let word = rest.and_then(|rest| rest.split_whitespace().next());
    word.and_then(|word| word.parse().ok()).unwrap_or_default()
}

/// The fields of a `stat` file after the name, which is in parentheses and may have some.
fn fields(stat: &str) -> Vec<&str> {
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    rest.split_whitespace().collect()
}

/// CPU time, and the start in seconds after the machine's, of a process or a thread.
fn times(stat: &str) -> Option<(f64, f64)> {
    let fields = fields(stat);
    let seconds = |index: usize| Some(fields.get(index)?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    Some((seconds(11)? + seconds(12)?, seconds(19)?))
}

/// A line of the kernel's table of connections.
fn port_and_inode(line: &str) -> Option<(u16, u64)> {
    let mut columns = line.split_whitespace();
    let (_, port) = columns.nth(1)?.split_once(':')?;
    let inode = columns.nth(7)?.parse().ok()?;
    Some((u16::from_str_radix(port, 16).ok()?, inode))
}

/// The files that may limit the memory of a process in these cgroups, of version 1 or 2. The limit
/// of each ancestor holds, too.
fn memory_limit_files(cgroups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in cgroups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (root, name) = match fields.next() {
            Some("") => ("/sys/fs/cgroup", "memory.max"),
            Some("memory") => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => continue,
        };
        let own = Path::new(fields.next().unwrap_or_default().trim_start_matches('/'));
        let of_cgroup = |cgroup| Path::new(root).join(cgroup).join(name);
        files.extend(own.ancestors().map(of_cgroup));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_limited_by_the_cgroup_and_its_ancestors() {
        let files = [
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            "/sys/fs/cgroup/a/b/memory.max",
            "/sys/fs/cgroup/a/memory.max",
            "/sys/fs/cgroup/memory.max",
        ];
        let found = memory_limit_files("5:cpu:/x\n4:memory:/\n0::/a/b\n");
        assert_eq!(found, files.map(PathBuf::from));
        assert!(Linux.memory_limit_bytes() > Some(1 << 20));
    }

    #[test]
    fn a_kernels_release_is_read_by_its_numbers() {
        let old_enough = ["5.8.0", "5.10", "6.1.0-13-amd64", "6.18.5+", "10.0-rc1"];
        assert!(
            old_enough
                .iter()
                .all(|release| is_at_least(release, (5, 8)))
        );
        let too_old = ["5.7.19-generic", "4.18.0-553.el8", "5", "", "linux"];
        assert!(!too_old.iter().any(|release| is_at_least(release, (5, 8))));
    }

    #[test]
    fn a_name_with_parentheses_does_not_shift_the_times() {
        let stat = "7 (a) b) S 1 1 1 0 -1 0 0 0 0 0 150 50 0 0 20 0 1 0 4200 0";
        assert_eq!(times(stat), Some((2.0, 42.0)));
        assert_eq!(times("7 (a"), None);
        assert!(!Linux.thread_cpu_seconds().is_empty());
    }

    #[test]
    fn direct_io_can_be_ended() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let direct = Linux.open_direct(OpenOptions::new().read(true), file.path());
        let file = direct.unwrap().unwrap_or_else(|| file.into_file());
        Linux.end_direct(&file).unwrap();
        assert!(
            !rustix::fs::fcntl_getfl(&file)
                .unwrap()
                .contains(OFlags::DIRECT)
        );
    }
}
