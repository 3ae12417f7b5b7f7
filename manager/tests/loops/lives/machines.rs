//! Machines whose disks outlive their nodes, and whose tasks write a row when they start.

use std::collections::{BTreeMap, BTreeSet};

use manager::features::copies::inventory::survey::{Questions, Survey};
use manager::features::copies::recovery::restored;
use manager::rules::volumes::{edit, reports};
use proto::model::*;
use proto::volume::{Holding, InventoryItem, Report};
use raft_store::Tables;

use super::project::{STACK, UNNAMED};
use crate::support::*;

pub const MACHINES: usize = 3;

#[derive(Default)]
pub struct Machines {
    machines: [Machine; MACHINES],
    /// For each volume and host path, the machine with its last row.
    last_rows: BTreeMap<String, usize>,
    joins: u32,
}

#[derive(Default)]
struct Machine {
    node: Option<NodeId>,
    /// The volumes that exist, and the places with rows.
    created: BTreeSet<String>,
    written: BTreeSet<String>,
    /// The tasks that run, each with the places that it writes to.
    processes: BTreeMap<TaskId, Vec<String>>,
    /// The processes that have got their signal. They end a second later.
    stopping: BTreeSet<TaskId>,
}

impl Machines {
    pub async fn join(world: &World) -> Self {
        let mut machines = Self::default();
        for machine in 0..MACHINES {
            let node = machines.new_node(machine);
            world.put(node).await;
        }
        machines
    }

    fn new_node(&mut self, machine: usize) -> Node {
        self.joins += 1;
        let mut node = capable_node(&format!("n{}", self.joins));
        let description = node.description.as_mut().unwrap();
        description.hostname = format!("m{machine}");
        description.engine.labels.insert(DISK_LABEL.into(), format!("disk{machine}"));
        self.machines[machine].node = Some(node.id.clone());
        self.machines[machine].processes.clear();
        node
    }

    fn node(&self, machine: usize) -> NodeId {
        self.machines[machine].node.clone().unwrap()
    }

    pub fn has_rows(&self, place: &str) -> bool {
        self.last_rows.contains_key(place)
    }

    /// The machine with the last row of a volume or host path.
    pub fn home_of(&self, place: &str) -> usize {
        self.last_rows[place]
    }

    /// Gives a machine data of which the store knows nothing.
    pub fn fill(&mut self, machine: usize, volume: &str) {
        self.machines[machine].created.insert(volume.into());
        self.machines[machine].written.insert(volume.into());
    }

    pub fn wipe(&mut self, machine: usize, volume: &str) {
        self.machines[machine].created.remove(volume);
        self.machines[machine].written.remove(volume);
    }

    pub async fn drain(&self, world: &World, machine: usize) {
        world
            .change_node(self.node(machine).as_str(), |node| node.spec.availability = Availability::Drain)
            .await;
    }

    /// Its tasks keep running.
    pub async fn cut_off(&self, world: &World, machine: usize) {
        world.change_node(self.node(machine).as_str(), |node| node.status.state = NodeState::Down).await;
    }

    pub async fn repair(&self, world: &World) {
        for machine in 0..MACHINES {
            let repair = |node: &mut Node| {
                node.spec.availability = Availability::Active;
                node.status.state = NodeState::Ready;
            };
            world.change_node(self.node(machine).as_str(), repair).await;
        }
    }

    pub async fn rejoin(&mut self, world: &World, machine: usize, is_removed: bool) {
        let old = self.node(machine);
        let leave = |node: &mut Node| {
            node.status.state = NodeState::Down;
            node.status.mark_as_left();
        };
        world.change_node(old.as_str(), leave).await;
        if is_removed {
            world.write(|tx| tx.remove(&old)).await;
        }
        world.plan_all().await;

        let node = self.new_node(machine);
        world.put(node).await;
    }

    /// The machine becomes the first manager of a swarm from a backup, and registers a moment later.
    pub async fn restore(&mut self, world: &World, machine: usize) {
        let old = self.node(machine);
        let new = self.new_node(machine);
        let unregistered = Node { description: None, status: NodeStatus::default(), ..new.clone() };
        let replace = |tx: &mut raft_store::Transaction| {
            tx.remove(&old);
            edit::pass_on(tx, &old, &unregistered);
            tx.create(unregistered.clone());
            restored::demand_inventories(tx);
        };
        world.write(replace).await;
        world.plan_all().await;

        world
            .change_node(new.id.as_str(), |node| {
                *node = Node { meta: node.meta, owes_inventory: true, ..new.clone() }
            })
            .await;
    }

    pub async fn crash(&mut self, world: &World) {
        let view = world.store.view();
        for machine in self.machines.iter_mut().filter(|machine| machine.is_connected(&view)) {
            for id in std::mem::take(&mut machine.processes).into_keys() {
                if view.task(&id).is_some_and(|task| !task.status.state.is_terminal()) {
                    world.observe(&id, TaskState::Failed).await;
                }
            }
        }
    }

