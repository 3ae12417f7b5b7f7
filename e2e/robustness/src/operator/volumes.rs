//! The steps that move volumes, and that use their standbys and other copies.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use super::{Checked, Operator, contents, pick, text};
use crate::disks::{self, Writes};
use crate::report::Invariant;
use crate::swarm::{Event, Node, WORKERS};
use crate::workload::Workload;

/// The purposes of the copies that exist only for the swarm's own work.
const INTERNAL_COPIES: [&str; 2] = ["shadow", "incoming"];
/// The purposes of the copies that keep one state of the data.
const FIXED_COPIES: [&str; 3] = ["replaced", "diverged", "found"];

impl Operator<'_> {
    /// Enters a command that starts an operation on the workload's named volume. Returns whether it has succeeded.
    pub(super) fn operate(&mut self, workload: Workload, line: &str) -> bool {
        workload != Workload::Queue && self.enter(line).is_success
    }

    pub(super) fn move_volume(&mut self, workload: Workload, choice: usize) -> Checked {
        let target = self.pick_other_node(workload, choice);
        if !self.operate(workload, &format!("volume move {} {target}", workload.volume())) {
            return Ok(());
        }

        let model = &self.models[&workload];
        let wanted = &model.current & &self.writes_to(&[workload.volume()]);
        let arrived = self.live_on(workload, target).unwrap_or_default();
        Invariant::SuccessIsTrue.require(model.is_going_back || arrived.is_superset(&wanted), || {
            format!("{target} has {}, and not {}.", disks::names(&arrived), disks::names(&wanted))
        })
    }

    pub(super) fn break_move(&mut self, workload: Workload, choice: usize) {
        let target = self.pick_other_node(workload, choice);
        let victim = self.home(workload).filter(|_| choice % 4 < 2).unwrap_or(target);
        if self.operate(workload, &format!("volume move --detach {} {target}", workload.volume())) {
            self.swarm.wait(Duration::from_millis(choice as u64 * 80));
            self.lose(if choice.is_multiple_of(3) {
                Event::Isolate(victim)
            } else {
                Event::PowerOff(victim)
            });
        }
    }

    pub(super) fn set_standby(&mut self, workload: Workload, flags: &str) {
        self.operate(workload, &format!("volume update {flags} {}", workload.volume()));
    }

    pub(super) fn promote(&mut self, workload: Workload) -> Checked {
        let standbys = self.standbys(workload);
        if standbys.is_empty() || !self.operate(workload, &format!("volume promote {}", workload.volume())) {
            return Ok(());
        }

        let mut nodes = standbys.iter().filter_map(|standby| Node::named(text(standby, "Node")));
        let is_live = nodes.any(|node| self.live_on(workload, node).is_some());
        Invariant::SuccessIsTrue.require(is_live, || "No standby has become the volume.".into())
    }

    pub(super) fn standbys(&mut self, workload: Workload) -> Vec<Value> {
        let mut rows = self.list("volume standby ls").unwrap_or_default();
        rows.retain(|row| Workload::owning(text(row, "Volumes")) == Some(workload) && row["Node"] != "");
        rows
    }

    /// The volumes to which the workload has written.
    pub(super) fn volumes(&self, workload: Workload) -> BTreeSet<String> {
        self.writes.values().filter(|volume| Workload::owning(volume) == Some(workload)).cloned().collect()
    }

    /// The ids of the volume's copies that the swarm lists for the user.
    pub(super) fn copies(&mut self, volume: &str) -> Vec<String> {
        let mut rows = self.list("volume copy ls").unwrap_or_default();
        rows.retain(|row| row["Volume"] == volume && !INTERNAL_COPIES.contains(&text(row, "Purpose")));
        Vec::from_iter(rows.iter().map(|row| text(row, "ID").to_owned()))
    }

    pub(super) fn writes_in_copy(&self, id: &str) -> Option<Writes> {
        let trees = Vec::from_iter(disks::side_copies(self.swarm).into_iter().filter(|tree| tree.name == id));
        (!trees.is_empty()).then(|| disks::union(&trees))
    }

    pub(super) fn revert(&mut self, workload: Workload, choice: usize) -> Checked {
        let Some(id) = pick(self.copies(&workload.volume()), choice) else { return Ok(()) };
        let rows = self.list("volume copy ls").unwrap_or_default();
        let members = rows.iter().filter(|row| row["ID"] == id).map(|row| text(row, "Volume").to_owned());
        let volumes = Vec::from_iter(members);

        // A standby and a history go on changing.
        let is_fixed = |row: &Value| row["ID"] == id && FIXED_COPIES.contains(&text(row, "Purpose"));
        let must_stay = rows.iter().any(is_fixed);

        let before = self.writes_in_copy(&id);
        if !self.operate(workload, &format!("volume revert {} {id}", workload.volume())) {
            return Ok(());
        }
        Invariant::DataStays.require(!must_stay || self.writes_in_copy(&id) == before, || {
            format!("The revert has used up the copy {id}.")
        })?;
        before.map_or(Ok(()), |wanted| self.require_live(workload, &volumes, &wanted))
    }

    /// The times of the points in the histories of standbys, which have no id of their own.
    pub(super) fn points(&mut self, volume: &str) -> Vec<String> {
        let rows = self.list(&format!("volume history {volume}")).unwrap_or_default();
        rows.iter().filter(|row| row["ID"] == "").map(|row| text(row, "Time").to_owned()).collect()
    }

    pub(super) fn rewind(&mut self, workload: Workload, choice: usize) -> Checked {
        let Some(time) = pick(self.points(&workload.volume()), choice) else { return Ok(()) };
        if !self.operate(workload, &format!("volume revert --to {time} {}", workload.volume())) {
            return Ok(());
        }
        let Some(task) = self.task(workload) else { return Ok(()) };

        let model = &self.models[&workload];
        let is_group = !self.ungrouped.contains(&workload);
        let scope = if is_group { model.written.clone() } else { self.writes_to(&[workload.volume()]) };
        let found = &contents(&task) & &scope;
        // The listing drops the fraction of the second.
        let until = humantime::parse_rfc3339(&time).expect("it is a time") + Duration::from_secs(1);

        Invariant::SuccessIsTrue
            .require(model.has_been(&found, &scope, until, self.swarm.is_simulated()), || {
                format!("The volume has {}, which it did not have up to {time}.", disks::names(&found))
            })
    }

    /// Fails unless these volumes have exactly the `wanted` writes: on the task's node, or else on some node.
    pub(super) fn require_live(
        &mut self,
        workload: Workload,
        volumes: &[String],
        wanted: &Writes,
    ) -> Checked {
        // Without their service, the volumes may each have gone to another node.
        let volumes_per_check = if self.ungrouped.contains(&workload) { 1 } else { volumes.len().max(1) };
        volumes
            .chunks(volumes_per_check)
            .try_for_each(|together| self.require_together(workload, together, wanted))
    }

    fn require_together(&mut self, workload: Workload, volumes: &[String], wanted: &Writes) -> Checked {
        let scope = self.writes_to(volumes);
        let wanted = &(wanted & &scope);
        let nodes = self.task(workload).map_or(WORKERS.into(), |task| vec![task.node]);
        let found = Vec::from_iter(
            nodes.into_iter().filter_map(|node| Some(&self.live_on(workload, node)? & &scope)),
        );
        Invariant::SuccessIsTrue.require(found.contains(wanted), || {
            let found = Vec::from_iter(found.iter().map(disks::names)).join(", or ");
            format!("The volume should have {}, but has {found}.", disks::names(wanted))
        })
    }

    pub(super) fn remove_copy(&mut self, workload: Workload, choice: usize) {
        if let Some(id) = pick(self.copies(&workload.volume()), choice) {
            self.enter(&format!("volume copy rm {} {id}", workload.volume()));
        }
    }
}
