//! Puts the filter that drops cleartext packets of encrypted networks on the host's devices.
//!
//! It is the last of several barriers. So a device that cannot have it is logged, and the networks work without it.
//! Network policy sets and removes its own filters with the same functions.

use nix::errno::Errno;

use crate::driver::device_filter::program;
use crate::driver::encryption_filter::EncryptedNetworks;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::netlink::{Mode, Netlink, NetlinkError, ignore};
use crate::kernel::tc;
use crate::key::Netns;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};

/// Sets the filter on all devices by which packets leave the host. Removes it from all devices if there is no encrypted
/// network.
///
/// A failure is logged unless `is_reported`, which is set then.
pub(super) async fn apply(
    handles: &mut NetnsHandles<'_>,
    networks: &EncryptedNetworks,
    is_reported: &mut bool,
) {
    let host = handles.open(&Netns::Host).await.ok().flatten();
    let Some(host) = host else { return };
    if let Err((device, cause)) = apply_to_all(host, networks).await
        && !std::mem::replace(is_reported, true)
    {
        tracing::warn!(
            %device,
            %cause,
            "cannot filter cleartext packets of encrypted networks at a device: only nftables and IPsec hold them back"
        );
    }
}

/// The error names the first device that cannot have the filter. The others have it nevertheless.
async fn apply_to_all(
    host: &NetnsHandle,
    networks: &EncryptedNetworks,
) -> Result<(), (String, NetlinkError)> {
    let links = host.netlink.dump(link::dump()).await.map_err(|cause| (String::new(), cause))?;
    // A device that joins a bridge or a bond keeps its filter.
    let may_have_filter =
        |link: &ParsedLink| if networks.is_empty() { !link.is_ours } else { link.leads_out() };
    let links: Vec<_> = links.iter().filter_map(link::parse).filter(may_have_filter).collect();
    let program = program(networks);
    let mut result = Ok(());
    for link in links {
        let applied = match networks.is_empty() {
            true => remove(&host.netlink, tc::Place::egress(link.index)).await,
            false => set(&host.netlink, tc::Place::egress(link.index), &program).await,
        };
        // Devices of others come and go.
        let applied = ignore(applied, &[Errno::ENODEV]);
        result = result.and(applied.map_err(|cause| (link.name, cause)));
    }
    result
}

/// Changes nothing if the device has the filter: the kernel reports each change, and after too many at once nobody knows
/// what they were, so that all devices would be looked at again.
pub(super) async fn set(netlink: &Netlink, place: tc::Place, program: &[u8]) -> Result<(), NetlinkError> {
    if is_set(netlink, place, program).await {
        return Ok(());
    }
    netlink.apply(tc::set_clsact(place.device), Mode::Replace).await?;
    netlink.apply(tc::set_filter(place, program), Mode::Replace).await
}

/// The qdisc stays, since others may use it. A kernel without filters has none to remove.
pub(super) async fn remove(netlink: &Netlink, place: tc::Place) -> Result<(), NetlinkError> {
    let removed = netlink.apply(tc::delete_filter(place), Mode::Change).await;
    ignore(removed, &[Errno::ENOENT, Errno::EINVAL, Errno::EOPNOTSUPP])
}

pub(super) async fn is_set(netlink: &Netlink, place: tc::Place, program: &[u8]) -> bool {
    // The kernel replies with an error if there is no filter.
    let found = netlink.get(tc::get_filter(place)).await.unwrap_or_default();
    found.iter().any(|found| tc::has_program(found, program))
}
