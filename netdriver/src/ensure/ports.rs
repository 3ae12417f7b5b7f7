//! Brings the host's published ports up to date: its link to the mesh, its tables, and its tracked connections.
//!
//! One lock guards them, and is held during I/O. Sandboxes do not wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};

use super::ip_forwarding::Forwarding;
use super::{Covered, plan_and_apply};
use crate::desired::{Desired, HostPort, Mesh, MeshMember, Port, PortForward, TakenPort};
use crate::ensure::gateway::NatGateway;
use crate::ensure::ip_forwarding::IpForwarding;
use crate::ensure::network::Overlays;
use crate::error::Error;
use crate::host::filters::Firewall;
use crate::kernel::state::{KernelState, NetnsState};
use crate::kernel::{conntrack, link, netns, nf_tables};
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::name;
use crate::namespaces::Namespaces;
use crate::observe::{self, Extent, observe, observe_host};
use crate::plan::{Action, Change};
use crate::ports::links::{self, HOST_LINK_NUMBERS};
use crate::ports::programs::{self, KnownPrograms};
use crate::ports::served::ServedPorts;
use crate::ports::stale_connections::StaleConnections;
use crate::ports::transaction::{self, AppliedTables};
use crate::ports::{addresses, first_users};
use crate::report::{Outcome, Report, Subject};

/// The time between two searches for programs on published ports. The kernel does not report new listeners.
const PROGRAM_SEARCH_PERIOD: Duration = Duration::from_secs(5);

/// The host's part of published ports.
#[derive(Debug, Default)]
pub struct PortsCache {
    /// True if the host may have a link to an ingress network, in whatever state.
    pub has_mesh_link: bool,
    /// The network, the host's address and the MTU of that link, once it is known to be in order.
    pub mesh_link: Option<(NetworkKey, Ipv4Addr, u32)>,
    pub tables: Option<AppliedTables>,
    pub programs: KnownPrograms,
}

/// The numbers of the links to sandboxes with ports in host mode.
#[derive(Debug, Default)]
pub struct HostLinks {
    pub numbers: BTreeMap<SandboxKey, u16>,
    /// The number that was taken last.
    pub last: u16,
}

#[derive(Debug)]
pub struct Ports {
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) firewall: Arc<Firewall>,
    pub(crate) forwarding: Arc<IpForwarding>,
    pub(crate) gateway: Arc<NatGateway>,
    pub(crate) overlays: Arc<Overlays>,
    pub(crate) cache: Mutex<PortsCache>,
    /// The ports that the host's tables were last written for. They change only under the lock of `cache`.
    pub(crate) served: watch::Sender<ServedPorts>,
    pub(crate) host_links: parking_lot::Mutex<HostLinks>,
}

impl Ports {
    /// Returns whether the host has the port, on the same addresses, for the mesh or for a task in host mode.
    pub fn is_published_for_tasks(&self, port: PortForward) -> bool {
        let (served, address) = (self.served.borrow(), port.host_address);
        let mut frontends = served.frontends(Port { number: port.host_port, transport: port.protocol });
        frontends.any(|frontend| {
            frontend.restriction.host_ip.is_none_or(|net| address.is_unspecified() || net.contains(&address))
        })
    }

