//! Runs code in a network namespace.

use std::fs::File;

use nix::sched::{CloneFlags, setns};

/// Runs `work` on a thread in the network namespace at the path `netns`. Sockets that it opens stay there.
///
/// # Panics
///
/// Panics if the namespace cannot be entered.
pub fn run_in<T: Send>(netns: &str, work: impl FnOnce() -> T + Send) -> T {
    on_new_thread(|| {
        enter(netns);
        work()
    })
}

/// Runs `work` on a thread that ends with it, so that the caller stays in its namespaces.
pub(crate) fn on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        scope.spawn(work).join().unwrap_or_else(|cause| std::panic::resume_unwind(cause))
    })
}

/// Moves this thread into the network namespace at `path`, where it stays. Threads that it starts later are
/// in the same namespace.
///
/// # Panics
///
/// Panics if the namespace cannot be entered.
pub fn enter(path: &str) {
    let entered = File::open(path).and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWNET)?));
    entered.unwrap_or_else(|error| panic!("cannot enter {path}: {error}"));
}
