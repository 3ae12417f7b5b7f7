//! Reads the packet filters of other programs on the host, and names those that keep other nodes out.

use std::fs::File;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crate::driver::filter_match::Protocol;
use crate::driver::filter_table::{BlockingFilter, FilterTable, Hook};
use crate::driver::inbound::{self, Inbound};
use crate::error::Error;
use crate::kernel::{nf_tables, nft};
use crate::kernel_state::Netns;
use crate::netdriver::Netdriver;
use crate::ports::{Frontend, Port, Transport};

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
        let mut handles = self.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let tables = self.host_filters(host.file.as_ref(), Hook::Input).await;
        // Others wait for handles while they hold the lock of the encryption filter.
        drop(handles);
        if tables.is_empty() {
            return Ok(Vec::new());
        }
        let encrypts = self
            .encryption_filter
            .lock()
            .await
            .networks
            .as_ref()
            .is_some_and(|networks| !networks.is_empty());
        let destinations = [
            control.map(|control| (control.ip(), Protocol::Tcp(control.port()))),
            tunnel.map(|tunnel| (tunnel.ip(), Protocol::Udp(tunnel.port()))),
            tunnel.filter(|_| encrypts).map(|tunnel| (tunnel.ip(), Protocol::Esp)),
        ];
        let mut obstacles = Vec::new();
        for (address, protocol) in destinations.into_iter().flatten() {
            let device = match self.underlay(address).await {
                Ok((device, _)) => device,
                // A router translates the address, so it is not known where the packets arrive.
                Err(Error::NoUnderlay { .. }) => continue,
                Err(error) => return Err(error),
            };
            let traffic = Inbound { device: &device, address, protocol };
            let found = tables.iter().filter_map(|table| traffic.obstacle(table));
            obstacles.extend(found.map(|obstacle| inbound::describe(protocol, &obstacle)));
        }
        if let Some(address) = tunnel.map(|tunnel| tunnel.ip())
            && let Ok((device, _)) = self.underlay(address).await
        {
            obstacles.extend(self.closed_ports(&tables, &device, address));
        }
        Ok(obstacles)
    }

    /// The first published ports that the tables close for all clients of the node's address, in one line each.
    fn closed_ports(&self, tables: &[FilterTable], device: &str, address: IpAddr) -> Vec<String> {
        let served = self.served_ports.borrow().clone();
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

    /// The tables of other programs that decide on the packets of a hook; none if they cannot be read.
    pub(crate) async fn host_filters(&self, host: Option<&File>, hook: Hook) -> Arc<Vec<FilterTable>> {
        let generation = nf_tables::with_socket(host, nf_tables::read_generation).await.ok();
        if let Some((known, tables)) = self.host_filters.lock().get(&hook)
            && Some(*known) == generation
        {
            return Arc::clone(tables);
        }
        let tables = match read(host, hook).await {
            Ok(tables) => Arc::new(tables),
            Err(error) => {
                tracing::warn!(%error, "cannot read this machine's packet filter");
                return Arc::default();
            }
        };
        if let Some(generation) = generation {
            self.host_filters.lock().insert(hook, (generation, Arc::clone(&tables)));
        }
        tables
    }
}

async fn read(host: Option<&File>, hook: Hook) -> Result<Vec<FilterTable>, nft::Error> {
    let mut tables = Vec::new();
    let number = if hook == Hook::Input { nf_tables::hook::INPUT } else { nf_tables::hook::FORWARD };
    let has_chain = move |socket: &mut _| nf_tables::has_foreign_chain(socket, number, "swarmd_");
    if let Ok(false) = nf_tables::with_socket(host, has_chain).await {
        return Ok(tables);
    }
    for table in FilterTable::parse(&nft::list_chains(host).await?) {
        if table.decides_on(hook) {
            let listing = nft::list_with_handles(host, &table.family, &table.name).await?;
            tables.extend(FilterTable::parse(&listing.unwrap_or_default()));
        }
    }
    Ok(tables)
}
