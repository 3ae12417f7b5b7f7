//! Provides the steps that stories share: form a swarm, read its nodes and tasks, wait for services.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::command::Output;
use crate::host::Host;
use crate::lab::Lab;
use crate::rows::{NetworkRow, NodeRow, ServiceRow, TaskRow};
use crate::task::TaskProcess;
use crate::wait::wait;

/// The time limit for waiting where nothing else is specified. It is generous, since it costs time only when
/// a story fails.
pub const TIMEOUT: Duration = Duration::from_secs(60);

impl Lab {
    /// Forms a swarm in which the first `managers` hosts are managers and the next `workers` hosts are
    /// workers.
    pub fn swarm(story: &str, managers: u8, workers: u8) -> Self {
        Self::swarm_with(story, managers, workers, "")
    }

    /// Forms a swarm like `swarm`, with more arguments for `swarm init`.
    pub fn swarm_with(story: &str, managers: u8, workers: u8, init: &str) -> Self {
        let lab = Self::new(story, managers + workers);
        lab.hosts().iter().for_each(Host::launch);
        lab.form(managers, init);
        lab
    }

    /// Forms a swarm like `swarm`, in which each host has its own `/srv`.
    pub fn swarm_with_own_folders(story: &str, managers: u8, workers: u8) -> Self {
        let lab = Self::with_own_folders(story, managers + workers);
        lab.hosts().iter().for_each(Host::launch);
        lab.form(managers, "");
        lab
    }

    /// Forms a swarm of managers that run with default settings, so without a debug log.
    pub fn swarm_with_defaults(story: &str, managers: u8) -> Self {
        let lab = Self::new(story, managers);
        lab.hosts().iter().for_each(Host::launch_with_defaults);
        lab.form(managers, "");
        lab
    }

    /// Forms a swarm like `swarm`, but without the cost of a debug log.
    pub fn quiet_swarm(story: &str, managers: u8, workers: u8) -> Self {
        let lab = Self::new(story, managers + workers);
        for host in lab.hosts() {
            host.launch_with_defaults_and(&["--insecure-registry", crate::registry::ADDRESS]);
        }
        lab.form(managers, "");
        lab
    }

    /// Forms a swarm of the hosts, on which `swarmd` has been launched.
    pub fn form(&self, managers: u8, init: &str) {
        self.hosts().iter().for_each(Host::wait_ready);

        let first = self.host(1);
        first.init(init);
        let (manager_token, worker_token) = (first.token("manager"), first.token("worker"));
        for (number, host) in self.hosts().iter().enumerate().skip(1) {
            let token = if number < usize::from(managers) { &manager_token } else { &worker_token };
            host.join(token, first).ok();
        }
        first.wait_nodes(self.hosts().len());
    }

    /// Returns the process of a running task, through which a story runs commands in the container.
    #[track_caller]
    pub fn enter(&self, task: &TaskRow) -> TaskProcess {
        TaskProcess::of(self.host(1), &task.id)
    }

    #[track_caller]
    pub fn host_named(&self, name: &str) -> &Host {
        let found = self.hosts().iter().find(|host| host.name() == name);
        found.unwrap_or_else(|| panic!("no host is named {name}"))
    }
}

impl Host {
    /// Makes this host the first manager of a new swarm.
    pub fn init(&self, more: &str) {
        let addr = self.addr().to_string();
        self.sh(&format!("swarmctl swarm init --advertise-addr {addr} {more}")).ok();
    }

    /// Returns the token with which a `role` joins.
    pub fn token(&self, role: &str) -> String {
        self.sh(&format!("swarmctl swarm join-token -q {role}")).ok()
    }

    pub fn join(&self, token: &str, manager: &Self) -> Output {
        self.sh(&format!("swarmctl swarm join --token {token} {}:2377", manager.addr()))
    }

    #[track_caller]
    pub fn nodes(&self) -> Vec<NodeRow> {
        self.rows("swarmctl node ls")
    }

    #[track_caller]
    pub fn node(&self, hostname: &str) -> NodeRow {
        let found = self.nodes().into_iter().find(|node| node.hostname == hostname);
        found.unwrap_or_else(|| panic!("no node has the hostname {hostname}"))
    }

    /// Waits until `count` nodes are ready.
    #[track_caller]
    pub fn wait_nodes(&self, count: usize) {
        wait(&format!("{count} nodes to be ready"), TIMEOUT, || {
            let nodes: Vec<NodeRow> = self.try_rows("swarmctl node ls")?;
            let ready = nodes.iter().filter(|node| node.status == "Ready").count();
            if ready == count { Ok(()) } else { Err(format!("{ready} of {count} are: {nodes:#?}")) }
        });
    }

    /// Waits until this manager shows the node `hostname` with `status`.
    #[track_caller]
    pub fn wait_status(&self, hostname: &str, status: &str, bound: Duration) {
        wait(&format!("node {hostname} to be {status}"), bound, || {
            let nodes: Vec<NodeRow> = self.try_rows("swarmctl node ls")?;
            let seen = nodes.iter().any(|node| node.hostname == hostname && node.status == status);
            if seen { Ok(()) } else { Err(format!("{nodes:#?}")) }
        });
    }

    #[track_caller]
    pub fn services(&self) -> Vec<ServiceRow> {
        self.rows("swarmctl service ls")
    }

