//! Creates, updates and removes one network: its namespace with the bridge and the VXLAN device, and the entries for
//! remote endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use lock_map::{LockMap, LockMapValue};
use nix::errno::Errno;
use tokio::sync::{Mutex, RwLock};

use super::policy::network::{OverlayPolicy, PolicyCache};
use super::{ipsec, plan_and_apply, validate_key};
use crate::config::Config;
use crate::desired::{Network, Overlay};
use crate::driver::data_path::Tunnel;
use crate::driver::encryption_filter::{MARKS, marks};
use crate::driver::overlay;
use crate::driver::vxlan_tables::VxlanTables;
use crate::ensure::data_path::DataPath;
use crate::ensure::encryption_filter::EncryptionFilter;
use crate::error::Error;
use crate::host::Host;
use crate::kernel::nft::{self, OwnedTable, Rules};
use crate::kernel::sockets::program_on_udp_port;
use crate::kernel::state::{KernelState, Link, NetnsState};
use crate::kernel::xfrm::AssociationId;
use crate::key::{Netns, NetworkKey, PeerKey, SandboxKey};
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::observe::{Extent, observe};
use crate::plan::{Action, Change, LinkChange, plan};
use crate::ports::{self, links};
use crate::report::{Outcome, Report, Subject};
use crate::{apply, name};

/// The state of one network.
#[derive(Debug, Default)]
pub struct NetworkCache {
    /// The network's MTU, once its bridge and VXLAN device are known to be in order.
    ///
    /// The lock is held for writing while they may change, and for reading while sandboxes are being attached.
    pub mtu: RwLock<Option<u32>>,
    /// The GSO size of the VXLAN device, which sandboxes copy. It changes only while `mtu` is locked for writing.
    pub gso_max_size: parking_lot::Mutex<Option<u32>>,
    /// The entries that the VXLAN device was given, if all of them were accepted.
    pub tables: Mutex<Option<VxlanTables>>,
    pub policy: Mutex<PolicyCache>,
}

impl LockMapValue for NetworkCache {
    fn is_empty(&self) -> bool {
        self.mtu.try_read().is_ok_and(|mtu| mtu.is_none())
    }
}

#[derive(Debug)]
pub struct Overlays {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) host: Arc<Host>,
    pub(crate) encryption: Arc<EncryptionFilter>,
    pub(crate) data_path: DataPath,
    pub(crate) caches: LockMap<NetworkKey, NetworkCache>,
    /// The outgoing IPsec associations that this process has created. Their keys must not be used again.
    pub(crate) used_associations: parking_lot::Mutex<BTreeSet<AssociationId>>,
    /// The kernel can mark the frames of encrypted networks in their own namespaces.
    pub(crate) marks_frames: bool,
    pub(crate) policy: OverlayPolicy,
}

impl Overlays {
    /// With `thorough`, the network's ports are checked as well, and those that lead to no sandbox are removed.
    pub(crate) async fn ensure_network(&self, key: &NetworkKey, network: &Network, thorough: bool) -> Report {
        match network {
            Network::Overlay(overlay) => self.ensure_overlay(key, overlay, thorough).await,
            Network::Host | Network::None => Report::default(),
        }
    }

    async fn ensure_overlay(&self, key: &NetworkKey, overlay: &Overlay, thorough: bool) -> Report {
        let subject = Subject::Network(key.clone());
        let valid = validate_key("network", key.as_str()).and_then(|()| overlay::validate(overlay));
        if let Err(error) = valid {
            return Report::new(&subject, Err(error));
        }
        let updated = if thorough { None } else { self.update_peers(key, overlay).await.ok().flatten() };
        let result = match updated {
            Some(outcome) => Ok(outcome),
            None => self.create_network(key, overlay).await,
        };
        let result = match result {
            Ok(Outcome { changes, errors }) => {
                let mut explained = Vec::with_capacity(errors.len());
                for error in errors {
                    explained.push(self.explain(overlay, error).await);
                }
                Ok(Outcome { changes, errors: explained })
            }
            Err(error) => Err(error),
        };
        let mut report = Report::new(&subject, result);
        report.append(Report::new(&subject, self.ensure_policy(key, overlay).await));
        report
    }

    async fn ensure_policy(&self, key: &NetworkKey, overlay: &Overlay) -> Result<Outcome, Error> {
        let network = self.caches.get(key);
        let mut cache = network.policy.lock().await;
        self.policy.ensure(&mut cache, key, overlay).await
    }

