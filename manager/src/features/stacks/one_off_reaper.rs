//! The control loop that removes the job of a one-off task when its client has stopped renewing the lease, or has lost its
//! access token.

use std::time::SystemTime;

use proto::model::{OneOff, Service, ServiceId};
use raft_store::{Change, Kind, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems};
use crate::rules::rights::valid_token;

pub struct OneOffReaper {
    /// The start of this leader's term. No client could renew its lease while there was no leader.
    pub leader_since: SystemTime,
}

impl OneOffReaper {
    fn expiry(&self, tables: &Tables, job: &Service, now: SystemTime) -> Option<SystemTime> {
        let one_off = job.one_off.as_ref()?;
        let of_lease = one_off.renewed_at.max(self.leader_since) + OneOff::LEASE;
        let of_token = one_off
            .token
            .as_ref()
            .and_then(|id| valid_token(tables, id, now).map_or(Some(now), |it| it.expires_at));
        Some(of_token.map_or(of_lease, |end| end.min(of_lease)))
    }
}

impl Reconciler for OneOffReaper {
    const NAME: &'static str = "one-off reaper";
    type Item = ServiceId;
    /// The job to remove.
    type Action = ServiceId;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<ServiceId> {
        if change.object().kind() == Kind::Token {
            return view.services().one_offs().map(|job| job.id.clone()).collect();
        }
        let job = change.object().as_service().filter(|service| service.one_off.is_some());
        Vec::from_iter(job.map(|job| job.id.clone()))
    }

    /// One-off tasks are few, so each plan reads all of them.
    fn plan(&self, view: &Tables, _: &WorkItems<ServiceId>, now: SystemTime) -> Plan<ServiceId, ServiceId> {
        let mut plan = Plan::default();
        for job in view.services().one_offs() {
            let Some(expiry) = self.expiry(view, job, now) else { continue };
            if expiry <= now {
                plan.actions.push(job.id.clone());
            } else {
                plan.wake_ups.push((expiry, job.id.clone()));
            }
        }
        plan
    }

    fn apply(&self, job: &ServiceId, now: SystemTime, tx: &mut Transaction) {
        if tx.service(job).and_then(|job| self.expiry(tx, job, now)).is_some_and(|expiry| expiry <= now) {
            tx.remove(job);
        }
    }
}
