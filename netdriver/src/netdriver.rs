//! The driver's settings, locks and caches. `ensure` and the modules for diagnosis implement its other methods.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use lock_map::LockMap;
use tokio::sync::{Mutex, Semaphore, watch};

use crate::cache::{
    EncryptionFilterCache, Forwarding, GatewayCache, HostFilterCache, HostLinks, LocalCache,
    LocalSandboxCache, NetworkCache, PortsCache, SandboxCache,
};
use crate::config::Config;
use crate::desired::{NetworkKey, SandboxKey};
use crate::driver::gateway;
use crate::ensure::sandbox_tables::WatchedSandboxes;
use crate::error::Error;
use crate::host::encryption_support;
use crate::host::mtu::HostMtus;
use crate::kernel::netns;
use crate::kernel::xfrm::AssociationId;
use crate::kernel_state::{KernelState, Netns};
use crate::name;
use crate::netns_handle::{MAX_CONCURRENT, NetnsHandles};
use crate::observe::{Extent, observe};
use crate::ports::served::ServedPorts;

/// The kernel networking of one node. All methods may be called at the same time, so it can be shared behind an `Arc`.
#[derive(Debug)]
pub struct Netdriver {
    pub(crate) config: Config,
    pub(crate) networks: LockMap<NetworkKey, NetworkCache>,
    pub(crate) sandboxes: LockMap<SandboxKey, SandboxCache>,
    pub(crate) watched_sandboxes: WatchedSandboxes,
    pub(crate) forwarding: Mutex<Forwarding>,
    pub(crate) gateway: Mutex<GatewayCache>,
    /// True if the kernel has reported a change after which the gateway's rules may be missing.
    pub(crate) has_gateway_changed: Arc<AtomicBool>,
    pub(crate) ports: Mutex<PortsCache>,
    /// The ports that the host's tables were last written for. They change only under the lock of `ports`.
    pub(crate) served_ports: watch::Sender<ServedPorts>,
    pub(crate) host_links: parking_lot::Mutex<HostLinks>,
    pub(crate) host_mtus: parking_lot::Mutex<HostMtus>,
    pub(crate) local: Mutex<LocalCache>,
    pub(crate) local_sandboxes: parking_lot::Mutex<BTreeMap<SandboxKey, LocalSandboxCache>>,
    pub(crate) encryption_filter: Mutex<EncryptionFilterCache>,
    pub(crate) host_filters: parking_lot::Mutex<HostFilterCache>,
    /// The outgoing IPsec associations that this process has created. Their keys must not be used again.
    pub(crate) used_associations: parking_lot::Mutex<BTreeSet<AssociationId>>,
    /// The features for encrypted networks that the kernel lacks; empty if it has all of them.
    pub(crate) missing_for_encryption: String,
    /// The kernel can mark the frames of encrypted networks in their own namespaces.
    pub(crate) marks_frames: bool,
    /// Limits how many units of work have namespaces open.
    pub(crate) handle_permits: Semaphore,
}

impl Netdriver {
    /// Prepares the directory of namespaces, and reads which addresses of the gateway are in use. Changes no network, but
    /// keeps encrypted ones closed as this release does: it can be long until a caller knows their desired state.
    pub async fn open(config: Config) -> Result<Self, Error> {
        gateway::validate(&config.gateway_bridge)?;
        let prepared = netns::prepare_dir(&config.netns_dir);
        prepared.map_err(|cause| Error::file("prepare", &config.netns_dir, cause))?;
        let driver = Self {
            config,
            networks: LockMap::default(),
            sandboxes: LockMap::default(),
            watched_sandboxes: WatchedSandboxes::default(),
            forwarding: Mutex::default(),
            gateway: Mutex::default(),
            has_gateway_changed: Arc::default(),
            ports: Mutex::default(),
            served_ports: watch::Sender::default(),
            host_links: parking_lot::Mutex::default(),
            host_mtus: parking_lot::Mutex::default(),
            local: Mutex::default(),
            local_sandboxes: parking_lot::Mutex::default(),
            encryption_filter: Mutex::default(),
            host_filters: parking_lot::Mutex::default(),
            used_associations: parking_lot::Mutex::default(),
            missing_for_encryption: encryption_support::missing().await.join(", "),
            marks_frames: encryption_support::can_mark_frames().await,
            handle_permits: Semaphore::new(MAX_CONCURRENT),
        };
        driver.refresh_mtus().await?;
        driver.read_gateway().await?;
        driver.read_inbound_links().await?;
        if driver.missing_for_encryption.is_empty()
            && let Err(error) = driver.restore_encryption_filter().await
        {
            tracing::warn!(%error, "cannot check the filters that drop cleartext packets of encrypted networks");
        }
        Ok(driver)
    }

    /// Removes the directory of namespaces, unless one is left in it.
    pub fn remove_netns_dir(&self) -> Result<(), Error> {
        let dir = &self.config.netns_dir;
        netns::remove_dir(dir).map_err(|cause| Error::file("remove", dir, cause))
    }

    /// The network namespace of a sandbox, for the OCI spec. It exists once [`ensure`](Self::ensure) has created the
    /// sandbox, unless that is on the host's network.
    pub fn sandbox_path(&self, key: &SandboxKey) -> PathBuf {
        self.config.netns_dir.join(name::sandbox_file(key))
    }

    /// Reads everything that the driver manages on this node, for audits. The other ends of veth pairs are left out.
    pub async fn observe(&self) -> Result<KernelState, Error> {
        let mut handles = self.handles().await;
        let mut state = KernelState::new();
        for netns in self.existing_netns()?.into_iter().chain([Netns::Host]) {
            let Some(observed) = observe(&mut handles, &netns, Extent::All).await? else { continue };
            handles.close(&netns);
            state.insert(netns, observed.state);
        }
        Ok(state)
    }

    /// The features for encrypted networks that this kernel lacks; empty if it has all of them.
    pub fn missing_for_encryption(&self) -> &str {
        &self.missing_for_encryption
    }

    /// The namespaces of networks and sandboxes that have a file, which may be a leftover.
    pub fn existing_netns(&self) -> Result<Vec<Netns>, Error> {
        let dir = &self.config.netns_dir;
        netns::list(dir).map_err(|cause| Error::file("read", dir, cause))
    }

    pub(crate) async fn handles(&self) -> NetnsHandles<'_> {
        NetnsHandles::new(&self.config, &self.handle_permits).await
    }
}
