//! The host's devices that lead to tasks, and their barriers.

use nix::errno::Errno;

use super::{add_barrier, remove_barrier};
use crate::ensure::device_filter;
use crate::error::Error;
use crate::family::Family;
use crate::kernel::neigh;
use crate::kernel::netlink::{Mode, Netlink, ignore};
use crate::key::{Netns, SandboxKey};
use crate::name;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};
use crate::policy::barriers::{Barrier, VIRTUAL_MAC};
use crate::ports::links;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    pub index: u32,
    pub name: String,
    pub barrier: Barrier,
    /// The other end of a [`Barrier::HostLink`].
    sandbox: Option<SandboxKey>,
}

/// The MAC address at which a sandbox reaches the host over its link for published ports.
#[derive(Clone, Copy)]
enum RouterMac {
    /// [`VIRTUAL_MAC`], from a permanent neighbour entry.
    Virtual,
    /// The link's own address, which the sandbox resolves as usual.
    Real,
}

/// Returns the devices that exist. `host_links` has the numbers of the links in host mode.
pub async fn find(host: &NetnsHandle, nat_bridge: &str, host_links: Vec<u16>) -> Result<Vec<Device>, Error> {
    let mut names =
        vec![(nat_bridge.into(), Barrier::NatBridge), (name::MESH_LINK.into(), Barrier::MeshLink)];
    names.extend(host_links.into_iter().map(|number| (name::host_link(number), Barrier::HostLink)));

    let mut devices = Vec::new();
    for (name, barrier) in names {
        let Some(found) = host.link(&name).await.map_err(Error::policy)?.filter(|it| it.is_ours) else {
            continue;
        };
        let sandbox = match barrier {
            Barrier::HostLink => found.link.alias.map(SandboxKey::new),
            _ => None,
        };
        devices.push(Device { index: found.index, name, barrier, sandbox });
    }
    Ok(devices)
}

impl Device {
    pub async fn has_barrier(&self, host: &Netlink) -> bool {
        let Some((place, program)) = self.barrier.filters(self.index).next() else { return false };
        device_filter::is_set(host, place, &program).await
    }

    pub async fn add_barrier(&self, handles: &mut NetnsHandles<'_>) -> Result<(), Error> {
        self.set_router_mac(handles, RouterMac::Virtual).await?;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(()) };
        add_barrier(&host.netlink, self.index, self.barrier).await
    }

    pub async fn remove_barrier(&self, handles: &mut NetnsHandles<'_>) -> Result<(), Error> {
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(()) };
        remove_barrier(&host.netlink, self.index, self.barrier).await?;
        self.set_router_mac(handles, RouterMac::Real).await
    }

    async fn set_router_mac(&self, handles: &mut NetnsHandles<'_>, mac: RouterMac) -> Result<(), Error> {
        let Some(netns) = self.sandbox.clone().map(Netns::Sandbox) else { return Ok(()) };
        let Some(sandbox) = handles.open(&netns).await? else { return Ok(()) };

        if let Some(index) = sandbox.index(name::HOST_INTERFACE).await.map_err(Error::policy)? {
            for router in Family::ALL.map(links::host_link_router) {
                let (message, mode) = match mac {
                    RouterMac::Virtual => {
                        (neigh::replace_neighbour(index, router, VIRTUAL_MAC), Mode::Replace)
                    }
                    RouterMac::Real => (neigh::delete_neighbour(index, router), Mode::Change),
                };
                // The task can remove its interface, or turn off IPv6 on it.
                let harmless = [Errno::ENOENT, Errno::ENODEV, Errno::EINVAL, Errno::EAFNOSUPPORT];
                ignore(sandbox.netlink.apply(message, mode).await, &harmless).map_err(Error::policy)?;
            }
        }
        handles.close(&netns);
        Ok(())
    }
}
