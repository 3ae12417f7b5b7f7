//! Checks services against the swarm's policy for privileged tasks and devices, and a narrower policy against the services.

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{FailureAction, Service, TaskPolicy, TaskSpec, TaskState, UpdateState};
use raft_store::{Tables, Transaction};

use crate::error::{Error, enumerate};
use crate::rules::capabilities;

/// A setting that the policy has to allow.
struct Permission {
    /// The field of the container, and the end of the flag `--allow-…`.
    name: &'static str,
    what: &'static str,
    is_needed: fn(&TaskSpec) -> bool,
    is_given: fn(TaskPolicy) -> bool,
}

const PERMISSIONS: [Permission; 2] = [
    Permission {
        name: "privileged",
        what: "privileged tasks",
        is_needed: |task| task.container.has_privileged_process(),
        is_given: |policy| policy.allow_privileged,
    },
    Permission {
        name: "devices",
        what: "tasks with devices",
        is_needed: |task| !task.container.devices.is_empty(),
        is_given: |policy| policy.allow_devices,
    },
];

pub(super) fn check_service(tx: &mut Transaction, task: &TaskSpec) -> Result<(), Error> {
    for Permission { name, what, is_given, .. } in
        PERMISSIONS.iter().filter(|needed| (needed.is_needed)(task))
    {
        let Some(cluster) = tx.cluster().filter(|cluster| is_given(cluster.spec.task_policy)).cloned() else {
            return Err(Error::Conflict {
                field: format!("spec.task.container.{name}"),
                reason: format!(
                    "the swarm does not allow {what}: allow them with \"swarmctl swarm update --allow-{name}\""
                ),
            });
        };
        tx.expect_unchanged(&cluster.id);
    }
    Ok(())
}

pub(crate) fn check_change(tables: &Tables, old: TaskPolicy, new: TaskPolicy) -> Result<(), Error> {
    if new != old && new != TaskPolicy::default() {
        capabilities::check(tables, Capability::TaskPolicy)?;
    }
    for permission in PERMISSIONS.iter().filter(|given| (given.is_given)(old) && !(given.is_given)(new)) {
        let users = tables.services().iter().filter(|service| uses(tables, service, permission));
        let mut users: Vec<_> = users.map(|service| service.name().to_owned()).collect();
        if !users.is_empty() {
            users.sort_unstable();
            let (name, what, users) = (permission.name, permission.what, enumerate(&users));
            return Err(Error::Conflict {
                field: format!("spec.task_policy.allow_{name}"),
                reason: format!(
                    "it cannot be turned off, since service {users} has {what}: update or remove the service first"
                ),
            });
        }
    }
    Ok(())
}

/// An update that has not ended leaves tasks of the previous spec, and may go back to it by itself.
fn uses(tables: &Tables, service: &Arc<Service>, Permission { is_needed, .. }: &Permission) -> bool {
    let is_updating =
        service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::Updating);
    let may_go_back = is_updating && service.spec.update.failure_action == FailureAction::Rollback;
    let mut live = tables
        .tasks()
        .by_service(&service.id)
        .filter(|task| task.desired < TaskState::Shutdown && !task.status.state.is_terminal());
    is_needed(&service.spec.task)
        || service.previous_spec.as_ref().is_some_and(|previous| may_go_back && is_needed(&previous.task))
        || live.any(|task| is_needed(&task.spec))
}
