//! Limits the number of clients: when there are too many, the oldest one of the address with the most is removed.
//!
//! So clients from one machine, however many and however fast, can only displace each other, and there is always room
//! for others. For IPv6 only the first 64 bits count, since one host may use all addresses that share them (RFC 4291).

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};

/// Clients in the order in which they came.
#[derive(Debug)]
pub struct FairQueue<T> {
    capacity: usize,
    by_address: HashMap<IpAddr, VecDeque<(u64, T)>>,
    count: usize,
    arrivals: u64,
}

/// An entry that may have ended by itself.
pub trait MayEnd {
    fn has_ended(&self) -> bool;
}

impl<T: MayEnd> FairQueue<T> {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, by_address: HashMap::new(), count: 0, arrivals: 0 }
    }

    /// Adds an entry, and returns the one that is removed for it, if any.
    pub fn push(&mut self, from: IpAddr, one: T) -> Option<T> {
        if self.count >= self.capacity {
            self.remove_ended();
        }
        let out = if self.count >= self.capacity { self.pop() } else { None };
        self.arrivals += 1;
        self.by_address.entry(address_group(from)).or_default().push_back((self.arrivals, one));
        self.count += 1;
        out
    }

    /// Returns whether the queue is full, and most of its entries are from different addresses.
    pub(super) fn is_crowded(&mut self) -> bool {
        let is_crowded =
            |queue: &Self| queue.count >= queue.capacity && queue.by_address.len() > queue.count / 2;
        if is_crowded(self) {
            self.remove_ended();
        }
        is_crowded(self)
    }

    fn remove_ended(&mut self) {
        self.by_address.retain(|_, queue| {
            queue.retain(|(_, one)| !one.has_ended());
            !queue.is_empty()
        });
        self.count = self.by_address.values().map(VecDeque::len).sum();
    }

    /// Removes the oldest entry of the address with the most. Of two addresses with the same number, the one with the
    /// older entry is chosen.
    fn pop(&mut self) -> Option<T> {
        let heaviest = self.by_address.iter().max_by_key(|(_, queue)| {
            let oldest = queue.front().map_or(0, |(arrival, _)| *arrival);
            (queue.len(), std::cmp::Reverse(oldest))
        });
        let address = *heaviest?.0;
        let queue = self.by_address.get_mut(&address)?;
        let (_, out) = queue.pop_front()?;
        if queue.is_empty() {
            self.by_address.remove(&address);
        }
        self.count -= 1;
        Some(out)
    }
}

/// Returns an IPv4 address itself, and the /64 network of an IPv6 address.
pub fn address_group(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry with a number, which may have ended.
    #[derive(Debug, PartialEq)]
    struct One(u32, bool);

    impl MayEnd for One {
        fn has_ended(&self) -> bool {
            self.1
        }
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn clients_of_one_address_displace_only_each_other() {
        let (crowd, other) = (ip("192.0.2.1"), ip("192.0.2.2"));
        let mut queue = FairQueue::new(4);
        assert_eq!(queue.push(other, One(0, false)), None);
        for number in 1..=3 {
            assert_eq!(queue.push(crowd, One(number, false)), None);
        }
        for number in 4..100 {
            assert_eq!(queue.push(crowd, One(number, false)), Some(One(number - 3, false)));
        }
        assert_eq!(queue.push(other, One(100, false)), Some(One(97, false)));
        // Both addresses have two entries, and the oldest one is of the other.
        assert_eq!(queue.push(crowd, One(101, false)), Some(One(0, false)));
    }

    #[test]
    fn ended_clients_are_removed_first() {
        let from = ip("192.0.2.1");
        let mut queue = FairQueue::new(2);
        queue.push(from, One(1, false));
        queue.push(from, One(2, true));
        assert_eq!(queue.push(from, One(3, false)), None);
        assert_eq!(queue.push(from, One(4, false)), Some(One(1, false)));
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address() {
        assert_eq!(address_group(ip("2001:db8::1:2:3:4")), address_group(ip("2001:db8::5")));
        assert_ne!(address_group(ip("2001:db8::1")), address_group(ip("2001:db8:0:1::1")));
        assert_eq!(address_group(ip("::ffff:192.0.2.1")), ip("192.0.2.1"));
    }

    #[test]
    fn one_machine_cannot_make_newcomers_wait() {
        let is_crowded = |hosts: [u8; 4], first_has_ended| {
            let mut queue = FairQueue::new(4);
            for (number, host) in (0..).zip(hosts) {
                queue.push([192, 0, 2, host].into(), One(number, first_has_ended && number == 0));
            }
            queue.is_crowded()
        };
        assert!(is_crowded([1, 2, 3, 3], false));
        assert!(!is_crowded([1, 2, 3, 4], true));
        assert!(!is_crowded([1, 1, 1, 2], false));
    }
}
