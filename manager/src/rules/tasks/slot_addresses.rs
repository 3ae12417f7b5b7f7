//! Finds the addresses that a slot keeps together with its volume. See `docs/internals/self-healing.md`.
//!
//! Members of a cluster store each other's addresses with their data. The addresses are those of the slot's last task
//! that has run. Only when the slot is given up, and its tasks with it, are they recorded in the service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{Attachment, NetworkId, Service, Slot, Task, TaskState};
use raft_store::Tables;

use crate::rules::tasks::slot::{SlotId, SlotTasks, slots};
use crate::rules::volumes::affinity;

pub(crate) fn are_kept(view: &Tables, service: &Service) -> bool {
    !service.spec.task.networks.is_empty()
        && !service.spec.mode.is_job()
        && affinity::has_placed_volumes(view, service)
}

/// The addresses on a network that nobody but their slots may get.
pub(crate) fn reserved(view: &Tables, network: &NetworkId) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for service in view.services().by_network(network).filter(|service| are_kept(view, service)) {
        let recorded = service.kept_attachments.iter().filter(|(_, kept)| kept.network == *network);
        let mut attachments = BTreeMap::from_iter(recorded.map(|(slot, kept)| (SlotId::Number(*slot), kept)));
        for (id, slot) in slots(view, service) {
            attachments
                .extend(last_run(slot.tasks).and_then(|task| Some((id, attachment_to(task, network)?))));
        }
        addresses
            .extend(attachments.into_values().flat_map(|attachment| &attachment.addresses).map(IpNet::addr));
    }
    addresses
}

/// The addresses of the task's slot on a network, if they are free. The service must keep its addresses.
pub(crate) fn available<'a>(view: &'a Tables, task: &Task, network: &NetworkId) -> Option<&'a [IpNet]> {
    let in_slot: Vec<&Task> = match (task.slot, &task.node) {
        (Slot(0), Some(node)) => view
            .tasks()
            .by_node(node)
            .filter(|other| other.service == task.service)
            .map(AsRef::as_ref)
            .collect(),
        (slot, _) => view.tasks().by_slot(&task.service, slot).map(AsRef::as_ref).collect(),
    };
    let attachment = match last_run(in_slot.into_iter().filter(|other| other.id != task.id)) {
        Some(holder) => attachment_to(holder, network)?,
        None => recorded(view.service(&task.service)?, task.slot, network)?,
    };
    let addresses = &attachment.addresses;

    // An address that a user has chosen, here or for another service, takes precedence.
    let has_own =
        task.spec.networks.iter().any(|config| config.network == *network && !config.addresses.is_empty());
    let is_free = |address: IpAddr| {
        view.addresses().owner(network, address).is_none()
            && !chosen(view, network).any(|other| other == address)
    };
    (!has_own && addresses.iter().map(IpNet::addr).all(is_free)).then_some(addresses)
}

/// Returns whether the task was given other addresses than those of its slot, which have become free since.
pub(crate) fn are_missed_by(view: &Tables, task: &Task) -> bool {
    task.requested_attachments().any(|attachment| available(view, task, &attachment.network).is_some())
}

/// The attachments to record for a slot that is about to be given up.
pub(crate) fn to_record(slot: &SlotTasks<'_>) -> Vec<Attachment> {
    last_run(slot.tasks.iter().copied()).into_iter().flat_map(Task::requested_attachments).cloned().collect()
}

/// The addresses that the specs of services on the network request.
pub(crate) fn chosen<'a>(view: &'a Tables, network: &'a NetworkId) -> impl Iterator<Item = IpAddr> {
    let configs = view.services().by_network(network).flat_map(|service| &service.spec.task.networks);
    let configs = configs.filter(move |config| config.network == *network);
    configs.flat_map(|config| &config.addresses).filter_map(|address| address.parse().ok())
}

/// The task that runs, or else the one that ended last. A successor that has failed to get ready ends before the task that it
/// was to replace.
fn last_run<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> Option<&'a Task> {
    let has_run = |task: &&Task| {
        let state = task.status.state;
        task.desired < TaskState::Remove
            && task.node.is_some()
            && state >= TaskState::Starting
            && state != TaskState::Rejected
    };
    tasks.into_iter().filter(has_run).max_by_key(|task| {
        let runs = !task.status.state.is_terminal() && task.desired <= TaskState::Running;
        (runs, task.status.since())
    })
}

fn recorded<'a>(service: &'a Service, slot: Slot, network: &NetworkId) -> Option<&'a Attachment> {
    let mut kept = service.kept_attachments.iter();
    kept.find(|(of, attachment)| *of == slot && attachment.network == *network)
        .map(|(_, attachment)| attachment)
}

fn attachment_to<'a>(task: &'a Task, network: &NetworkId) -> Option<&'a Attachment> {
    task.requested_attachments().find(|attachment| attachment.network == *network)
}
