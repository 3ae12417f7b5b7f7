//! The control loop that gives each group its standbys. Filling them is left to the `refresher`.
//!
//! Invariant: a standby is dropped only while its source is ready, and enough other standbys are whole.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use proto::model::{CopyId, CopyPurpose, Node, NodeId, Standby, Volume, VolumeName};
use raft_store::{Change, Object, Tables, Transaction};

use crate::features::copies::standbys::{inheritance, obstacles};
use crate::features::copies::state::side_copies::CopySet;
use crate::features::copies::state::standbys::groups::{self, Protected};
use crate::features::copies::state::standbys::records;
use crate::features::copies::state::{choice, destination};
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::volumes::edit;

/// The time for which a standby's node may be down or drained. A reboot must not cost a whole new copy.
pub const REPLACE_AFTER: Duration = Duration::from_mins(10);

pub struct Placer;

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    Add {
        anchor: VolumeName,
        node: NodeId,
    },
    /// The volume gets the policy of its stack.
    Inherit(VolumeName),
    /// The group has changed, so the next refresh should not wait.
    Expedite(CopyId),
    /// The standby's machine has joined the swarm again.
    FollowDisk {
        standby: CopyId,
        node: NodeId,
    },
    /// The standby's copies stay only for its history.
    End {
        standby: CopyId,
        reason: &'static str,
    },
    /// The standby may have the only good data, so its copies stay until the user removes them.
    SetAside {
        standby: CopyId,
        reason: &'static str,
    },
}

impl Reconciler for Placer {
    const NAME: &'static str = "standbys";
    /// Groups split and merge, so all are planned together.
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<()> {
        let matters = match change.object() {
            Object::Volume(_) | Object::VolumeOperation(_) | Object::Node(_) => true,
            Object::Service(_) => {
                let (before, after) = versions(change, Object::as_service);
                before.map(|it| it.spec_version) != after.map(|it| it.spec_version)
            }
            Object::Standby(_) => {
                let (before, after) = versions(change, Object::as_standby);
                before.map(|it| &it.volumes) != after.map(|it| &it.volumes)
            }
            _ => false,
        };
        let is_used = || !view.standbys().is_empty() || view.volumes().with_standby_policy().next().is_some();
        let is_heir = change.object().as_volume().is_some_and(|volume| awaits_policy(view, volume));
        if is_heir || (matters && is_used()) { vec![()] } else { Vec::new() }
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        let Ok(groups) = groups::try_all(view) else { return Plan::default() };

        let mut actions = Vec::from_iter(view.standbys().iter().filter_map(|it| tidy(view, &groups, it)));
        let heirs = view.volumes().iter().filter(|volume| awaits_policy(view, volume));
        actions.extend(heirs.map(|volume| Action::Inherit(volume.id.clone())));
        if actions.is_empty() {
            let settled = groups.iter().filter(|group| is_settled(view, group));
            actions.extend(settled.flat_map(|group| plan_group(view, group, now)));
        }
        // The periodic pass is precise enough for `REPLACE_AFTER`.
        Plan { actions, wake_ups: Vec::new() }
    }

    fn apply(&self, action: &Action, now: SystemTime, tx: &mut Transaction) {
        match action {
            Action::Add { anchor, node } => add(tx, anchor, node),
            Action::Inherit(name) => inherit(tx, name),
            Action::Expedite(id) => records::edit(tx, id, |standby| standby.due_at = Some(now)),
            Action::FollowDisk { standby, node } => records::edit(tx, standby, |it| it.node = node.clone()),
            Action::End { standby, .. } => records::end(tx, standby),
            Action::SetAside { standby, .. } => records::set_aside(tx, standby),
        }
    }

    fn log(&self, action: &Action, _: &Tables) {
        match action {
            Action::End { standby, reason } => tracing::info!(%standby, reason, "a standby has ended"),
            Action::SetAside { standby, reason } => {
                tracing::info!(%standby, reason, "a standby was set aside");
            }
            Action::Add { .. } | Action::Inherit(_) | Action::Expedite(_) | Action::FollowDisk { .. } => {}
        }
    }
}

fn awaits_policy(view: &Tables, volume: &Volume) -> bool {
    volume.standby.is_none() && inheritance::policy_for(view, volume).is_some()
}

fn inherit(tx: &mut Transaction, name: &VolumeName) {
    let bare = tx.volumes().get(name).filter(|volume| volume.standby.is_none());
    if let Some(policy) = bare.and_then(|volume| inheritance::policy_for(tx, volume)).cloned() {
        edit::change(tx, name, |volume| volume.standby = Some(Box::new(policy)));
    }
}

