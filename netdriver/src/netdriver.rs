//! Puts the parts of the driver together, and has the operations that need several of them.

pub(crate) mod check;
mod obstacles;
mod order;
pub(crate) mod probe_overlay;
mod restore;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use ipnet::IpNet;

use crate::config::Config;
use crate::diagnosis::Diagnosis;
use crate::driver::{gateway, gateway_subnet};
use crate::ensure::data_path::DataPath;
use crate::ensure::encryption_filter::EncryptionFilter;
use crate::ensure::gateway::NatGateway;
use crate::ensure::ip_forwarding::IpForwarding;
use crate::ensure::local_networks::LocalDevices;
use crate::ensure::metadata::MetadataGrants;
use crate::ensure::network::Overlays;
use crate::ensure::policy::host::HostPolicy;
use crate::ensure::policy::network::OverlayPolicy;
use crate::ensure::ports::Ports;
use crate::ensure::sandbox::Sandboxes;
use crate::error::Error;
use crate::fence::Fences;
use crate::host::filters::Firewall;
use crate::host::monitor::{self, HostChange};
use crate::host::{self, Host, encryption_support};
use crate::kernel::netns;
use crate::kernel::state::KernelState;
use crate::key::Netns;
use crate::namespaces::Namespaces;
use crate::observe::{Extent, observe};
use crate::wireguard::Wireguard;

/// The kernel networking of one node. All methods may be called at the same time, so it can be shared behind an `Arc`.
#[derive(Debug)]
pub struct Netdriver {
    pub namespaces: Arc<Namespaces>,
    pub host: Arc<Host>,
    pub gateway: Arc<NatGateway>,
    pub ports: Arc<Ports>,
    pub sandboxes: Sandboxes,
    pub diagnosis: Diagnosis,
    /// `None` if the kernel lacks it.
    pub wireguard: Option<Wireguard>,
    config: Arc<Config>,
    firewall: Arc<Firewall>,
    forwarding: Arc<IpForwarding>,
    encryption: Arc<EncryptionFilter>,
    overlays: Arc<Overlays>,
    local: LocalDevices,
    policy: HostPolicy,
    metadata: MetadataGrants,
}

impl Netdriver {
    /// Prepares the directory of namespaces, and reads which addresses of the gateway are in use. Changes no network, but
    /// keeps encrypted ones closed as this release does: it can be long until a caller knows their desired state.
    pub async fn open(config: Config) -> Result<Self, Error> {
        gateway::validate(&config.gateway_bridge)?;
        let prepared = netns::prepare_dir(&config.netns_dir);
        prepared.map_err(|cause| Error::file("prepare", &config.netns_dir, cause))?;
        let driver = Self::assemble(Arc::new(config)).await;
        driver.host.refresh_mtus().await?;
        driver.gateway.read_gateway().await?;
        driver.ports.read_inbound_links().await?;
        driver.policy.read_barriers().await?;
        driver.sandboxes.fences.adopt().await;
        // The driver must open even without nftables, so that its check can name what is missing.
        if let Err(error) = tokio::try_join!(driver.overlays.data_path.adopt(), driver.metadata.adopt()) {
            tracing::warn!(%error, "cannot read the tables of an earlier process");
        }
        if driver.encryption.missing.is_empty()
            && let Err(error) = driver.encryption.restore_encryption_filter().await
        {
            tracing::warn!(%error, "cannot check the filters that drop cleartext packets of encrypted networks");
        }
        Ok(driver)
    }

