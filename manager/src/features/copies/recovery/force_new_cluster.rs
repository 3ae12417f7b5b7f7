//! Restarts a swarm with a single manager, after the other managers were lost or from a backup.

use std::net::SocketAddr;
use std::sync::Arc;

use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;
use proto::model::{Node, NodeId, Role};
use proto::printable;
use raft_store::Transaction;

use crate::features::cluster::init::{FirstNode, first_node};
use crate::features::copies::recovery::{credentials, leftovers, restored};
use crate::rules::tasks::orphaned_task::orphan_all;
use crate::rules::volumes;

/// Demotes all managers but `survivor`. They are lost; one that comes back becomes a worker.
pub fn demote_other_managers(tx: &mut Transaction, survivor: &NodeId) {
    let name = tx.node(survivor).map_or(survivor.as_str(), |node| node.name()).to_owned();
    record(tx, &name, "swarm init", "forced a new cluster with this node as its only manager");
    demote_all_but(tx, survivor);
    forget_upgrade(tx);
    end_leases(tx);
}

fn demote_all_but(tx: &mut Transaction, survivor: &NodeId) {
    let is_lost = |node: &&Arc<Node>| {
        let manages = node.spec.desired_role == Role::Manager || node.role == Role::Manager;
        node.id != *survivor && manages
    };
    let lost: Vec<Node> = tx.nodes().iter().filter(is_lost).map(|node| Node::clone(node)).collect();
    for mut node in lost {
        (node.spec.desired_role, node.role, node.manager) = (Role::Worker, Role::Worker, None);
        tx.update(node);
    }
}

/// Makes `first`, which is a new node, the only manager of a swarm that was restored from a backup.
///
/// The new node takes the place of the nodes that cannot run any more, with their name and labels, so that no lost node
/// is left behind whose tasks would count as running. `hostname` names its machine.
pub fn replace_managers(tx: &mut Transaction, first: FirstNode, hostname: &str) {
    let former = predecessors(tx, &first.addr, hostname);
    let mut node = first_node(first);
    if let Some(former) = former.first() {
        node.spec.annotations.clone_from(&former.spec.annotations);
    }
    for former in former {
        orphan_all(tx, &former.id, "the task's node was replaced when the swarm was restored");
        tx.remove(&former.id);
        volumes::edit::pass_on(tx, &former.id, &node);
    }
    install_manager(tx, node, hostname, "swarm snapshot restore");
}

/// Like [`replace_managers`], but the new node takes no other one's place.
pub(crate) fn replace_managers_for_recovery(tx: &mut Transaction, first: FirstNode, hostname: &str) {
    install_manager(tx, first_node(first), hostname, "backup recover");
}

fn install_manager(tx: &mut Transaction, node: Node, hostname: &str, action: &str) {
    demote_all_but(tx, &node.id);
    forget_upgrade(tx);
    end_leases(tx);
    tx.create(node);

    restored::demand_inventories(tx);
    restored::cancel_operations(tx);
    leftovers::clear(tx);
    credentials::distrust(tx);
    record(tx, hostname, action, "changes and entries since the snapshot are lost");
}

/// The lost entries may have waived a fence, so each failover must be armed anew.
fn end_leases(tx: &mut Transaction) {
    for lease in Vec::from_iter(tx.leases().iter().cloned()) {
        tx.remove(&lease.id);
    }
}

/// A recovered swarm must not resume the upgrade that may have broken it.
fn forget_upgrade(tx: &mut Transaction) {
    if let Some(upgrade) = tx.upgrade().cloned() {
        tx.remove(&upgrade.id);
    }
}

/// No manager runs that could record the request, or tell who has sent it.
fn record(tx: &mut Transaction, node: &str, action: &str, detail: &str) {
    tx.audit(AuditEntry {
        time: Some(tx.now().into()),
        who: "swarm".into(),
        from: printable::cell(node).to_string(),
        action: action.into(),
        outcome: Outcome::Done.into(),
        detail: detail.into(),
        ..AuditEntry::default()
    });
}

