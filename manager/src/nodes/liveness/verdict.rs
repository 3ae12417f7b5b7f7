//! Decides from heartbeats and pings which state a node has, and writes it into the store.

use std::convert::Infallible;
use std::time::Duration;

use proto::model::{Node, NodeId, NodeState};
use raft_store::{Actor, Store, Tables, Term, UpdateError};

use super::last_heartbeats::Silence;
use super::machines::MachineState;

/// A node whose machine is up keeps its tasks for so many times the limit of silence, a minute by default. That is enough
/// for a slow restart. Its tasks have no name server meanwhile, so they cannot stay for ever.
const GRACE: u32 = 4;

/// The number of nodes whose state one entry of the log changes: so many of the largest nodes fit.
const NODES_PER_ENTRY: usize = 32;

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
        MachineState::Dead => NodeState::Down,
        _ if silence.duration <= limit => match node.status.state {
            NodeState::Disconnected if silence.last_heartbeat.is_some() => NodeState::Ready,
            state => state,
        },
        MachineState::Up if silence.duration <= limit * GRACE && runs_tasks() => NodeState::Disconnected,
        MachineState::Up | MachineState::Unknown => NodeState::Down,
    };
    (state != node.status.state).then(|| Verdict { node: node.id.clone(), state })
}

pub async fn write(store: &Store, term: Term, verdicts: &[Verdict]) -> Result<(), UpdateError<Infallible>> {
    for verdicts in verdicts.chunks(NODES_PER_ENTRY) {
        let written = store.update_as_leader(&Actor::System, term, |tx| {
            for verdict in verdicts {
                let Some(mut node) = tx.node(&verdict.node).map(|node| Node::clone(node)) else { continue };
                (node.status.state, node.status.message) = (verdict.state, message(verdict.state).into());
                tx.update(node);
            }
            Ok(())
        });
        written.await?;
        verdicts.iter().for_each(log);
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

fn log(Verdict { node, state }: &Verdict) {
    match state {
        NodeState::Down => tracing::warn!(%node, "a node was silent for too long and counts as down"),
        NodeState::Disconnected => {
            tracing::warn!(%node, "a node is silent, but its machine is up: it keeps its tasks");
        }
        NodeState::Ready | NodeState::Unknown => tracing::info!(%node, "a node sends heartbeats again"),
    }
}
