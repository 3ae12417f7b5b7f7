//! A simulated machine, and the processes of the manager on it.
//!
//! A process may end at any moment with all its tasks. Then none of them does anything more.

use std::future::Future;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use parking_lot::Mutex;
use proto::model::NodeId;
use proto::{Clock, Dial};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use super::disk::{self, Disk};
use super::{World, files, world};
use crate::{Options, Store, Timing};

tokio::task_local! {
    static PROCESS: Arc<Process>;
}

pub(crate) struct Machine {
    pub(super) index: usize,
    pub(super) disk: Arc<Disk>,
    /// The difference of its clock, and the factor by which the clock is slower.
    ahead: Duration,
    slowness: f64,
    /// The longest delay of the disk.
    disk_ms: AtomicU64,
    process_count: AtomicU32,
    /// The time at which it starts again.
    rests_until: Mutex<Option<Instant>>,
    process: Mutex<Option<Arc<Process>>>,
    store: Mutex<Option<Store>>,
}

pub(crate) struct Process {
    pub(super) machine: usize,
    number: u32,
    alive: AtomicBool,
    /// True once it is being shut down.
    ending: AtomicBool,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl Process {
    /// Returns the process that the present task belongs to.
    pub(crate) fn now() -> Option<Arc<Self>> {
        PROCESS.try_with(Arc::clone).ok()
    }

    pub(super) fn number(&self) -> u32 {
        self.number
    }

    pub(super) fn alive(&self) -> bool {
        self.alive.load(Ordering::Relaxed)
    }

    #[allow(clippy::disallowed_methods, reason = "the process owns the task, and ends it")]
    pub(crate) fn spawn<T>(self: &Arc<Self>, future: T) -> JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let task = tokio::task::spawn(PROCESS.scope(self.clone(), unpanicked(self.machine, future)));
        let mut tasks = self.tasks.lock();
        if tasks.len().is_multiple_of(256) {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(task.abort_handle());
        if !self.alive() {
            task.abort();
        }
        task
    }

    /// Waits for the disk. If the machine has no power any more, this never returns.
    pub(super) async fn disk_turns(&self) {
        let world = world().expect("a process is part of a simulation");
        let most = world.machines[self.machine].disk_ms.load(Ordering::Relaxed);
        sleep(world.millis(0..most + 1)).await;
        if !self.alive() {
            std::future::pending::<()>().await;
        }
    }

    /// Ends all tasks of the process before it returns.
    async fn end(&self) {
        self.alive.store(false, Ordering::Relaxed);
        loop {
            let mut tasks = self.tasks.lock().clone();
            tasks.retain(|task| !task.is_finished());
            if tasks.is_empty() {
                return;
            }
            tasks.iter().for_each(AbortHandle::abort);
            tokio::task::yield_now().await;
        }
    }
}

/// Reports a panic of a task as an error. This includes the tasks of openraft, whose panics would go unnoticed
/// otherwise.
async fn unpanicked<T: Future>(machine: usize, future: T) -> T::Output {
    match AssertUnwindSafe(future).catch_unwind().await {
        Ok(output) => output,
        Err(panic) => {
            let reason = panic.downcast_ref::<String>().map(String::as_str);
            let reason = reason.or(panic.downcast_ref::<&str>().copied()).unwrap_or("of some kind");
            world().iter().for_each(|world| world.fail(format_args!("m{machine} panics: {reason}")));
            resume_unwind(panic)
        }
    }
}

/// The dialer of the options, which is never used: the simulated network makes the connections.
struct NoDial;

impl Dial for NoDial {
    fn channel(&self, _: &str) -> Channel {
        Endpoint::from_static("http://unused.invalid").connect_lazy()
    }
}

impl Machine {
    /// Makes a machine. With a `skew` of 0 its clock is right; with 7, the largest, it is 100 days ahead.
    pub(super) fn new(index: usize, skew: u8) -> Self {
        Self {
            index,
            disk: Arc::new(Disk::new(index)),
            ahead: Duration::from_secs(3600 * u64::from(skew).pow(4)),
            slowness: 1.0 + f64::from(skew) / 40.0,
            disk_ms: AtomicU64::new(2),
            process_count: AtomicU32::new(0),
            rests_until: Mutex::default(),
            process: Mutex::default(),
            store: Mutex::default(),
        }
    }

    pub(super) fn is_skewed(&self) -> bool {
        !self.ahead.is_zero()
    }

    pub(super) fn addr(&self) -> String {
        format!("m{}:2377", self.index)
    }

    pub(super) fn dir(&self) -> PathBuf {
        Path::new(files::ROOT).join(self.index.to_string())
    }

    pub(super) fn node_id(&self) -> NodeId {
        format!("m{}", self.index).into()
    }

    pub(super) fn process(&self) -> Option<Arc<Process>> {
        self.process.lock().clone().filter(|process| process.alive())
    }

    /// Returns `None` while the manager starts, or is dead.
    pub(super) fn store(&self) -> Option<Store> {
        self.process()?;
        self.store.lock().clone()
    }

    pub(super) fn set_disk(&self, most: Duration) {
        let most = u64::try_from(most.as_millis()).unwrap_or(u64::MAX);
        self.disk_ms.store(most, Ordering::Relaxed);
    }

    /// Kills the process at once. `clear` then removes its remains.
    pub(super) fn kill(&self) {
        if let Some(process) = self.process() {
            process.alive.store(false, Ordering::Relaxed);
            world().iter().for_each(|world| world.note(format_args!("m{} dies", self.index)));
        }
    }

