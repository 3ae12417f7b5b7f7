//! The steps that deploy, scale and remove workloads, let them write, and drain their nodes.

use std::fs;

use super::{Checked, Operator, REPORTING_TIME, SETTLING_TIME, contents, text};
use crate::disks::{self, Writes};
use crate::report::Invariant;
use crate::swarm::{Node, WORKERS};
use crate::workload::Workload;

impl Operator<'_> {
    fn stack(&self, workload: Workload) -> &'static str {
        if workload == Workload::Shop && self.setup.is_shop_renamed { "shop2" } else { workload.name() }
    }

    pub(super) fn service(&self, workload: Workload) -> String {
        if workload.is_stack() { format!("{}_app", self.stack(workload)) } else { workload.name().into() }
    }

    pub(super) fn deploy(&mut self, workload: Workload) -> Checked {
        let name = self.stack(workload);
        let image = self.swarm.image().to_owned();
        let line = if workload.is_stack() {
            let file = self.swarm.shared_folder().join(format!("{}.yaml", workload.name()));
            fs::write(&file, workload.stack_file(&image)).expect("the shared folder is writable");
            format!("stack deploy -c {} {name}", file.display())
        } else {
            format!(
                "service create --name {name} --stop-grace-period 1s --mount {} {image}",
                workload.mount()
            )
        };
        if !self.enter(&line).is_success {
            return Ok(());
        }

        self.setup.deleted.retain(|deleted| *deleted != workload);
        // A deploy keeps a number of replicas that was set by hand.
        if !self.setup.scaled.contains(&workload) {
            self.require_task(workload)?;
        }
        self.check()?;
        self.write();
        Ok(())
    }

    pub(super) fn scale(&mut self, workload: Workload, replicas: u8) -> Checked {
        self.setup.scaled.push(workload);
        let output = self.enter(&format!("service scale {}={replicas}", self.service(workload)));
        if output.is_success && replicas > 0 { self.require_task(workload) } else { Ok(()) }
    }

    fn require_task(&mut self, workload: Workload) -> Checked {
        let is_running = self.swarm.tasks().iter().any(|it| Workload::owning(&it.service) == Some(workload));
        Invariant::SuccessIsTrue.require(is_running, || format!("No task of {} runs.", workload.name()))
    }

    pub(super) fn restart(&mut self, workload: Workload) {
        if self.task(workload).is_some() {
            self.enter(&format!("service update --force {}", self.service(workload)));
        }
    }

    pub(super) fn rename(&mut self) -> Checked {
        if self.task(Workload::Shop).is_none() || !self.remove(Workload::Shop) {
            return Ok(());
        }
        self.setup.is_shop_renamed ^= true;
        self.deploy(Workload::Shop)
    }

    pub(super) fn remove(&mut self, workload: Workload) -> bool {
        self.ungrouped.push(workload);
        let kind = if workload.is_stack() { "stack" } else { "service" };
        self.enter(&format!("{kind} rm {}", self.stack(workload))).is_success
    }

    pub(super) fn remove_with_data(&mut self, workload: Workload) -> Checked {
        let Some(task) = self.task(workload) else { return Ok(()) };
        self.model(workload).give_up_all();
        self.setup.deleted.push(workload);

        let output = if workload.is_stack() {
            self.enter(&format!("stack rm --volumes {}", self.stack(workload)))
        } else if self.remove(workload) {
            self.wait(SETTLING_TIME);
            let volume = disks::volume_name(&task.mounts[0]);
            self.enter(&format!("volume rm --discard --node {} {volume}", task.node))
        } else {
            return Ok(());
        };

        let left = task.mounts.iter().find(|mount| mount.exists()).filter(|_| output.is_success);
        Invariant::SuccessIsTrue.require(left.is_none(), || format!("{left:?} still exists."))
    }

    /// Each task writes a file to each of its volumes, even if its node is cut off.
    pub(super) fn write(&mut self) {
        let now = self.swarm.now();
        for task in self.swarm.tasks() {
            let Some(workload) = Workload::owning(&task.service) else { continue };
            let before = contents(&task);
            let mut new = Writes::new();
            for mount in &task.mounts {
                let write = self.writes.len() as u32 + 1;
                self.writes.insert(write, disks::volume_name(mount));
                new.extend(disks::write(mount, write).then_some(write));
            }
            self.transcript.push(format!(
                "# {} on {} writes {}",
                task.service,
                task.node,
                disks::names(&new)
            ));

            let is_away = self.away.contains_key(&task.node);
            let is_replaced = is_away && self.task(workload).is_some();
            let is_deleted = self.setup.deleted.contains(&workload);
            let model = self.model(workload);
            if !is_away || (before == model.current && !is_replaced && !model.is_going_back && !is_deleted) {
                model.adopt(&before | &new, now);
            } else {
                model.note(&before | &new, now);
                model.keep(&new, (is_deleted || model.has_forsaken_absent_copy).then_some(now));
            }
        }
        self.swarm.wait(REPORTING_TIME);
    }

    pub(super) fn drain(&mut self, node: Node) {
        self.enter(&format!("node update --availability drain {node}"));
    }

    /// The command must move the data of each workload, or else name it.
    pub(super) fn drain_with_volumes(&mut self, node: Node) -> Checked {
        let mut held = Vec::new();
        for (workload, model) in &self.models {
            if self.home(*workload) == Some(node) && !model.current.is_empty() && !model.is_going_back {
                held.push((*workload, model.current.clone()));
            }
        }
        let output = self.enter(&format!("node update --availability drain --move-volumes {node}"));
        if !output.is_success {
            return Ok(());
        }

        self.swarm.wait(SETTLING_TIME);
        for (workload, writes) in held.iter().filter(|(it, _)| !output.text().contains(it.name())) {
            let has_them = |node| self.live_on(*workload, node).is_some_and(|live| live.is_superset(writes));
            let has_moved = WORKERS.into_iter().any(|other| other != node && has_them(other));
            let name = workload.name();

            Invariant::DataStays.require(has_moved || has_them(node), || {
                format!("The drain has deleted the data of {name}, without a word.")
            })?;
            Invariant::SuccessIsTrue.require(has_moved, || {
                format!("The drain has left the data of {name} on {node}, without a word.")
            })?;
        }
        Ok(())
    }

    pub(super) fn activate(&mut self) {
        let nodes = self.list("node ls").unwrap_or_default();
        let drained = nodes.iter().filter(|node| text(node, "Availability").eq_ignore_ascii_case("drain"));
        for node in drained.filter_map(|node| Node::named(text(node, "Hostname"))) {
            if WORKERS.contains(&node) {
                self.enter(&format!("node update --availability active {node}"));
            }
        }
    }
}
