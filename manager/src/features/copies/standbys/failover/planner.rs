//! The control loop that issues leases, revokes them from lost nodes, and then promotes standbys.
//!
//! Invariant: a lease outlasts the promotion that relies on it, because its end lifts the holder's fence.

use std::time::SystemTime;

use lease::promotion::{Presence, Step};
use lease::{Grantor, Timing};
use proto::model::{CopyId, Lease, LeaseId, Meta, NodeId};
use raft_store::{Change, Object, Tables, Transaction};

use super::handover;
use super::status::{grantor, lease_of, presence, successor};
use crate::features::copies::standbys::promotion::{self, Loss};
use crate::features::copies::state::standbys::groups::{self, Protected};
use crate::features::copies::state::standbys::records;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};

pub struct Planner;

/// Each action has the lease in the version from which it was planned.
#[derive(Debug)]
pub enum Action {
    Issue(Lease),
    Update(Lease),
    Revoke(Lease, Reason),
    End(Lease, Reason),
    Promote(Lease, NodeId),
    Refresh { lease: Lease, standby: CopyId, due_at: SystemTime },
}

/// Why a lease is revoked or ends.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Reason {
    #[error("its holder is down, and a standby can take over")]
    HolderLost,
    #[error("its holder shuts down, and a standby has all writes")]
    HandedOver,
    #[error("its holder shuts down, and no standby can take over")]
    NoHandover,
    #[error("its holder has returned before the failover")]
    HolderReturned,
    #[error("it needs another standby or length, or cannot be renewed safely")]
    Outdated,
    #[error("its volumes have moved, or no longer fail over automatically")]
    Obsolete,
}

impl Reconciler for Planner {
    const NAME: &'static str = "failover";
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<()> {
        if view.standbys().is_empty() && view.leases().is_empty() {
            return Vec::new();
        }

        let has_handover = || {
            view.leases().iter().any(|lease| !lease.managers.is_revoked && handover::is_needed(view, lease))
        };
        let matters = match change.object() {
            Object::Lease(_) | Object::Volume(_) | Object::Node(_) | Object::Service(_) => true,
            Object::Task(_) | Object::Standby(_) if has_handover() => true,
            // A refresh that only makes a standby younger changes nothing here.
            Object::Standby(_) => {
                let (before, after) = versions(change, Object::as_standby);
                before.map(|it| &it.volumes) != after.map(|it| &it.volumes)
            }
            _ => false,
        };
        Vec::from_iter(matters.then_some(()))
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        let mut groups = groups::all(view);
        groups.retain(|group| group.policy.failover.is_some());

        let needed = Vec::from_iter(groups.iter().filter_map(|group| Some(&lease_of(view, group)?.id)));
        let obsolete = view.leases().iter().filter(|lease| !needed.contains(&&lease.id));
        let mut actions =
            Vec::from_iter(obsolete.map(|lease| Action::End(Lease::clone(lease), Reason::Obsolete)));
        actions.extend(groups.iter().filter_map(|group| plan_group(view, group, now)));

        actions.retain(|action| action.applies_to(view));
        Plan { actions, wake_ups: Vec::new() }
    }

    fn apply(&self, action: &Action, _: SystemTime, tx: &mut Transaction) {
        if !action.applies_to(tx) {
            return;
        }
        // A promotion that starts meanwhile writes its hold into the volumes.
        action.lease().volumes.iter().for_each(|name| tx.expect_unchanged(name));

        match action {
            Action::Issue(lease) => {
                tx.create(Lease { id: LeaseId::from_random(rand::random()), ..lease.clone() });
            }
            Action::Update(lease) => tx.update(lease.clone()),
            Action::Revoke(lease, _) => {
                tx.update(Lease { managers: lease.managers.revoked(), ..lease.clone() });
            }
            Action::End(lease, _) => tx.remove(&lease.id),
            Action::Promote(lease, node) => promote(tx, lease, node),
            Action::Refresh { standby, due_at, .. } => {
                records::edit(tx, standby, |it| it.due_at = Some(*due_at));
            }
        }
    }

