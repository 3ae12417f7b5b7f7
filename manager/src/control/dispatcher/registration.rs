//! Registers a node that opens a session: checks its description and writes it into the store.
//!
//! A machine may be a copy of another one, such as a cloned virtual machine, and ask to register as the same node. A
//! restart looks alike until it is known whether the registered machine still runs. So the manager writes a question
//! into the node's status. The second heartbeat of the registered machine that finds it puts the answer in its place,
//! which names the machine that has asked, and that one is refused for good. The first heartbeat proves nothing: it may
//! have been sent before the machine went down. If there is no second one, the node counts as down, and the other
//! machine may register.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::convert::Within;
use proto::model::{
    IssuanceState, ManagerStatus, Node, NodeDescription, NodeId, NodeState, Registration, VTEP_LABEL,
};
use proto::wire::SessionRequest;
use raft_store::{Actor, Store};
use tonic::Status;

use crate::error::{Error, status};
use crate::features::ca::issuer;
use crate::features::copies::recovery::restored;
use crate::features::network::underlay;
use crate::infra::nodes::replaced;
use crate::infra::nodes::sessions::{Session, Sessions};
use crate::rules::validate::limits;

/// Checks the description that a node gives of itself.
pub fn description(request: SessionRequest) -> Result<NodeDescription, Error> {
    let description = request.description.ok_or_else(|| proto::convert::Error::missing("description"))?;
    limits::description_size("description", &description)?;
    let description = NodeDescription::try_from(description).within("description")?;
    limits::length("description.hostname", &description.hostname)?;
    limits::map("description.engine.labels", &description.engine.labels)?;
    limits::count("description.engine.plugins", description.engine.plugins.len())?;
    if let Some(vtep) = description.engine.labels.get(VTEP_LABEL)
        && vtep.parse::<IpAddr>().is_err()
    {
        let field = format!("description.engine.labels[{VTEP_LABEL}]");
        return Err(Error::invalid(field, vtep, "an IP address is needed"));
    }
    Ok(description)
}

/// The time for which a heartbeat waits until its answer is written. The next one repeats it.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Refuses a machine as long as another one may run as the same node.
pub async fn check_machine(
    store: &Store,
    node: &NodeId,
    description: &NodeDescription,
    addr: Option<IpAddr>,
) -> Result<(), Status> {
    let view = store.view();
    let registered = view.node(node).filter(|known| runs_elsewhere(known, description, addr));
    let (Some(registered), Some(machine)) = (registered, description.machine()) else { return Ok(()) };
    let place = &registered.status.addr;
    if has_refused(registered, machine) {
        return Err(Status::already_exists(format!(
            "node {node} runs on another machine, at {place}, and this machine has a copy of its data"
        )));
    }
    let asked = store.update(&Actor::System, |tx| {
        let must_ask = |known: &&Arc<Node>| {
            let is_asked = matches!(known.status.registration, Registration::Contested { .. });
            runs_elsewhere(known, description, addr) && !is_asked && !has_refused(known, machine)
        };
        if let Some(known) = tx.node(node).filter(must_ask) {
            let mut known = Node::clone(known);
            known.status.set_registration(Registration::Contested { machine: machine.into() });
            tx.update(known);
        }
        Ok(())
    });
    asked.await.map_err(status)?;
    Err(Status::unavailable(format!(
        "node {node} is registered from another machine, at {place}: waits until it is known whether that one still runs"
    )))
}

/// Answers the question of another machine with the second heartbeat of the registered one that finds it.
pub async fn answer(store: &Store, sessions: &Sessions, node: &NodeId, session: &str) {
    let view = store.view();
    let Some(question) = view.node(node).map(|known| &known.status.registration) else { return };
    let Registration::Contested { machine } = question else { return };
    if !sessions.has_seen(node, session, machine) {
        return;
    }
    let answered = store.update(&Actor::System, |tx| {
        if let Some(known) = tx.node(node).filter(|known| known.status.registration == *question) {
            let mut known = Node::clone(known);
            let refused_machine = Some(machine.clone());
            known.status.set_registration(Registration::Session { id: session.into(), refused_machine });
            tx.update(known);
        }
        Ok::<_, Infallible>(())
    });
    // Boxed, or each heartbeat stream would reserve room for this rare update.
    if let Ok(Err(error)) = Box::pin(tokio::time::timeout(ANSWER_TIMEOUT, answered)).await {
        tracing::debug!(%node, %error, "cannot answer whether the machine of a node runs");
    }
}

