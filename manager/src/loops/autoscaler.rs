//! Changes the number of replicas of services that scale themselves. `plan` decides, and the orchestrator does the rest.
//!
//! Invariant: scaling leaves the previous spec in place, so a rollback still undoes the user's last change.

mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Mode, Scaling, Service, ServiceId, ServiceSpec};
use raft_store::{Change, Tables, Transaction};

pub use self::plan::Decision;
use self::plan::Situation;
use crate::loops::reconcile::{Plan, Reconciler, WorkItems};
use crate::monitoring::stats::{self, Stats, Subject};
use crate::tasks::update_state::is_updating;

const KEPT_SCALINGS: usize = 10;

pub struct Autoscaler(pub(crate) Arc<Stats>);

#[derive(Debug)]
pub struct Scale {
    service: ServiceId,
    spec_version: u64,
    scaling: Scaling,
}

/// Returns `None` for a service that is stopped, or has a fixed number of replicas.
pub(crate) fn decide(stats: &Stats, view: &Tables, service: &Service, now: SystemTime) -> Option<Decision> {
    if service.is_stopped() {
        return None;
    }

    let (settings, load) = (service.spec.autoscale.as_ref()?, view.service_load(&service.id));
    Some(plan::decide(&Situation {
        settings,
        task: &service.spec.task,
        replicas: service.spec.mode.replicas()?,
        running: load.live - load.starting,
        is_updating: is_updating(view, service),
        changed_at: service.meta.updated_at,
        samples: &stats.recent(&Subject::Service(service.id.clone())),
        interval: stats::interval(view),
        now,
    }))
}

impl Reconciler for Autoscaler {
    const NAME: &'static str = "autoscaler";
    type Item = ServiceId;
    type Action = Scale;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<ServiceId> {
        let service = change.object().as_service().filter(|service| service.spec.autoscale.is_some());
        Vec::from_iter(service.map(|service| service.id.clone()))
    }

    fn plan(&self, view: &Tables, items: &WorkItems<ServiceId>, now: SystemTime) -> Plan<ServiceId, Scale> {
        let services = match items {
            WorkItems::All => Vec::from_iter(view.services()),
            WorkItems::Only(ids) => Vec::from_iter(ids.iter().filter_map(|id| view.service(id))),
        };
        let mut plan = Plan::default();
        for service in services {
            let Some(decision) = decide(&self.0, view, service, now) else { continue };
            plan.wake_ups.push((now + stats::interval(view), service.id.clone()));
            if let Decision::Scale(scaling) = decision {
                plan.actions.push(Scale {
                    service: service.id.clone(),
                    spec_version: service.spec_version,
                    scaling,
                });
            }
        }
        plan
    }

    fn apply(&self, Scale { service, spec_version, scaling }: &Scale, _: SystemTime, tx: &mut Transaction) {
        let Some(current) = tx.service(service).filter(|current| current.spec_version == *spec_version)
        else {
            return;
        };
        let mut next = Service {
            previous_spec: current.previous_spec.as_ref().map(|previous| scaled(previous, scaling.to)),
            update_status: current.update_status.clone(),
            ..current.with_spec(scaled(&current.spec, scaling.to))
        };
        next.scalings.push(scaling.clone());
        next.scalings.drain(..next.scalings.len().saturating_sub(KEPT_SCALINGS));
        tx.update(next);
    }
}

/// The previous spec follows too, so that a rollback keeps the capacity.
fn scaled(spec: &Arc<ServiceSpec>, replicas: u64) -> Arc<ServiceSpec> {
    let Some(autoscale) = &spec.autoscale else { return Arc::clone(spec) };
    let mode = Mode::Replicated { replicas: autoscale.replicas.nearest(replicas) };
    Arc::new(ServiceSpec { mode, ..ServiceSpec::clone(spec) })
}
