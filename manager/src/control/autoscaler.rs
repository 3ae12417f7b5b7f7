//! Changes the number of replicas of services that scale themselves. `monitoring::scaling` decides, and
//! the orchestrator does the rest.
//!
//! Invariant: scaling leaves the previous spec in place, so a rollback still undoes the user's last change.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Mode, Scaling, Service, ServiceId, ServiceSpec};
use raft_store::{Change, Tables, Transaction};

use crate::features::monitoring::scaling::{Decision, decide};
use crate::features::monitoring::stats::{self, Stats};
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};

const KEPT_SCALINGS: usize = 10;

pub struct Autoscaler(pub(crate) Arc<Stats>);

#[derive(Debug)]
pub struct Scale {
    service: ServiceId,
    spec_version: u64,
    scaling: Scaling,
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
            WorkItems::All => Vec::from_iter(view.services().iter()),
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

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use proto::model::{Autoscale, ScaleTarget};

    use super::*;
    use crate::fixtures;

    #[tokio::test]
    async fn a_rollback_after_scaling_undoes_the_update_and_keeps_the_capacity() {
        let store = fixtures::store().await;
        let first = fixtures::service(1, &[]);
        let spec = ServiceSpec {
            autoscale: Some(Box::new(Autoscale {
                replicas: "2..40".parse().unwrap(),
                targets: ScaleTarget::parse_list("cpu=1%").unwrap(),
                down_delay: Autoscale::DEFAULT_DOWN_DELAY,
            })),
            ..ServiceSpec::clone(&first.spec)
        };
        let updated = ServiceSpec { rebalance_on_join: true, ..spec.clone() };
        fixtures::put(&store, [first.with_spec(Arc::new(spec.clone())).with_spec(Arc::new(updated))]).await;
        let mut tx = Transaction::trial_on(store.view(), UNIX_EPOCH);
        let scaling = Scaling { at: UNIX_EPOCH, from: 2, to: 7, reason: String::new() };
        Autoscaler(Arc::default()).apply(
            &Scale { service: first.id.clone(), spec_version: 3, scaling },
            UNIX_EPOCH,
            &mut tx,
        );
        let expected = ServiceSpec { mode: Mode::Replicated { replicas: 7 }, ..spec };
        assert_eq!(tx.service(&first.id).unwrap().previous_spec.as_deref(), Some(&expected));
    }
}