    pub(crate) async fn ensure_barrier(&self, key: &NetworkKey, sandbox: &SandboxKey) -> Result<(), Error> {
        let network = self.caches.get(key);
        let cache = network.policy.lock().await;
        self.policy.ensure_barrier(&cache, key, sandbox).await
    }

    /// Updates the entries for remote endpoints, while sandboxes may be attached to the network. `None` if the bridge
    /// or the VXLAN device must change.
    async fn update_peers(&self, key: &NetworkKey, overlay: &Overlay) -> Result<Option<Outcome>, Error> {
        let cache = self.caches.get(key);
        let cached_mtu = cache.mtu.read().await;
        let Some(mtu) = *cached_mtu else { return Ok(None) };
        let mtu = overlay.mtu.map_or(mtu, u32::from);
        let mut cached_tables = cache.tables.lock().await;
        let mut handles = self.namespaces.handles().await;
        let netns = Netns::Network(key.clone());
        let offload = self.config.vxlan_checksum_offload;
        // From here on, any error leaves the cache empty.
        let updated = match cached_tables.take() {
            Some(tables) => update_tables(&mut handles, &netns, overlay, (mtu, offload), tables).await?,
            None => None,
        };
        let (actions, tables) = match updated {
            Some((actions, tables)) => (actions, Some(tables)),
            None => {
                let links = Extent::Links(&[name::BRIDGE, name::VXLAN]);
                let Some(found) = observe(&mut handles, &netns, links).await? else { return Ok(None) };
                let wanted = overlay::wanted(overlay, mtu, offload);
                (plan(&one(&netns, wanted), &one(&netns, found.state)), None)
            }
        };
        if !actions.iter().all(Action::is_table_entry) {
            return Ok(None);
        }
        let senders = tables.as_ref().map_or_else(|| overlay::senders(overlay), VxlanTables::senders);
        let tunnel = Tunnel { port: overlay.port, senders };
        let mut outcome = self.data_path.admit(&mut handles, overlay.vni, tunnel).await?;
        outcome.append(self.ensure_ipsec(&mut handles, overlay).await?);
        let applied = apply::apply(&mut handles, actions).await;
        let tables = tables.or_else(|| VxlanTables::new(overlay)).filter(|_| applied.errors.is_empty());
        outcome.append(applied);
        outcome.errors.extend(unreachable_peers(overlay, tables.as_ref()));
        *cached_tables = tables;
        Ok(Some(outcome))
    }

    /// Creates or repairs all of a network, while no sandbox is being attached to it.
    async fn create_network(&self, key: &NetworkKey, overlay: &Overlay) -> Result<Outcome, Error> {
        let cache = self.caches.get(key);
        let mut cached_mtu = cache.mtu.write().await;
        *cached_mtu = None;
        let mut cached_tables = cache.tables.lock().await;
        *cached_tables = None;
        cache.policy.lock().await.clear().await;
        let mut outcome = Outcome::default();
        if overlay.encryption.is_some() {
            self.encryption.require_encryption()?;
            outcome.changes.extend(self.encryption.add_to_encryption_filter(overlay).await?);
        }
        let mut handles = self.namespaces.handles().await;
        let (_, underlay_mtu) = self.host.underlay_in(&mut handles, overlay.local).await?;
        let inner_mtu = || overlay::inner_mtu(underlay_mtu, overlay.local, overlay.encryption.is_some());
        let mtu = overlay.mtu.map_or_else(inner_mtu, u32::from);
        let netns = Netns::Network(key.clone());
        let mut wanted = overlay::wanted(overlay, mtu, self.config.vxlan_checksum_offload);
        wanted.rules = self.bridge_table(overlay);
        let found = match observe(&mut handles, &netns, Extent::All).await? {
            Some(mut found) => {
                self.keep_sandbox_ports(&found.state, &mut wanted)?;
                if let Some(rules) = &wanted.rules {
                    found.state.rules = find_table(&mut handles, &netns, rules).await?;
                }
                one(&netns, found.state)
            }
            None => KernelState::new(),
        };
        outcome.append(self.ensure_ipsec(&mut handles, overlay).await?);
        let applied = plan_and_apply(&mut handles, &one(&netns, wanted), &found).await;
        // Otherwise the VNI may belong to another program's device, whose packets must keep arriving.
        if applied.errors.iter().all(is_about_one_peer) {
            let tunnel = Tunnel { port: overlay.port, senders: overlay::senders(overlay) };
            outcome.append(self.data_path.admit(&mut handles, overlay.vni, tunnel).await?);
            *cached_mtu = Some(mtu);
        }
        *cached_tables = applied.errors.is_empty().then(|| VxlanTables::new(overlay)).flatten();
        outcome.append(applied);
        outcome.errors.extend(unreachable_peers(overlay, cached_tables.as_ref()));

        let gso_max_size = self.ensure_gso_max_size(&mut handles, &netns, overlay, &mut outcome).await?;
        *cache.gso_max_size.lock() = gso_max_size;
        Ok(outcome)
    }

