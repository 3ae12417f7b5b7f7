//! The control loop that removes each sandbox that no running verification names.
//!
//! A scratch volume never has a current copy. Its side copy is marked as expired and still live, so the janitor retires
//! and deletes it like the old data of a move.
//!
//! Invariant: the network goes last, so it leads to all that is left.

use std::time::{Duration, SystemTime};

use proto::model::{ActivationState, Expiry, OperationKind, SandboxId, ServiceId, Volume};
use raft_store::{Change, Object, Tables, Transaction};

use super::request;
use super::sandbox::SCRATCH_EPOCH;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};
use crate::rules::edit;

/// The time after which a sandbox is looked at again, while its tasks stop.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub struct Sweeper;

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    RemoveService(ServiceId),
    /// Also hands the scratch volumes to the janitor.
    RemoveNetwork(SandboxId),
}

impl Reconciler for Sweeper {
    const NAME: &'static str = "sandbox sweeper";
    type Item = ();
    type Action = Action;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<()> {
        match change.object() {
            Object::VolumeOperation(operation) if matches!(operation.kind, OperationKind::Verify(_)) => {
                vec![()]
            }
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, _: &WorkItems<()>, now: SystemTime) -> Plan<(), Action> {
        let mut plan = Plan::default();
        let sandboxes = view.networks().iter().filter_map(|it| Some((SandboxId::of_network(&it.id)?, it)));

        for (sandbox, network) in sandboxes.filter(|(sandbox, _)| !is_needed(view, sandbox)) {
            let services =
                Vec::from_iter(view.services().iter().filter(|it| sandbox.contains(it.id.as_str())));
            if services.is_empty() && !edit::network::is_about_to_be_unused(view, network) {
                plan.actions.push(Action::RemoveNetwork(sandbox));
            }
            plan.actions.extend(services.iter().map(|service| Action::RemoveService(service.id.clone())));
            plan.wake_ups.push((now + RETRY_PAUSE, ()));
        }
        plan
    }

    fn apply(&self, action: &Action, _: SystemTime, tx: &mut Transaction) {
        match action {
            Action::RemoveService(id) if tx.service(id).is_some() => tx.remove(id),
            Action::RemoveService(_) => {}
            Action::RemoveNetwork(sandbox) => {
                let Some(network) = tx.networks().get(sandbox.network()).cloned() else { return };
                if edit::network::remove(tx, &network, usize::MAX).is_ok() {
                    discard_volumes(tx, sandbox);
                }
            }
        }
    }

    fn log(&self, action: &Action, view: &Tables) {
        let reason = "no running verification needs its sandbox";
        match action {
            Action::RemoveService(service) => {
                tracing::info!(%service, reason, "removed the clone of a service");
            }
            Action::RemoveNetwork(sandbox) if view.networks().get(sandbox.network()).is_none() => {
                tracing::info!(sandbox = %sandbox.network(), reason, "discarded the scratch volumes of a verification");
            }
            Action::RemoveNetwork(_) => {}
        }
    }
}

fn is_needed(view: &Tables, sandbox: &SandboxId) -> bool {
    request::running(view)
        .any(|(operation, it)| operation.state.is_active() && it.sandbox.as_ref() == Some(sandbox))
}

fn discard_volumes(tx: &mut Transaction, sandbox: &SandboxId) {
    let scratches = tx.volumes().with_side_copies().filter(|volume| sandbox.contains(volume.id.as_str()));
    for mut volume in Vec::from_iter(scratches.map(|volume| Volume::clone(volume))) {
        for copy in &mut volume.side_copies {
            copy.activation = ActivationState::MayBeLive { retire_before: SCRATCH_EPOCH + 1 };
            copy.expiry = Expiry::Discarded;
        }
        tx.update(volume);
    }
}
