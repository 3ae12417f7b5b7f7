//! Counts the tasks of a node that need each version of a secret or config, so that it is sent once and taken away after
//! the last one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use proto::model::{DataId, DataKind, Task, TaskSpec, TaskState};

#[derive(Default)]
pub(super) struct NeededData {
    /// The versions that the node has, each with the number of references to it.
    sent: BTreeMap<DataId, (DataKind, usize)>,
    /// The versions whose number has dropped to zero. Another task of the same batch may need them again.
    released: BTreeSet<DataId>,
}

impl NeededData {
    /// Counts a task's references, and returns the versions that the node does not have yet.
    pub(super) fn add(&mut self, spec: &TaskSpec) -> Vec<DataId> {
        let mut new = Vec::new();
        for reference in &spec.container.data_references {
            match self.sent.entry(reference.id.clone()) {
                Entry::Occupied(sent) => sent.into_mut().1 += 1,
                Entry::Vacant(place) => {
                    new.push(place.key().clone());
                    place.insert((reference.kind, 1));
                }
            }
        }
        new
    }

    pub(super) fn release(&mut self, spec: &TaskSpec) {
        for reference in &spec.container.data_references {
            let Some((_, count)) = self.sent.get_mut(&reference.id) else { continue };
            *count -= 1;
            if *count == 0 {
                self.released.insert(reference.id.clone());
            }
        }
    }

    /// Forgets and returns the versions that no task needs any more.
    pub(super) fn take_unneeded(&mut self) -> Vec<(DataKind, DataId)> {
        let unneeded = |id| match self.sent.entry(id) {
            Entry::Occupied(sent) if sent.get().1 == 0 => {
                let (id, (kind, _)) = sent.remove_entry();
                Some((kind, id))
            }
            _ => None,
        };
        std::mem::take(&mut self.released).into_iter().filter_map(unneeded).collect()
    }
}

/// Returns whether the task has secrets or configs, and may still start.
pub(super) fn needs_data(task: &Task) -> bool {
    let may_start = task.desired <= TaskState::Running && !task.status.state.is_terminal();
    may_start && !task.spec.container.data_references.is_empty()
}
