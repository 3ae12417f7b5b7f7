//! Creates and changes the sandbox of a user, on local and on overlay networks, also while its container runs.
//!
//! Once a sandbox is complete, its inside belongs to the container, which may be a VPN client that removes the default
//! route on purpose. Later calls repair only its outside, until the attachments change or a device is missing.

use std::collections::BTreeMap;

use super::name_missing_kind;
use super::sandbox::lock_mtus;
use crate::apply::apply;
use crate::cache::LocalSandboxCache;
use crate::desired::{Desired, Sandbox, SandboxKey};
use crate::driver::sandbox::add_interfaces;
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::route;
use crate::kernel_state::{KernelState, Netns, StaticRoute};
use crate::local::{LocalAttachment, LocalInterfaces, interfaces};
use crate::name;
use crate::netdriver::Netdriver;
use crate::netns_handle::{NetnsHandle, NetnsHandles};
use crate::observe::{self, Extent, Observed, observe};
use crate::plan::{Action, Change, LinkChange, plan};
use crate::report::Outcome;

impl Netdriver {
    /// The caller holds the lock of the sandbox.
    pub(super) async fn create_local_sandbox(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        local: &LocalInterfaces,
        desired: &Desired,
    ) -> Result<Outcome, Error> {
        let attachments = &local.attachments;
        let caches = self.overlay_caches(sandbox, desired);
        let (mtus, _locks) = lock_mtus(&caches).await?;
        let mut handles = self.handles().await;
        let mut outcome = self.return_devices(&mut handles, key, attachments).await;
        if !outcome.errors.is_empty() {
            return Ok(outcome);
        }
        let started = LocalSandboxCache { interfaces: local.clone(), is_complete: false };
        let mut wanted = interfaces::wanted(key, attachments, self.host_mtu());
        let named =
            sandbox.attachments.iter().filter_map(|of| Some((local.overlays.get(&of.network)?.clone(), of)));
        add_interfaces(&mut wanted, key, named, &desired.networks, &mtus);
        let mut found = observe_sandbox(&mut handles, key, sandbox, &wanted).await?;
        let before = self.local_sandboxes.lock().insert(key.clone(), started).unwrap_or_default();
        interfaces::recognise(key, &wanted, &before.interfaces.attachments, &mut found);
        let mut actions = plan(&wanted, &found);
        let is_settled = before.is_complete
            && before.interfaces == *local
            && !actions.iter().any(|action| is_creation(action) || changes_port_mtu(action));
        actions.retain(|action| !is_settled || !matches!(action.netns, Netns::Sandbox(_)));
        outcome.append(name_missing_kind(apply(&mut handles, actions).await));
        if outcome.errors.is_empty() && !is_settled {
            outcome
                .append(ensure_routes(&mut handles, key, attachments, &before.interfaces.attachments).await?);
        }
        if let Some(cache) = self.local_sandboxes.lock().get_mut(key) {
            cache.is_complete = outcome.errors.is_empty();
        }
        Ok(outcome)
    }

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
            .local_sandboxes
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

fn is_creation(action: &Action) -> bool {
    matches!(action.change, Change::CreateNamespace | Change::Link { change: LinkChange::Create { .. }, .. })
}

/// The interface in the sandbox has to follow its port, or their veth pair drops the larger packets.
fn changes_port_mtu(action: &Action) -> bool {
    let is_outside = !matches!(action.netns, Netns::Sandbox(_));
    is_outside && matches!(action.change, Change::Link { change: LinkChange::SetMtu(_), .. })
}

/// Reads the sandbox and its bridge ports. The cost does not depend on the size of its networks.
async fn observe_sandbox(
    handles: &mut NetnsHandles<'_>,
    key: &SandboxKey,
    sandbox: &Sandbox,
    wanted: &KernelState,
) -> Result<KernelState, Error> {
    let own = Netns::Sandbox(key.clone());
    let links = |netns| wanted.get(netns).into_iter().flat_map(|state| &state.links);
    let moved = interfaces::moved(sandbox.local_attachments());
    let mut extents = vec![(own.clone(), Extent::All)];
    extents.extend((!moved.is_empty()).then(|| (own.clone(), Extent::Links(&moved))));
    extents.extend(
        links(&Netns::Host).map(|(name, _)| (Netns::Host, Extent::BridgePort { name, fdb_entry: None })),
    );
    let network_port = name::network_port(key);
    for attachment in &sandbox.attachments {
        let port = Extent::BridgePort { name: &network_port, fdb_entry: Some(attachment.mac) };
        extents.push((Netns::Network(attachment.network.clone()), port));
    }
    let mut found: BTreeMap<Netns, Observed> = BTreeMap::new();
    for (netns, extent) in extents {
        let Some(observed) = observe(handles, &netns, extent).await? else { continue };
        if let Some(name) = observed.foreign_links.first() {
            return Err(Error::NameInUse { name: name.clone() });
        }
        match found.get_mut(&netns) {
            Some(earlier) => earlier.add_links(observed),
            None => _ = found.insert(netns, observed),
        }
    }
    let mut found = observe::join(found, wanted);
    found.entry(Netns::Host).or_default();
    Ok(found)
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