    /// Each part is built from those before it, so none of them can depend on a later one.
    #[expect(clippy::too_many_lines, reason = "a flat list of the parts and what each uses")]
    async fn assemble(config: Arc<Config>) -> Self {
        let sandbox_caches = Arc::default();
        let namespaces = Arc::new(Namespaces::new(config.clone()));
        let host = Arc::new(Host {
            config: config.clone(),
            namespaces: namespaces.clone(),
            mtus: Default::default(),
            bridge_routes: Default::default(),
        });
        let firewall = Arc::new(Firewall {
            config: config.clone(),
            cache: Default::default(),
            docker_bridges: Default::default(),
        });
        let forwarding = Arc::new(IpForwarding {
            config: config.clone(),
            namespaces: namespaces.clone(),
            level: Default::default(),
            has_ipv6_gateway: Default::default(),
        });
        let gateway = Arc::new(NatGateway {
            config: config.clone(),
            namespaces: namespaces.clone(),
            host: host.clone(),
            firewall: firewall.clone(),
            forwarding: forwarding.clone(),
            cache: Default::default(),
            has_changed: Default::default(),
            sandboxes: Arc::clone(&sandbox_caches),
        });
        let encryption = Arc::new(EncryptionFilter {
            config: config.clone(),
            namespaces: namespaces.clone(),
            cache: Default::default(),
            missing: encryption_support::missing().await.join(", "),
        });
        let overlays = Arc::new(Overlays {
            config: config.clone(),
            namespaces: namespaces.clone(),
            host: host.clone(),
            encryption: encryption.clone(),
            data_path: DataPath::new(namespaces.clone()),
            caches: Default::default(),
            used_associations: Default::default(),
            marks_frames: encryption_support::can_mark_frames().await,
            policy: OverlayPolicy::new(namespaces.clone()).await,
        });
        let ports = Arc::new(Ports {
            namespaces: namespaces.clone(),
            firewall: firewall.clone(),
            forwarding: forwarding.clone(),
            gateway: gateway.clone(),
            overlays: overlays.clone(),
            cache: Default::default(),
            served: Default::default(),
            host_links: Default::default(),
        });
        let local = LocalDevices {
            config: config.clone(),
            namespaces: namespaces.clone(),
            host: host.clone(),
            firewall: firewall.clone(),
            forwarding: forwarding.clone(),
            cache: Default::default(),
        };
        let sandboxes = Sandboxes {
            fences: Arc::new(Fences::new(namespaces.clone(), ports.clone(), Arc::clone(&sandbox_caches))),
            namespaces: namespaces.clone(),
            host: host.clone(),
            gateway: gateway.clone(),
            overlays: overlays.clone(),
            ports: ports.clone(),
            caches: sandbox_caches,
            local: Default::default(),
            watched: Default::default(),
        };
        let policy = HostPolicy {
            namespaces: namespaces.clone(),
            ports: ports.clone(),
            is_supported: overlays.policy.support.is_ok(),
            cache: Default::default(),
        };
        let diagnosis = Diagnosis { namespaces: namespaces.clone(), firewall: firewall.clone() };
        Self {
            metadata: MetadataGrants::new(namespaces.clone()),
            wireguard: Wireguard::open(namespaces.clone()).await,
            namespaces,
            host,
            gateway,
            ports,
            sandboxes,
            diagnosis,
            config,
            firewall,
            forwarding,
            encryption,
            overlays,
            local,
            policy,
        }
    }

    /// The subnets that networks should not be given: the destinations of the host's own routes, without default
    /// routes and the subnets of bridges, and the subnet of the NAT bridge, whether that exists or not.
    pub async fn routes(&self) -> Result<BTreeSet<IpNet>, Error> {
        let current = self.gateway.cache.lock().await.subnet;
        let routes = self.host.routes_beside_gateway().await?;
        let next =
            || gateway_subnet::choose(&self.config.gateway_pools, None, &host::other_networks(&routes));
        let gateway = current.or_else(next).map(IpNet::V4);
        let (_, others) = self.host.split_off_bridges(routes).await?;
        Ok(others.into_iter().chain(gateway).collect())
    }

    /// The changes from now on. Several changes at the same moment can be one item.
    pub async fn host_changes(&self) -> Result<BoxStream<'static, HostChange>, Error> {
        let can_encrypt = self.encryption.missing.is_empty();
        monitor::host_changes(
            &self.namespaces,
            &self.gateway.has_changed,
            can_encrypt,
            stream::select(self.sandboxes.watched.changes(), self.overlays.policy.flushes()).boxed(),
        )
        .await
    }

    /// Reads everything that the driver manages on this node, for audits. The other ends of veth pairs are left out.
    pub async fn observe(&self) -> Result<KernelState, Error> {
        let mut handles = self.namespaces.handles().await;
        let mut state = KernelState::new();
        for netns in self.namespaces.existing_netns()?.into_iter().chain([Netns::Host]) {
            let Some(observed) = observe(&mut handles, &netns, Extent::All).await? else { continue };
            handles.close(&netns);
            state.insert(netns, observed.state);
        }
        Ok(state)
    }

    pub fn can_enforce_policy(&self) -> bool {
        self.overlays.policy.support.is_ok()
    }

    /// The features for encrypted networks that this kernel lacks; empty if it has all of them.
    pub fn missing_for_encryption(&self) -> &str {
        &self.encryption.missing
    }
}