/// Writes that the node has left the swarm, if `session` is its latest one. A copy of the node has no such session.
pub async fn leave(store: &Store, node: &NodeId, session: &str) -> Result<(), Status> {
    let is_latest = |known: &&Arc<Node>| matches!(&known.status.registration, Registration::Session { id, .. } if id == session);
    let left = store.update(&Actor::System, |tx| {
        // The swarm ends with its last manager. A replica that failed over now would start empty, and outlast a restore.
        let is_last_manager = tx.nodes().managers().map(|manager| &manager.id).eq([node]);
        if let Some(known) = tx.node(node).filter(is_latest)
            && !is_last_manager
        {
            let mut known = Node::clone(known);
            known.status.mark_as_left();
            tx.update(known);
        }
        Ok(())
    });
    left.await.map_err(status)
}

fn has_refused(node: &Node, machine: &str) -> bool {
    matches!(&node.status.registration, Registration::Session { refused_machine: Some(refused), .. } if refused == machine)
}

/// Returns whether the node is registered from another machine than the one with this description and address. A
/// machine that was rebooted has a new id and the same address.
fn runs_elsewhere(known: &Node, description: &NodeDescription, source: Option<IpAddr>) -> bool {
    let registered = known.description.as_ref().and_then(NodeDescription::machine);
    let differs = registered.zip(description.machine()).is_some_and(|(one, other)| one != other);
    let home = known.manager.as_ref().map_or(known.status.addr.as_str(), ManagerStatus::host);
    let is_home = address_for_others(known, source).is_some_and(|addr| home.parse::<IpAddr>() == Ok(addr));
    matches!(known.status.state, NodeState::Ready | NodeState::Disconnected) && differs && !is_home
}

/// Writes into the store that the node is ready, with its address and its description.
///
/// The session's id makes each registration a change. Once that is committed, this manager's replica is at least as new
/// as anything that other managers have sent to the node. So a node that moves to this manager is not sent an older
/// state.
pub async fn register(
    store: &Store,
    session: &Session,
    description: &NodeDescription,
    addr: Option<IpAddr>,
) -> Result<(), Status> {
    let updated = store.update(&Actor::System, |tx| {
        let known = tx.node(session.node()).ok_or_else(|| Error::not_found("node", session.node()))?;
        if runs_elsewhere(known, description, addr) {
            let reason = format!("another machine has just registered as node {}", session.node());
            return Err(Error::Unavailable(reason));
        }
        let mut node = Node::clone(known);
        let machine = known.description.as_ref().and_then(NodeDescription::machine);
        if machine.is_some_and(|machine| Some(machine) != description.machine()) {
            node.status.rebooted_at = Some(tx.now());
        }
        let is_new = node.description.replace(description.clone()).is_none();
        node.wireguard = underlay::admission::admit(tx, &node)?;
        if issuer::must_renew(tx, &node) {
            // The node may have lost the certificate that it was given.
            node.certificate.state = IssuanceState::Rotate;
        }
        node.status.state = NodeState::Ready;
        node.status.stale_addresses.clear();
        node.status
            .set_registration(Registration::Session { id: session.id().into(), refused_machine: None });
        if let Some(addr) = address_for_others(known, addr) {
            node.status.addr = addr.to_string();
        }
        underlay::conflicts::check(tx, known, &node)?;
        if is_new {
            underlay::cleartext::check_newcomer(tx, &node)?;
            restored::demand_inventory_of_newcomer(tx, &mut node);
        }

        // A member that describes itself anew must not get another node's labels.
        let former = if is_new { replaced::restore_labels(tx, &mut node) } else { None };
        tx.update(node);
        Ok(former)
    });

    if let Some(former) = updated.await.map_err(status)? {
        let node = session.node();
        tracing::info!(%node, former = %former.id, "a machine that a recovery has replaced is back, and gets its labels");
    }
    Ok(())
}

