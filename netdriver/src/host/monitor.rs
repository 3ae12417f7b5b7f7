//! Reports that something in the host's namespace has changed which the driver needs there, and others can remove.
//!
//! The kernel tells this to netlink sockets that subscribe to it. What the driver changes itself is among it. On a busy
//! host there are many messages, so each is only compared with a few names and numbers.

mod host_devices;
mod sandbox_tables;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use netlink_sys::protocols::{NETLINK_NETFILTER, NETLINK_ROUTE, NETLINK_XFRM};

use crate::driver::{
    data_path, docker_bridges, encryption_filter, forwarding, forwarding_guard, gateway, metadata,
    return_path,
};
use crate::error::Error;
use crate::kernel::netlink::blocking::{RECEIVE_BYTES, Reply};
use crate::kernel::netlink::notifications::{Notifications, Received};
use crate::kernel::netlink::{Netlink, attributes};
use crate::kernel::nf_tables::{chain, message, rule, table};
use crate::kernel::{link, netns, tc};
use crate::key::Netns;
use crate::name::WIREGUARD_TABLE;
use crate::namespaces::Namespaces;
use crate::policy::barriers;
use crate::policy::egress::Restricted;
use crate::policy::table::PolicyTable;
use crate::{local, ports};
use host_devices::Suspects;
pub(crate) use sandbox_tables::watch as watch_sandbox;

/// Multicast groups of linux/netfilter/nfnetlink.h, linux/xfrm.h and linux/rtnetlink.h.
const NFTABLES: u32 = 7;
const ASSOCIATIONS: u32 = 3;
const POLICIES: u32 = 4;
const LINKS: u32 = 1;
const TRAFFIC_CONTROL: u32 = 4;

/// `XFRM_MSG_FLUSHSA` and `XFRM_MSG_FLUSHPOLICY` of linux/xfrm.h.
const FLUSH_ASSOCIATIONS: u16 = 0x1c;
const FLUSH_POLICIES: u16 = 0x1d;
/// `RTM_NEWLINK`, `RTM_DELLINK`, `RTM_DELQDISC` and `RTM_DELTFILTER` of linux/rtnetlink.h.
pub(super) const NEW_LINK: u16 = 16;
pub(super) const DELETE_LINK: u16 = 17;
const DELETE_QDISC: u16 = 37;
const DELETE_FILTER: u16 = 45;

/// A change on the host that the driver has to answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostChange {
    /// One of the driver's tables or filters has changed, there is a device without a filter, forwarding was switched off,
    /// or another program has set up its packet filter or changed it, so that exceptions for tasks may be missing or in the
    /// wrong place. The remedy is [`Netdriver::restore_rules`].
    Rules,
    /// The tables of published ports and of bridges, or their exceptions, may have changed. The remedy is
    /// [`Netdriver::restore_ports`].
    Ports,
    /// Another program has deleted all IPsec associations or policies. The remedy is [`Netdriver::ensure`] for the
    /// encrypted networks.
    Associations,
    /// One of the driver's devices was set down, or has lost its bridge, an address or a route, or a network has
    /// lost the table of its policy. The remedy is [`Netdriver::ensure`] for the whole node.
    Devices,
    /// A container has removed rules of the driver from its sandbox. The remedy is [`Netdriver::restore_sandboxes`].
    Sandboxes,
}

impl HostChange {
    /// In the order in which they are repaired.
    pub const ALL: [Self; 5] = [Self::Associations, Self::Devices, Self::Rules, Self::Ports, Self::Sandboxes];
}

