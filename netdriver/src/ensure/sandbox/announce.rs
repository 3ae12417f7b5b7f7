//! Announces the addresses of a new interface to its bridge, whose other ports may know another MAC address for them.
//!
//! The kernel sends a gratuitous ARP request and a neighbour advertisement when the interface comes up. The bridge drops
//! those, since it enables the port a moment later. Setting the MAC address again makes the kernel repeat them.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::desired::LocalAttachment;
use crate::kernel::link;
use crate::kernel::netlink::{Mode, NetlinkError};
use crate::key::{Netns, SandboxKey};
use crate::name;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};
use crate::plan::{Action, Change, LinkChange};

/// The kernel handles changes of carriers at least once a second.
const PORT_TIMEOUT: Duration = Duration::from_millis(1200);
const PORT_POLL: Duration = Duration::from_millis(2);

/// The attachments to bridges whose interfaces the plan sets up.
pub(super) fn due<'a>(attachments: &'a [LocalAttachment], actions: &[Action]) -> Vec<&'a LocalAttachment> {
    let is_set_up = |interface: &str| {
        actions.iter().filter(|action| matches!(action.netns, Netns::Sandbox(_))).any(|action| {
            matches!(&action.change, Change::Link { name, change: LinkChange::SetUp } if name == interface)
        })
    };
    attachments.iter().filter(|of| of.network.bridge().is_some() && is_set_up(&of.interface)).collect()
}

/// A failure only delays the neighbours until their entries expire, so the sandbox is complete nevertheless.
pub(super) async fn send(handles: &NetnsHandles<'_>, key: &SandboxKey, attachments: &[&LocalAttachment]) {
    let Some(host) = handles.get(&Netns::Host) else { return };
    let Some(sandbox) = handles.get(&Netns::Sandbox(key.clone())) else { return };

    for attachment in attachments {
        let port = name::local_port(key, &attachment.network.id);
        if let Err(error) = announce(host, &port, sandbox, attachment).await {
            tracing::debug!(sandbox = %key, %error, "cannot announce the addresses of an interface");
        }
    }
}

async fn announce(
    host: &NetnsHandle,
    port: &str,
    sandbox: &NetnsHandle,
    attachment: &LocalAttachment,
) -> Result<(), NetlinkError> {
    let deadline = Instant::now() + PORT_TIMEOUT;
    while host.link(port).await?.is_some_and(|port| !port.is_running) && Instant::now() < deadline {
        sleep(PORT_POLL).await;
    }

    // Reading the interface makes newer kernels finish its own change of carrier too.
    let Some(interface) = sandbox.link(&attachment.interface).await? else { return Ok(()) };
    sandbox.netlink.apply(link::set_mac(interface.index, attachment.mac), Mode::Change).await
}
