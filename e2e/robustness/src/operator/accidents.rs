//! The steps that lose data, nodes, time or the managers' state.

use std::collections::btree_map::Entry;
use std::fs;
use std::time::Duration;

use super::backups::Fate;
use super::{NOTICING_TIME, Operator, REFRESH_TIME, text};
use crate::disks::{self, Writes};
use crate::model::RETENTION;
use crate::swarm::Event;
use crate::workload::Workload;

impl Operator<'_> {
    /// Deletes each `nth` file of the current data.
    pub(super) fn wipe(&mut self, workload: Workload, nth: usize) {
        let is_known = !self.models[&workload].is_going_back;
        let Some(home) = self.home(workload).filter(|home| is_known && !self.away.contains_key(home)) else {
            return;
        };

        let mut wiped = Writes::new();
        for tree in self.live_trees(workload).iter().filter(|tree| tree.node == home) {
            let doomed = Writes::from_iter(tree.writes.iter().copied().step_by(nth));
            for write in &doomed {
                fs::remove_file(disks::path_of(&tree.path, *write)).expect("the file was just read");
            }
            if !doomed.is_empty() {
                let names = disks::names(&doomed);
                self.transcript.push(format!("{home}$ cd volumes/{}/_data && rm {names}", tree.name));
            }
            wiped.extend(doomed);
        }

        let now = self.swarm.now();
        let model = self.model(workload);
        model.adopt(&model.current - &wiped, now);
        model.limit(&wiped, now + RETENTION);
        self.accept_accident(workload, &wiped);
    }

    /// The swarm is not to blame for the writes of which an accident has left no usable copy.
    pub(super) fn accept_accident(&mut self, workload: Workload, hit: &Writes) {
        let lost = hit - &self.within_reach(workload);
        self.model(workload).give_up(&lost);
    }

    /// The writes in the workload's volumes and backups, and in the copies that the swarm lists.
    pub(super) fn within_reach(&mut self, workload: Workload) -> Writes {
        let mut ids = Vec::from_iter(self.volumes(workload).iter().flat_map(|volume| self.copies(volume)));
        ids.extend(self.standbys(workload).iter().map(|standby| text(standby, "ID").to_owned()));

        let mut writes = &disks::union(&self.live_trees(workload)) | &self.writes_in_backups();
        writes.extend(ids.iter().filter_map(|id| self.writes_in_copy(id)).flatten());
        writes
    }

    fn cause(&mut self, event: Event) {
        self.transcript.push(event.to_string());
        self.swarm.cause(event);
    }

    /// Causes an event, and gives the swarm the time to notice it.
    pub(super) fn disturb(&mut self, event: Event) {
        self.cause(event);
        self.swarm.wait(NOTICING_TIME);
    }

    pub(super) fn lose(&mut self, event: Event) {
        let (node, repair) = match event {
            Event::PowerOff(node) => (node, Event::PowerOn(node)),
            Event::Isolate(node) => (node, Event::Reconnect(node)),
            _ => unreachable!("{event:?} loses no node"),
        };
        if let Entry::Vacant(entry) = self.away.entry(node) {
            entry.insert(repair);
            self.disturb(event);
        }
    }

    pub(super) fn repair(&mut self) {
        if self.away.is_empty() {
            return;
        }
        for repair in std::mem::take(&mut self.away).into_values() {
            self.cause(repair);
        }
        self.models.values_mut().for_each(|model| model.has_forsaken_absent_copy = false);
        self.swarm.wait(NOTICING_TIME);
    }

    pub(super) fn lose_quorum(&mut self) {
        if self.has_quorum {
            self.has_quorum = false;
            self.cause(Event::LoseQuorum);
        }
    }

    pub(super) fn regain_quorum(&mut self) {
        if !self.has_quorum {
            self.has_quorum = true;
            self.disturb(Event::RegainQuorum);
        }
    }

    pub(super) fn wait_a_day(&mut self) {
        self.regain_quorum();
        self.cause(Event::Pause(RETENTION + Duration::from_hours(1)));
        self.swarm.wait(2 * REFRESH_TIME);
        self.change_fate(None, Fate::Gone, Fate::NoticeablyGone);
    }

    pub(super) fn save_state(&mut self) {
        if self.has_quorum {
            self.saved = Some(self.setup.clone());
            self.cause(Event::SaveState);
        }
    }

    /// All nodes return to the restored swarm, which could not know of their data otherwise.
    pub(super) fn restore_state(&mut self) {
        let Some(saved) = self.saved.clone().filter(|_| self.has_quorum) else { return };
        self.setup = saved;
        self.change_fate(None, Fate::NoticeablyGone, Fate::Gone);

        self.cause(Event::RestoreState);
        self.repair();
        self.swarm.wait(NOTICING_TIME);
    }
}
