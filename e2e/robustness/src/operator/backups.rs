//! The steps that make, restore and lose backups.

use std::fs;

use super::{Checked, Operator, pick, text};
use crate::disks::{self, Writes};
use crate::report::Invariant;
use crate::workload::Workload;

const TARGET: &str = "backups";

#[derive(Clone)]
pub struct Backup {
    pub id: String,
    pub workload: Workload,
    pub volumes: Vec<String>,
    /// `None` if the model did not know the current data.
    pub writes: Option<Writes>,
    pub fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Stored,
    /// The swarm has had no reason to look at the storage since.
    Gone,
    /// The swarm has used the storage since, or has had the time for a regular check.
    NoticeablyGone,
}

impl Operator<'_> {
    pub(super) fn add_target(&mut self) {
        let folder = self.swarm.shared_folder().join(TARGET);
        fs::create_dir_all(&folder).expect("the shared folder is writable");
        let output = self.enter(&format!("backup target add offsite {}", folder.display()));
        assert!(output.is_success, "{}", output.text());
    }

    pub(super) fn back_up(&mut self, workload: Workload) -> Checked {
        let before = self.complete_backups().unwrap_or_default();
        if !self.operate(workload, &format!("backup create --volume {}", workload.volume())) {
            return Ok(());
        }

        let Some(listed) = self.complete_backups() else { return Ok(()) };
        let id = listed.into_iter().find(|id| !before.contains(id));
        Invariant::SuccessIsTrue.require(id.is_some(), || "No new backup is listed as complete.".into())?;
        let id = id.unwrap_or_default();

        // A volume without data is left out, with a warning.
        let parts = self.list(&format!("backup ls {id}")).unwrap_or_default();
        if parts.iter().all(|part| text(part, "Status") == "saved") {
            let volumes = Vec::from_iter(parts.iter().map(|part| text(part, "Volume").to_owned()));
            let model = &self.models[&workload];
            let writes = (!model.is_going_back && self.home(workload).is_some())
                .then(|| &model.current & &self.writes_to(&volumes));
            self.change_fate(Some(workload), Fate::Gone, Fate::NoticeablyGone);
            self.backups.push(Backup { id, workload, volumes, writes, fate: Fate::Stored });
        }
        Ok(())
    }

    pub(super) fn complete_backups(&mut self) -> Option<Vec<String>> {
        let rows = self.list("backup ls")?;
        let complete = rows.iter().filter(|row| text(row, "Status") == "complete");
        Some(complete.map(|row| text(row, "ID").to_owned()).collect())
    }

    fn pick_backup(&self, workload: Workload, choice: usize) -> Option<Backup> {
        pick(self.backups.iter().filter(|backup| backup.workload == workload).cloned().collect(), choice)
    }

    pub(super) fn restore(&mut self, workload: Workload, choice: usize) -> Checked {
        let Some(Backup { id, volumes, writes, .. }) = self.pick_backup(workload, choice) else {
            return Ok(());
        };
        if !self.operate(workload, &format!("backup restore {id}")) {
            return Ok(());
        }
        writes.map_or(Ok(()), |wanted| self.require_live(workload, &volumes, &wanted))
    }

    pub(super) fn remove_backup(&mut self, workload: Workload, choice: usize) {
        let Some(Backup { id, .. }) = self.pick_backup(workload, choice) else { return };
        self.enter(&format!("backup rm {id}"));
        for backup in self.backups.iter_mut().filter(|backup| backup.id == id) {
            backup.fate = Fate::Gone;
        }
        // The command may have failed, so the backup proves nothing either way.
        if self.complete_backups().is_none_or(|listed| listed.contains(&id)) {
            self.backups.retain(|backup| backup.id != id);
        }
    }

    /// As a lifecycle rule of the storage might.
    pub(super) fn delete_repository(&mut self, workload: Workload) {
        let repository = format!("volumes/{}", workload.volume());
        for folder in disks::entries(&self.swarm.shared_folder().join(TARGET)) {
            if fs::remove_dir_all(folder.join(&repository)).is_ok() {
                self.transcript.push(format!("$ rm -r {TARGET}/*/{repository}"));
                let hit = self.writes_in_backups();
                self.change_fate(Some(workload), Fate::Stored, Fate::Gone);
                self.accept_accident(workload, &hit);
            }
        }
    }

    pub(super) fn change_fate(&mut self, workload: Option<Workload>, from: Fate, to: Fate) {
        let own = self.backups.iter_mut().filter(|backup| workload.is_none_or(|it| it == backup.workload));
        own.filter(|backup| backup.fate == from).for_each(|backup| backup.fate = to);
    }

    pub(super) fn writes_in_backups(&self) -> Writes {
        let stored = self.backups.iter().filter(|backup| backup.fate == Fate::Stored);
        stored.flat_map(|backup| backup.writes.iter().flatten()).copied().collect()
    }
}