    /// Gives the VXLAN device the card's GSO size, as far as the kernel allows. Returns the size that it then has.
    async fn ensure_gso_max_size(
        &self,
        handles: &mut NetnsHandles<'_>,
        netns: &Netns,
        overlay: &Overlay,
        outcome: &mut Outcome,
    ) -> Result<Option<u32>, Error> {
        // The kernel segments what it encrypts, and what the mesh carries may leave through any card.
        if overlay.encryption.is_some() || overlay.ingress {
            return Ok(None);
        }
        let Some(handle) = handles.open(netns).await? else { return Ok(None) };
        let device = handle.link(name::VXLAN).await.map_err(Error::read("the VXLAN device"))?;
        let sizes = device.and_then(|device| device.link.gso_max_size.zip(device.tso_max_size));
        let Some((current, limit)) = sizes else { return Ok(None) };

        let wanted = self.host.gso_max_size(handles, overlay.local).await?.min(limit);
        if wanted != current {
            let action = Action::link(netns, name::VXLAN, LinkChange::SetGsoMaxSize(wanted));
            outcome.append(apply::apply(handles, vec![action]).await);
        }
        Ok(Some(wanted))
    }

    /// The table that sees the frames of the network's bridge; most networks have none.
    fn bridge_table(&self, overlay: &Overlay) -> Option<Rules> {
        let marks = (overlay.encryption.is_some() && self.marks_frames).then(|| marks(overlay.vni));
        if !overlay.ingress {
            return Some(MARKS.with_chains(marks?));
        }
        let table = OwnedTable { family: "bridge", name: ports::TABLE };
        Some(table.with_chains(links::isolation_chain() + &marks.unwrap_or_default()))
    }

    async fn ensure_ipsec(
        &self,
        handles: &mut NetnsHandles<'_>,
        overlay: &Overlay,
    ) -> Result<Outcome, Error> {
        match &overlay.encryption {
            Some(encryption) => ipsec::ensure(handles, overlay, encryption, &self.used_associations).await,
            None => Ok(Outcome::default()),
        }
    }

    /// Adds the bridge ports of all existing sandboxes to the wanted state as they are, and that of the host:
    /// `ensure_sandbox` and `ensure_ports` take care of them.
    ///
    /// The directory is read after the ports were, so that the port of a sandbox that is just being created is kept.
    fn keep_sandbox_ports(&self, found: &NetnsState, wanted: &mut NetnsState) -> Result<(), Error> {
        let sandboxes = self.namespaces.existing_netns()?.into_iter().filter_map(|netns| match netns {
            Netns::Sandbox(key) => Some(name::network_port(&key)),
            Netns::Host | Netns::Network(_) => None,
        });
        for port in sandboxes.chain([name::HOST_PORT.to_owned()]) {
            if let Some(link) = found.links.get(&port) {
                wanted.links.insert(port, link.clone());
            }
        }
        Ok(())
    }

    /// Creates a network that a sandbox needs, unless it is known to be in order.
    pub(crate) async fn require_network(
        &self,
        key: &NetworkKey,
        overlay: &Overlay,
        report: &mut Report,
    ) -> Result<(), Error> {
        if self.caches.get(key).mtu.read().await.is_some() {
            return Ok(());
        }
        let created = self.ensure_overlay(key, overlay, false).await;
        let cause = created.errors.iter().find(|(_, error)| !is_about_one_peer(error));
        let cause = cause.map(|(_, error)| error.to_string());
        report.append(created);
        cause.map_or(Ok(()), |cause| Err(Error::Network { network: key.clone(), cause }))
    }

    pub(crate) async fn remove_network(&self, key: &NetworkKey) -> Report {
        Report::new(&Subject::Network(key.clone()), self.try_remove_network(key).await)
    }

