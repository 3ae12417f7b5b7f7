//! Reads what the host's network cards do for tunnels. swarmd changes no setting of a card.

use std::net::IpAddr;

use super::{Host, device_with};
use crate::error::Error;
use crate::kernel::ethtool::{Ethtool, Features};
use crate::kernel::state::DEFAULT_GSO_MAX_SIZE;
use crate::kernel::{netns, route};
use crate::key::Netns;
use crate::namespaces::handle::NetnsHandles;

/// An offload without which overlay traffic takes much more CPU time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offload {
    Segmentation,
    TunnelSegmentation,
    Coalescing,
}

impl Offload {
    const ALL: [Self; 3] = [Self::Segmentation, Self::TunnelSegmentation, Self::Coalescing];

    /// The name in `ethtool -k`.
    pub const fn feature(self) -> &'static str {
        match self {
            Self::Segmentation => "tx-tcp-segmentation",
            Self::TunnelSegmentation => "tx-udp_tnl-segmentation",
            Self::Coalescing => "rx-gro",
        }
    }
}

/// An offload that a card has, and that is switched off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisabledOffload {
    pub device: String,
    pub offload: Offload,
}

impl Host {
    /// Checks the devices with a default route, or else all that have a route. A device that cannot be read has none.
    pub async fn disabled_offloads(&self) -> Result<Vec<DisabledOffload>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let routes = host.netlink.dump(route::dump()).await.map_err(Error::read("the host's routes"))?;
        let mut routes = Vec::from_iter(routes.iter().filter_map(route::parse));
        if routes.iter().any(|route| route.destination.prefix_len() == 0) {
            routes.retain(|route| route.destination.prefix_len() == 0);
        }

        let mut disabled = Vec::new();
        for index in std::collections::BTreeSet::from_iter(routes.iter().filter_map(|route| route.index)) {
            let link = host.link_at(index).await.map_err(Error::read("the host's devices"))?;
            let Some(link) = link.filter(|link| !link.is_ours) else { continue };
            let Some(features) = read_features(host.file.as_ref(), &link.name).await else { continue };

            let offloads = Offload::ALL.into_iter().filter(|offload| features.is_disabled(offload.feature()));
            disabled.extend(offloads.map(|offload| DisabledOffload { device: link.name.clone(), offload }));
        }
        Ok(disabled)
    }

    /// The largest packet that tasks may hand to tunnels from the address `local`, before it is segmented.
    ///
    /// It exceeds the default only if the card's does (BIG TCP), and the card segments tunnels itself. Otherwise
    /// the kernel would have to split the packets, which is slower than sending smaller ones.
    pub(crate) async fn gso_max_size(
        &self,
        handles: &mut NetnsHandles<'_>,
        local: IpAddr,
    ) -> Result<u32, Error> {
        let card = device_with(handles, local).await?;
        let limit = if local.is_ipv4() { card.link.gso_max_size } else { card.gso_ipv6_max_size };
        let Some(limit) = limit.filter(|limit| *limit > DEFAULT_GSO_MAX_SIZE) else {
            return Ok(DEFAULT_GSO_MAX_SIZE);
        };

        let host = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
        let features = read_features(host, &card.name).await;
        let segments = features.is_some_and(|it| it.is_active(Offload::TunnelSegmentation.feature()));
        Ok(if segments { limit } else { DEFAULT_GSO_MAX_SIZE })
    }
}

async fn read_features(namespace: Option<&std::fs::File>, device: &str) -> Option<Features> {
    let device = device.to_owned();
    netns::run_in(namespace, move || Ethtool::open()?.features(&device)).await.ok()?.ok()
}
