//! The parts of a sandbox that come with local networks: the devices of plugins, sysctls and routes.
//!
//! Once a user's sandbox is complete, its inside belongs to the container, which may be a VPN client that removes the default
//! route on purpose. Later calls repair only its outside, until the attachments change or a device is missing.

use std::io::ErrorKind;

use crate::apply::apply;
use crate::desired::{InterfaceSysctl, LocalAttachment};
use crate::ensure::sandbox::Sandboxes;
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::state::StaticRoute;
use crate::kernel::{netns, route};
use crate::key::{Netns, SandboxKey};
use crate::local::interfaces;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};
use crate::plan::{Action, Change, LinkChange};
use crate::report::Outcome;

impl Sandboxes {
    /// Moves the devices of plugins back to the host, except for those of `kept`. The driver goes by its own records, since a
    /// container may be able to make any device look like one of them.
    pub(super) async fn return_devices(
        &self,
        handles: &mut NetnsHandles<'_>,
        key: &SandboxKey,
        kept: &[LocalAttachment],
    ) -> Outcome {
        let moved = |of: &LocalAttachment| Some((of.interface.clone(), of.device.clone()?));
        let before: Vec<(String, String)> = self
            .local
            .lock()
            .get(key)
            .iter()
            .flat_map(|of| &of.interfaces.attachments)
            .filter_map(moved)
            .collect();
        let unwanted =
            before.into_iter().filter(|device| !kept.iter().filter_map(moved).any(|kept| kept == *device));
        let netns = Netns::Sandbox(key.clone());
        let actions =
            unwanted.map(|(name, device)| Action::new(&netns, Change::ReturnDevice { name, device }));
        apply(handles, actions.collect()).await
    }
}

/// Returns whether a plan has to reach into a sandbox that was complete before.
pub(super) fn unsettles(actions: &[Action]) -> bool {
    actions.iter().any(|action| is_creation(action) || changes_port_mtu(action))
}

fn is_creation(action: &Action) -> bool {
    matches!(action.change, Change::CreateNamespace | Change::Link { change: LinkChange::Create { .. }, .. })
}

/// The interface in the sandbox has to follow its port, or their veth pair drops the larger packets.
fn changes_port_mtu(action: &Action) -> bool {
    let is_outside = !matches!(action.netns, Netns::Sandbox(_));
    is_outside && matches!(action.change, Change::Link { change: LinkChange::SetMtu(_), .. })
}

/// Writes the sysctls that the user has chosen for the interfaces.
pub(super) async fn write_sysctls(
    handles: &NetnsHandles<'_>,
    key: &SandboxKey,
    attachments: &[LocalAttachment],
) -> Result<(), Error> {
    let Some(handle) = handles.get(&Netns::Sandbox(key.clone())) else { return Ok(()) };

    for attachment in attachments {
        for InterfaceSysctl { family, group, name, value } in &attachment.sysctls {
            let path = format!("/proc/sys/net/{family}/{group}/{}/{name}", attachment.interface);
            let write = {
                let path = path.clone();
                let value = value.clone();
                move || std::fs::write(path, value)
            };
            let written = netns::run_in(handle.file.as_ref(), write).await.and_then(|written| written);

            let invalid = |allowed| {
                let value = format!("net.{family}.{group}.IFNAME.{name}={value}");
                Error::Invalid { field: "interface sysctl", value, allowed }
            };
            written.map_err(|cause| match cause.kind() {
                ErrorKind::NotFound => invalid("this kernel has no such setting; check its name"),
                ErrorKind::InvalidInput => invalid("the kernel refuses this value"),
                _ => Error::file("write the sysctl", path, cause),
            })?;
        }
    }
    Ok(())
}

pub(super) async fn ensure_routes(
    handles: &mut NetnsHandles<'_>,
    key: &SandboxKey,
    attachments: &[LocalAttachment],
    before: &[LocalAttachment],
) -> Result<Outcome, Error> {
    let netns = Netns::Sandbox(key.clone());
    let Some(handle) = handles.open(&netns).await? else { return Ok(Outcome::default()) };
    let found = read_routes(handle).await.map_err(Error::read(format!("the routes of {netns}")))?;
    let changes = interfaces::plan_routes(attachments, before, found);
    Ok(apply(handles, changes.into_iter().map(|change| Action::new(&netns, change)).collect()).await)
}

async fn read_routes(handle: &NetnsHandle) -> Result<Vec<StaticRoute>, NetlinkError> {
    let mut routes = Vec::new();
    for found in handle.netlink.dump(route::dump()).await?.iter().filter_map(route::parse) {
        let link = match found.index {
            Some(index) => handle.name(index).await?,
            None => None,
        };
        routes.push(StaticRoute {
            destination: found.destination,
            via: found.via,
            link: link.unwrap_or_default(),
        });
    }
    Ok(routes)
}
