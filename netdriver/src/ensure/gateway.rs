//! Creates the gateway with the first sandbox that needs it, removes it with the last one, and assigns addresses to
//! sandboxes.
//!
//! The gateway moves to another subnet if the host begins to use its own for something else. Only a call that covers
//! the whole node moves it, since all sandboxes must follow.
//!
//! The addresses in use are cached between calls. They are read from the kernel when the driver opens, and again by
//! each call that covers the whole node. One lock guards them. It is held during I/O only for the first and the last
//! sandbox, for which all others must wait anyway, and for those calls.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ipnet::{IpNet, Ipv4Net};
use lock_map::LockMap;
use tokio::sync::Mutex;

use super::plan_and_apply;
use crate::config::Config;
use crate::desired::Desired;
use crate::driver::gateway::{self, Gateway, addresses_in_use, ipv6};
use crate::driver::gateway_subnet::{self, DEFAULT_POOLS, OtherNetwork, SubnetPool};
use crate::ensure::ip_forwarding::{IpForwarding, set_table};
use crate::error::Error;
use crate::family::{Family, MIN_IPV6_MTU};
use crate::host::Host;
use crate::host::filters::Firewall;
use crate::kernel::nft;
use crate::kernel::state::{KernelState, NetnsState};
use crate::key::{Netns, SandboxKey};
use crate::load_balancer::AppliedTable;
use crate::name;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::observe::{Extent, observe_host};
use crate::plan::Change;
use crate::report::{Outcome, Report, Subject};

#[derive(Debug, Default)]
pub struct GatewayCache {
    /// The subnet of the bridge; `None` if there is no gateway.
    pub subnet: Option<Ipv4Net>,
    /// The addresses in use, by the name of the sandbox's bridge port.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// True if the bridge and the nftables table are known to be in order.
    pub is_ready: bool,
    /// The table as `nft` printed it after it was set.
    pub listing: Option<String>,
}

#[derive(Debug)]
pub struct NatGateway {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) host: Arc<Host>,
    pub(crate) firewall: Arc<Firewall>,
    pub(crate) forwarding: Arc<IpForwarding>,
    pub(crate) cache: Mutex<GatewayCache>,
    /// True if the kernel has reported a change after which the gateway's rules may be missing.
    pub(crate) has_changed: Arc<AtomicBool>,
    /// Tells which sandboxes are being worked on.
    pub(crate) sandboxes: Arc<LockMap<SandboxKey, tokio::sync::Mutex<Option<AppliedTable>>>>,
}

impl NatGateway {
    /// Returns whether the host uses addresses of the NAT bridge's subnet for another network. Then the next
    /// [`ensure`](crate::Netdriver::ensure) of the whole node moves the bridge to another subnet.
    pub async fn must_move_gateway(&self) -> Result<bool, Error> {
        let Some(current) = self.cache.lock().await.subnet else { return Ok(false) };
        let others = self.host.other_networks().await?;
        let chosen = gateway_subnet::choose(&self.config.gateway_pools, Some(current), &others);
        Ok(chosen.is_some_and(|chosen| chosen != current))
    }

    /// Reads from the kernel which subnet the gateway has, and which addresses are in use.
    pub(crate) async fn read_gateway(&self) -> Result<(), Error> {
        let mut cache = self.cache.lock().await;
        let mut handles = self.namespaces.handles().await;
        cache.addresses = addresses_in_use(&observe_host(&mut handles, Extent::All).await?.state);
        let name = self.config.gateway_bridge.as_str();
        let bridge = observe_host(&mut handles, Extent::Links(&[name])).await?.state;
        let address = bridge.links.values().flat_map(|bridge| &bridge.addresses).find_map(ipv4);
        self.set_ipv6(bridge.links.values().any(|bridge| bridge.addresses.contains(&ipv6::ROUTER)));
        let sandboxes: Vec<Ipv4Addr> = cache.addresses.values().copied().collect();
        cache.subnet = gateway_subnet::in_use(&self.config.gateway_pools, address, &sandboxes);
        Ok(())
    }