/// The manager that had the address, and the node that this machine was. A host name identifies that node only if no
/// other one has it, and a worker only if it also had the address, since it may be another machine that still runs.
fn predecessors(tx: &Transaction, addr: &str, hostname: &str) -> Vec<Arc<Node>> {
    let at_address =
        tx.nodes().iter().find(|node| node.manager.as_ref().is_some_and(|manager| manager.addr == addr));
    let ip = addr.parse().ok().map(|addr: SocketAddr| addr.ip());
    let namesakes: Vec<_> = tx.nodes().iter().filter(|node| node.hostname() == hostname).collect();
    let same_machine = match namesakes[..] {
        [node] if node.manager.is_some() || node.status.addr.parse().ok() == ip => Some(node),
        _ => None,
    };
    let mut found: Vec<_> = at_address.into_iter().chain(same_machine).cloned().collect();
    found.dedup_by(|one, other| one.id == other.id);
    found
}

#[cfg(test)]
mod tests {
    use proto::model::{Availability, NodeDescription, TaskState};
    use raft_store::Actor;

    use super::*;
    use crate::fixtures::{in_state, manager, node, node_id, put, service, store, task, task_id};

    #[tokio::test]
    async fn a_restored_manager_takes_the_place_of_the_one_that_had_its_address() {
        let store = store().await;
        let mut former = manager(1, "192.0.2.1:2377");
        former.spec.annotations.labels.insert("disk".into(), "ssd".into());
        put(&store, [former, manager(2, "192.0.2.2:2377")]).await;
        let web = service(1, &[]);
        put(&store, [web.clone()]).await;
        let running = |number: u8| in_state(task(number, &web, number, &[]), TaskState::Running);
        put(&store, [running(1), running(2)]).await;
        let first = || FirstNode {
            id: "new".into(),
            availability: Availability::Active,
            raft_id: 7,
            addr: "192.0.2.1:2377".into(),
            certificate: Vec::new(),
        };
        let restored = store.update(&Actor::System, |tx| {
            replace_managers(tx, first(), "elsewhere");
            Ok::<_, ()>(())
        });
        restored.await.unwrap();

        let view = store.view();
        assert!(view.node(&node_id(1)).is_none());
        assert_eq!(view.node(&"new".into()).unwrap().spec.annotations.labels["disk"], "ssd");
        assert_eq!(view.node(&node_id(2)).unwrap().role, Role::Worker);
        let state = |number| view.task(&task_id(number)).unwrap().status.state;
        assert_eq!([state(1), state(2)], [TaskState::Orphaned, TaskState::Running]);
        let entries =
            Vec::from_iter(view.audit_log().entries().map(|it| format!("{}|{}", it.from, it.action)));
        assert_eq!(entries, ["elsewhere|swarm snapshot restore"]);
    }

    #[tokio::test]
    async fn a_machine_that_restores_the_swarm_at_another_address_leaves_no_twin() {
        let store = store().await;
        let named = |hostname: &str, mut node: Node| {
            node.description =
                Some(NodeDescription { hostname: hostname.into(), ..NodeDescription::default() });
            node
        };
        let mut worker = named("h4", node(4));
        worker.status.addr = "192.0.2.4".into();
        let managers = [(1, "h1"), (2, "debian"), (3, "debian")];
        put(&store, managers.map(|(n, hostname)| named(hostname, manager(n, &format!("192.0.2.{n}:2377")))))
            .await;
        put(&store, [worker]).await;
        for (addr, hostname, replaced) in [
            ("192.0.2.9:2377", "h1", &[1][..]),
            ("192.0.2.1:2377", "h1", &[1]),
            ("192.0.2.2:2377", "h1", &[2, 1]),
            ("192.0.2.9:2377", "debian", &[]),
            ("192.0.2.4:2377", "h4", &[4]),
            ("192.0.2.9:2377", "h4", &[]),
        ] {
            let found = store
                .update(&Actor::System, |tx| Ok::<_, ()>(predecessors(tx, addr, hostname)))
                .await
                .unwrap();
            let found: Vec<_> = found.iter().map(|node| node.id.clone()).collect();
            assert_eq!(found, Vec::from_iter(replaced.iter().copied().map(node_id)), "{hostname} at {addr}");
        }
    }
}
