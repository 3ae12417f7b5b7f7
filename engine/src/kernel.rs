//! The kernel's networking as the engine uses it: [`Netdriver`], or a fake in tests.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use compile_once::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use ipnet::IpNet;
use netdriver::wireguard::Wireguard;
use netdriver::{
    Action, Capture, CaptureFilter, ChecksumErrors, Desired, Fences, Flow, HostChange, HostPort, Netdriver,
    Netns, NetworkKey, OverlayProbe, PathQuery, PathState, PeerReport, PortForward, PortSocket, Probe,
    ProbeResult, ProbeSocket, Report, ResolverSockets, SandboxKey, Scope, Subject, SubnetPool, TakenPort,
};
use proto::with_causes;
use tokio::net::{TcpSocket, UdpSocket};

/// The result of [`Kernel::ensure`].
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    pub changes: Vec<Action>,
    /// Each failure, with the part of the network that it concerns and its causes in one line.
    pub errors: Vec<(Subject, String)>,
    /// Encrypted networks whose security associations were lost: there this node needs a new incarnation.
    pub lost: BTreeSet<NetworkKey>,
}

/// Each method is that of [`Netdriver`] with the same name.
#[async_trait]
pub trait Kernel: Send + Sync + 'static {
    async fn ensure(&self, desired: &Desired, scope: Scope) -> Outcome;

    async fn ensure_backends(&self, _: &Desired) -> Outcome {
        Outcome::default()
    }

    async fn probe_socket(&self, _: Option<&SandboxKey>, _is_ipv6: bool) -> io::Result<ProbeSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn set_withdrawn(&self, _: &SandboxKey, _is_withdrawn: bool) -> io::Result<()> {
        Ok(())
    }

    fn existing_netns(&self) -> Result<Vec<Netns>, String> {
        Ok(Vec::new())
    }

    async fn host_changes(&self) -> BoxStream<'static, HostChange> {
        stream::pending().boxed()
    }

    async fn restore_rules(&self) -> Outcome {
        Outcome::default()
    }

    async fn restore_ports(&self) -> Outcome {
        Outcome::default()
    }

    async fn restore_sandboxes(&self) -> Outcome {
        Outcome::default()
    }

    async fn is_in_mesh(&self) -> bool {
        false
    }

    async fn follow_programs(&self, _report: &(dyn Fn(Vec<TakenPort>) + Sync)) {}

    /// None also if the host's sockets cannot be read.
    async fn find_taken_port(&self, _: &[HostPort]) -> Option<TakenPort> {
        None
    }

    async fn bind_port(&self, _: PortForward) -> Result<PortSocket, netdriver::Error> {
        Err(netdriver::Error::Ports { cause: "its networking has no bridges".to_owned() })
    }

    fn is_published_for_tasks(&self, _: PortForward) -> bool {
        false
    }

    async fn relay(&self, _: &SandboxKey) -> io::Result<()> {
        Ok(())
    }

    fn sandbox_path(&self, key: &SandboxKey) -> PathBuf;

    async fn gateway_address(&self) -> Option<IpAddr> {
        Some(Ipv4Addr::LOCALHOST.into())
    }

    async fn outbound_address(&self, _: &SandboxKey) -> Option<IpAddr> {
        None
    }

    /// The pools that the operator has set; empty without any.
    fn address_pools(&self) -> Vec<SubnetPool> {
        Vec::new()
    }

    async fn resolver_sockets(&self, key: &SandboxKey) -> io::Result<ResolverSockets>;

    async fn udp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket>;

    async fn tcp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket>;

    /// The destinations of the host's own routes; empty if they cannot be read.
    async fn routes(&self) -> BTreeSet<IpNet>;

    /// The subnets of the bridges of local networks, which are not among the routes.
    async fn bridge_subnets(&self) -> BTreeSet<IpNet> {
        BTreeSet::new()
    }

    /// An item for each change of the host's routes or MTUs.
    async fn route_changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }

    async fn must_move_gateway(&self) -> bool {
        false
    }

    async fn refresh_mtus(&self) -> bool {
        false
    }

    /// The host's device that has the address, and its MTU; none if there is no such device or it cannot be read.
    async fn underlay(&self, _: IpAddr) -> Option<(String, u32)> {
        None
    }

    /// The number of packets with a wrong checksum that each task has received.
    async fn checksum_errors(&self) -> ChecksumErrors {
        ChecksumErrors::new()
    }

    /// The features for encrypted networks that the kernel does not have; empty if it has all.
    fn missing_for_encryption(&self) -> String {
        String::new()
    }

    async fn read_path(&self, _: &PathQuery) -> Result<PathState, String> {
        Err(NO_TRACES.to_owned())
    }

    async fn tcp_listeners(&self, _: &SandboxKey) -> Result<Vec<SocketAddr>, String> {
        Err(NO_TRACES.to_owned())
    }

    async fn probe_overlay(&self, _: &OverlayProbe) -> Result<Vec<PeerReport>, String> {
        Err(NO_TRACES.to_owned())
    }

    async fn capture(&self, _: &CaptureFilter) -> Result<Capture, String> {
        Err(NO_TRACES.to_owned())
    }

    async fn probe(&self, _: &Probe) -> Result<ProbeResult, String> {
        Err(NO_TRACES.to_owned())
    }

    fn can_enforce_policy(&self) -> bool {
        true
    }

    /// `None` without a real kernel.
    fn fences(&self) -> Option<Arc<Fences>> {
        None
    }

    /// `None` if the kernel lacks it.
    fn wireguard(&self) -> Option<&Wireguard> {
        None
    }

    fn has_ipv6_egress(&self) -> bool {
        false
    }

    async fn read_flows(&self, _: &Netns) -> Result<Vec<(Flow, u64)>, String> {
        Ok(Vec::new())
    }

    async fn delete_flows(&self, _: &Netns, _: Vec<Flow>) -> Result<(), String> {
        Ok(())
    }
}

