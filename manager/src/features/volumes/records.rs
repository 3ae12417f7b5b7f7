//! The control loop that keeps the volumes up to date: it declares those of services that no deploy has declared, and lets each
//! copy follow its disk.

use std::time::SystemTime;

use proto::model::{Service, ServiceId, Volume};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::volumes::declarations::{declared, has_options, once_each};
use crate::rules::volumes::{disks, edit, reports};

pub struct Records;

/// Both a work item and the action for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Disks,
    Service(ServiceId),
}

impl Reconciler for Records {
    const NAME: &'static str = "volumes";
    type Item = Work;
    type Action = Work;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<Work> {
        match change.object() {
            Object::Service(service) if may_have_volumes(service) => vec![Work::Service(service.id.clone())],
            Object::Node(node) => {
                let (before, after) = versions(change, Object::as_node);
                if before.map(|it| (it.disk(), it.has_left())) == after.map(|it| (it.disk(), it.has_left())) {
                    Vec::new()
                } else if node.manager.is_some() {
                    // It may be the last manager that was upgraded.
                    all_work(view)
                } else {
                    vec![Work::Disks]
                }
            }
            _ => Vec::new(),
        }
    }

    fn plan(&self, view: &Tables, items: &WorkItems<Work>, _: SystemTime) -> Plan<Work, Work> {
        let mut actions = match items {
            WorkItems::All => all_work(view),
            WorkItems::Only(items) => items.iter().cloned().collect(),
        };
        actions.retain(|work| !changes(view, work).is_empty());
        Plan { actions, wake_ups: Vec::new() }
    }

    fn apply(&self, work: &Work, _: SystemTime, tx: &mut Transaction) {
        for volume in changes(tx, work) {
            edit::save(tx, volume);
        }
    }
}

fn may_have_volumes(service: &Service) -> bool {
    service.spec.annotations.stack().is_some() || service.spec.task.container.mounts.iter().any(has_options)
}

fn all_work(view: &Tables) -> Vec<Work> {
    let services = view.services().iter().filter(|service| may_have_volumes(service));
    std::iter::once(Work::Disks).chain(services.map(|service| Work::Service(service.id.clone()))).collect()
}

fn changes(view: &Tables, work: &Work) -> Vec<Volume> {
    if !edit::is_supported(view) {
        return Vec::new();
    }
    let Work::Service(id) = work else {
        let placed = view.volumes().node_ids().flat_map(|node| view.volumes().by_node(node));
        let with_copies = placed.chain(view.volumes().with_side_copies());
        return once_each(with_copies.filter_map(|volume| disks::follow(view, volume)));
    };
    let Some(service) = view.service(id) else { return Vec::new() };

    // The dispatcher drops what tasks report while a manager of an earlier release is left.
    let with_data = view.tasks().by_service(id).filter(|task| task.status.keeps_data());
    let reported = with_data.flat_map(|task| reports::changes(view, task, &task.status));
    once_each(reported.chain(declared(view, &service.spec)))
}
