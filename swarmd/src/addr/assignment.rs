//! Remembers which device has an address of the node, to find the address that takes its place.
//!
//! An address that no device has ever had belongs to a router that translates it, so it has no assignment and is never
//! missed. An address that leaves its device is succeeded only by a new one on the same device: the other devices lead
//! to other networks, and the addresses that were there before have other purposes.

use std::net::IpAddr;

use netdriver::{HostAddress, Reach};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub address: IpAddr,
    pub device: String,
    /// The other addresses that the device had when it was first seen with `address`.
    others: Vec<IpAddr>,
}

impl Assignment {
    /// None if no device has the address. `locals` are the addresses of this machine.
    pub fn find(address: IpAddr, locals: &[HostAddress]) -> Option<Self> {
        let device = &locals.iter().find(|local| local.address == address)?.device;
        let others = locals.iter().filter(|local| local.device == *device && local.address != address);
        Some(Self { address, device: device.clone(), others: others.map(|local| local.address).collect() })
    }

    pub fn is_lost(&self, locals: &[HostAddress]) -> bool {
        locals.iter().all(|local| local.address != self.address)
    }

    /// The address that has replaced a lost one, if exactly one comes into question.
    pub fn successor(&self, locals: &[HostAddress]) -> Option<Self> {
        let is_new = |local: &&HostAddress| {
            local.device == self.device
                && local.reach == Reach::Others
                && local.address.is_ipv4() == self.address.is_ipv4()
                && !self.others.contains(&local.address)
        };
        match locals.iter().filter(is_new).collect::<Vec<_>>()[..] {
            [new] if self.is_lost(locals) => Self::find(new.address, locals),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `device=address`, separated by spaces.
    fn locals(text: &str) -> Vec<HostAddress> {
        let local = |(device, address): (&str, &str)| HostAddress {
            device: device.into(),
            address: address.parse().unwrap(),
            reach: Reach::Others,
        };
        text.split(' ').filter_map(|word| word.split_once('=')).map(local).collect()
    }

    #[test]
    fn only_the_one_new_address_of_the_same_device_is_a_successor() {
        let before = locals("eth0=192.0.2.1 eth0=10.10.0.5 eth1=10.1.0.1");
        let assignment = Assignment::find(before[0].address, &before).unwrap();
        for (now, expected) in [
            ("eth0=192.0.2.7 eth0=10.10.0.5 eth0=fd00::7 eth1=10.1.0.1", Some("192.0.2.7")),
            ("eth0=192.0.2.1 eth0=192.0.2.7", None),
            ("eth0=10.10.0.5 eth1=10.1.0.2", None),
            ("eth0=192.0.2.7 eth0=198.51.100.7", None),
            ("br0=192.0.2.1 eth0=192.0.2.7", None),
        ] {
            let successor = assignment.successor(&locals(now)).map(|new| new.address.to_string());
            assert_eq!(successor.as_deref(), expected, "{now}");
        }
    }
}
