//! The ports of one node that tasks have in host mode, and the choice of free ones.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use proto::model::{DYNAMIC_HOST_PORTS, Port, PortConfig, Protocol, Task};
use raft_store::Tables;

#[derive(Default)]
pub struct HostPorts<'a>(BTreeMap<Port, Vec<&'a PortConfig>>);

impl<'a> HostPorts<'a> {
    /// Counts the published ports that the task has.
    pub fn reserve(&mut self, task: &'a Task) {
        for config in task.host_ports() {
            config.port().into_iter().for_each(|port| self.0.entry(port).or_default().push(config));
        }
    }

    /// Undoes [`Self::reserve`]. Another task with the same port keeps it.
    pub fn release(&mut self, task: &Task) {
        for config in task.host_ports() {
            if let Some(holders) = config.port().and_then(|port| self.0.get_mut(&port))
                && let Some(position) = holders.iter().position(|held| *held == config)
            {
                holders.swap_remove(position);
            }
        }
    }

    /// Returns whether the task's published ports are free, and there are enough for those that it leaves open.
    pub fn has_room(&self, task: &Task, view: &Tables) -> bool {
        if task.host_ports().next().is_none() {
            return true;
        }
        let is_taken = |config: &PortConfig| {
            let others = config.port().and_then(|port| self.0.get(&port));
            others.into_iter().flatten().any(|other| other.is_on(config.host_ip))
        };
        let has_enough = |protocol| {
            let needed = open_ports(task).filter(|config| config.protocol == protocol).count();
            self.free(task, protocol, view).take(needed).count() == needed
        };
        !task.host_ports().any(is_taken) && Protocol::ALL.into_iter().all(has_enough)
    }

    /// Chooses and counts the published ports that the task leaves open, in their order.
    pub fn choose(&mut self, task: &'a Task, view: &Tables) -> Vec<u16> {
        if open_ports(task).next().is_none() {
            return Vec::new();
        }
        let mut free = Protocol::ALL.map(|protocol| self.free(task, protocol, view));
        let chosen =
            open_ports(task).filter_map(|config| Some((free[config.protocol as usize].next()?, config)));
        let chosen: Vec<(Port, &PortConfig)> = chosen.collect();
        drop(free);
        chosen.iter().for_each(|(port, config)| self.0.entry(*port).or_default().push(config));
        chosen.iter().map(|(port, _)| port.number).collect()
    }

    /// Each task begins elsewhere, so that its replacement gets another port if a program of the node has this one.
    fn free(&self, task: &Task, protocol: Protocol, view: &Tables) -> impl Iterator<Item = Port> {
        let mut hasher = DefaultHasher::new();
        task.id.hash(&mut hasher);
        let count = DYNAMIC_HOST_PORTS.len();
        let numbers = DYNAMIC_HOST_PORTS.cycle().skip(hasher.finish() as usize % count).take(count);
        let ports = numbers.map(move |number| Port { protocol, number });
        ports.filter(|port| !self.0.contains_key(port) && view.services().by_port(*port).next().is_none())
    }
}

fn open_ports(task: &Task) -> impl Iterator<Item = &PortConfig> {
    task.host_ports().filter(|config| config.published.is_none())
}
