//! Ends a history: repairs the swarm, solves its problems, and gets back all that it claims to have.

use super::backups::{Backup, Fate};
use super::{Checked, Operator, REFRESH_TIME};
use crate::disks;
use crate::report::Invariant;
use crate::workload::Workload;

impl Operator<'_> {
    pub(super) fn audit(&mut self) -> Checked {
        self.regain_quorum();
        self.repair();
        self.activate();
        self.wait(REFRESH_TIME);
        self.check()?;

        if !self.releases.is_empty() {
            self.release_alone()?;
        }
        self.solve_problems()?;
        for workload in Workload::ALL {
            self.require_within_reach(workload)?;
        }
        if self.is_all_well() {
            self.restore_backups()?;
        }
        Ok(())
    }

    fn require_within_reach(&mut self, workload: Workload) -> Checked {
        let promised = self.models[&workload].promised(self.swarm.now());
        if promised.is_empty() {
            return Ok(());
        }

        let mut missing = &promised - &self.within_reach(workload);
        for volume in self.volumes(workload) {
            let own = self.writes_to(std::slice::from_ref(&volume));
            for time in self.points(&volume) {
                if missing.is_disjoint(&own) {
                    break;
                }
                self.enter(&format!("volume revert --to {time} {volume}"));
                missing = &missing - &disks::union(&self.live_trees(workload));
            }
        }
        Invariant::DataStays.require(missing.is_empty(), || {
            format!("A disk has {} of {}, but no command offers it.", disks::names(&missing), workload.name())
        })
    }

    fn restore_backups(&mut self) -> Checked {
        let listed = self.complete_backups().unwrap_or_default();
        let mut backups = self.backups.clone();
        backups.retain(|backup| backup.fate == Fate::Stored && listed.contains(&backup.id));

        for Backup { id, workload, volumes, writes, .. } in backups {
            if !self.insist(&format!("backup restore {id}")).is_success {
                return Invariant::AllIsWell.require(false, || format!("Backup {id} cannot be restored."));
            }
            writes.map_or(Ok(()), |wanted| self.require_live(workload, &volumes, &wanted))?;
        }
        Ok(())
    }
}