/// Subscribes to the changes in the host's namespace. `sandboxes` reports those in sandboxes and networks.
pub async fn host_changes(
    namespaces: &Namespaces,
    has_gateway_changed: &Arc<AtomicBool>,
    can_encrypt: bool,
    sandboxes: BoxStream<'static, HostChange>,
) -> Result<BoxStream<'static, HostChange>, Error> {
    let mut sources =
        vec![Source::Nftables(Arc::clone(has_gateway_changed)), Source::Ports, Source::Forwarding];
    if can_encrypt {
        sources.extend([Source::Ipsec, Source::Devices(BTreeSet::new())]);
    }
    let mut handles = namespaces.handles().await;
    let path = handles.path(&Netns::Host);
    let failed = |cause| Error::file("watch", &path, cause);
    let host = handles.host_file().await?;
    let subscribe = || {
        let subscriptions = sources.into_iter().map(Subscription::new).collect::<io::Result<Vec<_>>>()?;
        io::Result::Ok((subscriptions, Subscription::new(Source::DamagedDevices(Suspects::default()))?))
    };
    let (subscriptions, devices) = netns::run_in(host, subscribe).await.map_err(failed)?.map_err(failed)?;
    let devices = host_devices::changes(devices, Netlink::open(host).await.map_err(failed)?);
    let changes = subscriptions.into_iter().map(Subscription::changes);
    Ok(stream::select_all(changes.chain([devices, sandboxes])).boxed())
}

/// A part of the kernel that reports changes.
#[derive(Debug)]
enum Source {
    /// With the mark that the gateway's rules may have changed.
    Nftables(Arc<AtomicBool>),
    Ports,
    Ipsec,
    /// With the indices of the devices that were reported as new.
    Devices(BTreeSet<u32>),
    Forwarding,
    DamagedDevices(Suspects),
    /// The nftables of a sandbox.
    Sandbox,
}

impl Source {
    fn protocol_and_groups(&self) -> (isize, &'static [u32]) {
        match self {
            Self::Nftables(_) | Self::Ports | Self::Sandbox => (NETLINK_NETFILTER, &[NFTABLES]),
            Self::Ipsec => (NETLINK_XFRM, &[ASSOCIATIONS, POLICIES]),
            Self::Devices(_) => (NETLINK_ROUTE, &[LINKS, TRAFFIC_CONTROL]),
            Self::Forwarding => (NETLINK_ROUTE, &host_devices::SETTINGS_GROUPS),
            Self::DamagedDevices(_) => (NETLINK_ROUTE, &host_devices::GROUPS),
        }
    }

    fn change(&self) -> HostChange {
        match self {
            Self::Nftables(_) | Self::Devices(_) | Self::Forwarding => HostChange::Rules,
            Self::DamagedDevices(_) => HostChange::Devices,
            Self::Sandbox => HostChange::Sandboxes,
            Self::Ports => HostChange::Ports,
            Self::Ipsec => HostChange::Associations,
        }
    }

    /// Returns whether the message is about something that the driver needs.
    fn is_relevant(&mut self, message: &Reply) -> bool {
        match self {
            Self::Nftables(has_gateway_changed) => {
                // All objects in a table name it by the same attribute.
                let table = text(message, table::NAME);
                let is_about_gateway = table == Some(gateway::TABLE.name) || may_lack_exceptions(message);
                has_gateway_changed.fetch_or(is_about_gateway, Ordering::Relaxed);
                let others = [
                    encryption_filter::TABLE.name,
                    metadata::GRANTS.table.name,
                    forwarding_guard::TABLE.name,
                    return_path::TABLE.name,
                    Restricted::TABLE.name,
                    barriers::TABLE,
                    WIREGUARD_TABLE,
                ];
                // The driver adds a sender whenever a node joins one of its networks.
                let harms_data_path =
                    table == Some(data_path::TABLE.table.name) && message.kind != message::NEW_ELEMENT;
                is_about_gateway || harms_data_path || table.is_some_and(|table| others.contains(&table))
            }
            Self::Ports => {
                let is_own = |table| [ports::TABLE, local::table::TABLE.table.name].contains(&table);
                text(message, table::NAME).is_some_and(is_own) || may_lack_exceptions(message)
            }
            Self::Ipsec => matches!(message.kind, FLUSH_ASSOCIATIONS | FLUSH_POLICIES),
            Self::Devices(known) => match message.kind {
                NEW_LINK => way_out(message).is_some_and(|index| known.insert(index)),
                // A device that comes back from another namespace can have the same index, and has lost its filter.
                DELETE_LINK => {
                    known.retain(|index| Some(*index) != device_index(message));
                    false
                }
                DELETE_QDISC | DELETE_FILTER => tc::is_about_filter(&message.body),
                _ => false,
            },
            Self::Forwarding => host_devices::ends_forwarding(message),
            Self::DamagedDevices(suspects) => suspects.note(message),
            Self::Sandbox => sandbox_tables::removes_rules(message),
        }
    }

