//! Creates the first objects of a swarm: the cluster and its first node.

use identity::{RootCa, UnlockKey};
use proto::model::{
    Availability, Certificate, Cluster, ClusterId, ClusterSpec, IssuanceState, JoinTokens, Membership, Node,
    NodeId, NodeSpec, NodeState, NodeStatus, Role, RootCa as RootCaState, Sensitive,
};
use raft_store::{Object, RaftId};

use super::network_defaults::NetworkDefaults;
use super::node_status::manager_status;
use crate::error::Error;
use crate::features::ca::join_token;

/// The settings of a new swarm.
pub struct Init<'a> {
    pub cluster: ClusterId,
    /// See [`crate::rules::validate::cluster`].
    pub spec: ClusterSpec,
    pub root_ca: &'a RootCa,
    /// Set if managers must be locked.
    pub unlock_key: Option<UnlockKey>,
    pub network: NetworkDefaults,
    pub node: FirstNode,
}

pub struct FirstNode {
    pub id: NodeId,
    pub availability: Availability,
    pub raft_id: RaftId,
    /// host:port on which other nodes reach it.
    pub addr: String,
    /// PEM, as the root CA has signed it.
    pub certificate: Vec<u8>,
}

/// The objects for `Store::bootstrap`, with fresh join tokens.
pub fn create(init: Init<'_>) -> Result<Vec<Object>, Error> {
    init.network.check()?;
    let digest = init.root_ca.certificate().digest();
    let token = || join_token::generate(digest);
    let root_ca = RootCaState {
        key: Sensitive::new(init.root_ca.key().expose_pem().as_bytes().to_vec()),
        cert: init.root_ca.certificate().pem().as_bytes().to_vec(),
        cert_digest: format!("sha256:{digest}"),
        join_tokens: JoinTokens { worker: token()?, manager: token()? },
        rotation: None,
        last_forced_rotation: init.spec.ca.force_rotate,
        bridges: Vec::new(),
    };
    let cluster = Cluster {
        id: init.cluster,
        meta: Default::default(),
        spec: init.spec,
        root_ca,
        unlock_key: init.unlock_key.map(|key| Sensitive::new(key.expose_bytes().to_vec())),
        default_address_pools: init.network.pools,
        subnet_size: init.network.subnet_size,
        vxlan_port: init.network.vxlan_port,
        is_ingress_removed: false,
        release_keys: Vec::new(),
        recovery: None,
        replaced_nodes: Vec::new(),
    };
    Ok(vec![cluster.into(), first_node(init.node).into()])
}

pub(crate) fn first_node(first: FirstNode) -> Node {
    let manager = manager_status(first.raft_id, first.addr);
    // Shown until the node opens its first session.
    let addr = manager.host().into();
    Node {
        spec: NodeSpec {
            annotations: Default::default(),
            desired_role: Role::Manager,
            membership: Membership::Accepted,
            availability: first.availability,
        },
        meta: Default::default(),
        description: None,
        status: NodeStatus { state: NodeState::Unknown, addr, ..NodeStatus::default() },
        manager: Some(manager),
        certificate: Certificate {
            role: Role::Manager,
            csr: Vec::new(),
            state: IssuanceState::Issued,
            error: String::new(),
            chain: first.certificate,
            cn: first.id.to_string(),
        },
        role: Role::Manager,
        id: first.id,
        attachments: Vec::new(),
        taken_ports: Vec::new(),
        owes_inventory: false,
        wireguard: None,
        containers: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use identity::JoinToken;

    use super::*;

    #[test]
    fn a_swarm_begins_with_itself_and_a_manager() {
        let root_ca = RootCa::generate(SystemTime::now()).unwrap();
        let init = Init {
            cluster: "c1".into(),
            spec: ClusterSpec::default(),
            root_ca: &root_ca,
            unlock_key: None,
            network: NetworkDefaults::default(),
            node: FirstNode {
                id: "n1".into(),
                availability: Availability::Active,
                raft_id: 7,
                addr: "[fd00::1]:2377".into(),
                certificate: b"pem".to_vec(),
            },
        };
        let objects = create(init).unwrap();
        let [Object::Cluster(cluster), Object::Node(node)] = &objects[..] else { panic!("{objects:?}") };
        assert_eq!(node.status.addr, "fd00::1");
        assert_eq!(node.manager.as_ref().map(|manager| manager.raft_id), Some(7));
        let worker: JoinToken = cluster.root_ca.join_tokens.worker.expose().parse().unwrap();
        assert_eq!(worker.root_digest(), root_ca.certificate().digest());
        assert!(!worker.matches_text(cluster.root_ca.join_tokens.manager.expose()));
    }
}
