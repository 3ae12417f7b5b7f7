//! Adds managers to the Raft group and removes them, at their own request.
//!
//! This module decides under which address a new manager is reached, and writes the manager's status into its node. The
//! store decides how a member catches up and gets its vote, and whether the group can spare one. `rolemanager` removes
//! the members that an operator has demoted.

use std::net::{IpAddr, SocketAddr};

use proto::capabilities::Capabilities;
use proto::model::{ManagerStatus, Node, NodeId, Role};
use proto::wire::{
    JoinRequest, JoinResponse, LeaveRequest, LeaveResponse, RaftMember, RaftMemberStatus, raft_member_status,
    raft_membership_server,
};
use raft_store::membership;
use raft_store::{Actor, Member, Store};
use tonic::{Request, Response, Status};

use super::node_status::{manager_status, with_status};
use crate::error::{Error, status};
use crate::infra::caller;
use crate::rules::capabilities;

#[derive(Clone)]
pub struct Membership {
    store: Store,
}

impl Membership {
    pub fn new(store: Store) -> Self {
        Self { store }
    }

    fn check_desired_role(&self, node: &NodeId) -> Result<(), Error> {
        let view = self.store.view();
        let desired = view.node(node).map(|node| node.spec.desired_role);
        match desired {
            Some(Role::Manager) => Ok(()),
            Some(Role::Worker) => {
                Err(Error::Precondition(format!("node {node} is about to become a worker")))
            }
            None => Err(Error::not_found("node", node)),
        }
    }

    /// Removes a new node that could not become a manager and gives up: otherwise a rotation of the root certificate
    /// would wait for it. A node that has ever had a session stays. Returns whether the node was removed.
    async fn withdraw(&self, id: &NodeId) -> Result<bool, Status> {
        let removed = self.store.update(&Actor::System, |tx| {
            let is_new = |node: &Node| node.description.is_none() && node.manager.is_none();
            let withdraws = tx.node(id).is_some_and(|node| is_new(node));
            if withdraws {
                tx.remove(id);
            }
            Ok(withdraws)
        });
        removed.await.map_err(status)
    }

    async fn set_status(&self, id: &NodeId, manager: Option<ManagerStatus>) -> Result<(), Status> {
        let updated = self.store.update(&Actor::System, |tx| {
            let node = tx.node(id).ok_or_else(|| Error::not_found("node", id))?;
            if node.manager != manager {
                let node = with_status(node, manager.clone());
                tx.update(node);
            }
            Ok(())
        });
        updated.await.map_err(status)
    }
}

#[compile_once::async_trait]
impl raft_membership_server::RaftMembership for Membership {
    /// Returns once the caller has caught up and has a vote. So its store must be open, and its port as well.
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let node = caller::node_id(&request)?;
        let addr = advertised(&request.get_ref().addr, caller::remote_ip(&request))?;
        self.check_desired_role(&node)?;
        capabilities::check_new_manager(&self.store.view(), node.as_str(), capabilities_of(&request))?;
        let group = self.store.membership();
        let raft_id = group.add(node.clone(), addr.clone()).await.map_err(refusal)?;
        failpoint::reached("roles: joined");
        self.set_status(&node, Some(manager_status(raft_id, addr))).await?;
        tracing::info!(%node, "a manager has joined");
        let members = group.members().into_iter().map(to_wire).collect();
        let node_version = self.store.view().node(&node).map_or(0, |node| node.meta.version);
        Ok(Response::new(JoinResponse { raft_id, members, removed_members: Vec::new(), node_version }))
    }

    /// A manager may remove only itself. A node that could not become a manager is removed from the swarm.
    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveResponse>, Status> {
        let node = caller::node_id(&request)?;
        let raft_id = request.into_inner().node.unwrap_or_default().raft_id;
        let group = self.store.membership();
        let own =
            group.members().into_iter().any(|member| member.raft_id == raft_id && member.node_id == node);
        if !own && self.withdraw(&node).await? {
            tracing::info!(%node, "a node that could not become a manager has left");
            return Ok(Response::new(LeaveResponse {}));
        }
        if !own {
            let reason = format!("manager {raft_id:x} does not run on node {node}");
            return Err(Status::permission_denied(reason));
        }
        let view = self.store.view();
        let before = view.node(&node).and_then(|node| node.manager.clone());
        // Comes first: if this manager itself leaves, it cannot write afterwards.
        self.set_status(&node, None).await?;
        if let Err(error) = group.remove(raft_id).await {
            self.set_status(&node, before).await?;
            return Err(refusal(error));
        }
        tracing::info!(%node, "a manager has left");
        Ok(Response::new(LeaveResponse {}))
    }
}