/// The address at which other nodes reach this one: the source of its connection, or, for a manager that connects over
/// the loopback device, the address that it advertises.
fn address_for_others(node: &Node, source: Option<IpAddr>) -> Option<IpAddr> {
    let source = source?;
    let advertised = || node.manager.as_ref()?.host().parse().ok();
    if source.is_loopback() { advertised().or(Some(source)) } else { Some(source) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{manager, node, node_id, put, store};

    #[tokio::test]
    async fn only_the_last_manager_leaves_without_a_failover() {
        let store = store().await;
        let mut nodes = [manager(1, "192.0.2.1:2377"), node(2)];
        for node in &mut nodes {
            node.status
                .set_registration(Registration::Session { id: "latest".into(), refused_machine: None });
        }
        put(&store, nodes).await;

        for (id, expected) in [(node_id(2), true), (node_id(1), false)] {
            leave(&store, &id, "latest").await.unwrap();
            assert_eq!(store.view().node(&id).unwrap().has_left(), expected);
        }
    }

    #[test]
    fn a_manager_that_connects_over_loopback_gets_its_advertised_address() {
        let loopback = Some(IpAddr::from([127, 0, 0, 1]));
        let elsewhere = Some(IpAddr::from([192, 0, 2, 9]));
        let manager = manager(1, "192.0.2.1:2377");
        assert_eq!(address_for_others(&manager, loopback), Some(IpAddr::from([192, 0, 2, 1])));
        assert_eq!(address_for_others(&manager, elsewhere), elsewhere);
        assert_eq!(address_for_others(&node(1), loopback), loopback);
    }

    #[test]
    fn only_another_machine_at_another_address_is_taken_for_a_copy() {
        let on = |machine: &str| NodeDescription {
            engine: proto::model::EngineDescription {
                labels: [(proto::model::MACHINE_LABEL.to_owned(), machine.to_owned())].into(),
                ..Default::default()
            },
            ..Default::default()
        };
        let address = |last| Some(IpAddr::from([192, 0, 2, last]));
        let mut known = node(1);
        (known.description, known.status.state) = (Some(on("a")), NodeState::Ready);
        known.status.addr = "192.0.2.1".into();
        assert!(runs_elsewhere(&known, &on("b"), address(2)));
        // Its address has changed, it was rebooted, and it runs an earlier version.
        assert!(!runs_elsewhere(&known, &on("a"), address(2)));
        assert!(!runs_elsewhere(&known, &on("b"), address(1)));
        assert!(!runs_elsewhere(&known, &NodeDescription::default(), address(2)));
        known.status.state = NodeState::Down;
        assert!(!runs_elsewhere(&known, &on("b"), address(2)));
        // A manager is where the others reach it, from wherever its last session came.
        let mut manager = manager(1, "192.0.2.3:2377");
        (manager.description, manager.status) = (known.description, known.status);
        manager.status.state = NodeState::Ready;
        assert!(runs_elsewhere(&manager, &on("b"), address(1)));
        assert!(!runs_elsewhere(&manager, &on("b"), address(3)));
    }

    #[test]
    fn the_description_of_a_node_is_limited() {
        let label = |n: usize| (format!("label{n}"), "x".repeat(4000));
        let engine =
            proto::wire::EngineDescription { labels: (0..17).map(label).collect(), ..Default::default() };
        let long = proto::wire::NodeDescription { engine: Some(engine), ..Default::default() };
        let refused = description(SessionRequest { description: Some(long), ..Default::default() });
        assert!(refused.unwrap_err().to_string().contains("at most 65536 bytes are allowed"));
    }

    #[test]
    fn the_tunnel_address_must_be_an_ip_address() {
        let engine = proto::wire::EngineDescription {
            labels: [(VTEP_LABEL.to_owned(), "eth0".to_owned())].into(),
            ..Default::default()
        };
        let named = proto::wire::NodeDescription { engine: Some(engine), ..Default::default() };
        let refused = description(SessionRequest { description: Some(named), ..Default::default() });
        assert!(refused.unwrap_err().to_string().contains("\"eth0\": an IP address is needed"));
    }
}
