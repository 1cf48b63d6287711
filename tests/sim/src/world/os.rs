//! The process's clock and entropy. tokio, h2, openraft and the hash maps of the standard library
//! read them directly, so this program replaces the two functions of libc that they call.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The time of day when a simulation begins, in milliseconds since 1970.
pub const EPOCH_MS: u64 = 1_800_000_000_000;

static IS_SIMULATED: AtomicBool = AtomicBool::new(false);
static NOW_MS: AtomicU64 = AtomicU64::new(0);
static ENTROPY: AtomicU64 = AtomicU64::new(0);

/// From now on the clock moves only by [`tick`], and entropy follows from the seed. Threads that
/// exist may have drawn entropy already.
pub fn take_over(seed: u64) {
    ENTROPY.store(seed, Relaxed);
    IS_SIMULATED.store(true, Relaxed);
}

/// The milliseconds since the simulation began.
pub fn now() -> u64 {
    NOW_MS.load(Relaxed)
}

pub fn tick() {
    NOW_MS.fetch_add(1, Relaxed);
}

/// Lets a closed pipe end the program quietly, as it ends other commands.
#[allow(unsafe_code)]
pub fn end_on_closed_pipe() {
    // SAFETY: the default action runs no code of this program.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
mod replaced {
    use std::hash::{DefaultHasher, Hasher as _};

    use libc::{c_int, c_uint, c_void, clockid_t, timespec};

    use super::*;

    /// # Safety
    /// As libc's.
    #[unsafe(no_mangle)]
    unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        if !IS_SIMULATED.load(Relaxed) {
            // SAFETY: the caller's arguments are passed on.
            return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
        }
        let ms = EPOCH_MS + now();
        // SAFETY: the caller gives a writable `timespec`.
        unsafe {
            (*time).tv_sec = (ms / 1_000) as _;
            (*time).tv_nsec = (ms % 1_000 * 1_000_000) as _;
        }
        0
    }

    /// # Safety
    /// As libc's.
    #[unsafe(no_mangle)]
    unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
        if !IS_SIMULATED.load(Relaxed) {
            // SAFETY: the caller's arguments are passed on.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as isize;
        }
        for at in 0..length {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(ENTROPY.load(Relaxed));
            ENTROPY.store(hasher.finish(), Relaxed);
            // SAFETY: the caller gives `length` writable bytes.
            unsafe { buffer.cast::<u8>().add(at).write(hasher.finish() as u8) };
        }
        length as isize
    }
}