    /// Moves the gateway to another subnet if another network needs the addresses of its own. The sandboxes follow when
    /// they are ensured next.
    pub(crate) async fn move_gateway(&self, desired: &Desired) -> Report {
        let mut cache = self.cache.lock().await;
        let Some(current) = cache.subnet.filter(|_| !cache.addresses.is_empty()) else {
            return Report::default();
        };
        match self.choose_gateway_subnet(Some(current), desired).await {
            Ok(subnet) if subnet == current => Report::default(),
            Ok(subnet) => {
                tracing::warn!(
                    from = %current,
                    to = %subnet,
                    "another network of this node uses the subnet of the gateway bridge, which moves to another one: \
                     outbound connections of tasks are interrupted"
                );
                (cache.subnet, cache.is_ready, cache.listing) = (Some(subnet), false, None);
                Report::default()
            }
            Err(error) => Report::new(&Subject::Gateway, Err(error)),
        }
    }

    /// `current` is the subnet that the gateway has.
    async fn choose_gateway_subnet(
        &self,
        current: Option<Ipv4Net>,
        desired: &Desired,
    ) -> Result<Ipv4Net, Error> {
        let mut others = self.host.other_networks().await?;
        let overlays = desired.overlays().flat_map(|overlay| &overlay.subnets);
        let tasks = desired
            .sandboxes
            .values()
            .filter_map(|sandbox| sandbox.local.as_ref().filter(|it| it.is_of_task));
        let local = tasks.flat_map(|local| &local.attachments).flat_map(|of| &of.network.subnets);
        let of_tasks = overlays.chain(local).filter_map(|subnet| ipv4(&subnet.net));
        // In a task, the route of a smaller network comes before that of the gateway, so a gateway that exists can stay.
        let matters = |net: &Ipv4Net| current.is_none_or(|current| net.prefix_len() < current.prefix_len());
        others.extend(of_tasks.filter(matters).map(|net| OtherNetwork { net, is_direct: true }));
        let pools = &self.config.gateway_pools;
        gateway_subnet::choose(pools, current, &others).ok_or_else(|| {
            let pools: Vec<String> = pools.iter().map(ToString::to_string).collect();
            Error::NoGatewaySubnet { pools: pools.join(", ") }
        })
    }

    /// Returns the gateway, and the address of a sandbox on its bridge: the one that it has, or a free one. Creates the
    /// gateway if it is missing.
    pub(crate) async fn reserve_gateway_address(
        &self,
        key: &SandboxKey,
        desired: &Desired,
        report: &mut Report,
    ) -> Result<(Gateway<'_>, Ipv4Addr), Error> {
        let mut cache = self.cache.lock().await;
        let subnet = match cache.subnet {
            Some(subnet) if !cache.addresses.is_empty() => subnet,
            current => self.choose_gateway_subnet(current, desired).await?,
        };
        let gateway = self.gateway_in(subnet);
        let port = name::gateway_port(key);
        let is_of_subnet = |address: &&Ipv4Addr| gateway.subnet.contains(*address);
        let address = match cache.addresses.get(&port).filter(is_of_subnet) {
            Some(address) => *address,
            None => {
                let taken = cache.addresses.values().copied().collect();
                gateway.free_address(&taken).ok_or(Error::GatewayFull { subnet: gateway.subnet })?
            }
        };
        if !cache.is_ready {
            let Outcome { changes, errors } = self.create_gateway(&gateway, &mut cache).await?;
            report.changes.extend(changes);
            if let Some(error) = errors.into_iter().next() {
                return Err(error);
            }
        }
        cache.subnet = Some(subnet);
        cache.addresses.insert(port, address);
        Ok((gateway, address))
    }

    /// The address at which sandboxes with outbound access reach the host; none as long as there is no such sandbox. It
    /// changes if the gateway moves to another subnet.
    pub async fn gateway_address(&self) -> Option<Ipv4Addr> {
        let subnet = self.cache.lock().await.subnet?;
        Some(self.gateway_in(subnet).address())
    }

