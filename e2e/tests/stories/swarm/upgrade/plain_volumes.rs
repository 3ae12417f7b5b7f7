//! The data of services without a stack, before and after an upgrade. Up to 0.5, it did not hold their tasks.

use std::collections::{BTreeMap, BTreeSet};

use e2e::{Lab, TaskProcess, TaskRow};

/// Each service with its flags, and the number of its tasks.
const SERVICES: [(&str, &str, usize); 6] = [
    ("named", "--mount src=orders,dst=/data", 1),
    ("unnamed", "--mount dst=/data", 1),
    ("same-name", "--mount src=shard,dst=/data --replicas 2 --replicas-max-per-node 1", 2),
    ("unnamed-pair", "--mount dst=/data --replicas 2", 2),
    ("everywhere", "--mount dst=/data --mode global", 4),
    ("host-path", "--mount type=bind,src=/srv/plain,dst=/data", 1),
];

pub struct PlainVolumes<'a> {
    lab: &'a Lab,
    /// The processes before the upgrade, by the ids of their tasks.
    processes: BTreeMap<String, TaskProcess>,
    /// The name and the node of each task, which it has written to its volume.
    places: BTreeSet<String>,
}

impl<'a> PlainVolumes<'a> {
    pub fn create(lab: &'a Lab) -> Self {
        for host in lab.hosts() {
            host.sh("mkdir /srv/plain").ok();
        }
        for (name, flags, _) in SERVICES {
            let quick = "--detach --stop-grace-period 0s --update-monitor 0s";
            lab.host(1).sh(&format!("swarmctl service create {quick} --name {name} {flags} $IMG")).ok();
        }

        let tasks = tasks(lab);
        for task in &tasks {
            lab.enter(task).sh(&format!("echo {} >/data/place", place(task))).ok();
        }
        Self { lab, processes: processes(lab), places: tasks.iter().map(place).collect() }
    }

    #[track_caller]
    pub fn assert_undisturbed(&self) {
        assert_eq!(processes(self.lab), self.processes, "the upgrade has moved or restarted a task");
    }

    /// Checks that the successor of each task finds its data, although other nodes have more room.
    pub fn check(&self) {
        self.assert_undisturbed();

        let manager = self.lab.host(1);
        for node in
            BTreeSet::from(["named", "unnamed"].map(|name| manager.wait_running(name, 1).remove(0).node))
        {
            let place = format!("--replicas 4 --constraint node.hostname=={node}");
            manager.sh(&format!("swarmctl service create --name busy-{node} {place} $IMG")).ok();
        }
        for (name, ..) in SERVICES {
            manager.sh(&format!("swarmctl service update --env-add WORD=after {name}")).ok();
        }

        let tasks = tasks(self.lab);
        assert_eq!(BTreeSet::from_iter(tasks.iter().map(place)), self.places);
        for task in &tasks {
            assert!(!self.processes.contains_key(&task.id), "{} was not updated", task.name);
            assert_eq!(self.lab.enter(task).sh("cat /data/place").ok(), place(task));
        }
    }
}

fn tasks(lab: &Lab) -> Vec<TaskRow> {
    SERVICES.iter().flat_map(|&(name, _, count)| lab.host(1).wait_running(name, count)).collect()
}

fn processes(lab: &Lab) -> BTreeMap<String, TaskProcess> {
    tasks(lab).iter().map(|task| (task.id.clone(), lab.enter(task))).collect()
}

fn place(task: &TaskRow) -> String {
    format!("{}@{}", task.name, task.node)
}
