//! Runs real managers with thousands of simulated workers, and measures what each of the `steps` costs the managers.
//!
//! The workers live in this process, on one host of a lab. Each has its own address, certificate and connection. The
//! benchmark `fleet` and a story share this module. See `docs/internals/scale.md`.

mod control;
mod meter;
mod steps;
mod watcher;
mod worker;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use e2e::{Host, Lab, wait, wait_precisely};
use identity::RootCertificate;
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

pub use self::meter::Measurement;
use self::meter::Meter;
use self::steps::STEPS;
use self::worker::{Counts, State, Swarm, Worker};

/// The number of concurrent joins, which stays below the managers' limit for connections without a certificate.
const JOINS_AT_A_TIME: usize = 64;
/// A step is over when the workers have received nothing for this time.
const QUIET_TIME: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub managers: u8,
    pub nodes: usize,
    /// The replicas of the large service. The other steps derive their sizes from it.
    pub tasks: usize,
    /// The number of its tasks that an update replaces at a time.
    pub parallelism: usize,
}

/// Runs the steps with these names, or all if there are none, and prints a row for each.
///
/// # Panics
///
/// Panics if a name is unknown, if a step does not finish, or if the machine runs out of memory.
pub fn run(size: Size, names: &[&str]) -> Vec<Measurement> {
    let known = STEPS.map(|step| step.name);
    if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
        panic!("there is no step {unknown:?}: choose from {}", known.join(", "));
    }
    let is_chosen = |name| name == "join" || names.is_empty() || names.contains(&name);
    let mut fleet = Fleet::new(size);
    meter::print_head(size);
    let mut measurements = Vec::new();
    for step in STEPS.iter().filter(|step| is_chosen(step.name) && size.managers >= step.min_managers) {
        let meter = Meter::start(&fleet);
        let new_tasks = (step.run)(&mut fleet);
        let measurement = meter.stop(&fleet, step, new_tasks);
        println!("{measurement}");
        measurements.push(measurement);
    }
    measurements
}

fn launch(manager: &Host) {
    manager.launch_with_defaults_and(&["--metrics-addr", "127.0.0.1:9323"]);
}

struct Fleet {
    /// Dropping the runtimes stops the workers, so they must come before `lab`.
    runtime: Runtime,
    /// Runs the probe alone, so that its heartbeats do not wait for the other workers.
    probe_runtime: Runtime,
    /// The programs that the steps `monitoring` and `problems` have started.
    monitors: Vec<e2e::Background>,
    lab: Lab,
    size: Size,
    swarm: Arc<Swarm>,
    /// The workers that are alive.
    workers: Vec<(Arc<Worker>, JoinHandle<()>)>,
    /// The number of tasks that the steps have ordered so far.
    replicas: usize,
}

impl Fleet {
    /// Forms a swarm of managers that take no tasks. No worker has joined yet.
    fn new(size: Size) -> Self {
        let mut lab = Lab::new("fleet", size.managers);
        lab.hosts().iter().for_each(launch);
        lab.form(size.managers, "");
        lab.add_host();
        let (own, managers) = lab.hosts().split_last().expect("a host was just added");
        own.sh(&format!("ip route add local {} dev lo", worker::ADDRESSES)).ok();
        for manager in managers {
            manager.sh(&format!("swarmctl node update --availability drain {}", manager.name())).ok();
            manager.sh(&format!("ip route add {} via {}", worker::ADDRESSES, own.addr())).ok();
        }
        // The managers reserve memory for the history of each slot.
        managers[0].sh("swarmctl swarm update --task-history-limit 1").ok();
        let root = managers[0].sh("swarmctl swarm ca").ok();
        let swarm = Swarm {
            managers: managers.iter().map(|manager| (manager.addr(), 2377).into()).collect(),
            root: RootCertificate::from_pem(&root).expect("swarmctl prints the root certificate"),
            token: managers[0].token("worker").parse().expect("swarmctl prints a join token"),
            joins: Semaphore::new(JOINS_AT_A_TIME),
        };
        let runtime = || own.in_netns(Runtime::new).expect("the machine has threads to spare");
        Self {
            runtime: runtime(),
            probe_runtime: runtime(),
            monitors: Vec::new(),
            lab,
            size,
            swarm: Arc::new(swarm),
            workers: Vec::new(),
            replicas: 0,
        }
    }

    fn managers(&self) -> &[Host] {
        &self.lab.hosts()[..self.size.managers.into()]
    }

    /// The host on which the workers live.
    fn host(&self) -> &Host {
        self.lab.host(usize::from(self.size.managers) + 1)
    }

    fn start_worker(&mut self) {
        let worker = Arc::new(Worker::new(self.workers.len()));
        let runtime = if worker.is_probe() { &self.probe_runtime } else { &self.runtime };
        let running = runtime.spawn(Arc::clone(&worker).run(Arc::clone(&self.swarm)));
        self.workers.push((worker, running));
    }

    fn sum(&self, count: impl Fn(&State) -> usize) -> usize {
        self.workers.iter().map(|(worker, _)| count(&worker.state.lock())).sum()
    }

    fn time_limit(&self) -> Duration {
        Duration::from_secs(120 + (self.size.tasks / 1000 + self.size.nodes / 100) as u64)
    }

    fn wait(&self, what: &str, check: impl Fn() -> Result<(), String>) {
        wait_precisely(what, self.time_limit(), || {
            meter::assert_free_memory();
            check()
        });
    }

    /// Waits until `holds` is true for every worker.
    fn wait_for_workers(&self, what: &str, holds: impl Fn(&State) -> bool) {
        self.wait(what, || {
            let mut missing = self.workers.iter().filter(|(worker, _)| !holds(&worker.state.lock()));
            let Some((first, _)) = missing.next() else { return Ok(()) };
            let error = first.state.lock().last_error.clone();
            Err(format!("{} are missing; the last error of the first: {error:?}", missing.count() + 1))
        });
    }

    /// Waits until `new` tasks have started in this step, and each worker knows all tasks on its networks.
    fn wait_for_tasks(&self, new: usize) {
        self.wait(&format!("{new} new tasks to run, and {} in all", self.replicas), || {
            let started = self.sum(|state| state.counts.started_tasks);
            let running = self.sum(|state| state.tasks.running);
            let is_done = started >= new && running == self.replicas;
            is_done.then_some(()).ok_or_else(|| format!("{started} have started, and {running} run"))
        });
        let mut running: HashMap<String, usize> = HashMap::new();
        for (worker, _) in &self.workers {
            for (network, count) in &worker.state.lock().tasks.running_on {
                *running.entry(network.clone()).or_default() += count;
            }
        }
        self.wait_for_workers("the workers to know the tasks on their networks", |state| {
            let mut networks = state.tasks.running_on.keys();
            networks.all(|network| running.get(network) == Some(&state.directory.ready_tasks(network)))
        });
    }

    /// Waits until the managers have sent everything, and returns what the workers have counted since the last call.
    fn take_counts(&self) -> Counts {
        let received = || self.sum(|state| state.counts.messages);
        wait("the managers to send nothing more", self.time_limit(), || {
            let before = received();
            std::thread::sleep(QUIET_TIME);
            if received() == before { Ok(()) } else { Err("they keep sending") }
        });
        let counts = self.workers.iter().map(|(worker, _)| std::mem::take(&mut worker.state.lock().counts));
        counts.fold(Counts::default(), Counts::merge)
    }
}
