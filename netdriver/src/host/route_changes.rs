//! Reports that the host's routes have changed, as `ip monitor route` does, or the MTU of a device that they may use.

use std::collections::BTreeMap;
use std::future::ready;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use netlink_packet_core::NetlinkPayload;
use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::MulticastGroup;
use tokio::task::JoinSet;

use crate::error::Error;
use crate::host::Host;
use crate::kernel::{link, netns};
use crate::key::Netns;

const GROUPS: [MulticastGroup; 3] =
    [MulticastGroup::Ipv4Route, MulticastGroup::Ipv6Route, MulticastGroup::Link];

impl Host {
    /// An item for each change of the host's routes, including those to its own addresses, and of the MTUs of its own
    /// devices. The kernel does not report IPv4 routes that end because their device goes down.
    pub async fn route_changes(&self) -> Result<BoxStream<'static, ()>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(stream::pending().boxed()) };
        let open = || rtnetlink::new_multicast_connection(&GROUPS);
        let opened = netns::run_in(host.file.as_ref(), open).await.and_then(|opened| opened);
        let failed = |cause| Error::Read { what: "changes of the host's routes".to_owned(), cause };
        let (connection, _, messages) = opened.map_err(|error| failed(error.into()))?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        let mut mtus = DeviceMtus::default();
        for device in host.netlink.dump(link::dump()).await.map_err(failed)? {
            mtus.is_relevant(&device);
        }
        let changes = messages.filter(move |(message, _)| {
            ready(match &message.payload {
                NetlinkPayload::InnerMessage(message) => mtus.is_relevant(message),
                // Messages were lost.
                _ => true,
            })
        });
        // If the socket fails, nothing is reported any more.
        let changes = changes.map(|_| ()).chain(stream::pending());
        let changes = stream::unfold((changes, driver), |(mut changes, driver)| async move {
            changes.next().await?;
            Some(((), (changes, driver)))
        });
        Ok(changes.boxed())
    }
}

/// The last known MTU of each device that is not the driver's, by its index.
#[derive(Default)]
struct DeviceMtus(BTreeMap<u32, Option<u32>>);

impl DeviceMtus {
    /// Takes note of the message, and returns whether it is about a route or a changed MTU.
    fn is_relevant(&mut self, message: &RouteNetlinkMessage) -> bool {
        match message {
            RouteNetlinkMessage::NewLink(_) => {
                let Some(device) = link::parse(message).filter(|device| device.leads_out()) else {
                    return false;
                };
                self.0.insert(device.index, device.link.mtu).is_some_and(|before| before != device.link.mtu)
            }
            RouteNetlinkMessage::DelLink(deleted) => {
                self.0.remove(&deleted.header.index);
                false
            }
            _ => true,
        }
    }
}
