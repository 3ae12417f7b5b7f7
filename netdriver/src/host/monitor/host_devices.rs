//! Notices that another program, such as a network manager that starts again, has changed a device of the driver or has
//! switched forwarding off.
//!
//! A device that is deleted first loses its addresses, routes and bridge too. So the kernel's reports only name suspects, and
//! a suspect counts if it still exists and is the driver's.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use nix::errno::Errno;
use nix::libc::{AF_BRIDGE, AF_INET, IFF_UP};

use super::{DELETE_LINK, HostChange, LINKS, NEW_LINK, Source, Subscription, device_index};
use crate::kernel::link;
use crate::kernel::netlink::blocking::Reply;
use crate::kernel::netlink::{Netlink, attributes};

/// The multicast groups of linux/rtnetlink.h for devices, and for the addresses and routes of both families.
pub const GROUPS: [u32; 5] = [LINKS, 5, 7, 9, 11];
/// `RTNLGRP_IPV4_NETCONF` and `RTNLGRP_IPV6_NETCONF`.
pub const SETTINGS_GROUPS: [u32; 2] = [24, 25];

/// `RTM_DELADDR`, `RTM_DELROUTE` and `RTM_NEWNETCONF`.
const DELETE_ADDRESS: u16 = 21;
const DELETE_ROUTE: u16 = 25;
const NEW_SETTINGS: u16 = 80;
/// The sizes of `struct rtmsg` and `struct netconfmsg`, after which the attributes begin.
const ROUTE_BYTES: usize = 12;
const SETTINGS_BYTES: usize = 4;
/// `RTA_OIF`, `NETCONFA_IFINDEX` and `NETCONFA_FORWARDING`.
const ROUTE_DEVICE: u16 = 4;
const SETTINGS_DEVICE: u16 = 1;
const FORWARDING: u16 = 2;
/// `NETCONFA_IFINDEX_ALL`
const ALL_DEVICES: u32 = u32::MAX;

/// The devices that may be damaged.
#[derive(Debug, Default)]
pub struct Suspects {
    indices: BTreeSet<u32>,
    are_unknown: bool,
}

impl Suspects {
    /// Returns whether the message names one.
    pub fn note(&mut self, message: &Reply) -> bool {
        let index = match message.kind {
            NEW_LINK if is_set_down(message) => device_index(message),
            // A bridge reports in its own family that a port has left it.
            DELETE_LINK if is_of_family(message, AF_BRIDGE) => device_index(message),
            DELETE_ADDRESS => device_index(message),
            DELETE_ROUTE => attribute(message, ROUTE_BYTES, ROUTE_DEVICE),
            _ => None,
        };
        self.indices.extend(index);
        index.is_some()
    }

    pub fn lose_track(&mut self) {
        self.are_unknown = true;
    }

    async fn include_own_device(self, host: &Netlink) -> bool {
        for index in self.indices {
            match host.get(link::get_index(index)).await {
                Ok(found) if found.iter().filter_map(link::parse).any(|link| link.is_ours) => return true,
                Err(error) if error.errno() != Some(Errno::ENODEV) => return true,
                _ => {}
            }
        }
        self.are_unknown
    }
}

/// An item for each report that concerns a device of the driver.
pub(super) fn changes(subscription: Subscription, host: Netlink) -> BoxStream<'static, HostChange> {
    let next = |(mut subscription, host): (Subscription, Netlink)| async move {
        loop {
            let change = subscription.next().await?;
            if let Source::DamagedDevices(suspects) = &mut subscription.source
                && std::mem::take(suspects).include_own_device(&host).await
            {
                return Some((change, (subscription, host)));
            }
        }
    };
    stream::unfold((subscription, host), next).boxed()
}

/// Returns whether the message says that the host does not forward, or that one device does not forward IPv4.
pub fn ends_forwarding(message: &Reply) -> bool {
    let setting = |kind| attribute(message, SETTINGS_BYTES, kind);
    message.kind == NEW_SETTINGS
        && setting(FORWARDING) == Some(0)
        && (is_of_family(message, AF_INET) || setting(SETTINGS_DEVICE) == Some(ALL_DEVICES))
}

/// Reads the flags of `struct ifinfomsg`, and those that have changed. For a new device, all have.
fn is_set_down(message: &Reply) -> bool {
    let word =
        |offset: usize| message.body.get(offset..)?.first_chunk().map(|word| i32::from_ne_bytes(*word));
    word(8).zip(word(12)).is_some_and(|(flags, changed)| changed != !0 && changed & !flags & IFF_UP != 0)
}

fn is_of_family(message: &Reply, family: i32) -> bool {
    message.body.first().is_some_and(|first| i32::from(*first) == family)
}

fn attribute(message: &Reply, header_bytes: usize, kind: u16) -> Option<u32> {
    let value = attributes::find(message.body.get(header_bytes..)?, &[kind])?;
    value.first_chunk().map(|value| u32::from_ne_bytes(*value))
}