/// The caller may not have described itself in a session yet. Version 0.2 reports only its version, and 0.1 nothing.
fn capabilities_of(request: &Request<JoinRequest>) -> Capabilities {
    let inferred = match request.get_ref().version.as_str() {
        _ if caller::is_docker(request) => Capabilities::DOCKER,
        "" => Capabilities::NODE_0_1,
        version => Capabilities::of_engine(version),
    };
    Capabilities::of_call(request.metadata()).unwrap_or(inferred)
}

/// Returns the address of a manager that listens on `addr`. An unspecified host is replaced by the source of its
/// connection.
fn advertised(addr: &str, seen: Option<IpAddr>) -> Result<String, Error> {
    let needed = |remedy| Err(Error::invalid("addr", addr, remedy));
    let Some((host, port)) = addr.rsplit_once(':') else { return needed("<host>:<port> is needed") };
    let Some(port) = port.parse::<u16>().ok().filter(|port| *port > 0) else {
        return needed("a port between 1 and 65535 is needed");
    };
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    if bracketed.is_none() && host.contains(':') {
        return needed("an IPv6 address is written [address]:port");
    }
    let address = bracketed.unwrap_or(host).parse::<IpAddr>();
    if !host.is_empty() && !address.is_ok_and(|address| address.is_unspecified()) {
        return Ok(addr.to_owned());
    }
    match seen {
        Some(seen) => Ok(SocketAddr::new(seen, port).to_string()),
        None => needed("an address that other managers can reach is needed"),
    }
}

fn refusal(error: membership::Error) -> Status {
    use membership::Error as Group;
    match error {
        Group::NotLeader | Group::NoQuorum(_) | Group::Stopped => Status::unavailable(error.to_string()),
        error => Status::failed_precondition(error.to_string()),
    }
}

fn to_wire(member: Member) -> RaftMember {
    RaftMember {
        raft_id: member.raft_id,
        node_id: member.node_id.to_string(),
        addr: member.addr,
        status: Some(RaftMemberStatus {
            leader: member.leader,
            reachability: raft_member_status::Reachability::from(member.reachability).into(),
            message: String::new(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unspecified_address_is_replaced_by_the_source_address() {
        let v4 = Some("192.0.2.1".parse().unwrap());
        let v6 = Some("fd00::1".parse().unwrap());
        for (addr, seen, reached) in [
            ("0.0.0.0:2377", v4, "192.0.2.1:2377"),
            (":2377", v4, "192.0.2.1:2377"),
            ("[::]:2377", v6, "[fd00::1]:2377"),
            ("192.0.2.9:2377", v4, "192.0.2.9:2377"),
            ("manager.example:2377", None, "manager.example:2377"),
            ("[fd00::9]:2377", v4, "[fd00::9]:2377"),
        ] {
            assert_eq!(advertised(addr, seen).unwrap(), reached);
        }
        for addr in ["", "192.0.2.1", "192.0.2.1:0", "fd00::1:2377", "0.0.0.0:2377"] {
            assert!(
                advertised(addr, None).unwrap_err().to_string().starts_with("addr has the value"),
                "{addr}"
            );
        }
    }
}