    /// Shuts the manager down.
    pub(super) fn shut_down(&self, world: &Arc<World>) {
        let (world, index) = (world.clone(), self.index);
        world.note(format_args!("m{index} is to stop"));
        if let Some((process, store)) = self.process().zip(self.store()) {
            process.ending.store(true, Ordering::Relaxed);
            process.spawn(async move {
                store.shutdown().await;
                world.machines[index].kill();
            });
        }
    }

    pub(super) fn hand_over(&self) {
        if let Some((process, store)) = self.process().zip(self.store()) {
            process.spawn(async move { drop(store.membership().transfer_leadership().await) });
        }
    }

    /// Handles a store that has stopped by itself, as it does after a disk error.
    pub(super) fn failed(&self, world: &World, process: &Process, reason: &str) {
        if !process.alive() || process.ending.load(Ordering::Relaxed) {
            return;
        }
        world.note(format_args!("m{} has stopped: {reason}", self.index));
        if !reason.contains("no storage space") && !disk::is_broken_sync(reason) {
            world.fail(format_args!("m{} has stopped: {reason}", self.index));
        }
        self.kill();
    }

    pub(super) fn rest(&self, world: &World) {
        *self.rests_until.lock() = Some(Instant::now() + world.millis(20..4000));
    }

    /// Keeps the machine from starting again.
    pub(super) fn stay_down(&self) {
        *self.rests_until.lock() = Some(Instant::now() + Duration::from_secs(1 << 30));
    }

    pub(super) fn has_rested(&self) -> bool {
        self.rests_until.lock().is_none_or(|until| until <= Instant::now())
    }

    /// Returns whether the process is dead and was not cleared yet.
    pub(super) fn is_dead(&self) -> bool {
        self.process.lock().as_ref().is_some_and(|process| !process.alive())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.process.lock().is_none()
    }

    pub(super) async fn clear(&self) {
        let process = self.process.lock().clone();
        if let Some(process) = process {
            process.end().await;
            world().iter().for_each(|world| {
                world.note(format_args!("m{} ends process {}", self.index, process.number));
            });
        }
        let store = self.store.lock().take();
        drop(store);
        self.process.lock().take();
        // Tasks that were woken by this get their turn.
        sleep(Duration::from_millis(1)).await;
    }

    /// Starts the manager; `then` runs in its process once its store is open.
    pub(super) fn boot<F>(
        &self,
        world: &Arc<World>,
        then: impl FnOnce(Store, Arc<Process>) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        self.disk.power_on();
        let number = self.process_count.fetch_add(1, Ordering::Relaxed);
        let process = Arc::new(Process {
            machine: self.index,
            number,
            alive: AtomicBool::new(true),
            ending: AtomicBool::new(false),
            tasks: Mutex::default(),
        });
        *self.process.lock() = Some(process.clone());
        world.note(format_args!("m{} begins process {number}", self.index));
        let (options, index, world) = (self.options(world), self.index, world.clone());
        let alive = process.clone();
        process.spawn(async move {
            match Store::open(options).await {
                Ok(store) => {
                    *world.machines[index].store.lock() = Some(store.clone());
                    world.network.serve(&alive, &store);
                    then(store, alive).await;
                }
                Err(error) => world.machines[index].did_not_start(&world, &alive, &error),
            }
        });
    }

    fn did_not_start(&self, world: &World, process: &Process, error: &crate::Error) {
        if !process.alive() {
            return;
        }
        process.alive.store(false, Ordering::Relaxed);
        let reason = format!("{error:?}");
        world.note(format_args!("m{} does not start: {reason}", self.index));
        if !self.disk.is_full() && !disk::is_broken_sync(&reason) {
            world.fail(format_args!("m{} does not start: {reason}", self.index));
        }
    }

    fn options(&self, world: &Arc<World>) -> Options {
        let mut options = Options::new(self.dir(), self.node_id(), self.addr(), Arc::new(NoDial));
        let (ahead, slowness, started) = (self.ahead, self.slowness, world.started);
        let epoch = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000) + ahead;
        options.clock = Clock::new(move || epoch + (Instant::now() - started).div_f64(slowness));
        let slower = |duration: Duration| duration.mul_f64(slowness);
        let Timing { heartbeat, election_min, election_max } = Timing::default();
        options.timing = Timing {
            heartbeat: slower(heartbeat),
            election_min: slower(election_min),
            election_max: slower(election_max),
        };
        options.segment_bytes = 4 << 10;
        options.cached_bytes = 8 << 10;
        // Another program on a full disk may take the reserve at once.
        options.reserve_bytes = 0;
        options
    }
}

/// The task that replaces the writer thread of the log.
#[derive(Clone)]
pub(crate) struct LogTask {
    process: Arc<Process>,
    woken: Arc<Notify>,
}

impl LogTask {
    /// Returns `None` if nothing is simulated.
    pub(crate) fn new() -> Option<Self> {
        Process::now().map(|process| Self { process, woken: Arc::default() })
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.process.spawn(task);
    }

    pub(crate) fn wake(&self) {
        self.woken.notify_one();
    }

    /// Waits until it is woken. Returns false if that takes longer than `within`.
    pub(crate) async fn woken(&self, within: Option<Duration>) -> bool {
        match within {
            Some(within) => timeout(within, self.woken.notified()).await.is_ok(),
            None => {
                self.woken.notified().await;
                true
            }
        }
    }

    pub(crate) async fn disk_turns(&self) {
        self.process.disk_turns().await;
    }
}