/// Deals with a standby whose source, node or policy is gone.
fn tidy(view: &Tables, groups: &[Protected], standby: &Standby) -> Option<Action> {
    let end = |reason| Some(Action::End { standby: standby.id.clone(), reason });
    let set_aside = |reason| Some(Action::SetAside { standby: standby.id.clone(), reason });
    if !records::has_source(view, standby) {
        return set_aside("its volumes no longer have the data from which it was made");
    }

    let node = records::side_copy(view, standby)?.node();
    if *node != standby.node {
        return Some(Action::FollowDisk { standby: standby.id.clone(), node: node.clone() });
    }
    if view.volume_operations().active_on(&standby.anchor).is_some() {
        return None;
    }

    let group = groups.iter().find(|group| group.volumes.contains(&standby.anchor));
    match (group, records::is_reachable(view, &standby.anchor)) {
        (None, true) if standby.failure.is_none() => end("no volume asks for it"),
        // A refresh also fails if the source has lost its data.
        (None, _) => set_aside("no volume asks for it, but its source may have lost the data"),
        (Some(group), true) if group.source == *node => end("its volumes are on its node now"),
        (Some(_), true) if view.node(node).is_none() => end("its node was removed"),
        (Some(_), _) => None,
    }
}

/// An operation may be about to change the source, or to use a standby.
fn is_settled(view: &Tables, group: &Protected) -> bool {
    let is_certain = choice::check_made(view, &group.group.volumes).is_ok();
    is_certain
        && records::is_ready(view, &group.source)
        && view.volume_operations().active_on(&group.anchor).is_none()
}

fn plan_group(view: &Tables, group: &Protected, now: SystemTime) -> Vec<Action> {
    let wanted = group.policy.count as usize;
    let standbys = group.standbys(view);

    // Groups that have merged may have two standbys on one node.
    let mut taken = BTreeSet::new();
    let mut kept = standbys.clone();
    kept.retain(|standby| taken.insert(standby.node.clone()) && may_stay(view, group, standby, now));
    kept.truncate(wanted);

    let mut actions = Vec::new();
    if kept.len() < wanted {
        let free = candidates(view, group, now).into_iter().filter(|node| !taken.contains(&node.id));
        let add = |node: &Node| Action::Add { anchor: group.anchor.clone(), node: node.id.clone() };
        actions.extend(free.take(wanted - kept.len()).map(add));
    } else if kept.iter().all(|standby| group.missing_in(standby).is_none()) {
        let surplus = standbys.iter().filter(|standby| !kept.contains(standby));
        let reason = "enough other standbys are whole";
        actions.extend(surplus.map(|standby| Action::End { standby: standby.id.clone(), reason }));
    }

    let outdated = kept.iter().filter(|it| it.due_at.is_none() && !it.volumes.keys().eq(&group.volumes));
    actions.extend(outdated.map(|standby| Action::Expedite(standby.id.clone())));
    actions
}

fn may_stay(view: &Tables, group: &Protected, standby: &Standby, now: SystemTime) -> bool {
    let Some(node) = view.node(&standby.node).filter(|node| group.allows(node)) else { return false };
    if records::is_away(view, node) {
        return !node.has_left() && now < node.meta.updated_at + REPLACE_AFTER;
    }
    destination::check(view, &group.group, node, now).is_ok()
}

/// The best first: healthy nodes, those that can renew a lease, and those with the fewest standbys.
fn candidates<'a>(view: &'a Tables, group: &Protected, now: SystemTime) -> Vec<&'a Node> {
    let mut nodes = destination::candidates(view, &group.group, now);
    nodes.retain(|node| group.allows(node));
    nodes.sort_by_cached_key(|node| {
        let standbys = view.standbys().iter().filter(|standby| standby.node == node.id).count();
        (
            !node.conditions().is_empty(),
            !obstacles::can_grant(view, &node.id),
            node.manager.is_some(),
            standbys,
        )
    });
    nodes
}

fn add(tx: &mut Transaction, anchor: &VolumeName, node: &NodeId) {
    let Some(Protected { group, .. }) = groups::of(tx, anchor) else { return };
    group.pin(tx);

    let copies = CopySet::new(node, &group.volumes);
    copies.record(tx, CopyPurpose::Standby);
    tx.create(Standby::new(copies.id, node.clone(), anchor.clone()));
}
