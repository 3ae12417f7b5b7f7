//! Decides from heartbeats and pings which state a node has, and writes it into the store.

use std::convert::Infallible;
use std::time::Duration;

use proto::model::{Node, NodeId, NodeState, Role};
use raft_store::{Actor, Store, Tables, Term, UpdateError};

use super::last_heartbeats::Silence;
use super::machines::MachineState;
use crate::rules::stale_addresses;

/// A node whose machine is up keeps its tasks for so many times the limit of silence, a minute by default. That is enough
/// for a slow restart. Its tasks learn of no change meanwhile, so they cannot stay for ever.
const GRACE: u32 = 4;

/// The number of nodes whose state one entry of the log changes: so many of the largest nodes fit.
const NODES_PER_ENTRY: usize = 24;

/// A new state for a node.
#[derive(Debug)]
pub struct Verdict {
    pub node: NodeId,
    pub state: NodeState,
}

/// Returns none if the node stays as it is. `limit` is the time for which a node may be silent.
pub fn judge(
    view: &Tables,
    node: &Node,
    silence: Silence,
    machine: MachineState,
    limit: Duration,
) -> Option<Verdict> {
    let runs_tasks = || view.tasks().by_node(&node.id).any(|task| task.status.state.is_started());
    let state = match machine {
        // Installing a package can keep a slow machine from answering a few pings.
        MachineState::Dead if silence.duration <= limit && is_excused(view, node) => node.status.state,
        MachineState::Dead => NodeState::Down,
        _ if silence.duration <= limit => match node.status.state {
            NodeState::Disconnected if silence.last_heartbeat.is_some() => NodeState::Ready,
            state => state,
        },
        _ if is_excused(view, node) => NodeState::Disconnected,
        MachineState::Up if silence.duration <= limit * GRACE && runs_tasks() => NodeState::Disconnected,
        MachineState::Up | MachineState::Unknown => NodeState::Down,
    };
    (state != node.status.state).then(|| Verdict { node: node.id.clone(), state })
}

/// Returns whether an upgrade is restarting the node's daemon, or a manager that may have had its session.
fn is_excused(view: &Tables, node: &Node) -> bool {
    let switching = view.upgrade().and_then(|upgrade| view.node(&upgrade.switching()?.node()));
    switching.is_some_and(|switching| switching.id == node.id || switching.role == Role::Manager)
}

pub async fn write(store: &Store, term: Term, verdicts: &[Verdict]) -> Result<(), UpdateError<Infallible>> {
    for verdicts in verdicts.chunks(NODES_PER_ENTRY) {
        let written = store.update_as_leader(&Actor::System, term, |tx| {
            for verdict in verdicts {
                let Some(mut node) = tx.node(&verdict.node).map(|node| Node::clone(node)) else { continue };
                node.status.conclude(verdict.state, message(verdict.state));
                stale_addresses::follow_state(tx, &mut node, tx.now());
                tx.update(node);
            }
            Ok(())
        });
        written.await?;

        let view = store.view();
        verdicts.iter().for_each(|verdict| log(&view, verdict));
    }
    Ok(())
}

fn message(state: NodeState) -> &'static str {
    match state {
        NodeState::Down => "heartbeat failure",
        NodeState::Disconnected => "the machine is up, but its swarmd sends no heartbeats",
        NodeState::Ready | NodeState::Unknown => "",
    }
}

fn log(view: &Tables, Verdict { node, state }: &Verdict) {
    let name = view.node(node).map(|node| node.name());
    match state {
        NodeState::Down => tracing::warn!(%node, name, "a node was silent for too long and counts as down"),
        NodeState::Disconnected => {
            tracing::warn!(%node, name, "a node is silent, but its machine is up: it keeps its tasks");
        }
        NodeState::Ready | NodeState::Unknown => tracing::info!(%node, name, "a node sends heartbeats again"),
    }
}

#[cfg(test)]
mod tests {
    use proto::model::Upgrade;
    use proto::upgrade::{self, Step, StepState};

    use super::*;
    use crate::fixtures::{manager, node, node_id, put, store};

    #[tokio::test]
    async fn an_upgrade_excuses_a_silent_daemon_but_not_a_dead_machine() {
        for (switching, machine, seconds, expected) in [
            (2, MachineState::Unknown, 900, Some(NodeState::Disconnected)),
            (1, MachineState::Up, 900, Some(NodeState::Disconnected)),
            (3, MachineState::Up, 900, Some(NodeState::Down)),
            (2, MachineState::Dead, 5, None),
            (2, MachineState::Dead, 16, Some(NodeState::Down)),
        ] {
            let state = StepState::Switching.into();
            let steps = vec![Step { node_id: node_id(switching).to_string(), state, ..Step::default() }];
            let timing = Some(Default::default());
            let upgrade = upgrade::Upgrade { id: "upgrade".into(), steps, timing, ..Default::default() };

            let store = store().await;
            put(&store, [manager(1, "a:1"), node(2), node(3)]).await;
            put(&store, [Upgrade::try_from(upgrade).unwrap()]).await;

            let silence = Silence { duration: Duration::from_secs(seconds), last_heartbeat: None };
            let verdict = judge(&store.view(), &node(2), silence, machine, Duration::from_secs(15));
            assert_eq!(verdict.map(|it| it.state), expected, "{switching} {machine:?} {seconds}");
        }
    }
}
