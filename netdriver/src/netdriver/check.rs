//! Finds out which of the features that the driver needs are missing on this machine.
//!
//! The driver sends its own requests to the kernel, in a namespace that is removed afterwards. So a feature is
//! available exactly if the driver can use it.

use std::fs::File;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::Arc;

use ipnet::Ipv4Net;
use netlink_packet_route::RouteNetlinkMessage;

use super::Netdriver;
use crate::config::Config;
use crate::desired::{Service, Services};
use crate::driver::data_path;
use crate::driver::gateway::{self, Gateway};
use crate::family::Family;
use crate::feature::{Feature, MissingFeature};
use crate::host::encryption_support;
use crate::host::offloads::DisabledOffload;
use crate::kernel::link::{self, VethPeer};
use crate::kernel::netlink::{Mode, Netlink, NetlinkError};
use crate::kernel::state::{Link, LinkKind, Vxlan};
use crate::kernel::{mangling, netns, nft};
use crate::load_balancer::{self, WantedTable};
use crate::ports::{self, mesh_replies};
use crate::{local, name};

/// A feature that was tried, and the reason if it does not work.
type Trial = (Feature, Result<(), String>);

impl Netdriver {
    /// Like [`check`](Self::check), but without opening a driver, so nothing changes on the machine. It also
    /// reports WireGuard, since it is not known yet whether the machine's swarm will use it.
    pub async fn check_machine(config: Config) -> Vec<MissingFeature> {
        let driver = Self::assemble(Arc::new(config)).await;
        let mut missing = driver.check().await;

        let could_try = missing.iter().all(|it| it.feature != Feature::NAMESPACES);
        if could_try && driver.wireguard.is_none() {
            missing
                .push(MissingFeature { feature: Feature::WIREGUARD, reason: "the kernel lacks it".into() });
        }
        missing
    }

    /// Like [`Host::disabled_offloads`](crate::host::Host::disabled_offloads), without opening a driver.
    pub async fn check_offloads(config: Config) -> Vec<DisabledOffload> {
        Self::assemble(Arc::new(config)).await.host.disabled_offloads().await.unwrap_or_default()
    }

    /// The features that are missing. If `nft` is not installed, those that need it are not tried.
    pub async fn check(&self) -> Vec<MissingFeature> {
        let namespace = match netns::create_unnamed().await {
            Ok(namespace) => namespace,
            Err(error) => {
                return vec![MissingFeature { feature: Feature::NAMESPACES, reason: error.to_string() }];
            }
        };

        let mut trials = try_devices(&namespace).await;
        trials.extend(self.try_scripts(&namespace).await);
        trials.extend([
            (Feature::MESH_REPLIES, try_mesh_replies(&namespace).await),
            (Feature::NAT_MAPS, add_service(&namespace, V4).await),
            (Feature::IPV6_NAT_MAPS, add_service(&namespace, V6).await),
            (Feature::CONNTRACK, change_service(&namespace, V4).await),
        ]);
        if !Family::V6.is_supported() {
            trials.push((Feature::IPV6, Err("the kernel lacks it, or it is switched off".into())));
        }

        let failed = |(feature, result): Trial| Some(MissingFeature { feature, reason: result.err()? });
        trials.into_iter().filter_map(failed).collect()
    }

    /// Tries the features whose rules `nft` writes.
    async fn try_scripts(&self, namespace: &File) -> Vec<Trial> {
        // Any subnet will do: this one is for documentation (RFC 5737).
        let subnet = Ipv4Net::new_assert([192, 0, 2, 0].into(), 24);
        let chains = Gateway { bridge: &self.config.gateway_bridge, subnet, metadata: &[] }.chains();
        let nat = nft::write(Some(namespace), gateway::TABLE.with_chains(chains)).await;
        if matches!(nat, Err(nft::Error::NotInstalled)) {
            return vec![encryption(&encryption_support::missing_for_ipsec(namespace).await.join(", "))];
        }

        let policy = if mangling::is_forbidden() { Feature::POLICY_MANGLING } else { Feature::POLICY };
        vec![
            (Feature::NAT, nat.map_err(|error| error.to_string())),
            (Feature::PORTS, nft::probe(namespace, ports::transaction::example_tables()).await),
            (Feature::DATA_PATH, nft::probe(namespace, data_path::TABLE.creation()).await),
            (Feature::LOCAL_BRIDGES, nft::probe(namespace, local::table::TABLE.creation()).await),
            encryption(self.missing_for_encryption()),
            (policy, self.overlays.policy.support.clone()),
        ]
    }
}

