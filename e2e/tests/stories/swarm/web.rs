//! The service `web`, whose tasks show whether an event in the swarm has disturbed the user's work.
//!
//! Its commands detach, because they would otherwise watch the running tasks for five more seconds.

use e2e::{Host, Lab, Ping, TIMEOUT, TaskProcess, TaskRow, wait};

/// The beginning of each task's address.
pub const PREFIX: &str = "10.0.9.";

/// The tasks of `web` that were running at one moment.
#[derive(Debug)]
pub struct Web {
    pub replicas: Vec<Replica>,
}

#[derive(Debug)]
pub struct Replica {
    pub task: TaskRow,
    pub process: TaskProcess,
}

impl Web {
    /// Runs one task on each host, on the new overlay `net`.
    pub fn start(lab: &Lab) -> Self {
        Self::start_in(lab, "10.0.9.0/24")
    }

    /// Like `start`, with another subnet that begins with [`PREFIX`].
    pub fn start_in(lab: &Lab, subnet: &str) -> Self {
        let manager = lab.host(1);
        let count = lab.hosts().len();

        manager.create_network("net", subnet);
        let options = format!("--replicas {count} --network net --restart-delay 0s");
        manager.sh(&format!("swarmctl service create --detach --name web {options} $IMG")).ok();
        Self::wait_running(lab, count)
    }

    #[track_caller]
    pub fn scale(lab: &Lab, count: usize) -> Self {
        lab.host(1).sh(&format!("swarmctl service scale --detach web={count}")).ok();
        Self::wait_running(lab, count)
    }

    #[track_caller]
    pub fn wait_running(lab: &Lab, count: usize) -> Self {
        let tasks = lab.host(1).wait_running("web", count);
        let replicas = tasks.into_iter().map(|task| Replica { process: lab.enter(&task), task });
        Self { replicas: replicas.collect() }
    }

    #[track_caller]
    pub fn on(&self, host: &Host) -> &Replica {
        let found = self.replicas.iter().find(|replica| replica.task.node == host.name());
        found.unwrap_or_else(|| panic!("no task on {}: {self:#?}", host.name()))
    }

    /// Asserts that each task still has its process, and that `manager` lists it as running.
    #[track_caller]
    pub fn assert_untouched(&self, manager: &Host) {
        let running = manager.running("web");
        for replica in &self.replicas {
            assert!(replica.is_alive(), "stopped: {replica:#?}");
            assert!(replica.is_among(&running), "replaced: {replica:#?}");
        }
    }
}

impl Replica {
    pub fn is_alive(&self) -> bool {
        e2e::resident_kib(self.process.pid).is_some()
    }

    pub fn is_among(&self, tasks: &[TaskRow]) -> bool {
        tasks.iter().any(|task| task.id == self.task.id)
    }

    #[track_caller]
    pub fn wait_ended(&self) {
        wait(&format!("{} to end", self.task.name), TIMEOUT, || {
            if self.is_alive() { Err("its process runs") } else { Ok(()) }
        });
    }

    #[track_caller]
    pub fn wait_reaches(&self, other: &Self) {
        wait(&format!("{} to reach {}", self.task.name, other.task.name), TIMEOUT, || {
            if self.process.reaches(other.task.address(PREFIX)) { Ok(()) } else { Err("no answer") }
        });
    }

    /// Waits for a first answer of `other`, and then keeps pinging it.
    #[track_caller]
    pub fn ping(&self, other: &Self) -> Ping {
        self.wait_reaches(other);
        Ping::start(self.process, other.task.address(PREFIX))
    }
}

#[track_caller]
pub fn assert_lossless(ping: Ping) {
    let report = ping.finish();
    assert!(report.lost.is_empty(), "lost {:?} of {} pings", report.lost, report.sent);
}