    #[track_caller]
    pub fn networks(&self) -> Vec<NetworkRow> {
        self.rows("swarmctl network ls")
    }

    #[track_caller]
    pub fn all_tasks(&self) -> Vec<TaskRow> {
        self.rows("swarmctl task ls")
    }

    /// Returns the tasks of the service, including those that have ended.
    #[track_caller]
    pub fn tasks(&self, service: &str) -> Vec<TaskRow> {
        self.all_tasks().into_iter().filter(|task| task.belongs_to(service)).collect()
    }

    #[track_caller]
    pub fn running(&self, service: &str) -> Vec<TaskRow> {
        self.tasks(service).into_iter().filter(TaskRow::running).collect()
    }

    /// Waits until `service` has exactly `count` running tasks and no other task that should run.
    #[track_caller]
    pub fn wait_running(&self, service: &str, count: usize) -> Vec<TaskRow> {
        self.wait_running_within(TIMEOUT, service, count)
    }

    #[track_caller]
    pub fn wait_running_within(&self, bound: Duration, service: &str, count: usize) -> Vec<TaskRow> {
        self.wait_tasks(&format!("{count} running tasks of {service}"), bound, service, |tasks| {
            all_running(tasks, count)
        })
    }

    /// Waits like `wait_running` after `dead` was killed, which counts as running until its node has reported
    /// its end.
    #[track_caller]
    pub fn wait_running_without(&self, dead: &TaskRow, service: &str, count: usize) -> Vec<TaskRow> {
        let what = format!("{count} running tasks of {service} without {}", dead.id);
        self.wait_tasks(&what, TIMEOUT, service, |tasks| {
            all_running(tasks, count).filter(|running| running.iter().all(|task| task.id != dead.id))
        })
    }

    /// Waits until `found` returns a value for the tasks of `service`.
    #[track_caller]
    pub fn wait_tasks<T>(
        &self,
        what: &str,
        bound: Duration,
        service: &str,
        found: impl Fn(&[TaskRow]) -> Option<T>,
    ) -> T {
        wait(what, bound, || {
            let mut tasks: Vec<TaskRow> = self.try_rows("swarmctl task ls")?;
            tasks.retain(|task| task.belongs_to(service));
            found(&tasks).ok_or_else(|| summary(&tasks))
        })
    }

    /// Creates an overlay network and returns its id.
    #[track_caller]
    pub fn create_network(&self, name: &str, subnet: &str) -> String {
        self.sh(&format!("swarmctl network create --driver overlay --subnet {subnet} {name}")).ok()
    }

    /// Creates a service of the image with the web server and waits for it to converge.
    #[track_caller]
    pub fn create_web(&self, lab: &Lab, name: &str, network: &str, replicas: usize) -> Vec<TaskRow> {
        let (image, count) = (lab.web_image(), replicas.to_string());
        self.sh(&format!(
            "swarmctl service create --replicas {count} --network {network} --name {name} {image}"
        ))
        .ok();
        self.wait_running(name, replicas)
    }

    /// Returns the one object that `<object> inspect` shows.
    #[track_caller]
    pub fn inspect(&self, object: &str, name: &str) -> Value {
        let mut found = self.sh(&format!("swarmctl {object} inspect {name} --format json")).objects();
        assert!(found.len() == 1, "{object} inspect {name} shows {} objects", found.len());
        found.remove(0)
    }

    /// Returns the ids of all networks, services and nodes, to show that a command has not changed anything.
    #[track_caller]
    pub fn object_ids(&self) -> BTreeMap<&'static str, BTreeSet<String>> {
        let ids = |kind| self.sh(&format!("swarmctl {kind} ls -q")).ok().lines().map(str::to_owned).collect();
        BTreeMap::from(["network", "service", "node"].map(|kind| (kind, ids(kind))))
    }

    #[track_caller]
    fn rows<T: DeserializeOwned + Debug>(&self, command: &str) -> Vec<T> {
        self.try_rows(command).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the rows that a list command prints, or why it has failed, as it may during an election.
    pub fn try_rows<T: DeserializeOwned>(&self, command: &str) -> Result<Vec<T>, String> {
        let output = self.sh(&format!("{command} --format json"));
        if !output.succeeded() {
            return Err(output.to_string());
        }
        let rows = serde_json::Deserializer::from_str(&output.stdout).into_iter();
        rows.collect::<Result<_, _>>().map_err(|error| format!("unexpected rows: {error}: {output}"))
    }
}

/// Returns the running tasks if there are exactly `count`, and no other task should run or waits to. A task on a node that is
/// down counts as running for as long as its replacement waits.
fn all_running(tasks: &[TaskRow], count: usize) -> Option<Vec<TaskRow>> {
    let wanted = tasks.iter().filter(|task| task.should_run() || task.desired_state == "Ready").count();
    let running: Vec<_> = tasks.iter().filter(|task| task.running()).cloned().collect();
    (running.len() == count && wanted == count).then_some(running)
}

fn summary(tasks: &[TaskRow]) -> String {
    let line = |task: &TaskRow| {
        let TaskRow { name, id, node, desired_state, current_state, error, .. } = task;
        format!("\n  {name} {id} on {node:?}: {current_state}, meant to be {desired_state} {error}")
    };
    if tasks.is_empty() { "there are no tasks".to_owned() } else { tasks.iter().map(line).collect() }
}