    async fn try_remove_network(&self, key: &NetworkKey) -> Result<Outcome, Error> {
        validate_key("network", key.as_str())?;
        let cache = self.caches.get(key);
        let mut cached_mtu = cache.mtu.write().await;
        *cached_mtu = None;
        *cache.tables.lock().await = None;
        cache.policy.lock().await.clear().await;
        let mut handles = self.namespaces.handles().await;
        let netns = Netns::Network(key.clone());
        let found = match observe(&mut handles, &netns, Extent::All).await? {
            Some(found) => one(&netns, found.state),
            // A leftover file is removed like a namespace.
            None if handles.path(&netns).exists() => one(&netns, NetnsState::default()),
            None => KernelState::new(),
        };
        let vxlan = found.get(&netns).and_then(|state| state.links.get(name::VXLAN)).and_then(Link::vxlan);
        let vni = vxlan.map(|vxlan| vxlan.vni);
        let mut outcome = plan_and_apply(&mut handles, &KernelState::new(), &found).await;
        drop((cached_mtu, handles));
        if let Some(vni) = vni.filter(|_| outcome.errors.is_empty()) {
            outcome.append(self.encryption.remove_encryption(vni).await?);
            outcome.append(self.data_path.remove(vni).await?);
        }
        Ok(outcome)
    }

    /// Replaces two errors of the kernel by their cause.
    async fn explain(&self, overlay: &Overlay, error: Error) -> Error {
        let Error::Action { action, cause } = &error else { return error };
        let Change::Link { name, change } = &action.change else { return error };
        let (vni, port) = (overlay.vni, overlay.port);
        match (change, cause.errno()) {
            (LinkChange::Create { .. }, Some(Errno::EEXIST)) if name == name::VXLAN => {
                Error::VniInUse { vni, port }
            }
            (LinkChange::Create { .. } | LinkChange::SetUp, Some(Errno::EADDRINUSE)) => {
                let mut handles = self.namespaces.handles().await;
                let host = handles.open(&Netns::Host).await.ok().flatten();
                let program = program_on_udp_port(host.and_then(|host| host.file.as_ref()), port).await;
                Error::PortInUse { port, user: "VXLAN", program }
            }
            _ => error,
        }
    }
}

/// Returns `wanted` if the kernel's table matches it, and otherwise the table as `nft` lists it.
async fn find_table(
    handles: &mut NetnsHandles<'_>,
    netns: &Netns,
    wanted: &Rules,
) -> Result<Option<Rules>, Error> {
    let Rules { table, chains } = wanted;
    let Some(handle) = handles.open(netns).await? else { return Ok(None) };
    let listing = nft::list(handle.file.as_ref(), table).await?;
    Ok(listing.map(|listing| match table.is_current(chains, &listing, None) {
        true => wanted.clone(),
        false => table.with_chains(listing),
    }))
}

/// Plans the changes for changed peers from the cached tables. `None` if only a comparison with the kernel's whole
/// tables shows the changes, or if the devices are not in order.
async fn update_tables(
    handles: &mut NetnsHandles<'_>,
    netns: &Netns,
    overlay: &Overlay,
    (mtu, offload): (u32, bool),
    mut tables: VxlanTables,
) -> Result<Option<(Vec<Action>, VxlanTables)>, Error> {
    let links = Extent::LinksWithoutTables(&[name::BRIDGE, name::VXLAN]);
    let Some(found) = observe(handles, netns, links).await? else { return Ok(None) };
    let wanted = overlay::wanted_links(overlay, mtu, offload);
    if !plan(&one(netns, wanted), &one(netns, found.state)).is_empty() {
        return Ok(None);
    }
    let Some(changes) = tables.update(overlay) else { return Ok(None) };
    let actions = changes.into_iter().map(|change| Action::link(netns, name::VXLAN, change));
    Ok(Some((actions.collect(), tables)))
}

/// An error for each peer that cannot be reached.
fn unreachable_peers(overlay: &Overlay, tables: Option<&VxlanTables>) -> Vec<Error> {
    let error =
        |(peer, vtep): (&PeerKey, _)| Error::ForeignTunnel { peer: peer.clone(), vtep, local: overlay.local };
    match tables {
        Some(tables) => tables.unreachable_peers().map(error).collect(),
        None => overlay::unreachable_peers(overlay).map(error).collect(),
    }
}

fn one(netns: &Netns, state: NetnsState) -> KernelState {
    BTreeMap::from([(netns.clone(), state)])
}

/// Returns whether the network works in spite of the error, except for one of its peers.
fn is_about_one_peer(error: &Error) -> bool {
    match error {
        Error::Action { action, .. } => action.is_table_entry(),
        Error::ForeignTunnel { .. } => true,
        _ => false,
    }
}
