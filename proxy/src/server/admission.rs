//! Limits the number of connections, so that one client cannot take all of them.
//!
//! A load balancer brings many clients from one address. The limit for an address therefore applies only when the proxy is half full.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

const MAX_CONNECTIONS: usize = 20_000;
const MAX_OF_ONE_CLIENT: usize = 100;

#[derive(Default)]
pub struct Admission(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    total: usize,
    by_client: HashMap<IpAddr, usize>,
}

/// Counts one connection until it is dropped.
pub struct Ticket {
    admission: Arc<Admission>,
    pub address: IpAddr,
}

impl Admission {
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Ticket> {
        let mut counts = self.0.lock();
        let is_greedy =
            counts.by_client.get(&client(address)).is_some_and(|count| *count >= MAX_OF_ONE_CLIENT);
        if counts.total >= if is_greedy { MAX_CONNECTIONS / 2 } else { MAX_CONNECTIONS } {
            return None;
        }
        counts.total += 1;
        *counts.by_client.entry(client(address)).or_default() += 1;
        Some(Ticket { admission: self.clone(), address })
    }
}

impl Ticket {
    /// Counts the connection for the client that a load balancer has named.
    pub fn transfer(self, address: IpAddr) -> Option<Self> {
        let admission = self.admission.clone();
        drop(self);
        admission.admit(address)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut counts = self.admission.0.lock();
        counts.total -= 1;
        if let Entry::Occupied(count) =
            counts.by_client.entry(client(self.address)).and_modify(|count| *count -= 1)
            && *count.get() == 0
        {
            count.remove();
        }
    }
}

/// An IPv6 client has a whole /64.
pub fn client(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_leaves_room_for_others() {
        let admission = Arc::<Admission>::default();
        let tickets =
            Vec::from_iter((0..).map_while(|n| admission.admit([0x2001, 0xdb8, 0, 0, 0, 0, 0, n].into())));
        assert_eq!(tickets.len(), MAX_CONNECTIONS / 2);
        assert!(admission.admit([192, 0, 2, 1].into()).is_some());
        drop(tickets);
        assert!(admission.0.lock().by_client.is_empty());
    }
}