const NO_TRACES: &str = "its networking does not support traces";

fn repairs(report: Report) -> Outcome {
    let errors = report.errors.iter().map(|(subject, error)| (subject.clone(), with_causes(error)));
    Outcome { errors: errors.collect(), changes: report.changes, ..Outcome::default() }
}

#[async_trait]
impl Kernel for Netdriver {
    async fn ensure(&self, desired: &Desired, scope: Scope) -> Outcome {
        let report = Self::ensure(self, desired, scope).await;
        // A peer of the other address family is skipped. The rest of the network works, so that is no failure.
        let (skipped, errors): (Vec<_>, Vec<_>) = report
            .errors
            .iter()
            .partition(|(_, error)| matches!(error, netdriver::Error::ForeignTunnel { .. }));
        for (subject, error) in skipped {
            tracing::warn!(%subject, error = with_causes(error), "tasks of another node cannot be reached");
        }
        let errors = errors.into_iter().map(|(subject, error)| (subject.clone(), with_causes(error)));
        let lost = report.errors.iter().filter(|(_, error)| error.needs_incarnation());
        let lost = lost.filter_map(|(subject, _)| match subject {
            Subject::Network(key) => Some(key.clone()),
            _ => None,
        });
        Outcome { errors: errors.collect(), lost: lost.collect(), changes: report.changes }
    }

    async fn ensure_backends(&self, desired: &Desired) -> Outcome {
        repairs(Self::ensure_backends(self, desired).await)
    }

    async fn probe_socket(&self, sandbox: Option<&SandboxKey>, is_ipv6: bool) -> io::Result<ProbeSocket> {
        self.namespaces.probe_socket(sandbox, is_ipv6).await
    }

    async fn set_withdrawn(&self, sandbox: &SandboxKey, is_withdrawn: bool) -> io::Result<()> {
        self.namespaces.set_withdrawn(sandbox, is_withdrawn).await
    }

    fn existing_netns(&self) -> Result<Vec<Netns>, String> {
        self.namespaces.existing_netns().map_err(|error| with_causes(&error))
    }