    /// Takes note that messages were lost.
    fn lose_track(&mut self) {
        match self {
            Self::Nftables(has_gateway_changed) => has_gateway_changed.store(true, Ordering::Relaxed),
            Self::DamagedDevices(suspects) => suspects.lose_track(),
            _ => {}
        }
    }

    /// The size of the longest datagram. Each sandbox has a buffer of that size.
    fn datagram_bytes(&self) -> usize {
        /// `NLMSG_GOODSIZE` at its largest.
        const NFTABLES_BYTES: usize = 8 << 10;
        if matches!(self, Self::Sandbox) { NFTABLES_BYTES } else { RECEIVE_BYTES }
    }
}

/// Returns whether another program has set up its packet filter, or changed the rules in the place for exceptions there,
/// or whether Docker has other bridges.
/// The driver's own exceptions are also reported. They are in order then, so nothing follows from that.
fn may_lack_exceptions(message: &Reply) -> bool {
    match message.kind {
        message::DELETE_RULE if text(message, rule::TABLE) == Some(docker_bridges::TABLE.name) => true,
        // firewalld creates an empty table first, and its chains in a later transaction.
        message::NEW_CHAIN if text(message, chain::TABLE).is_some_and(forwarding::is_firewalld) => {
            text(message, chain::NAME) == Some(forwarding::FIREWALLD_FORWARD_CHAIN)
        }
        message::NEW_CHAIN => text(message, chain::NAME).is_some_and(forwarding::is_exception_chain),
        message::NEW_RULE | message::DELETE_RULE => text(message, rule::CHAIN).is_some_and(|chain| {
            forwarding::is_exception_chain(chain) || docker_bridges::are_named_in(chain)
        }),
        _ => false,
    }
}

/// The name in an attribute of a message of nf_tables.
fn text(message: &Reply, attribute: u16) -> Option<&str> {
    /// `struct nfgenmsg`.
    const FAMILY_BYTES: usize = 4;
    let name = attributes::find(message.body.get(FAMILY_BYTES..)?, &[attribute])?;
    std::str::from_utf8(name.strip_suffix(&[0])?).ok()
}

/// The index of the device that a message is about (`struct ifinfomsg` and `struct ifaddrmsg`).
pub(super) fn device_index(message: &Reply) -> Option<u32> {
    message.body.get(4..)?.first_chunk().map(|index| u32::from_ne_bytes(*index))
}

/// The index of the device that the message is about, if packets leave the host by it.
fn way_out(message: &Reply) -> Option<u32> {
    link::parse_egress_device(message).filter(|device| device.link.up).map(|device| device.index)
}

struct Subscription {
    source: Source,
    notifications: Notifications,
}

impl Subscription {
    /// Subscribes in the namespace of the calling thread.
    fn new(source: Source) -> io::Result<Self> {
        let (protocol, groups) = source.protocol_and_groups();
        Ok(Self { notifications: Notifications::new(protocol, groups, source.datagram_bytes())?, source })
    }