    pub fn answer(&self, view: &Tables, questions: &Questions) -> Survey {
        let mut survey = Survey::default();
        for (node, request) in questions.requests(view) {
            let machine =
                self.machines.iter().find(|it| it.node.as_ref() == Some(&node.id) && it.is_connected(view));
            let Some(machine) = machine else {
                survey.failures.insert(node.id.clone(), "is down".into());
                continue;
            };
            // Each machine has the host path.
            let holding = |place: String| {
                let exists = place.starts_with('/') || machine.created.contains(&place);
                let is_empty = !machine.written.contains(&place);
                (place, Holding { exists, is_empty, ..Holding::default() })
            };
            let volumes = request.volumes.into_keys().map(holding).collect();
            let places = if request.in_detail { &machine.created } else { &machine.written };
            let listed = places.iter().filter(|place| request.take_inventory && !place.starts_with('/'));
            let inventory = listed
                .map(|name| InventoryItem {
                    name: name.clone(),
                    unnamed_at: UNNAMED.into(),
                    stack: STACK.into(),
                    is_empty: !machine.written.contains(name),
                    ..InventoryItem::default()
                })
                .collect();
            survey.reports.insert(
                node.id.clone(),
                Report {
                    volumes,
                    paths: request.paths.into_iter().map(holding).collect(),
                    inventory,
                    ..Report::default()
                },
            );
        }
        survey
    }

    /// Lets each task take one step, and returns whether any did.
    pub async fn work(&mut self, world: &World) -> bool {
        let view = world.store.view();
        let mut has_worked = false;

        let questions = restored::questions(&view);
        if !questions.is_empty() {
            let first = self.answer(&view, &questions);
            let further = restored::follow_up(&view, &first);
            let survey = if further.is_empty() { first } else { self.answer(&view, &further) };
            world.write(|tx| drop(restored::record(tx, &survey))).await;
            has_worked = true;
        }

        for index in 0..MACHINES {
            if !self.machines[index].is_connected(&view) {
                continue;
            }
            self.machines[index].processes.retain(|id, _| view.task(id).is_some_and(|task| task.is_placed()));

            for task in view.tasks().by_node(&self.node(index)).filter(|task| task.is_placed()) {
                let state = task.desired.min(TaskState::Shutdown);
                if task.status.state < state {
                    has_worked = true;
                    if self.reach(index, task, state) {
                        report(world, task, state).await;
                    }
                }
            }
        }
        self.check_known(&world.store.view());
        has_worked
    }

    /// Returns false while the task's process is still stopping.
    fn reach(&mut self, index: usize, task: &Task, state: TaskState) -> bool {
        let machine = &mut self.machines[index];
        if state == TaskState::Shutdown {
            if machine.processes.contains_key(&task.id) && machine.stopping.insert(task.id.clone()) {
                return false;
            }
            machine.processes.remove(&task.id);
            return true;
        }

        let mounts = Vec::from_iter(
            task.spec.container.mounts.iter().map(|mount| (place(task, mount), mount.read_only)),
        );
        machine.created.extend(mounts.iter().map(|(place, _)| place.clone()));
        if state != TaskState::Running {
            return true;
        }

        let name = &task.annotations.name;
        for (place, read_only) in &mounts {
            let last = self.last_rows.get(place).copied().unwrap_or(index);
            assert!(last == index, "{name} starts on m{index}, but the data of {place} are on m{last}");
            if !read_only {
                let writer = machine.processes.iter().find(|(_, written)| written.contains(place));
                assert_eq!(writer, None, "{name} is a second writer of {place}");
                machine.written.insert(place.clone());
                self.last_rows.insert(place.clone(), index);
            }
        }
        let written = mounts.into_iter().filter(|(_, read_only)| !read_only).map(|(place, _)| place);
        machine.processes.insert(task.id.clone(), written.collect());
        true
    }

    /// The managers delete no data, so they must not forget any either.
    fn check_known(&self, view: &Tables) {
        for (index, machine) in self.machines.iter().enumerate() {
            let disk = DiskId::from(format!("disk{index}"));
            for place in &machine.written {
                let mut known =
                    view.volumes().iter().filter(|it| it.kind.host_path().unwrap_or(it.id.as_str()) == place);
                let is_known =
                    known.any(|volume| volume.copies().any(|copy| copy.disk.as_ref() == Some(&disk)));
                assert!(
                    is_known,
                    "{place} on m{index} is forgotten: {:#?}",
                    Vec::from_iter(view.volumes().iter())
                );
            }
        }
    }
}

impl Machine {
    fn is_connected(&self, view: &Tables) -> bool {
        self.node
            .as_ref()
            .and_then(|id| view.node(id))
            .is_some_and(|node| node.status.state == NodeState::Ready)
    }
}

fn place(task: &Task, mount: &Mount) -> String {
    if !mount.source.is_empty() {
        return mount.source.clone();
    }
    let service = task.service_annotations.name.clone();
    SlotMount { service, slot: task.slot, path: mount.target.clone() }.volume_name().to_string()
}

/// Does what the dispatcher does with a status.
async fn report(world: &World, task: &Task, state: TaskState) {
    let is_of_slot =
        |mount: &Mount| place(task, mount).starts_with(&format!("{}.", task.service_annotations.name));
    let writable = task.spec.container.mounts.iter().filter(|mount| !mount.read_only);
    let kept_data = writable.filter_map(|mount| match mount.host_path() {
        Some(path) => Some(KeptData::HostPath(path.into())),
        None => is_of_slot(mount).then(|| KeptData::UnnamedVolume(UNNAMED.into())),
    });
    let container = ContainerStatus { pid: 1, kept_data: kept_data.collect(), ..ContainerStatus::default() };
    let status = TaskStatus { container: Some(container), ..TaskStatus::new(state, "", world.now()) };

    world.write(|tx| reports::record(tx, task, &status)).await;
    world.change_task(&task.id, |task| task.status = status.clone()).await;
}
