//! Finds the reasons for which a group gets no lease: its fence would leak, or could close without cause.

use proto::model::{NetworkMode, NodeId, NodeState, Service, Slot};
use raft_store::Tables;

use crate::error::Error;
use crate::features::copies::state::standbys::groups::Protected;
use crate::rules::tasks::future_task::future_task;

/// Refuses automatic failover for tasks that cannot be fenced.
pub fn check(view: &Tables, group: &Protected) -> Result<(), Error> {
    let Some(reason) = group.policy.failover.and_then(|_| unfenceable(view, group)) else { return Ok(()) };
    Err(Error::Precondition(format!(
        "volume {} cannot fail over automatically, because {reason}: give the service only overlay networks, \
         or choose manual failover",
        group.anchor
    )))
}

pub(super) fn unfenceable(view: &Tables, group: &Protected) -> Option<String> {
    group.group.slots.iter().find_map(|(service, slot)| leak(view, group, view.service(service)?, *slot))
}

fn leak(view: &Tables, group: &Protected, service: &Service, slot: Slot) -> Option<String> {
    let task = &service.spec.task;
    let network = if task.network_mode == NetworkMode::Host {
        "the host's network".to_owned()
    } else if let Some(owner) = &task.network_owner {
        format!("the network of service {owner}")
    } else {
        let mut networks = task.networks.iter().filter_map(|config| view.networks().get(&config.network));
        let other = networks.find(|network| network.state.is_some() && network.vni().is_none())?;
        format!("the {} network {}", other.spec.driver.name, other.name())
    };

    let mounts_volume = future_task(service, &service.spec, slot).uses_any(&group.volumes);
    mounts_volume.then(|| format!("service {} uses {network}, which cannot be fenced", service.name()))
}

/// Returns whether the managers keep their quorum without this node. Otherwise its loss would silence both
/// grantors at once.
pub fn can_grant(view: &Tables, node: &NodeId) -> bool {
    let managers = Vec::from_iter(view.nodes().managers());
    let others = managers.iter().filter(|it| it.id != *node && it.status.state != NodeState::Down);
    managers.iter().all(|manager| manager.id != *node) || 2 * others.count() > managers.len()
}
