//! Cuts this process off from the machine: from its network, its clock and its randomness.
//!
//! The product asks the C library for the time of day and for random bytes in hundreds of places. So this binary defines those
//! two functions itself, as madsim does. The time of day then follows tokio's paused clock, and ids follow the seed.

#![expect(unsafe_code, reason = "only the C library's own symbols reach all callers")]

use std::cell::Cell;
use std::ffi::{c_int, c_uint, c_void};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{panic, process};

use nix::libc;
use nix::sched::{CloneFlags, unshare};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::unistd::{alarm, dup2_stderr, dup2_stdout};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tracing_subscriber::EnvFilter;

/// The file with the message of a panic.
pub const PANIC: &str = "panic";

/// The time of day at the start of each history: 2027-01-15T08:00:00Z.
const START: Duration = Duration::from_secs(1_800_000_000);
/// A history takes a few seconds. One that takes this long hangs.
const TIMEOUT_SECONDS: u32 = 240;

static SEED: OnceLock<u64> = OnceLock::new();
static BEGAN: OnceLock<Instant> = OnceLock::new();
/// The time of day for the threads that tokio does not know.
static ELAPSED_NANOS: AtomicU64 = AtomicU64::new(0);
static OTHER_DRAWS: AtomicU64 = AtomicU64::new(1 << 32);

thread_local! {
    /// Only the simulation's own thread has a count, so the order in which other threads run does not change its numbers.
    static OWN_DRAWS: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Makes the folder of one run. In memory, a sync costs nothing.
pub fn new_folder() -> TempDir {
    tempfile::Builder::new().prefix("robustness").tempdir_in("/dev/shm").unwrap()
}

/// `RUST_LOG` shows the log of the swarm.
pub fn isolate(seed: u64, folder: &Path) {
    unshare(CloneFlags::CLONE_NEWNET).expect("the test runs as root");
    SEED.get_or_init(|| seed);
    OWN_DRAWS.set(Some(0));
    alarm::set(TIMEOUT_SECONDS);

    let log = File::from(io::stderr().as_fd().try_clone_to_owned().unwrap());
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("off"));
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(log).init();

    let file = folder.join(PANIC);
    panic::set_hook(Box::new(move |panic| {
        let _ = fs::write(&file, panic.to_string());
        process::exit(1);
    }));
}

/// From now on, the time of day follows the clock of the current runtime.
pub fn follow_paused_clock() {
    BEGAN.get_or_init(Instant::now);
}

/// Returns the result of `work`, and what it has written to standard output and to standard error.
pub fn capture<T>(work: impl FnOnce() -> T) -> (T, String, String) {
    let [stdout, stderr] = [(); 2].map(|()| File::from(memfd_create(c"output", MFdFlags::empty()).unwrap()));
    dup2_stdout(&stdout).unwrap();
    dup2_stderr(&stderr).unwrap();
    let result = work();

    let read = |mut file: File| {
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
        text
    };
    (result, read(stdout), read(stderr))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let Some(began) = BEGAN.get().filter(|_| clock == libc::CLOCK_REALTIME) else {
        // SAFETY: these are the caller's own arguments.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
    };
    if Handle::try_current().is_ok() {
        ELAPSED_NANOS.fetch_max(began.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }

    let now = START + Duration::from_nanos(ELAPSED_NANOS.load(Ordering::Relaxed));
    // SAFETY: the caller has passed room for a `timespec`.
    unsafe { time.write(libc::timespec { tv_sec: now.as_secs() as _, tv_nsec: now.subsec_nanos().into() }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    let Some(seed) = SEED.get().filter(|_| length > 0) else {
        // SAFETY: these are the caller's own arguments.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as isize;
    };
    let own = OWN_DRAWS.get().inspect(|draws| OWN_DRAWS.set(Some(draws + 1)));
    let draw = own.unwrap_or_else(|| OTHER_DRAWS.fetch_add(1, Ordering::Relaxed));

    let mut bytes = vec![0; length];
    Xoshiro256PlusPlus::seed_from_u64(seed.rotate_left(40) ^ draw).fill_bytes(&mut bytes);
    // SAFETY: the caller has passed room for `length` bytes.
    unsafe { buffer.cast::<u8>().copy_from_nonoverlapping(bytes.as_ptr(), length) };
    length as isize
}
