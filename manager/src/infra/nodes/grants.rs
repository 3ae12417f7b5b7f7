//! Pairs two nodes for a peer stream. See `docs/internals/volume-copies.md#peer-streams`.
//!
//! Nothing is stored: a grant carries a signature that every manager can check.

use std::net::{IpAddr, SocketAddr};

use ethernet::wireguard::{PORT, probe_address};
use proto::model::{LISTEN_LABEL, Node, NodeId, id};
use proto::peer::Grant;
use raft_store::Tables;
use ring::hmac;

/// Returns the grants of `first` and of `second` for one new stream.
pub fn pair(view: &Tables, first: &Node, second: &Node) -> (Grant, Grant) {
    let id = id::encode(rand::random());
    (named(view, &id, first, second), named(view, &id, second, first))
}

/// Returns the grant of `holder` for the streams with this id. All managers derive the same one.
pub fn named(view: &Tables, id: &str, holder: &Node, peer: &Node) -> Grant {
    let claim = claim(&holder.id, peer.id.as_str(), id);
    Grant {
        id: id.into(),
        peer_id: peer.id.to_string(),
        peer_name: peer.name().into(),
        addresses: addresses(peer).iter().map(SocketAddr::to_string).collect(),
        signature: key(view).map(|key| hmac::sign(&key, &claim).as_ref().to_vec()).unwrap_or_default(),
    }
}

/// Returns whether the managers have given `grant` to `holder`.
pub fn is_valid(view: &Tables, holder: &NodeId, grant: &Grant) -> bool {
    let claim = claim(holder, &grant.peer_id, &grant.id);
    key(view).is_some_and(|key| hmac::verify(&key, &claim, &grant.signature).is_ok())
}

fn claim(holder: &NodeId, peer: &str, id: &str) -> Vec<u8> {
    format!("peer stream\0{holder}\0{peer}\0{id}").into_bytes()
}

/// Every swarm has this secret, even with an external CA, and whoever knows it can become a manager anyway.
fn key(view: &Tables) -> Option<hmac::Key> {
    let token = view.cluster()?.root_ca.join_tokens.manager.expose();
    Some(hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes()))
}

/// The addresses at which other nodes may reach `node`, the best one first.
fn addresses(node: &Node) -> Vec<SocketAddr> {
    let listen = node.engine_label(LISTEN_LABEL).and_then(|addr| addr.parse::<SocketAddr>().ok());
    let with_port = |ip| SocketAddr::new(ip, listen.map_or(PORT, |listen| listen.port()));
    let wireguard = node.wireguard.as_deref();
    let reported = [
        listen,
        node.data_path_addr().map(with_port),
        node.status.addr.parse().ok().map(with_port),
        node.manager.as_ref().and_then(|manager| manager.addr.parse().ok()),
        wireguard.and_then(|wireguard| wireguard.report.local).map(with_port),
    ];

    let mut addresses = Vec::new();
    for addr in reported.into_iter().flatten() {
        if is_routable(addr.ip()) && !addresses.contains(&addr) {
            addresses.push(addr);
        }
    }
    addresses.extend(wireguard.map(|wireguard| with_port(probe_address(wireguard.address).into())));
    addresses
}

/// A node must not make its peer dial the services of the peer's own machine or link.
fn is_routable(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(is_link_local || ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{node, store};

    #[tokio::test]
    async fn a_grant_is_valid_only_for_its_holder_its_peer_and_its_id() {
        let view = store().await.view();
        let [holder, peer, other] = [1, 2, 3].map(node);
        let (grant, counterpart) = pair(&view, &holder, &peer);

        assert!(is_valid(&view, &holder.id, &grant));
        assert!(is_valid(&view, &peer.id, &counterpart));
        assert!(!is_valid(&view, &other.id, &grant));
        assert!(!is_valid(&view, &holder.id, &Grant { peer_id: other.id.to_string(), ..grant.clone() }));
        assert!(!is_valid(&view, &holder.id, &Grant { id: "other".into(), ..grant }));
    }

    #[test]
    fn a_node_is_dialed_where_it_listens() {
        for (listen, expected) in [
            ("", "192.0.2.1:2377"),
            ("0.0.0.0:4000", "192.0.2.1:4000"),
            ("[2001:db8::1]:2377", "[2001:db8::1]:2377 192.0.2.1:2377"),
            ("[::ffff:127.0.0.1]:2377", "192.0.2.1:2377"),
        ] {
            let mut node = node(1);
            node.status.addr = "192.0.2.1".into();
            node.description.as_mut().unwrap().engine.labels = [(LISTEN_LABEL.into(), listen.into())].into();

            let addresses = Vec::from_iter(addresses(&node).iter().map(SocketAddr::to_string));
            assert_eq!(addresses.join(" "), expected);
        }
    }
}
