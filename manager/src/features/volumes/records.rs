//! The control loop that keeps the volumes up to date: it declares the volumes that no deploy has declared, lets each
//! copy follow its disk, and forgets the blank volumes of removed services.

use std::time::SystemTime;

use proto::capabilities::Capability;
use proto::model::{Node, ServiceId, Task, Volume};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};
use crate::rules::volumes::declarations::declared;
use crate::rules::volumes::{disks, edit, reports};

pub struct Records;

/// Both a work item and the action for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Disks,
    Leftovers,
    Service(ServiceId),
}

impl Reconciler for Records {
    const NAME: &'static str = "volumes";
    type Item = Work;
    type Action = Work;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<Work> {
        match change.object() {
            Object::Service(service) if view.service(&service.id).is_none() => vec![Work::Leftovers],
            Object::Service(service) => vec![Work::Service(service.id.clone())],
            Object::Node(node) => {
                let (before, after) = versions(change, Object::as_node);
                let facts = |node: &Node| (node.disk(), node.has_left(), node.can(Capability::SafeData));
                if before.map(|it| facts(it)) == after.map(|it| facts(it)) {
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
        actions.retain(|work| {
            let adds_something = |task: &Task| !reports::changes(view, task, &task.status).is_empty();
            !changes(view, work).is_empty() || tasks(view, work).any(adds_something)
        });
        Plan { actions, wake_ups: Vec::new() }
    }

    fn apply(&self, work: &Work, _: SystemTime, tx: &mut Transaction) {
        for task in Vec::from_iter(tasks(tx, work).cloned()) {
            reports::record(tx, &task, &task.status);
        }
        for volume in changes(tx, work) {
            match work {
                Work::Leftovers => edit::save_or_remove(tx, volume),
                Work::Disks | Work::Service(_) => edit::save(tx, volume),
            }
        }
    }
}

fn all_work(view: &Tables) -> Vec<Work> {
    let services = view.services().iter().map(|service| Work::Service(service.id.clone()));
    [Work::Disks, Work::Leftovers].into_iter().chain(services).collect()
}

/// The tasks whose status is read again. The dispatcher drops what they report while a manager of an earlier release is left.
fn tasks<'a>(view: &'a Tables, work: &'a Work) -> impl Iterator<Item = &'a Task> {
    let service = if let Work::Service(id) = work { Some(id) } else { None };
    service.into_iter().flat_map(|id| view.tasks().by_service(id)).map(|task| &**task)
}

fn changes(view: &Tables, work: &Work) -> Vec<Volume> {
    if !edit::is_supported(view) {
        return Vec::new();
    }
    let volumes = view.volumes().iter();
    match work {
        Work::Disks => volumes.filter_map(|volume| disks::follow(view, volume)).collect(),
        Work::Leftovers => volumes.filter_map(|volume| reports::without_leftovers(view, volume)).collect(),
        Work::Service(id) => view.service(id).map(|it| declared(view, &it.spec)).unwrap_or_default(),
    }
}
