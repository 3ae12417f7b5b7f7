//! Gives nodes their desired role: manager or worker.
//!
//! A promoted node is given the role; it then fetches a certificate for it and joins the Raft group by itself. A
//! demoted one leaves the group first and loses the role after that, so that every node with a vote is a manager. A
//! node that was removed from the swarm leaves the group as well. The store decides whether the group can spare a
//! member, and chooses the next leader if the leader itself leaves; a refused step is tried again.
//!
//! Every step is derived from the store and the group, so a new leader continues where the old one stopped. The role
//! manager also writes the status of a manager into its node, if the manager that admitted it died before it had done
//! so.

use std::fmt;
use std::time::Duration;

use proto::model::{ManagerStatus, Node, NodeId, Role};
use raft_store::{Actor, Change, Member, Membership, Object, RaftId, Tables, UpdateError};

use crate::features::cluster::node_status::{manager_status, with_status};
use crate::infra::reconcile::{LeaderContext, loop_metrics};

pub const NAME: &str = "role manager";

/// The time between two looks at the members of the group, whose changes are no commits, and before a refused step is
/// tried again.
const PERIOD: Duration = Duration::from_secs(5);

/// The Raft group of the managers.
pub trait RaftGroup: Send + Sync {
    fn members(&self) -> Vec<Member>;
    /// Removes a member. Succeeds if it is none. If it is the leader, the leadership is handed over first.
    fn remove(&self, member: RaftId) -> impl Future<Output = Result<(), String>> + Send;
}

impl RaftGroup for Membership {
    fn members(&self) -> Vec<Member> {
        self.members()
    }

    async fn remove(&self, member: RaftId) -> Result<(), String> {
        self.remove(member).await.map_err(|error| error.to_string())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Gives the node the role of a manager.
    Promote(NodeId),
    /// Removes the member on the node from the group.
    Remove(NodeId, RaftId),
    /// Gives the node, which is not a member any more, the role of a worker.
    Demote(NodeId),
    /// Writes the status of the manager into its node.
    SetStatus(NodeId, ManagerStatus),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote(node) => write!(f, "promote node {node}"),
            Self::Remove(node, _) => write!(f, "remove the manager on node {node} from the group"),
            Self::Demote(node) => write!(f, "demote node {node}"),
            Self::SetStatus(node, _) => write!(f, "set the manager status of node {node}"),
        }
    }
}

/// Plans the next steps, without side effects. The `Demote` of a node is planned only after its `Remove` was done.
pub fn plan(view: &Tables, members: &[Member]) -> Vec<Action> {
    // An empty view does not mean that all managers were removed: the log has not been applied yet.
    if view.cluster().is_none() {
        return Vec::new();
    }
    let must_leave =
        |node: &NodeId| view.node(node).is_none_or(|node| node.spec.desired_role == Role::Worker);
    let leaving = members.iter().filter(|member| must_leave(&member.node_id));
    let removals = leaving.map(|member| Action::Remove(member.node_id.clone(), member.raft_id));
    let roles = view.nodes().iter().filter_map(|node| {
        let is_member = members.iter().any(|member| member.node_id == node.id);
        match (node.spec.desired_role, node.role) {
            (Role::Manager, Role::Worker) => Some(Action::Promote(node.id.clone())),
            (Role::Worker, Role::Manager) if !is_member => Some(Action::Demote(node.id.clone())),
            (Role::Worker, _) if node.manager.is_some() && !is_member => {
                Some(Action::Demote(node.id.clone()))
            }
            (Role::Manager, Role::Manager) => missing_status(node, members),
            _ => None,
        }
    });
    removals.chain(roles).collect()
}

fn missing_status(node: &Node, members: &[Member]) -> Option<Action> {
    let member = members.iter().find(|member| member.voter && member.node_id == node.id)?;
    let is_current = node
        .manager
        .as_ref()
        .is_some_and(|status| status.raft_id == member.raft_id && status.addr == member.addr);
    (!is_current)
        .then(|| Action::SetStatus(node.id.clone(), manager_status(member.raft_id, member.addr.clone())))
}

/// Runs until the term has ended.
pub async fn run(context: LeaderContext, group: impl RaftGroup) {
    let term_ended = context.term_ended.clone();
    term_ended.run_until_cancelled(reconcile(&context, &group)).await;
}

async fn reconcile(context: &LeaderContext, group: &impl RaftGroup) {
    let mut watch = context.store.watch_except_new_data();
    loop {
        let start = std::time::Instant::now();
        let actions = plan(&context.store.view(), &group.members());
        loop_metrics::record_plan(NAME, start.elapsed(), actions.len());
        let mut all_done = true;
        for action in &actions {
            all_done &= apply(context, group, action).await;
        }
        loop_metrics::record_outcome(NAME, all_done);
        // These steps may have made another one possible.
        if !actions.is_empty() && all_done {
            continue;
        }
        let node_changed = async {
            while let Ok(commit) = watch.next().await {
                if commit.changes.iter().any(concerns_a_manager) {
                    return;
                }
            }
            watch = context.store.watch_except_new_data();
        };
        let _ = tokio::time::timeout(PERIOD, node_changed).await;
        // Nodes change often: a refused step is not repeated each time.
        if !all_done {
            tokio::time::sleep(PERIOD).await;
        }
    }
}

/// A plan reads all nodes, so the changes of workers, which are most changes, must not cause one.
fn concerns_a_manager(change: &Change) -> bool {
    let mut nodes = change.before.iter().chain(&change.after).filter_map(Object::as_node);
    nodes.any(|node| [node.role, node.spec.desired_role].contains(&Role::Manager) || node.manager.is_some())
}

/// Returns whether the step succeeded.
async fn apply(context: &LeaderContext, group: &impl RaftGroup, action: &Action) -> bool {
    failpoint::reached(format_args!("roles: {action:?}"));
    let outcome = match action {
        Action::Remove(_, member) => group.remove(*member).await,
        Action::Promote(node) => set_role(context, node, Role::Manager).await,
        Action::Demote(node) => set_role(context, node, Role::Worker).await,
        Action::SetStatus(node, status) => set_status(context, node, status).await,
    };
    if let Err(reason) = &outcome {
        tracing::warn!(%action, reason, "cannot change the role of a node yet: it is tried again");
    }
    outcome.is_ok()
}

async fn set_role(context: &LeaderContext, id: &NodeId, role: Role) -> Result<(), String> {
    let updated = context.store.update_as_leader(&Actor::System, context.term, |tx| {
        let Some(mut node) =
            tx.node(id).filter(|node| node.spec.desired_role == role).map(|n| Node::clone(n))
        else {
            return Ok(());
        };
        node.role = role;
        if role == Role::Worker {
            node.manager = None;
        }
        tx.update(node);
        Ok::<_, std::convert::Infallible>(())
    });
    updated.await.map_err(|error: UpdateError<_>| error.to_string())
}

async fn set_status(context: &LeaderContext, id: &NodeId, status: &ManagerStatus) -> Result<(), String> {
    let updated = context.store.update_as_leader(&Actor::System, context.term, |tx| {
        if let Some(node) = tx.node(id).filter(|node| node.spec.desired_role == Role::Manager) {
            let node = with_status(node, Some(status.clone()));
            tx.update(node);
        }
        Ok::<_, std::convert::Infallible>(())
    });
    updated.await.map_err(|error: UpdateError<_>| error.to_string())
}
