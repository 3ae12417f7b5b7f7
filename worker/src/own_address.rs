//! Chooses the address from which this node reaches its managers, so that it never takes a floating one for its own.
//!
//! The kernel takes the source of the most specific route. That is a floating address if its mask is narrower than that of the
//! machine's own. The managers would then ping that address and send tunnels to it, also after it has moved on.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use parking_lot::Mutex;

use crate::local_address;

/// The node's own address, which all clones share.
#[derive(Debug, Clone)]
pub struct OwnAddress(Arc<Mutex<Known>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    /// An operator has set the address, or the node is a manager.
    Fixed(IpAddr),
    /// The node follows its machine. It goes back to `former` if that returns.
    Following { current: IpAddr, former: Option<IpAddr> },
}

impl OwnAddress {
    pub fn new(known: Known) -> Self {
        Self(Arc::new(Mutex::new(known)))
    }

    pub fn set(&self, known: Known) {
        *self.0.lock() = known;
    }

    /// The address from which this node reaches `target`.
    pub fn towards(&self, target: SocketAddr) -> io::Result<IpAddr> {
        let routed = local_address::towards(target)?;
        let known = *self.0.lock();

        // Reading all addresses is slow on a host with many containers.
        if known == Known::Fixed(routed) || known == (Known::Following { current: routed, former: None }) {
            return Ok(routed);
        }
        Ok(known.choose(routed, &local_address::around(routed)?))
    }
}

impl Known {
    /// `around` are the addresses that could stand in for the kernel's choice `routed`, including itself.
    fn choose(self, routed: IpAddr, around: &[IpNet]) -> IpAddr {
        let (current, former) = match self {
            Self::Fixed(own) if around.iter().any(|net| net.addr() == own) => return own,
            Self::Fixed(_) => return routed,
            Self::Following { current, former } => (current, former),
        };

        let widest = around.iter().map(IpNet::prefix_len).min();
        let candidates =
            Vec::from_iter(around.iter().filter(|net| Some(net.prefix_len()) == widest).map(IpNet::addr));
        let preferred =
            former.into_iter().chain([current, routed]).find(|address| candidates.contains(address));
        preferred.or(candidates.first().copied()).unwrap_or(routed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_keeps_its_own_address_beside_a_floating_one_and_goes_back_to_it() {
        let host = |number: u8| IpAddr::from([192, 0, 2, number]);
        let following = |current, former: Option<u8>| Known::Following {
            current: host(current),
            former: former.map(host),
        };

        // The node's own address is 12, and 100 floats.
        for (known, routed, around, chosen) in [
            (Known::Fixed(host(12)), 100, &[(12, 24), (100, 25)][..], 12),
            (Known::Fixed(host(12)), 100, &[(100, 25)], 100),
            (following(12, None), 100, &[(12, 24), (100, 25)], 12),
            (following(12, None), 100, &[(100, 24), (12, 24)], 12),
            (following(12, None), 13, &[(13, 24)], 13),
            (following(100, Some(12)), 100, &[(100, 24), (12, 24)], 12),
            (following(100, Some(12)), 100, &[(100, 25), (13, 24)], 13),
            (following(13, Some(100)), 100, &[(13, 24), (100, 25)], 13),
        ] {
            let around =
                Vec::from_iter(around.iter().map(|(number, bits)| IpNet::new_assert(host(*number), *bits)));
            assert_eq!(known.choose(host(routed), &around), host(chosen), "{known:?} with {around:?}");
        }
    }
}
