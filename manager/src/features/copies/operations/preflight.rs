//! Finds what would make a move or a restore fail or do harm, before any task stops.

use proto::copy::{Inspected, LiveData};
use proto::model::{CopyPurpose, NodeId, Task, TaskState, UpdateState, VolumeName};
use proto::printable::abridged;
use proto::units::rounded_bytes;
use raft_store::Tables;

use super::describe::node_name;
use super::failure::Failure;
use crate::features::copies::state::group::Group;
use crate::features::copies::state::side_copies::CopySet;
use crate::rules::tasks::slot::is_up_to_date;
use crate::rules::volumes::{affinity, disks, holds};

/// Checks that each task which the move stops comes back as it was, and with its data.
pub(super) fn check_services(view: &Tables, group: &Group) -> Result<(), Failure> {
    let stays = |task: &&Task| {
        task.desired <= TaskState::Running
            && task.job_iteration == 0
            && !group.services.contains(&task.service)
    };
    for task in holds::users(view, &group.volumes).into_iter().filter(stays) {
        if let Some(name) = group.volumes.iter().find(|name| affinity::has_mount(task, name)) {
            return Err(Failure::Permanent(format!(
                "service {} mounts {name} on whichever node it runs, so it would stay behind with an empty \
                 volume: stop it or remove the mount first",
                task.service_annotations.name
            )));
        }
    }
    check_restartable(view, &group.volumes)
}

/// A task that is stopped comes back with the current spec, even if the update to that spec has failed.
pub(super) fn check_restartable(view: &Tables, volumes: &[VolumeName]) -> Result<(), Failure> {
    for task in holds::users(view, volumes) {
        let Some(service) = view.service(&task.service) else { continue };
        let state = service.update_status.as_ref().map(|status| status.state);
        if matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused))
            && !is_up_to_date(service, task)
        {
            return Err(Failure::Permanent(format!(
                "the update of service {} is paused, so its tasks would restart with the spec that has failed: \
                 fix the update or roll it back first",
                service.name()
            )));
        }
    }
    Ok(())
}

pub(super) fn check_source(view: &Tables, node: &NodeId, source: &Inspected) -> Result<(), Failure> {
    for data in &source.volumes {
        if !data.exists {
            return Err(refusal(view, node, &format!("volume {} has disappeared", data.name)));
        }
        if !data.copy_refusal.is_empty() {
            return Err(refusal(view, node, &data.copy_refusal));
        }
    }
    check_no_containers(view, node, source)
}

/// The managers can stop only tasks.
pub(super) fn check_no_containers(
    view: &Tables,
    node: &NodeId,
    inspected: &Inspected,
) -> Result<(), Failure> {
    let is_task =
        |container: &str| container.rsplit('.').next().is_some_and(|id| view.task(&id.into()).is_some());
    for data in &inspected.volumes {
        if let Some(container) = data.containers.iter().find(|name| !is_task(name)) {
            return Err(refusal(
                view,
                node,
                &format!("container {container} uses {}: stop it first", data.name),
            ));
        }
    }
    Ok(())
}

/// Checks the space only if `source` has sizes.
pub(super) fn check_target(
    view: &Tables,
    group: &Group,
    node: &NodeId,
    source: &Inspected,
    target: &Inspected,
) -> Result<(), Failure> {
    for (name, data) in group.volumes.iter().zip(&target.volumes) {
        let obstacle = match view.volumes().get(name).and_then(|volume| volume.kind.host_path()) {
            _ if !data.swap_refusal.is_empty() => data.swap_refusal.clone(),
            _ if let Some(container) = data.containers.first() => {
                format!("container {container} uses its own {name}: stop it first")
            }
            _ if !is_foreign(view, name, node, data) => continue,
            Some(path) => format!("{path} already has other data: move that away first"),
            None => format!("a volume {name} with other data exists there: save and remove that first"),
        };
        return Err(refusal(view, node, &obstacle));
    }

    // Only the node can tell how much of the data an earlier copy has brought.
    if base(view, group, node).is_some() {
        return Ok(());
    }
    let needed = source.volumes.iter().map(|data| data.size_bytes).fold(0, u64::saturating_add);
    match target.volumes.iter().map(|data| data.free_bytes).max() {
        Some(free) if free < needed => {
            let [needed, free] = [needed, free].map(|bytes| rounded_bytes(bytes as f32));
            Err(refusal(view, node, &format!("the data needs {needed}, and only {free} are free")))
        }
        _ => Ok(()),
    }
}

/// Refuses a restore onto data that the managers do not know as the volume's, which no activation replaces.
pub fn check_restore(view: &Tables, copies: &CopySet, target: &Inspected) -> Result<(), Failure> {
    let mut volumes = copies.volumes.iter().zip(&target.volumes);
    let Some((name, _)) = volumes.find(|(name, data)| is_foreign(view, name, &copies.node, data)) else {
        return Ok(());
    };

    let node = node_name(view, &copies.node);
    let remedy = if view.volumes().get(name).is_some_and(|volume| volume.has_data()) {
        "save and remove that first".into()
    } else {
        format!(
            "after \"swarmctl volume place {name} {node}\", a restore replaces that data, and keeps it as a copy"
        )
    };
    Err(Failure::Permanent(format!("node {node} has other data as {name}: {remedy}")))
}

fn is_foreign(view: &Tables, name: &VolumeName, node: &NodeId, data: &LiveData) -> bool {
    let is_known = view.volumes().get(name).is_some_and(|volume| {
        volume.copies().any(|copy| copy.node == *node) || disks::may_be_live_on(volume, node)
    });
    !is_known && data.exists && !data.is_empty
}

/// Copies on the node that a move can continue with, so that it sends only what they lack.
pub(super) fn base(view: &Tables, group: &Group, node: &NodeId) -> Option<CopySet> {
    CopySet::find(view, &group.volumes, node, CopyPurpose::Standby).or_else(|| {
        // The group may have grown since.
        let partial =
            group.volumes.chunks(1).find_map(|one| CopySet::find(view, one, node, CopyPurpose::Incoming))?;
        Some(CopySet { volumes: group.volumes.clone(), ..partial })
    })
}

fn refusal(view: &Tables, node: &NodeId, obstacle: &str) -> Failure {
    Failure::Permanent(format!("node {}: {}", node_name(view, node), abridged(obstacle)))
}