    fn log(&self, action: &Action, view: &Tables) {
        let Lease { id, volumes, holder, .. } = action.lease();
        let stored = view.leases().get(id);

        match action {
            Action::Revoke(_, reason) if stored.is_some_and(|lease| lease.managers.is_revoked) => {
                tracing::info!(?volumes, %holder, %reason, "revoked a lease, which cuts off its holder's tasks");
            }
            Action::End(_, reason) if stored.is_none() => {
                tracing::info!(?volumes, %holder, %reason, "ended a lease, so nothing fails over without a new one");
            }
            Action::Promote(_, to) if volumes.iter().any(|it| promotion::under_way(view, it).is_some()) => {
                let reason = "the holder is down, and its lease has expired";
                tracing::warn!(?volumes, from = %holder, %to, reason, "failing over to a standby");
            }
            _ => {}
        }
    }
}

impl Action {
    const fn lease(&self) -> &Lease {
        let (Self::Issue(lease)
        | Self::Update(lease)
        | Self::Revoke(lease, _)
        | Self::End(lease, _)
        | Self::Promote(lease, _)
        | Self::Refresh { lease, .. }) = self;
        lease
    }

    fn applies_to(&self, view: &Tables) -> bool {
        let lease = self.lease();
        let is_current = match self {
            Self::Issue(_) => view.leases().iter().all(|other| other.volumes.is_disjoint(&lease.volumes)),
            _ => view.leases().get(&lease.id).is_some_and(|stored| stored.meta.version == lease.meta.version),
        };
        is_current && lease.volumes.iter().all(|name| promotion::under_way(view, name).is_none())
    }
}

fn plan_group(view: &Tables, group: &Protected, now: SystemTime) -> Option<Action> {
    let holder = presence(view, &group.source);
    let Some(lease) = lease_of(view, group) else {
        return wanted_lease(view, group).filter(|_| holder == Presence::Present).map(Action::Issue);
    };

    let is_handing_over = handover::can_begin(view, lease);
    let lost_at = (holder == Presence::Lost || is_handing_over).then(|| lease.lost_at.unwrap_or(now));
    if lost_at != lease.lost_at {
        return Some(Action::Update(Lease { lost_at, ..lease.clone() }));
    }

    if is_handing_over && holder == Presence::Present {
        return plan_handover(view, group, lease);
    }

    // A holder that nobody can replace keeps its lease, since it may still serve some clients.
    let next_node = || successor(view, group, lease, now).ok().map(|standby| standby.node.clone());
    match lease::promotion::plan(lease.managers, lease.has_expired, holder) {
        Some(Step::Revoke) => next_node().map(|_| Action::Revoke(lease.clone(), Reason::HolderLost)),
        Some(Step::Promote) => next_node().map(|node| Action::Promote(lease.clone(), node)),
        Some(Step::Replace) => Some(Action::End(lease.clone(), Reason::HolderReturned)),
        None if holder == Presence::Lost => None,
        None => {
            let fits = |wanted: Lease| wanted.standby == lease.standby && wanted.timing == lease.timing;
            (!wanted_lease(view, group).is_some_and(fits))
                .then(|| Action::End(lease.clone(), Reason::Outdated))
        }
    }
}

/// The machine waits until its lease is revoked or has ended.
fn plan_handover(view: &Tables, group: &Protected, lease: &Lease) -> Option<Action> {
    if lease.managers.is_revoked {
        return None;
    }
    if handover::is_complete(view, group, lease) {
        return Some(Action::Revoke(lease.clone(), Reason::HandedOver));
    }
    if grantor(view, group).is_err() {
        return Some(Action::End(lease.clone(), Reason::NoHandover));
    }

    group.standbys(view).into_iter().find_map(|standby| {
        let due_at = handover::earlier_refresh(standby, lease)?;
        Some(Action::Refresh { lease: lease.clone(), standby: standby.id.clone(), due_at })
    })
}

/// The lease gets its id when it is issued.
fn wanted_lease(view: &Tables, group: &Protected) -> Option<Lease> {
    Some(Lease {
        id: LeaseId::from(""),
        meta: Meta::default(),
        volumes: group.volumes.clone(),
        holder: group.source.clone(),
        standby: grantor(view, group).ok()?.clone(),
        timing: Timing { length: group.policy.failover?.lease },
        managers: Grantor::default(),
        lost_at: None,
        has_expired: false,
    })
}

fn promote(tx: &mut Transaction, lease: &Lease, node: &NodeId) {
    let Some(volume) = lease.volumes.first() else { return };
    if presence(tx, &lease.holder) == Presence::Present {
        return;
    }

    tx.expect_unchanged(&lease.id);
    if let Err(error) = promotion::start(tx, volume, Some(node), Loss::Accepted) {
        tracing::error!(%volume, %error, "cannot fail over to a standby");
    }
}
