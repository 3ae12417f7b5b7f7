//! Finds the groups of volumes that ask for standbys, and the policy that applies to each.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto::model::{Failover, HistoryPolicy, Node, NodeId, Standby, StandbyPolicy, VolumeName};
use raft_store::Tables;

use crate::error::Error;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::side_copies;

/// A group in which at least one volume asks for standbys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protected {
    pub volumes: BTreeSet<VolumeName>,
    /// The node of the current copies.
    pub source: NodeId,
    pub policy: StandbyPolicy,
    /// The first volume with a policy, which stands for the group in messages.
    pub anchor: VolumeName,
    pub group: Group,
}

/// For lists. A decision must use [`try_all`], since an error does not mean that no group has a standby.
pub fn all(view: &Tables) -> Vec<Protected> {
    try_all(view).unwrap_or_default()
}

pub fn try_all(view: &Tables) -> Result<Vec<Protected>, Error> {
    let asking = view.volumes().with_standby_policy().filter(|volume| volume.has_data());
    let names = BTreeSet::from_iter(asking.map(|volume| volume.id.clone()));
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let groups = group::of_volumes(view, names)?;
    Ok(groups.into_iter().filter_map(|group| Protected::of(view, group)).collect())
}

pub fn of(view: &Tables, volume: &VolumeName) -> Option<Protected> {
    Protected::of(view, group::of_volume(view, volume).ok()?)
}

impl Protected {
    fn of(view: &Tables, group: Group) -> Option<Self> {
        let members = Vec::from_iter(side_copies::stored(view, &group.volumes));
        let policies = members.iter().filter_map(|volume| volume.standby.as_deref().cloned());

        Some(Self {
            volumes: group.volumes.iter().cloned().collect(),
            source: group.node.clone(),
            policy: policies.reduce(combine)?,
            anchor: members.iter().find(|volume| volume.standby.is_some())?.id.clone(),
            group,
        })
    }

    /// The freshest first.
    pub fn standbys<'a>(&self, view: &'a Tables) -> Vec<&'a Standby> {
        let own = view.standbys().iter().filter(|standby| self.volumes.contains(&standby.anchor));
        let mut standbys = Vec::from_iter(own.map(|standby| &**standby));
        standbys.sort_by_key(|standby| Reverse(standby.as_of));
        standbys
    }

    /// Returns a volume of the group that the standby's last generation lacks.
    pub fn missing_in(&self, standby: &Standby) -> Option<&VolumeName> {
        self.volumes.iter().find(|name| !standby.volumes.contains_key(*name))
    }

    /// Returns whether the policy lets this node have a standby.
    pub fn allows(&self, node: &Node) -> bool {
        let named = &self.policy.nodes;
        node.id != self.source && (named.is_empty() || named.iter().any(|name| has_name(node, name)))
    }
}

pub fn has_name(node: &Node, name: &str) -> bool {
    [node.id.as_str(), node.name(), node.hostname()].iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// The result loses no more writes than either policy allows.
fn combine(one: StandbyPolicy, other: StandbyPolicy) -> StandbyPolicy {
    let careful = |one: Failover, other: Failover| Failover {
        max_age: one.max_age.min(other.max_age),
        lease: one.lease.max(other.lease),
    };

    StandbyPolicy {
        count: one.count.max(other.count),
        interval: one.interval.min(other.interval),
        failover: one.failover.zip(other.failover).map(|(one, other)| careful(one, other)),
        nodes: [one.nodes, other.nodes].concat(),
        history: HistoryPolicy {
            keep: one.history.keep.max(other.history.keep),
            limit_bytes: one.history.limit_bytes.max(other.history.limit_bytes),
        },
    }
}
