//! Gives the benchmarks one interface to both systems that they compare: swarmd, and Docker's swarm mode.
//!
//! Both print tasks in Docker's format, so the same code reads both.

use std::net::{IpAddr, Ipv4Addr};

use serde_json::Value;

use crate::command::Output;
use crate::command::run;
use crate::docker::DockerSwarm;
use crate::lab::Lab;
use crate::paths::program;
use crate::process;
use crate::swarm::TIMEOUT;
use crate::task::TaskProcess;
use crate::wait::{wait, wait_precisely};

/// A running swarm of either system.
pub trait Orchestrator {
    fn name(&self) -> &'static str;
    fn lab(&self) -> &Lab;
    /// Runs a command against the first manager. The arguments must be ones that both systems understand.
    fn command(&self, arguments: &[&str]) -> Output;
    /// Runs a command against the manager on host `number`.
    fn command_on(&self, number: usize, arguments: &[&str]) -> Output;
    /// Inspects a task.
    fn inspect_task(&self, id: &str) -> Output;
    /// Returns the number of containers on all hosts, in whatever state.
    fn containers(&self) -> usize;

    /// Creates a service without a virtual address, because Docker's virtual addresses need IPVS, which not
    /// every kernel has.
    fn create(&self, service: &str, network: &str, replicas: usize) {
        let count = replicas.to_string();
        let image = self.lab().web_image();
        let create = ["service", "create", "--detach", "--endpoint-mode", "dnsrr", "--replicas", &count];
        self.command(&[&create[..], &["--network", network, "--name", service, &image]].concat()).ok();
    }

    /// Returns the constraint that places a task on host `number`.
    fn constraint(&self, number: usize) -> String;

    /// The system's default endpoint mode, if it works on every kernel; else `dnsrr`.
    fn endpoint_mode(&self) -> &'static str;

    /// Creates a service on host `number` with the system's `endpoint_mode`, and does not wait for its tasks.
    fn create_on_host(&self, service: &str, network: &str, number: usize, replicas: usize) {
        let (count, place, image) = (replicas.to_string(), self.constraint(number), self.lab().web_image());
        let create = ["service", "create", "--detach", "--endpoint-mode", self.endpoint_mode()];
        let place = ["--constraint", &place, "--replicas", &count];
        let rest = ["--network", network, "--name", service, &image];
        self.command(&[&create[..], &place, &rest].concat()).ok();
    }

    fn create_network(&self, name: &str, subnet: &str) {
        self.command(&["network", "create", "--driver", "overlay", "--subnet", subnet, name]).ok();
    }

    /// Returns the ids of the tasks that run and should run.
    fn running(&self, service: &str) -> Vec<String> {
        self.running_on(1, service)
    }

    /// Returns the same as `running`, from the manager on host `number`.
    fn running_on(&self, number: usize, service: &str) -> Vec<String> {
        running(&self.command_on(number, &["service", "ps", "--no-trunc", "--format", "json", service]))
    }

    fn wait_running(&self, service: &str, count: usize) {
        wait_precisely(&format!("{count} tasks of {service} at {}", self.name()), TIMEOUT * 5, || {
            let running = self.running(service).len();
            if running == count { Ok(()) } else { Err(format!("{running} run")) }
        });
    }

    /// Removes the service and waits until no container is left.
    fn remove(&self, service: &str) {
        self.command(&["service", "rm", service]).ok();
        wait(&format!("the containers of {} to go", self.name()), TIMEOUT * 2, || match self.containers() {
            0 => Ok(()),
            left => Err(format!("{left} are left")),
        });
    }

    /// Returns each running task's process and overlay address.
    fn endpoints(&self, service: &str) -> Vec<(TaskProcess, Ipv4Addr)> {
        self.running(service).iter().filter_map(|id| endpoint(&self.inspect_task(id).stdout)).collect()
    }
}

/// Reads the rows of `service ps`, one JSON object a line.
fn running(output: &Output) -> Vec<String> {
    let rows = output.stdout.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let runs = |row: &Value| {
        let state = row["CurrentState"].as_str().unwrap_or_default();
        row["DesiredState"] == "Running" && state.starts_with("Running")
    };
    rows.filter(runs).filter_map(|row| row["ID"].as_str().map(str::to_owned)).collect()
}

fn endpoint(inspected: &str) -> Option<(TaskProcess, Ipv4Addr)> {
    let task: Value = serde_json::from_str(inspected).ok()?;
    let pid = task.pointer("/0/Status/ContainerStatus/PID")?.as_i64()?;
    let address = task.pointer("/0/NetworksAttachments/0/Addresses/0")?.as_str()?;
    let address = address.split('/').next()?.parse().ok()?;
    Some((TaskProcess { pid: i32::try_from(pid).ok()? }, address))
}

/// A lab with a swarm of swarmd.
#[derive(Debug)]
pub struct Swarmd<'a>(pub &'a Lab);

impl Swarmd<'_> {
    /// Returns the first virtual address of a service.
    pub fn virtual_address(&self, service: &str) -> IpAddr {
        let shown = self.0.host(1).inspect("service", service);
        let address = shown.pointer("/Endpoint/VirtualIPs/0/Addr").and_then(Value::as_str);
        let address = address.and_then(|address| address.split('/').next()?.parse().ok());
        address.unwrap_or_else(|| panic!("no virtual address: {shown:#}"))
    }
}

impl Orchestrator for Swarmd<'_> {
    fn name(&self) -> &'static str {
        "swarmd"
    }

    fn lab(&self) -> &Lab {
        self.0
    }

    fn command(&self, arguments: &[&str]) -> Output {
        self.command_on(1, arguments)
    }

    fn command_on(&self, number: usize, arguments: &[&str]) -> Output {
        // Without a shell, whose time must not count in a benchmark.
        run(&program("swarmctl"), &[&["-H", &self.0.host(number).socket()], arguments].concat())
    }

    fn inspect_task(&self, id: &str) -> Output {
        self.command(&["task", "inspect", id])
    }

    fn constraint(&self, number: usize) -> String {
        format!("node.hostname=={}", self.0.host(number).name())
    }

    fn endpoint_mode(&self) -> &'static str {
        "vip"
    }

    fn containers(&self) -> usize {
        process::in_cgroup(self.0.name()).len()
    }
}

impl Orchestrator for DockerSwarm<'_> {
    fn name(&self) -> &'static str {
        "Docker"
    }

    fn lab(&self) -> &Lab {
        self.lab
    }

    fn command(&self, arguments: &[&str]) -> Output {
        self.command_on(1, arguments)
    }

    fn command_on(&self, number: usize, arguments: &[&str]) -> Output {
        self.daemons()[number - 1].docker(arguments)
    }

    fn inspect_task(&self, id: &str) -> Output {
        self.command(&["inspect", "--type", "task", id])
    }

    /// All Docker daemons of a lab have the machine's hostname, so the constraint names the node's id.
    fn constraint(&self, number: usize) -> String {
        let info = ["info", "--format", "{{.Swarm.NodeID}}"];
        format!("node.id=={}", self.daemons()[number - 1].docker(&info).ok())
    }

    fn endpoint_mode(&self) -> &'static str {
        "dnsrr"
    }

    fn containers(&self) -> usize {
        self.daemons().iter().map(|daemon| daemon.docker(&["ps", "-aq"]).stdout.lines().count()).sum()
    }
}