    fn changes(self) -> BoxStream<'static, HostChange> {
        let next = |mut subscription: Self| async move {
            let change = subscription.next().await?;
            Some((change, subscription))
        };
        stream::unfold(self, next).boxed()
    }

    /// Waits for the next change. `None` if the socket has failed.
    async fn next(&mut self) -> Option<HostChange> {
        loop {
            let is_relevant = match self.notifications.next().await {
                // The source has to see all messages, also after a relevant one.
                Ok(Received::Messages(messages)) => messages
                    .iter()
                    .fold(false, |is_relevant, message| is_relevant | self.source.is_relevant(message)),
                Ok(Received::Overflow) => {
                    self.source.lose_track();
                    true
                }
                Err(error) => {
                    tracing::warn!(%error, source = ?self.source, "the kernel's netlink notifications have ended");
                    return None;
                }
            };
            if is_relevant {
                return Some(self.source.change());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::netlink::attributes::Attributes;

    fn reply(kind: u16, body: Vec<u8>) -> Reply {
        Reply { kind, flags: 0, sequence: 0, body }
    }

    /// Returns whether a message about an object of nf_tables is relevant, and whether it is about the gateway.
    fn is_relevant(kind: u16, attributes: &Attributes) -> (bool, bool) {
        let has_gateway_changed = Arc::new(AtomicBool::new(false));
        let message = reply(kind, [&[2, 0, 0, 0][..], attributes.as_bytes()].concat());
        let is_relevant = Source::Nftables(Arc::clone(&has_gateway_changed)).is_relevant(&message);
        (is_relevant, has_gateway_changed.load(Ordering::Relaxed))
    }

    #[test]
    fn the_drivers_own_tables_are_reported() {
        let in_table = |name: &str| {
            is_relevant(message::DELETE_RULE, &Attributes::default().text(1, name).text(2, "swarmd_gateway"))
        };
        assert_eq!(in_table("swarmd_gateway"), (true, true));
        assert_eq!(in_table("swarmd_encryption"), (true, false));
        assert_eq!([in_table("filter"), in_table("swarmd_gateway2")], [(false, false); 2]);
        // Each transaction ends with the number of the new generation.
        assert_eq!(is_relevant(message::NEW_TABLE | 15, &Attributes::default().be32(1, 7)), (false, false));
    }

    #[test]
    fn packet_filters_that_others_set_up_or_change_are_reported() {
        let in_filter = Attributes::default().text(1, "filter");
        for relevant in [
            is_relevant(
                message::NEW_CHAIN,
                &Attributes::default().text(1, "firewalld").text(3, "filter_FORWARD"),
            ),
            is_relevant(message::NEW_CHAIN, &in_filter.clone().text(3, "DOCKER-USER")),
            is_relevant(message::NEW_RULE, &in_filter.clone().text(2, "DOCKER-USER")),
            is_relevant(message::NEW_RULE, &in_filter.clone().text(2, "DOCKER-BRIDGE")),
            is_relevant(message::DELETE_RULE, &in_filter.clone().text(2, "ufw-user-forward")),
        ] {
            assert_eq!(relevant, (true, true));
        }
        for irrelevant in [
            is_relevant(message::NEW_TABLE, &in_filter),
            is_relevant(message::NEW_RULE, &Attributes::default().text(1, "firewalld").text(2, "a")),
            is_relevant(message::NEW_RULE, &in_filter.clone().text(2, "DOCKER-FORWARD")),
            is_relevant(message::DELETE_RULE, &in_filter.text(2, "DOCKER")),
        ] {
            assert_eq!(irrelevant, (false, false));
        }
    }

    #[test]
    fn a_device_is_reported_once_until_it_is_gone() {
        let mut devices = Source::Devices(BTreeSet::new());
        // `struct ifinfomsg` of device 7, which is up, and its name.
        let mut body = [[0; 4], 7_u32.to_ne_bytes(), 1_u32.to_ne_bytes(), [0; 4]].concat();
        body.extend(Attributes::default().text(3, "eth0").as_bytes());
        assert!(devices.is_relevant(&reply(NEW_LINK, body.clone())));
        assert!(!devices.is_relevant(&reply(NEW_LINK, body.clone())));
        assert!(!devices.is_relevant(&reply(DELETE_LINK, body.clone())));
        assert!(devices.is_relevant(&reply(NEW_LINK, body)));
    }

    #[test]
    fn only_the_drivers_own_filter_on_a_device_is_reported() {
        let mut devices = Source::Devices(BTreeSet::new());
        // `struct tcmsg`: the handle is the third number, and the preference is in the last one.
        let body =
            |handle: u32, preference: u32| [0, 7, handle, 0, preference << 16].map(u32::to_ne_bytes).concat();
        assert!(devices.is_relevant(&reply(DELETE_QDISC, body(0xffff_0000, 0))));
        assert!(devices.is_relevant(&reply(DELETE_FILTER, body(1, 53))));
        assert!(!devices.is_relevant(&reply(DELETE_QDISC, body(0x8001_0000, 0))));
        assert!(!devices.is_relevant(&reply(DELETE_FILTER, body(1, 1))));
    }
}
