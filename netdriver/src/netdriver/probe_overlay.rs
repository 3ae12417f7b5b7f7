//! Runs an [`OverlayProbe`] on the host's real underlay, and looks for the rules that explain its losses.

use std::io;
use std::net::IpAddr;

use super::Netdriver;
use crate::diagnosis::overlay_probe::{OverlayProbe, Received};
use crate::driver::data_path::Tunnel;
use crate::driver::filter_match::Protocol;
use crate::driver::filter_table::{BlockingFilter, Hook};
use crate::driver::inbound::Inbound;
use crate::driver::{outbound, overlay};
use crate::key::Netns;
use crate::namespaces::handle::{NetnsHandle, NetnsHandles};

/// This node's observations about one peer of a probe.
#[derive(Debug)]
pub struct PeerReport {
    pub number: u8,
    pub received: Received,
    pub incoming: Option<ClosedPort>,
    pub outgoing: Option<ClosedPort>,
}

/// A UDP port that this machine's packet filter closes.
#[derive(Debug)]
pub struct ClosedPort {
    pub port: u16,
    pub rule: String,
    /// The command that opens the port.
    pub command: String,
}

/// One layer of the packets between two nodes: VXLAN, or WireGuard around it.
struct Layer {
    local: IpAddr,
    remote: IpAddr,
    port: u16,
}

impl Netdriver {
    pub async fn probe_overlay(&self, probe: &OverlayProbe) -> io::Result<Vec<PeerReport>> {
        let _peers = self.wireguard.as_ref().map(|device| device.add_temporary_peers(&probe.wireguard_peers));
        let (_, underlay_mtu) = self.host.underlay(probe.local).await.map_err(io::Error::other)?;
        let mtu = overlay::inner_mtu(underlay_mtu, probe.local, false);

        let mut handles = self.namespaces.handles().await;
        let socket = probe.open(&open_host(&mut handles).await?.netlink, mtu).await?;
        let data_path = &self.overlays.data_path;
        let tunnel = Tunnel {
            port: probe.port,
            senders: probe.peers.values().chain(&probe.sources).copied().collect(),
        };
        drop(data_path.admit(&mut handles, probe.vni, tunnel).await.map_err(io::Error::other)?);
        drop(handles);

        // If this call is cancelled, the next audit removes the probe from the data path.
        let exchanges = probe.exchange(socket, mtu).await;
        drop(data_path.remove(probe.vni).await.map_err(io::Error::other)?);

        let mut reports = Vec::new();
        for (number, exchange) in exchanges {
            let mut report =
                PeerReport { number, received: exchange.received, incoming: None, outgoing: None };
            if !exchange.is_complete() {
                let vxlan = Layer { local: probe.local, remote: probe.peers[&number], port: probe.port };
                let wireguard = self.wireguard_layer(probe, vxlan.remote).await;
                let layers = Vec::from_iter([vxlan].into_iter().chain(wireguard));
                report.incoming = self.closed_port(Hook::Input, &layers).await;
                report.outgoing = self.closed_port(Hook::Output, &layers).await;
            }
            reports.push(report);
        }
        Ok(reports)
    }

    async fn wireguard_layer(&self, probe: &OverlayProbe, vtep: IpAddr) -> Option<Layer> {
        let IpAddr::V4(vtep) = vtep else { return None };
        let remote = probe.wireguard_peers.get(&vtep)?.endpoints.first()?.ip();
        let local = self.wireguard.as_ref()?.device().await?.local;
        Some(Layer { local, remote, port: ethernet::wireguard::PORT })
    }

    async fn closed_port(&self, hook: Hook, layers: &[Layer]) -> Option<ClosedPort> {
        let mut handles = self.namespaces.handles().await;
        let tables =
            self.firewall.host_filters(open_host(&mut handles).await.ok()?.file.as_ref(), hook).await;
        drop(handles);

        for &Layer { local, remote, port } in layers {
            let (device, _) = self.host.underlay(local).await.ok()?;
            let inbound = Inbound { device: &device, address: local, protocol: Protocol::Udp(port) };
            let obstacle = tables.iter().find_map(|table| match hook {
                Hook::Output => outbound::obstacle(table, local, (remote, port).into()),
                _ => inbound.obstacle_for(Some(remote), table),
            });
            if let Some(BlockingFilter { filter, remedy }) = obstacle {
                return Some(ClosedPort { port, rule: filter, command: remedy });
            }
        }
        None
    }
}

async fn open_host<'a>(handles: &'a mut NetnsHandles<'_>) -> io::Result<&'a NetnsHandle> {
    let host = handles.open(&Netns::Host).await.map_err(io::Error::other)?;
    host.ok_or_else(|| io::ErrorKind::NotFound.into())
}
