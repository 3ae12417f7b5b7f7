//! The IPsec state of an encrypted network: an association for each direction, peer and key, and a policy for each
//! peer.
//!
//! Keys follow from the VTEPs, which both ends know. The kernel matches packets by this node's local address, which
//! differs from its VTEP behind 1:1 NAT. ESP does not authenticate the outer addresses, so it passes the translation.

use std::net::IpAddr;

use crate::esp::{self, Encryption};
use crate::kernel::xfrm::{Association, AssociationId, Policy};
use crate::plan::Ipsec;

pub fn wanted(vni: u32, port: u16, local: IpAddr, own_vtep: IpAddr, encryption: &Encryption) -> Ipsec {
    let mut ipsec = Ipsec::default();
    let own = esp::AssociationEnd { vtep: own_vtep, incarnation: encryption.incarnation };
    // Peers of the other address family cannot be reached: see `overlay::unreachable_peers`.
    let is_reachable = |vtep: &IpAddr| *vtep != own_vtep && vtep.is_ipv4() == local.is_ipv4();
    for (vtep, peer) in encryption.peers.iter().filter(|(vtep, _)| is_reachable(vtep)) {
        let peer = esp::AssociationEnd { vtep: *vtep, incarnation: peer.incarnation };
        for (generation, secret) in &encryption.keys {
            let (spi, material) = esp::derive_key(secret, vni, own, peer);
            let id = AssociationId { destination: *vtep, spi };
            let outgoing = Association { id, source: local, vni, port: None, material: Some(material) };
            ipsec.associations.insert(id, outgoing);
            if *generation == encryption.sending {
                let policy = Policy { source: local, destination: *vtep, port, vni, spi };
                ipsec.policies.insert(*vtep, policy);
            }
            let (spi, material) = esp::derive_key(secret, vni, peer, own);
            let id = AssociationId { destination: local, spi };
            let incoming = Association { id, source: *vtep, vni, port: Some(port), material: Some(material) };
            ipsec.associations.insert(id, incoming);
        }
    }
    ipsec
}