    /// The address of a sandbox on the gateway bridge; none without outbound access.
    pub async fn outbound_address(&self, key: &SandboxKey) -> Option<Ipv4Addr> {
        self.cache.lock().await.addresses.get(&name::gateway_port(key)).copied()
    }

    /// The pools that the operator has set in place of the gateway's default ones; empty without any.
    pub fn address_pools(&self) -> &[SubnetPool] {
        if self.config.gateway_pools == DEFAULT_POOLS { &[] } else { &self.config.gateway_pools }
    }

    /// Returns whether sandboxes reach the outside over IPv6. A bridge keeps that if the host loses its route: sandboxes
    /// keep theirs, and need an answer.
    pub fn has_ipv6(&self) -> bool {
        let has_begun = self.forwarding.has_ipv6_gateway.load(Ordering::Relaxed);
        (has_begun || self.host.has_default_route(Family::V6)) && self.host.host_mtu() >= MIN_IPV6_MTU
    }

    fn set_ipv6(&self, is_on: bool) {
        self.forwarding.has_ipv6_gateway.store(is_on, Ordering::Relaxed);
    }

    fn gateway_in(&self, subnet: Ipv4Net) -> Gateway<'_> {
        Gateway { bridge: &self.config.gateway_bridge, subnet, metadata: &self.config.metadata_addresses }
    }

    /// Restores the nftables table and the exceptions in those of other programs.
    pub(crate) async fn restore_gateway(&self) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        // This includes a gateway that is not known to be in order: after a restart, other calls may come much later.
        match cache.subnet.filter(|_| !cache.addresses.is_empty()) {
            Some(subnet) => self.create_gateway(&self.gateway_in(subnet), &mut cache).await,
            None => Ok(Outcome::default()),
        }
    }

    /// Frees the address of a sandbox that has no port on the gateway bridge any more, and removes the gateway with the
    /// last one.
    pub(crate) async fn release_gateway_address(&self, key: &SandboxKey) -> Report {
        let mut cache = self.cache.lock().await;
        if cache.addresses.remove(&name::gateway_port(key)).is_none() || !cache.addresses.is_empty() {
            return Report::default();
        }
        Report::new(&Subject::Gateway, self.remove_gateway(&mut cache).await)
    }

    /// Checks the bridge, the nftables table and all ports, and removes the ports that lead to no sandbox.
    pub(crate) async fn audit_gateway(&self, desired: &Desired) -> Report {
        let mut cache = self.cache.lock().await;
        let mut report = match self.remove_leftover_ports(&mut cache, desired).await {
            Ok(removed) => Report::new(&Subject::Gateway, Ok(removed)),
            Err(error) => return Report::new(&Subject::Gateway, Err(error)),
        };
        let result = match cache.subnet.filter(|_| !cache.addresses.is_empty()) {
            None => self.remove_gateway(&mut cache).await,
            Some(subnet) => self.create_gateway(&self.gateway_in(subnet), &mut cache).await,
        };
        report.append(Report::new(&Subject::Gateway, result));
        report
    }

    async fn remove_leftover_ports(
        &self,
        cache: &mut GatewayCache,
        desired: &Desired,
    ) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let mut found = observe_host(&mut handles, Extent::All).await?.state;
        // The directory is read after the ports were, so that the port of a sandbox that is just being created is kept.
        let mut owned: Vec<String> = desired.sandboxes.keys().map(name::gateway_port).collect();
        for netns in self.namespaces.existing_netns()? {
            if let Netns::Sandbox(key) = netns {
                owned.push(name::gateway_port(&key));
            }
        }
        let is_owned = |port: &String| {
            owned.contains(port) || self.sandboxes.is_any_in_use(|key| name::gateway_port(key) == *port)
        };
        cache.addresses.extend(addresses_in_use(&found));
        cache.addresses.retain(|port, _| is_owned(port));
        found.links.retain(|port, _| !is_owned(port));
        Ok(plan_and_apply(&mut handles, &host(NetnsState::default()), &host(found)).await)
    }

    /// Creates or repairs the bridge and the nftables table.
    async fn create_gateway(
        &self,
        gateway: &Gateway<'_>,
        cache: &mut GatewayCache,
    ) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let (found, foreign_links) = self.observe_gateway(&mut handles, Some(gateway), cache).await?;
        if let Some(name) = foreign_links.into_iter().next() {
            return Err(Error::NameInUse { name });
        }
        // The bridge follows the MTU of its ports, which may not have been raised yet.
        let has_ipv6 = self.has_ipv6() && found.links.values().all(|bridge| bridge.mtu >= Some(MIN_IPV6_MTU));
        self.set_ipv6(has_ipv6);
        let mut wanted = gateway.wanted();
        wanted.links.values_mut().filter(|_| has_ipv6).for_each(ipv6::add_to_bridge);
        let mut outcome = plan_and_apply(&mut handles, &host(wanted), &host(found)).await;
        cache.is_ready = false;
        let file = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
        let chains = has_ipv6.then(|| ipv6::chains(gateway, self.host.has_default_route(Family::V4)));
        outcome.changes.extend(set_table(file, &ipv6::TABLE, chains).await?);
        let needed = self.forwarding.for_gateway();
        outcome.changes.extend(self.firewall.set_exceptions(file, needed.families(), true).await);
        if outcome.errors.is_empty() {
            outcome.changes.extend(self.forwarding.require_forwarding(file, needed).await?);
        }
        cache.is_ready = outcome.errors.is_empty();
        let is_table_new = outcome.changes.iter().any(|action| matches!(action.change, Change::SetRules(_)));
        if cache.listing.is_none() || is_table_new {
            // Others may have changed the table already.
            let listing = nft::list(file, &gateway::TABLE).await?;
            let is_whole = |listing: &String| gateway::TABLE.is_current(&gateway.chains(), listing, None);
            cache.listing = listing.filter(is_whole);
        }
        Ok(outcome)
    }

    async fn remove_gateway(&self, cache: &mut GatewayCache) -> Result<Outcome, Error> {
        (cache.subnet, cache.is_ready, cache.listing) = (None, false, None);
        let mut handles = self.namespaces.handles().await;
        let (found, _) = self.observe_gateway(&mut handles, None, cache).await?;
        let mut outcome = plan_and_apply(&mut handles, &host(NetnsState::default()), &host(found)).await;
        let file = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
        self.set_ipv6(false);
        outcome.changes.extend(set_table(file, &ipv6::TABLE, None).await?);
        outcome.changes.extend(self.firewall.set_exceptions(file, &Family::ALL, false).await);
        outcome.changes.extend(self.forwarding.release_forwarding(&mut handles).await?);
        Ok(outcome)
    }

    /// Reads the bridge and the nftables table. Also returns the bridge's name if another device has it.
    ///
    /// If the table is that of `gateway`, it is returned as the text that is wanted.
    async fn observe_gateway(
        &self,
        handles: &mut NetnsHandles<'_>,
        gateway: Option<&Gateway<'_>>,
        cache: &GatewayCache,
    ) -> Result<(NetnsState, Vec<String>), Error> {
        let name = self.config.gateway_bridge.as_str();
        let observed = observe_host(handles, Extent::Links(&[name])).await?;
        let mut found = observed.state;
        let file = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
        let listing = nft::list(file, &gateway::TABLE).await?;
        let cached = cache.listing.as_deref();
        found.rules = listing.map(|listing| {
            let wanted = gateway.map(Gateway::chains);
            let current = wanted.filter(|chains| gateway::TABLE.is_current(chains, &listing, cached));
            gateway::TABLE.with_chains(current.unwrap_or(listing))
        });
        Ok((found, observed.foreign_links))
    }
}

fn ipv4(net: &IpNet) -> Option<Ipv4Net> {
    match net {
        IpNet::V4(net) => Some(*net),
        IpNet::V6(_) => None,
    }
}

fn host(state: NetnsState) -> KernelState {
    KernelState::from([(Netns::Host, state)])
}
