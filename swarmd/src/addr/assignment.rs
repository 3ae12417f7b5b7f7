//! Remembers which device has an address of the node, to find the address that takes its place.
//!
//! An address that no device has ever had belongs to a router that translates it, so it has no assignment and is never
//! missed. An address that leaves its device is succeeded only by a new one on the same device: the other devices lead
//! to other networks, and the addresses that were there before have other purposes. A new address with a narrower mask
//! within the old subnet is taken for a floating one, and no successor. An address that was succeeded takes over again if it returns.

use std::net::IpAddr;

use ipnet::IpNet;
use netdriver::{HostAddress, Reach};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub address: IpAddr,
    pub device: String,
    /// The other addresses that the device had when it was first seen with `address`.
    others: Vec<IpAddr>,
    /// Absent in the records of 0.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    prefix_len: Option<u8>,
    /// The address that this one has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<IpAddr>,
}

impl Assignment {
    /// None if no device has the address. `locals` are the addresses of this machine.
    pub fn find(address: IpAddr, locals: &[HostAddress]) -> Option<Self> {
        let HostAddress { device, prefix_len, .. } = locals.iter().find(|local| local.address == address)?;
        let others = locals.iter().filter(|local| local.device == *device && local.address != address);
        Some(Self {
            address,
            device: device.clone(),
            others: others.map(|local| local.address).collect(),
            prefix_len: Some(*prefix_len),
            former: None,
        })
    }

    /// The same assignment with the mask that the address has now.
    pub fn refreshed(&self, found: &Self) -> Self {
        Self { prefix_len: found.prefix_len, ..self.clone() }
    }

    /// The address that this one has succeeded, if the device has it again.
    pub fn returned(&self, locals: &[HostAddress]) -> Option<Self> {
        let former = Self::find(self.former?, locals).filter(|former| former.device == self.device)?;
        (former.prefix_len <= self.prefix_len).then_some(former)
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
                && !self.is_floating(local)
        };
        match locals.iter().filter(is_new).collect::<Vec<_>>()[..] {
            [new] if self.is_lost(locals) => {
                Some(Self { former: Some(self.address), ..Self::find(new.address, locals)? })
            }
            _ => None,
        }
    }

    fn is_floating(&self, local: &HostAddress) -> bool {
        let subnet = self.prefix_len.and_then(|prefix_len| IpNet::new(self.address, prefix_len).ok());
        subnet.is_some_and(|subnet| subnet.contains(&local.address) && local.prefix_len > subnet.prefix_len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `device=address`, separated by spaces.
    fn locals(text: &str) -> Vec<HostAddress> {
        let local = |(device, address): (&str, &str)| HostAddress {
            device: device.into(),
            address: address.split('/').next().unwrap().parse().unwrap(),
            prefix_len: address.split_once('/').map_or(24, |(_, bits)| bits.parse().unwrap()),
            reach: Reach::Others,
        };
        text.split(' ').filter_map(|word| word.split_once('=')).map(local).collect()
    }

    #[test]
    fn a_floating_address_does_not_take_the_place_of_the_nodes_own_for_good() {
        let own = Assignment::find("192.0.2.12".parse().unwrap(), &locals("eth0=192.0.2.12")).unwrap();
        assert_eq!(own.successor(&locals("eth0=192.0.2.100/25")), None);

        let floating = own.successor(&locals("eth0=192.0.2.100")).unwrap();
        assert_eq!(floating.returned(&locals("eth0=192.0.2.100 eth1=192.0.2.12")), None);

        let both = locals("eth0=192.0.2.100 eth0=192.0.2.12");
        let returned = floating.returned(&both).unwrap();
        assert_eq!(returned.address, own.address);
        assert_eq!(returned.returned(&both), None);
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