fn encryption(missing: &str) -> Trial {
    (Feature::ENCRYPTION, if missing.is_empty() { Ok(()) } else { Err(missing.to_owned()) })
}

async fn try_devices(namespace: &File) -> Vec<Trial> {
    let link = Link::new(LinkKind::Veth(None));
    let peer = VethPeer { name: "far", link: &link, namespace: namespace.as_fd() };
    let vxlan = Vxlan { vni: 1, port: 4789, local: None, learning: false, proxy: true };
    let requests = [
        (Feature::BRIDGE, link::bridge("bridge", &link)),
        (Feature::VETH, link::veth("near", &link, None, &peer)),
        (Feature::VXLAN, link::vxlan("tunnel", &link, &vxlan, None, namespace.as_fd())),
    ];

    let mut trials = Vec::new();
    for (feature, request) in requests {
        trials.push((feature, create(namespace, request).await));
    }
    trials
}

/// Adds the table by which a task answers through the mesh.
async fn try_mesh_replies(namespace: &File) -> Result<(), String> {
    create(namespace, link::bridge(name::MESH_INTERFACE, &Link::new(LinkKind::Bridge))).await?;
    mesh_replies::probe(namespace).await.map_err(|error| error.to_string())
}

async fn create(namespace: &File, request: RouteNetlinkMessage) -> Result<(), String> {
    let netlink = Netlink::open(Some(namespace)).await.map_err(|error| error.to_string())?;
    netlink.apply(request, Mode::Create).await.map_err(|error| error.to_string())
}

/// A virtual address and backends, from the networks that are reserved for documentation (RFC 5737, RFC 3849).
const V4: [&str; 3] = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
const V6: [&str; 3] = ["2001:db8::1", "2001:db8::2", "2001:db8::3"];

/// Adds a service as in the namespace of a task.
async fn add_service(namespace: &File, addresses: [&'static str; 3]) -> Result<(), String> {
    let add = move || load_balancer::apply(&table(addresses, 3), &mut None).map(drop);
    run_in(namespace, add).await
}

/// Adds a service and removes one of its backends. An error while adding the service is left to [`add_service`].
async fn change_service(namespace: &File, addresses: [&'static str; 3]) -> Result<(), String> {
    let change = move || {
        let mut applied = None;
        match load_balancer::apply(&table(addresses, 3), &mut applied) {
            Ok(_) => load_balancer::apply(&table(addresses, 2), &mut applied).map(drop),
            Err(_) => Ok(()),
        }
    };
    run_in(namespace, change).await
}

async fn run_in(
    namespace: &File,
    work: impl FnOnce() -> Result<(), NetlinkError> + Send + 'static,
) -> Result<(), String> {
    let result = netns::run_in(Some(namespace), work).await.map_err(|error| error.to_string())?;
    result.map_err(|error| error.to_string())
}

/// A table with one service: the first of the first `count` addresses is the virtual one, the others are its backends.
fn table(addresses: [&str; 3], count: usize) -> WantedTable {
    let addresses: Vec<IpAddr> = addresses.iter().filter_map(|address| address.parse().ok()).collect();
    let backends = addresses.iter().take(count).skip(1).copied().collect();
    let service = Arc::new(Service { backends, ..Service::default() });
    let services: Services = addresses.first().map(|address| (*address, service)).into_iter().collect();
    WantedTable { resolver: true, services: std::iter::once(services).collect() }
}
