//! Reports that the host's routes have changed, as `ip monitor route` does, or the MTU of a device that they may use.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use netlink_sys::protocols::NETLINK_ROUTE;
use nix::libc::{RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE, RTNLGRP_LINK};

use super::monitor::{DELETE_LINK, NEW_LINK, device_index};
use crate::error::Error;
use crate::host::Host;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::netlink::blocking::{RECEIVE_BYTES, Reply};
use crate::kernel::netlink::notifications::{Notifications, Received};
use crate::kernel::netns;
use crate::key::Netns;

const GROUPS: [u32; 3] = [RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE, RTNLGRP_LINK];

impl Host {
    /// An item for each change of the host's routes, including those to its own addresses, and of the MTUs of its own
    /// devices. The kernel does not report IPv4 routes that end because their device goes down.
    pub async fn route_changes(&self) -> Result<BoxStream<'static, ()>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(stream::pending().boxed()) };
        let open = || Notifications::new(NETLINK_ROUTE, &GROUPS, RECEIVE_BYTES);
        let opened = netns::run_in(host.file.as_ref(), open).await.and_then(|opened| opened);
        let failed = |cause| Error::Read { what: "changes of the host's routes".to_owned(), cause };
        let notifications = opened.map_err(|error| failed(error.into()))?;
        let devices = host.netlink.dump(link::dump()).await.map_err(failed)?;
        let devices = devices.iter().filter_map(link::parse).filter(ParsedLink::leads_out);
        let mtus = devices.map(|device| (device.index, device.link.mtu)).collect();
        // If the socket fails, nothing is reported any more.
        Ok(stream::unfold(Watch { notifications, mtus }, Watch::next).chain(stream::pending()).boxed())
    }
}

struct Watch {
    notifications: Notifications,
    /// The last known MTU of each device that is not the driver's, by its index.
    mtus: BTreeMap<u32, Option<u32>>,
}

impl Watch {
    async fn next(mut self) -> Option<((), Self)> {
        while let Received::Messages(messages) = self.notifications.next().await.ok()? {
            if messages.iter().fold(false, |is_relevant, message| is_relevant | self.is_relevant(message)) {
                break;
            }
        }
        Some(((), self))
    }

    /// Takes note of the message, and returns whether it is about a route or a changed MTU.
    fn is_relevant(&mut self, message: &Reply) -> bool {
        match message.kind {
            NEW_LINK => link::parse_egress_device(message).is_some_and(|device| {
                self.mtus
                    .insert(device.index, device.link.mtu)
                    .is_some_and(|before| before != device.link.mtu)
            }),
            DELETE_LINK => {
                self.mtus.retain(|index, _| Some(*index) != device_index(message));
                false
            }
            _ => true,
        }
    }
}
