//! The control loop that removes the job of a one-off task when its client has stopped renewing the lease.

use std::time::SystemTime;

use proto::model::{OneOff, Service, ServiceId};
use raft_store::{Change, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems};

pub struct OneOffReaper {
    /// The start of this leader's term. No client could renew its lease while there was no leader.
    pub leader_since: SystemTime,
}

impl OneOffReaper {
    fn expiry(&self, job: &Service) -> Option<SystemTime> {
        Some(job.one_off.as_ref()?.renewed_at.max(self.leader_since) + OneOff::LEASE)
    }
}

impl Reconciler for OneOffReaper {
    const NAME: &'static str = "one-off reaper";
    type Item = ServiceId;
    /// The job to remove.
    type Action = ServiceId;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<ServiceId> {
        let job = change.object().as_service().filter(|service| service.one_off.is_some());
        Vec::from_iter(job.map(|job| job.id.clone()))
    }

    /// One-off tasks are few, so each plan reads all of them.
    fn plan(&self, view: &Tables, _: &WorkItems<ServiceId>, now: SystemTime) -> Plan<ServiceId, ServiceId> {
        let mut plan = Plan::default();
        for job in view.services().one_offs() {
            let Some(expiry) = self.expiry(job) else { continue };
            if expiry <= now {
                plan.actions.push(job.id.clone());
            } else {
                plan.wake_ups.push((expiry, job.id.clone()));
            }
        }
        plan
    }

    fn apply(&self, job: &ServiceId, now: SystemTime, tx: &mut Transaction) {
        if tx.service(job).and_then(|job| self.expiry(job)).is_some_and(|expiry| expiry <= now) {
            tx.remove(job);
        }
    }
}
