//! The checks that follow each step. They change nothing in the swarm.

use serde_json::Value;

use super::backups::Fate;
use super::{Checked, Operator, contents, text};
use crate::disks;
use crate::report::Invariant;
use crate::workload::Workload;

impl Operator<'_> {
    pub(super) fn check(&mut self) -> Checked {
        self.check_writers()?;
        for workload in Workload::ALL {
            self.check_task(workload)?;
        }
        self.check_promises()?;

        if self.is_all_well() {
            self.check_backups()?;
            Workload::ALL.into_iter().try_for_each(|workload| self.check_standbys(workload))?;
        }
        Ok(())
    }

    pub(super) fn problems(&mut self) -> Option<Vec<Value>> {
        self.list("status")?.first()?["Problems"].as_array().cloned()
    }

    /// Data that lacks a protection casts no doubt on the backups and standbys that are listed.
    pub(super) fn is_all_well(&mut self) -> bool {
        self.problems()
            .is_some_and(|problems| problems.iter().all(|it| text(it, "Code") == "data_unprotected"))
    }

    /// A task on a node that is cut off writes to a copy that the operator has given up.
    fn check_writers(&mut self) -> Checked {
        let tasks = Vec::from_iter(self.swarm.tasks().into_iter().filter(|task| task.version.is_none()));
        for (index, one) in tasks.iter().enumerate() {
            for other in &tasks[..index] {
                let is_shared = one.mounts.iter().any(|mount| other.mounts.contains(mount));
                let are_rivals = Workload::owning(&one.service) == Workload::owning(&other.service)
                    && [one, other].iter().all(|task| !self.away.contains_key(&task.node));
                Invariant::OneWriter.require(!is_shared && !are_rivals, || {
                    format!("{} runs on {}, and {} on {}.", one.service, one.node, other.service, other.node)
                })?;
            }
        }
        Ok(())
    }

    fn check_task(&mut self, workload: Workload) -> Checked {
        let Some(task) = self.task(workload) else { return Ok(()) };
        let found = contents(&task);
        let model = &self.models[&workload];

        Invariant::SuccessIsTrue.require(model.is_going_back || found.is_superset(&model.current), || {
            let missing = disks::names(model.current.difference(&found));
            format!(
                "{} runs on {} without {missing}, and nobody has agreed to that.",
                task.service, task.node
            )
        })?;

        // An operation that has outlived its command may yet swap the data.
        if model.is_going_back && self.list("volume operation ls").is_none_or(|rows| !rows.is_empty()) {
            let now = self.swarm.now();
            self.model(workload).note(found, now);
            return Ok(());
        }
        let now = self.swarm.now();
        self.model(workload).is_going_back = false;
        self.model(workload).adopt(found, now);
        Ok(())
    }

    /// Any trace of a write counts here. The audit at the end finds out whether a command can bring it back.
    pub(super) fn check_promises(&mut self) -> Checked {
        let kept = &disks::traces(self.swarm) | &self.writes_in_backups();
        let now = self.swarm.now();
        for (workload, model) in &self.models {
            let gone = &model.promised(now) - &kept;
            Invariant::DataStays.require(gone.is_empty(), || {
                format!("No disk and no backup has {} of {} any more.", disks::names(&gone), workload.name())
            })?;
        }
        Ok(())
    }

    fn check_backups(&mut self) -> Checked {
        if self.backups.iter().all(|backup| backup.fate != Fate::NoticeablyGone) {
            return Ok(());
        }
        let listed = self.complete_backups().unwrap_or_default();
        self.backups.iter().filter(|backup| backup.fate == Fate::NoticeablyGone).try_for_each(|backup| {
            Invariant::AllIsWell.require(!listed.contains(&backup.id), || {
                format!("Backup {} is listed as complete, but the storage has lost it.", backup.id)
            })
        })
    }

    fn check_standbys(&mut self, workload: Workload) -> Checked {
        if self.models[&workload].written.is_empty() {
            return Ok(());
        }
        for standby in self.standbys(workload).iter().filter(|row| text(row, "State") == "fresh") {
            // A volume that has left the group keeps its copy, for the history.
            let volumes = Vec::from_iter(text(standby, "Volumes").split(',').map(String::from));
            let mut trees = disks::side_copies(self.swarm);
            trees.retain(|tree| {
                tree.name == text(standby, "ID")
                    && disks::volume_of(tree).is_some_and(|it| volumes.contains(&it))
            });

            let found = (!trees.is_empty()).then(|| disks::union(&trees));
            let scope = self.writes_to(&volumes);
            let model = &self.models[&workload];
            let is_whole = |found| model.has_been(found, &scope, self.swarm.now(), self.swarm.is_simulated());

            Invariant::AllIsWell.require(found.as_ref().is_some_and(is_whole), || {
                let found = found.as_ref().map_or("no files".into(), disks::names);
                format!("The fresh standby on {} has {found}, which the volume never had.", standby["Node"])
            })?;
        }
        Ok(())
    }
}