    async fn host_changes(&self) -> BoxStream<'static, HostChange> {
        Self::host_changes(self).await.unwrap_or_else(|error| {
            let error = with_causes(&error);
            tracing::warn!(
                error,
                "cannot watch the node's network: changes by other programs are repaired only by audits"
            );
            stream::pending().boxed()
        })
    }

    async fn restore_rules(&self) -> Outcome {
        repairs(Self::restore_rules(self).await)
    }

    async fn restore_ports(&self) -> Outcome {
        repairs(Self::restore_ports(self).await)
    }

    async fn restore_sandboxes(&self) -> Outcome {
        repairs(self.sandboxes.restore_sandboxes().await)
    }

    async fn is_in_mesh(&self) -> bool {
        self.ports.is_in_mesh().await
    }

    async fn follow_programs(&self, report: &(dyn Fn(Vec<TakenPort>) + Sync)) {
        self.ports.follow_programs(report).await;
    }

    async fn find_taken_port(&self, ports: &[HostPort]) -> Option<TakenPort> {
        // `ensure` reports the same error.
        self.ports.find_taken_port(ports).await.ok().flatten()
    }

    async fn bind_port(&self, port: PortForward) -> Result<PortSocket, netdriver::Error> {
        self.namespaces.bind_port(port).await
    }

    fn is_published_for_tasks(&self, port: PortForward) -> bool {
        self.ports.is_published_for_tasks(port)
    }

    async fn relay(&self, key: &SandboxKey) -> io::Result<()> {
        self.namespaces.relay(key).await
    }

    fn sandbox_path(&self, key: &SandboxKey) -> PathBuf {
        self.namespaces.sandbox_path(key)
    }

    async fn gateway_address(&self) -> Option<IpAddr> {
        self.gateway.gateway_address().await.map(IpAddr::V4)
    }

    async fn outbound_address(&self, key: &SandboxKey) -> Option<IpAddr> {
        self.gateway.outbound_address(key).await.map(IpAddr::V4)
    }

    fn address_pools(&self) -> Vec<SubnetPool> {
        self.gateway.address_pools().to_vec()
    }

    async fn resolver_sockets(&self, key: &SandboxKey) -> io::Result<ResolverSockets> {
        self.namespaces.resolver_sockets(key).await
    }

    async fn udp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket> {
        self.namespaces.udp_towards(key, remote).await
    }

    async fn tcp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket> {
        self.namespaces.tcp_towards(key, remote).await
    }

    async fn routes(&self) -> BTreeSet<IpNet> {
        let routes = Self::routes(self).await;
        routes.unwrap_or_else(|error| {
            let error = with_causes(&error);
            tracing::warn!(
                error,
                "cannot read this node's routes: new networks may get subnets that it uses"
            );
            BTreeSet::new()
        })
    }

    async fn bridge_subnets(&self) -> BTreeSet<IpNet> {
        // `routes` fails for the same reasons, and logs them.
        self.host.bridge_subnets().await.unwrap_or_default()
    }

    async fn route_changes(&self) -> BoxStream<'static, ()> {
        self.host.route_changes().await.unwrap_or_else(|error| {
            tracing::warn!(error = with_causes(&error), "this node notices new routes only after a while");
            stream::pending().boxed()
        })
    }

    async fn must_move_gateway(&self) -> bool {
        // `routes` reports the same error.
        self.gateway.must_move_gateway().await.unwrap_or(false)
    }

    async fn refresh_mtus(&self) -> bool {
        // `routes` reports the same error.
        self.host.refresh_mtus().await.unwrap_or(false)
    }

    async fn underlay(&self, local: IpAddr) -> Option<(String, u32)> {
        self.host.underlay(local).await.ok()
    }

    async fn checksum_errors(&self) -> ChecksumErrors {
        self.diagnosis.checksum_errors().await.unwrap_or_else(|error| {
            tracing::warn!(error = with_causes(&error), "cannot count packets with wrong checksums");
            ChecksumErrors::new()
        })
    }

    fn missing_for_encryption(&self) -> String {
        Self::missing_for_encryption(self).to_owned()
    }

    async fn read_path(&self, query: &PathQuery) -> Result<PathState, String> {
        self.diagnosis.read_path(query).await.map_err(|error| with_causes(&error))
    }

    async fn tcp_listeners(&self, sandbox: &SandboxKey) -> Result<Vec<SocketAddr>, String> {
        self.diagnosis.tcp_listeners(sandbox).await.map_err(|error| with_causes(&error))
    }

    async fn probe_overlay(&self, probe: &OverlayProbe) -> Result<Vec<PeerReport>, String> {
        Self::probe_overlay(self, probe).await.map_err(|error| with_causes(&error))
    }

    async fn capture(&self, filter: &CaptureFilter) -> Result<Capture, String> {
        self.diagnosis.capture(filter).await.map_err(|error| with_causes(&error))
    }

    async fn probe(&self, probe: &Probe) -> Result<ProbeResult, String> {
        Ok(self.diagnosis.probe(probe).await)
    }

    fn can_enforce_policy(&self) -> bool {
        Self::can_enforce_policy(self)
    }

    fn wireguard(&self) -> Option<&Wireguard> {
        self.wireguard.as_ref()
    }

    fn fences(&self) -> Option<Arc<Fences>> {
        Some(Arc::clone(&self.sandboxes.fences))
    }

    fn has_ipv6_egress(&self) -> bool {
        self.gateway.has_ipv6()
    }

    async fn read_flows(&self, netns: &Netns) -> Result<Vec<(Flow, u64)>, String> {
        self.namespaces.read_flows(netns).await.map_err(|error| with_causes(&error))
    }

    async fn delete_flows(&self, netns: &Netns, flows: Vec<Flow>) -> Result<(), String> {
        self.namespaces.delete_flows(netns, flows).await.map_err(|error| with_causes(&error))
    }
}