    /// Reads from the kernel which links the host has.
    pub(crate) async fn read_inbound_links(&self) -> Result<(), Error> {
        let mut cache = self.cache.lock().await;
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(()) };
        let found = host.netlink.dump(link::dump()).await.map_err(Error::read("the host's devices"))?;
        for found in found.iter().filter_map(link::parse).filter(|found| found.is_ours) {
            cache.has_mesh_link |= found.name == name::MESH_LINK;
            if let Some(number) = name::parse_host_link(&found.name) {
                let mut links = self.host_links.lock();
                links.last = links.last.max(number);
                links.numbers.extend(found.link.alias.map(|sandbox| (SandboxKey::new(sandbox), number)));
            }
        }
        Ok(())
    }

    /// Returns whether the host is attached to an ingress network, also by an earlier process.
    pub async fn is_in_mesh(&self) -> bool {
        self.cache.lock().await.has_mesh_link
    }

    /// The number of the sandbox's link to the host. Numbers are taken in turn, so that tracked connections to an
    /// earlier sandbox do not reach this one.
    pub(crate) fn reserve_host_link(&self, key: &SandboxKey) -> Result<u16, Error> {
        let mut links = self.host_links.lock();
        if let Some(number) = links.numbers.get(key) {
            return Ok(*number);
        }
        let taken: BTreeSet<u16> = links.numbers.values().copied().collect();
        let mut in_turn = HOST_LINK_NUMBERS.filter(|number| *number > links.last).chain(HOST_LINK_NUMBERS);
        let full =
            || Error::Ports { cause: format!("{} tasks have ports in host mode already", taken.len()) };
        let number = in_turn.find(|number| !taken.contains(number)).ok_or_else(full)?;
        links.last = number;
        links.numbers.insert(key.clone(), number);
        Ok(number)
    }

    /// Errors concern the ingress network, and the sandboxes with ports in host mode that the call has covered.
    pub(crate) async fn ensure_ports(&self, desired: &Desired, covered: &Covered) -> Report {
        let member = match &desired.mesh {
            Mesh::Unknown => return Report::default(),
            Mesh::Absent => None,
            Mesh::Member(member) => Some(member),
        };
        let subject = member.map_or(Subject::Gateway, |member| Subject::Network(member.network.clone()));
        let mut cache = self.cache.lock().await;
        let mut report = Report::default();
        let linked = self.ensure_mesh_link(member, desired, covered.all, &mut cache, &mut report).await;
        report.append(Report::new(&subject, linked));
        let wanted = self.wanted_ports(member, desired, &cache).await;
        match self.serve(wanted, covered.all, &mut cache).await {
            Ok(outcome) => report.append(Report::new(&subject, Ok(outcome))),
            Err(error) => {
                let has_ports = |key: &&SandboxKey| {
                    desired.sandboxes.get(key).is_some_and(|sandbox| !sandbox.host_ports.is_empty())
                };
                let waiting = covered.sandboxes.iter().filter(has_ports);
                let failed = |key: &SandboxKey| {
                    (Subject::Sandbox(key.clone()), Error::Ports { cause: error.to_string() })
                };
                report.errors.extend(waiting.map(failed));
                report.errors.push((subject, error));
            }
        }
        report
    }

    /// Updates the tables for the link to the mesh that the host has, and leaves that link as it is.
    pub(crate) async fn ensure_mesh_backends(
        &self,
        member: &MeshMember,
        desired: &Desired,
    ) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        if cache.mesh_link.is_none() {
            let mut handles = self.namespaces.handles().await;
            let host = observe_host(&mut handles, Extent::Links(&[name::MESH_LINK])).await?;
            let Some(mtu) = host.state.links.get(name::MESH_LINK).and_then(|link| link.mtu) else {
                return Ok(Outcome::default());
            };
            cache.mesh_link = Some((member.network.clone(), member.address, mtu));
        }

        let wanted = self.wanted_ports(Some(member), desired, &cache).await;
        self.serve(wanted, false, &mut cache).await
    }

    async fn ensure_mesh_link(
        &self,
        member: Option<&MeshMember>,
        desired: &Desired,
        thorough: bool,
        cache: &mut PortsCache,
        report: &mut Report,
    ) -> Result<Outcome, Error> {
        let Some(member) = member else {
            if !thorough && !cache.has_mesh_link {
                return Ok(Outcome::default());
            }
            let outcome =
                self.apply_mesh_link(&KernelState::from([(Netns::Host, NetnsState::default())])).await?;
            (cache.mesh_link, cache.has_mesh_link) = (None, !outcome.errors.is_empty());
            return Ok(outcome);
        };
        let key = &member.network;
        let is_linked = cache
            .mesh_link
            .as_ref()
            .is_some_and(|(network, address, _)| (network, *address) == (key, member.address));
        if is_linked && !thorough {
            return Ok(Outcome::default());
        }
        let overlay = desired.overlay(key).ok_or_else(|| Error::UnknownNetwork(key.clone()))?;
        self.overlays.require_network(key, overlay, report).await?;
        let network = self.overlays.caches.get(key);
        let locked = network.mtu.read().await;
        let mtu = locked.ok_or_else(|| Error::UnknownNetwork(key.clone()))?;
        cache.has_mesh_link = true;
        let outcome = self.apply_mesh_link(&links::mesh_link(member, overlay, mtu)).await?;
        if outcome.errors.is_empty() {
            cache.mesh_link = Some((key.clone(), member.address, mtu));
        }
        Ok(outcome)
    }

    async fn apply_mesh_link(&self, wanted: &KernelState) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let host = observe_host(&mut handles, Extent::Links(&[name::MESH_LINK])).await?;
        if let Some(name) = host.foreign_links.first().filter(|_| wanted.len() > 1) {
            return Err(Error::NameInUse { name: name.clone() });
        }
        let mut found = BTreeMap::from([(Netns::Host, host)]);
        for (netns, state) in wanted.iter().filter(|(netns, _)| **netns != Netns::Host) {
            let fdb_entry = state.links.values().flat_map(|port| &port.bridge_fdb).next().copied();
            let port =
                observe(&mut handles, netns, Extent::BridgePort { name: name::HOST_PORT, fdb_entry }).await?;
            found.extend(port.map(|port| (netns.clone(), port)));
        }
        Ok(plan_and_apply(&mut handles, wanted, &observe::join(found, wanted)).await)
    }

    async fn wanted_ports(
        &self,
        member: Option<&MeshMember>,
        desired: &Desired,
        cache: &PortsCache,
    ) -> ServedPorts {
        let mut wanted = ServedPorts::default();
        if let Some((member, (network, _, mtu))) = member.zip(cache.mesh_link.as_ref()) {
            wanted.mesh = member.ports.clone();
            wanted.ingress = desired.overlay(network).map(|overlay| (overlay.subnets.clone(), *mtu));
        }
        for (key, number) in &self.host_links.lock().numbers {
            desired.sandboxes.get(key).into_iter().for_each(|sandbox| wanted.add_sandbox(sandbox, *number));
        }
        if !wanted.is_empty() {
            wanted.gateway = self.gateway.cache.lock().await.subnet;
            wanted.taken.clone_from(&self.served.borrow().taken);
        }
        wanted
    }

    /// With `thorough`, the tables are compared with the kernel's even if nothing has changed.
    async fn serve(
        &self,
        mut wanted: ServedPorts,
        thorough: bool,
        cache: &mut PortsCache,
    ) -> Result<Outcome, Error> {
        let before = self.served.borrow().clone();
        let changed = wanted.changes_since(&before);
        let is_same = changed.is_empty()
            && (&wanted.ingress, wanted.gateway) == (&before.ingress, before.gateway)
            && wanted.mesh.tasks.diff(&before.mesh.tasks).next().is_none();
        if is_same && !thorough && cache.tables.is_some() {
            return Ok(Outcome::default());
        }
        let mut handles = self.namespaces.handles().await;
        let host = handles.host_file().await?;
        if changed.iter().any(|port| wanted.published(*port).count() != before.published(*port).count()) {
            wanted.taken = self.find_programs(host, &wanted, cache).await?;
        }
        let needed = if wanted.is_empty() { Forwarding::Nothing } else { Forwarding::Ports };
        let (forwarding, mut changes) = (self.forwarding.require_forwarding(host, needed).await?, Vec::new());
        let applied = cache.tables.take();
        let stale = StaleConnections::after_change(applied.as_ref().map(|_| &before), &wanted);
        let known = applied.filter(|_| !thorough).map(|applied| (&before, applied));
        let (tables, count) = transaction::apply(host, &wanted, known).await?;
        changes.extend((count > 0).then_some(Change::UpdatePorts(count)));
        if let Some(stale) = stale {
            let deleted = nf_tables::with_socket(host, move |socket| {
                conntrack::delete_all(socket, |found| stale.contains(found))
            });
            let deleted = deleted.await.map_err(|cause| Error::Ports { cause: cause.to_string() })?;
            changes.extend((deleted > 0).then_some(Change::DeleteConnections(deleted)));
        }
        let changes = changes.into_iter().map(|change| Action::new(&Netns::Host, change));
        let mut changes = Vec::from_iter(forwarding.into_iter().chain(changes));
        if wanted.is_empty() != before.is_empty() || (thorough && (count > 0 || !wanted.is_empty())) {
            changes.extend(self.firewall.set_port_exceptions(host, !wanted.is_empty()).await);
        }
        if wanted.is_empty() && !before.is_empty() {
            changes.extend(self.forwarding.release_forwarding(&mut handles).await?);
        }
        cache.tables = Some(tables);
        self.served.send_replace(wanted);
        Ok(Outcome { changes, errors: Vec::new() })
    }

    /// Restores the tables and the exceptions in those of other programs.
    pub(crate) async fn rewrite_ports(&self) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        let wanted = self.served.borrow().clone();
        if wanted.is_empty() {
            return Ok(Outcome::default());
        }
        let mut handles = self.namespaces.handles().await;
        let host = handles.host_file().await?;
        let known = cache.tables.take().map(|applied| (&wanted, applied));
        let (tables, count) = transaction::apply(host, &wanted, known).await?;
        cache.tables = Some(tables);
        let mut changes = self.firewall.set_port_exceptions(host, true).await;
        changes.extend((count > 0).then(|| Action::new(&Netns::Host, Change::UpdatePorts(count))));
        Ok(Outcome { changes, errors: Vec::new() })
    }

    /// Leaves published ports to the programs that listen on them, and calls `report` with these whenever they change.
    /// The report also has the ports for which the host has no address. Never returns.
    pub async fn follow_programs(&self, report: impl Fn(Vec<TakenPort>)) {
        let (mut served, mut reported) = (self.served.subscribe(), Vec::new());
        let mut period = tokio::time::interval(PROGRAM_SEARCH_PERIOD);
        period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let (mut taken, has_ports) = taken_ports(&mut served);
            match self.ports_without_address().await {
                Ok(ports) => taken.extend(ports),
                Err(error) => tracing::warn!(%error, "cannot check the addresses of published ports"),
            }
            if taken != reported {
                reported.clone_from(&taken);
                report(taken);
            }
            tokio::select! {
                _ = served.changed() => {}
                _ = period.tick(), if has_ports => if let Err(error) = self.search_programs().await {
                    tracing::warn!(%error, "cannot leave published ports to the programs that listen on them");
                },
            }
        }
    }

    async fn ports_without_address(&self) -> Result<Vec<TakenPort>, Error> {
        let restricted = addresses::restricted(&self.served.borrow());
        if restricted.is_empty() {
            return Ok(Vec::new());
        }
        let mut handles = self.namespaces.handles().await;
        let found = netns::run_in(handles.host_file().await?, move || addresses::lacking(restricted)).await;
        found.flatten().map_err(|cause| Error::file("read", "the host's addresses", cause))
    }

    async fn search_programs(&self) -> Result<(), Error> {
        let mut cache = self.cache.lock().await;
        let mut wanted = self.served.borrow().clone();
        let mut handles = self.namespaces.handles().await;
        let taken = self.find_programs(handles.host_file().await?, &wanted, &mut cache).await?;
        drop(handles);

        if taken != wanted.taken {
            wanted.taken = taken;
            drop(self.serve(wanted, false, &mut cache).await?);
        }
        Ok(())
    }

    async fn find_programs(
        &self,
        host: Option<&File>,
        served: &ServedPorts,
        cache: &mut PortsCache,
    ) -> Result<BTreeMap<Port, Vec<TakenPort>>, Error> {
        let record = first_users::record_path(&self.namespaces.config);
        let served = served.clone();
        let mut known = std::mem::take(&mut cache.programs);

        let find = move || {
            let mut listeners = programs::listeners();
            listeners.retain(|(port, listener)| {
                served.published(*port).any(|frontend| programs::competes(listener, &frontend.restriction))
            });
            // Without its record, a port still has to be served.
            if let Err(error) = first_users::keep_entitled(&record, &served.ports(), &mut listeners) {
                tracing::warn!(%error, path = %record.display(), "cannot record who has published ports");
            }
            (programs::name(&listeners, &mut known), known)
        };
        let (taken, known) = netns::run_in(host, find).await.map_err(unreadable_sockets)?;
        cache.programs = known;
        Ok(taken)
    }

    /// The first of the ports that a program has, so that no address is left on which it could be published.
    pub async fn find_taken_port(&self, ports: &[HostPort]) -> Result<Option<TakenPort>, Error> {
        let ports: Vec<_> = ports.iter().map(|port| (port.port, port.restriction.host_ip)).collect();
        let find = move || {
            let mut listeners = programs::listeners();
            listeners.retain(|(port, listener)| {
                let address = programs::address(listener);
                let mut same_port = ports.iter().filter(|(wanted, _)| wanted == port);
                same_port.any(|(_, host_ip)| address.is_none() || address.map(Into::into) == *host_ip)
            });
            listeners.truncate(1);
            programs::name(&listeners, &mut BTreeMap::new()).into_values().flatten().next()
        };
        let mut handles = self.namespaces.handles().await;
        netns::run_in(handles.host_file().await?, find).await.map_err(unreadable_sockets)
    }

    /// Returns whether the host sends connections to this port to a task.
    pub fn serves(&self, port: Port) -> bool {
        self.served.borrow().has_backend(port)
    }
}

/// The ports that programs have, and whether any port is published.
fn taken_ports(served: &mut watch::Receiver<ServedPorts>) -> (Vec<TakenPort>, bool) {
    let served = served.borrow_and_update();
    (served.taken.values().flatten().cloned().collect(), !served.is_empty())
}

fn unreadable_sockets(cause: std::io::Error) -> Error {
    Error::file("read", "/proc/net", cause)
}
