//! The control loop that carries rollouts out.
//!
//! A rollout has one *step* for each service. The loop applies a service when its dependencies are done,
//! records whether it has converged, and removes the obsolete objects once all steps have succeeded.
//!
//! ```text
//! Waiting ──▶ Applied ──▶ Done
//!    ├───────────┼──────▶ Failed    the spec is refused, the tasks fail, or the time is up
//!    └───────────┴──────▶ Skipped   a dependency has failed
//! ```
//!
//! `stacks::steps` knows which step waits for which, `planner` decides the next work, and `work` writes it.

mod planner;
mod work;

use std::time::SystemTime;

use proto::model::{Stack, StackName};
use raft_store::{Change, Object, Tables, Transaction};

use self::work::Work;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};

pub struct Rollouts;

#[derive(Debug)]
pub struct Action {
    stack: StackName,
    /// The number of the rollout. The action does not apply to a later one.
    rollout: u64,
    work: Work,
}

impl Reconciler for Rollouts {
    const NAME: &'static str = "rollouts";
    type Item = StackName;
    type Action = Action;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<StackName> {
        let member = match change.object() {
            Object::Stack(stack) => return vec![stack.id.clone()],
            Object::Node(_) => return affected_by_node(change, view),
            Object::VolumeOperation(_) => return with_data_step(view),
            Object::Task(task) => &task.service_annotations,
            Object::Service(service) => &service.spec.annotations,
            Object::Network(network) => &network.spec.annotations,
            Object::DataObject(version) => &version.spec.annotations,
            _ => return Vec::new(),
        };
        let Some(stack) = member.stack().and_then(|name| view.stacks().by_name(name)) else {
            return Vec::new();
        };

        // Between rollouts, it only matters whether the stack has lost its last object.
        if matches!(change.object(), Object::Task(_)) && !stack.rollout.is_in_progress() {
            return Vec::new();
        }
        vec![stack.id.clone()]
    }

    fn plan(&self, view: &Tables, items: &WorkItems<StackName>, now: SystemTime) -> Plan<StackName, Action> {
        let stacks = match items {
            WorkItems::All => Vec::from_iter(view.stacks().iter()),
            WorkItems::Only(names) => {
                names.iter().filter_map(|name| view.stacks().by_name(name.as_str())).collect()
            }
        };

        let mut plan = Plan::default();
        for stack in stacks {
            let next = planner::plan(view, stack, now);
            for work in next.work {
                plan.actions.push(Action { stack: stack.id.clone(), rollout: stack.rollout.number, work });
            }
            if let Some(at) = next.wake_ups.into_iter().min() {
                plan.wake_ups.push((at, stack.id.clone()));
            }
        }
        plan
    }

    fn apply(&self, action: &Action, _: SystemTime, tx: &mut Transaction) {
        if let Some(stack) = tx.stacks().by_name(action.stack.as_str())
            && stack.rollout.number == action.rollout
        {
            let stack = Stack::clone(stack);
            let grant = stack.rollout.grant.clone();

            action.work.apply(tx, stack);
            if let Some(grant) = grant {
                super::on_behalf::keep_routes_closed(tx, &action.stack, &grant);
            }
        }
    }
}

/// Any rollout may be waiting for a task on a node that goes down or comes back.
fn affected_by_node(change: &Change, view: &Tables) -> Vec<StackName> {
    let (before, after) = versions(change, Object::as_node);
    if before.map(|node| node.status.state) == after.map(|node| node.status.state) {
        return Vec::new();
    }

    let in_progress = view.stacks().iter().filter(|stack| stack.rollout.is_in_progress());
    in_progress.map(|stack| stack.id.clone()).collect()
}

fn with_data_step(view: &Tables) -> Vec<StackName> {
    let waiting = view.stacks().iter().filter(|stack| stack.rollout.data_step.is_some());
    waiting.map(|stack| stack.id.clone()).collect()
}
