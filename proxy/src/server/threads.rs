//! The threads that serve clients.
//!
//! Each has its own runtime, so a request and its response never wait for another CPU to wake up.

use std::sync::{Arc, LazyLock};
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The process must read this before it changes its root, which hides the quota of its cgroup.
pub static CPUS: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

/// Dropping this ends the threads, and closes their connections.
pub struct Threads {
    /// Each connection holds a reference to its runtime, so the references measure the load.
    runtimes: Vec<Arc<Handle>>,
    _stop: DropGuard,
}

impl Threads {
    /// The calling thread is the first of them.
    pub fn start(count: usize) -> io::Result<Self> {
        let stop = CancellationToken::new();
        let mut threads = Self { runtimes: vec![Handle::current().into()], _stop: stop.clone().drop_guard() };

        for _ in 1..count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            threads.runtimes.push(runtime.handle().clone().into());

            let stopped = stop.child_token().cancelled_owned();
            thread::Builder::new().spawn(move || runtime.block_on(stopped))?;
        }
        Ok(threads)
    }

    /// Runs a connection on the thread that has the fewest.
    pub fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let least_busy = self.runtimes.iter().min_by_key(|runtime| Arc::strong_count(runtime));
        let runtime = least_busy.expect("there is at least one thread");

        let load = runtime.clone();
        let connection = Box::pin(connection);
        runtime.spawn(async move {
            connection.await;
            drop(load);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn connections_spread_over_the_threads_and_end_with_them() {
        let threads = Threads::start(2).unwrap();
        let (sender, mut serving) = unbounded_channel();

        threads.spawn(pending());
        threads.spawn(async move {
            sender.send(thread::current().id()).unwrap();
            pending::<()>().await;
        });
        assert_ne!(serving.recv().await.unwrap(), thread::current().id());

        drop(threads);
        assert_eq!(serving.recv().await, None);
    }
}
