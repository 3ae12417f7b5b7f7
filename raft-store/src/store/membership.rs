//! The handle for listing and changing the members of the group. `raft::membership_change` does the work.

use proto::model::NodeId;
use tokio::sync::watch;

use super::{Backend, Store};
use crate::ids::RaftId;
use crate::raft::membership::{Error, Member};
use crate::raft::membership_change::{MembershipChange, ask_leader, change, leader};

/// The members of the group, and the changes to them. A change may be requested on any manager, and returns once it is
/// complete.
pub struct Membership(Store);

impl Membership {
    pub(crate) fn of(store: Store) -> Self {
        Self(store)
    }

    /// Returns the members as this manager knows them.
    pub fn members(&self) -> Vec<Member> {
        match &self.0.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.members.borrow().clone(),
            Backend::Replicated(replicated) => replicated.members_now(),
        }
    }

    /// Returns the members, with a notification when one joins or leaves, becomes the leader, or becomes reachable or
    /// unreachable.
    pub fn watch(&self) -> watch::Receiver<Vec<Member>> {
        match &self.0.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.members.subscribe(),
            Backend::Replicated(replicated) => replicated.members.clone(),
        }
    }

    /// Returns the members as the leader knows them, with the reachability and the lag of each. If the leader cannot be
    /// reached, returns them as this manager knows them.
    pub async fn status(&self) -> Vec<Member> {
        match &self.0.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(_) => self.members(),
            Backend::Replicated(replicated) => {
                ask_leader(replicated).await.unwrap_or_else(|| replicated.members_now())
            }
        }
    }

    /// Makes the manager that listens at `addr` a voter. Its store must be open, and serve already.
    ///
    /// # Errors
    /// The manager cannot be reached from the leader, is another node, or does not catch up.
    pub async fn add(&self, node_id: NodeId, addr: String) -> Result<RaftId, Error> {
        self.change(MembershipChange::Add { node_id, addr }).await
    }

    /// # Errors
    /// Too few managers would be left for a quorum.
    pub async fn remove(&self, raft_id: RaftId) -> Result<(), Error> {
        self.change(MembershipChange::Remove(raft_id)).await.map(|_| ())
    }

    /// Hands the leadership from the present leader to another manager, and returns its id.
    ///
    /// # Errors
    /// No other manager is able to lead.
    pub async fn transfer_leadership(&self) -> Result<RaftId, Error> {
        self.change(MembershipChange::Transfer).await
    }

    /// Hands the leadership over before this manager stops, if it leads and is not the only one. Returns once another
    /// manager leads, or none has taken over for a few seconds.
    pub async fn step_down(&self) {
        let Some(replicated) = self.0.replicated() else { return };
        let voters = replicated.members_now().iter().filter(|member| member.voter).count();
        if voters < 2 || replicated.leadership.borrow().leading.is_none() {
            return;
        }
        match leader::transfer(replicated).await {
            Ok(successor) => {
                let successor = replicated.address_of(successor).map(|address| address.node_id);
                tracing::info!(successor, "this manager has handed the leadership to another one");
            }
            Err(error) => tracing::warn!(%error, "this manager stops while it leads"),
        }
    }

    async fn change(&self, wanted: MembershipChange) -> Result<RaftId, Error> {
        match &self.0.0.backend {
            #[cfg(any(test, feature = "memory"))]
            Backend::Memory(memory) => memory.change_members(wanted),
            Backend::Replicated(replicated) => change(replicated, wanted).await,
        }
    }
}
