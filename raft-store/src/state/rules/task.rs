//! Tasks: the objects that they refer to exist, they never change their node, and their observed state only moves
//! forward.

use proto::capabilities::Capability;
use proto::model::{NetworkId, Task};

use super::{Check, Rules};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::tables::tasks::{MAX_TASKS_0_2, data_versions};
use crate::state::violation::Violation;

/// Room for a million slots with their history.
const MAX_TASKS: usize = 1 << 23;

impl Rules for Task {
    fn limit(&self, tables: &Tables) -> usize {
        // Capabilities are slow to read, so the count comes first.
        let is_limited = tables.tasks().exceeds_old_limit()
            && !tables.nodes().managers().all(|manager| manager.can(Capability::ManyTasks));
        if is_limited { MAX_TASKS_0_2 } else { MAX_TASKS }
    }

    fn check_transition(&self, before: &Object) -> Check {
        let Some(before) = before.as_task() else { return Ok(()) };
        let immutable = |field| Err(Violation::Immutable { id: ObjectId::from(&self.id), field });
        if before.service != self.service {
            return immutable("service");
        }
        if before.slot != self.slot {
            return immutable("slot");
        }
        if before.node.is_some() && before.node != self.node {
            return immutable("node");
        }
        let from = before.status.state;
        let to = self.status.state;
        if to < from {
            return Err(Violation::Backwards { task: self.id.clone(), from, to });
        }
        Ok(())
    }

    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let before = before.and_then(Object::as_task);
        let missing = |missing: ObjectId| Err(Violation::Missing { missing, by: ObjectId::from(&self.id) });
        if before.is_none() && tables.service(&self.service).is_none() {
            return missing((&self.service).into());
        }
        if before.is_none()
            && let Some(version) = data_versions(self).find(|id| tables.data_objects().get(id).is_none())
        {
            return missing(version.into());
        }
        if let Some(node) = &self.node
            && before.is_none_or(|before| before.node.is_none())
            && tables.node(node).is_none()
        {
            return missing(node.into());
        }
        let was_attached =
            |id: &NetworkId| before.is_some_and(|before| before.attachments.iter().any(|a| a.network == *id));
        let mut attached = self.attachments.iter().map(|attachment| &attachment.network);
        match attached.find(|network| !was_attached(network) && tables.networks().get(network).is_none()) {
            Some(network) => missing(network.into()),
            None => Ok(()),
        }
    }
}
