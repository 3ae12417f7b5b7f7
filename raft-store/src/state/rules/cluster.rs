//! The cluster: there is only one, and its task policy keeps allowing what services need.

use proto::model::Cluster;

use super::{Check, Rules};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for Cluster {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        match tables.cluster() {
            Some(cluster) => Err(Violation::Exists { id: ObjectId::from(&cluster.id) }),
            None => Ok(()),
        }
    }

    /// The manager that narrows the policy may not know a service that another one has just written.
    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let Some(Object::Cluster(before)) = before else { return Ok(()) };
        let old = before.spec.task_policy;
        let new = self.spec.task_policy;

        let mut containers = tables.services().iter().map(|service| &service.spec.task.container);
        let is_needed = old != new
            && containers.any(|container| {
                (old.allow_privileged && !new.allow_privileged && container.privileged)
                    || (old.allow_devices && !new.allow_devices && !container.devices.is_empty())
            });
        if is_needed {
            return Err(Violation::Immutable { id: ObjectId::from(&self.id), field: "task_policy" });
        }
        Ok(())
    }
}
