//! Names the rules of other programs that keep the swarm's packets out, with the commands that let them in.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::process::Command;

use super::Netdriver;
use crate::desired::{Frontend, Port, Transport};
use crate::driver::filter_match::Protocol;
use crate::driver::filter_table::{BlockingFilter, FilterTable, Hook};
use crate::driver::forwarding::legacy_obstacle;
use crate::driver::inbound::{self, Inbound};
use crate::ensure::firewall::sees_ipv4;
use crate::error::Error;
use crate::kernel::netns;
use crate::key::Netns;
use crate::name;

/// A firewall that denies by default closes all ports, and a few lines are enough to say so.
const MAX_CLOSED_PORTS: usize = 5;

impl Netdriver {
    /// The rules that keep other nodes out, with the commands that let them in; in one line each. `control` is the
    /// node's TCP address, `tunnel` that for VXLAN. ESP counts while the node has an encrypted network.
    pub async fn inbound_obstacles(
        &self,
        control: Option<SocketAddr>,
        tunnel: Option<SocketAddr>,
    ) -> Result<Vec<String>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let tables = self.firewall.host_filters(host.file.as_ref(), Hook::Input).await;
        // Others wait for handles while they hold the lock of the encryption filter.
        drop(handles);
        if tables.is_empty() {
            return Ok(Vec::new());
        }
        let encrypts =
            self.encryption.cache.lock().await.networks.as_ref().is_some_and(|networks| !networks.is_empty());
        let below = match &self.wireguard {
            Some(wireguard) => wireguard.device().await.map(|device| device.local),
            None => None,
        };
        let destinations = [
            below.map(|local| (local, Protocol::Udp(ethernet::wireguard::PORT))),
            control.map(|control| (control.ip(), Protocol::Tcp(control.port()))),
            tunnel.map(|tunnel| (tunnel.ip(), Protocol::Udp(tunnel.port()))),
            tunnel.filter(|_| encrypts).map(|tunnel| (tunnel.ip(), Protocol::Esp)),
        ];
        let mut obstacles = Vec::new();
        for (address, protocol) in destinations.into_iter().flatten() {
            let device = match self.host.underlay(address).await {
                Ok((device, _)) => device,
                // A router translates the address, so it is not known where the packets arrive.
                Err(Error::NoUnderlay { .. }) => continue,
                Err(error) => return Err(error),
            };
            let traffic = Inbound { device: &device, address, protocol };
            let found = tables.iter().filter_map(|table| traffic.obstacle(table));
            obstacles.extend(found.map(|obstacle| inbound::describe(protocol, &obstacle)));
        }
        if let Some(address) = below.or(tunnel.map(|tunnel| tunnel.ip()))
            && let Ok((device, _)) = self.host.underlay(address).await
        {
            obstacles.extend(self.closed_ports(&tables, &device, address));
        }
        Ok(obstacles)
    }

    /// The first published ports that the tables close for all clients of the node's address, in one line each.
    fn closed_ports(&self, tables: &[FilterTable], device: &str, address: IpAddr) -> Vec<String> {
        let served = self.ports.served.borrow().clone();
        let closed = |port: Port| {
            let is_on_address =
                |frontend: &Frontend| frontend.restriction.host_ip.is_none_or(|net| net.contains(&address));
            let protocol = match port.transport {
                _ if !served.frontends(port).any(is_on_address) => return None,
                Transport::Tcp => Protocol::Tcp(port.number),
                Transport::Udp => Protocol::Udp(port.number),
                Transport::Sctp => return None,
            };
            let traffic = Inbound { device, address, protocol };
            let BlockingFilter { filter, remedy } =
                tables.iter().find_map(|table| traffic.obstacle(table))?;
            Some(format!(
                "published port {port} is closed by this machine's packet filter ({filter}); open it with: {remedy}"
            ))
        };
        served.ports().into_iter().filter_map(closed).take(MAX_CLOSED_PORTS).collect()
    }

    /// Returns one line for each packet filter that blocks the outbound traffic of tasks, with the commands that allow
    /// the traffic.
    pub async fn forwarding_obstacles(&self) -> Result<Vec<String>, Error> {
        let bridge = &self.config.gateway_bridge;
        // The bridge has a zone only while it exists, and may be about to get it while the lock is held.
        let needs_zone = self.gateway.cache.try_lock().is_ok_and(|gateway| !gateway.addresses.is_empty());
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let host = host.file.as_ref();
        let tables = self.firewall.host_filters(host, Hook::Forward).await;
        let legacy = netns::run_in(host, legacy_rules).await.unwrap_or_default();
        let obstacles = tables
            .iter()
            .filter(|table| sees_ipv4(table) || self.gateway.has_ipv6())
            .filter_map(|table| table.obstacle(bridge));
        let zones = tables.iter().filter(|_| needs_zone).filter_map(|table| table.zone_obstacle(bridge));
        let obstacles = obstacles.chain(zones).chain(legacy_obstacle(&legacy, bridge));
        let has_ports = !self.ports.served.borrow().is_empty();
        let ports = tables
            .iter()
            .filter(|_| has_ports)
            .filter_map(|table| table.port_obstacle(&name::inbound_links()));
        Ok(obstacles
            .map(|obstacle| describe(&obstacle))
            .chain(ports.map(|obstacle| describe_for_ports(&obstacle)))
            .collect())
    }
}

/// The rules of the legacy iptables in the namespace of the calling thread; empty if there are none.
fn legacy_rules() -> String {
    let tables = fs::read_to_string("/proc/thread-self/net/ip_tables_names").unwrap_or_default();
    // Without this check, the program would create the tables.
    if !tables.lines().any(|table| table == "filter") {
        return String::new();
    }
    let output = Command::new("iptables-legacy").args(["-w", "-S"]).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

fn describe(BlockingFilter { filter, remedy }: &BlockingFilter) -> String {
    format!(
        "tasks of this node do not reach the outside, since this machine's packet filter drops their packets \
         ({filter}); let them pass with: {remedy}"
    )
}

fn describe_for_ports(BlockingFilter { filter, remedy }: &BlockingFilter) -> String {
    format!(
        "connections to published ports hang, since this machine's packet filter does not forward their packets \
         ({filter}); let them pass with: {remedy}"
    )
}
