//! Makes the host forward the packets of the gateway, of bridges and of published ports while any of these exist.
//!
//! A host that forwards already is left as it is. Any other gets the table of `forwarding_guard` before its forwarding is switched
//! on, and has neither afterwards. Callers create their device first and require forwarding then, so the devices in the kernel
//! show whether it is still needed, also to another process.
//!
//! One lock guards this, and is held during I/O. It is taken last.

mod switch;

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Mutex;

use crate::config::Config;
use crate::driver::forwarding_guard::{self, SwitchedOn};
use crate::driver::return_path;
use crate::error::Error;
use crate::family::Family;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::mangling;
use crate::kernel::nft::{self, OwnedTable};
use crate::kernel::state::LinkKind;
use crate::kernel::{netns, nf_tables};
use crate::key::Netns;
use crate::name;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::plan::{Action, Change};
use crate::report::Outcome;
use switch::Switch;

/// The packets that the host forwards for the driver. Each level includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Forwarding {
    #[default]
    Nothing,
    /// Connections from sandboxes to the outside, over IPv4.
    Outbound,
    /// Connections to published ports, over IPv4.
    PortsOfIpv4,
    /// All of these over IPv6 too.
    Ports,
}

impl Forwarding {
    pub fn families(self) -> &'static [Family] {
        match self {
            Self::Nothing => &[],
            Self::Outbound | Self::PortsOfIpv4 => &[Family::V4],
            Self::Ports => &Family::ALL,
        }
    }
}

#[derive(Debug)]
pub struct IpForwarding {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) level: Mutex<Forwarding>,
    /// The gateway bridge has an IPv6 address.
    pub(crate) has_ipv6_gateway: AtomicBool,
}

impl IpForwarding {
    /// Costs nothing if as much is forwarded already.
    pub(crate) async fn require_forwarding(
        &self,
        host: Option<&File>,
        needed: Forwarding,
    ) -> Result<Vec<Action>, Error> {
        let mut current = self.level.lock().await;
        if *current >= needed {
            return Ok(Vec::new());
        }
        let changes = self.forward(host, needed).await?;
        *current = needed;
        Ok(changes)
    }

    /// Restores the tables and the switch, if another program has changed them.
    pub(crate) async fn restore_forwarding(&self) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let host = handles.host_file().await?;
        let current = self.level.lock().await;
        let changes =
            if *current == Forwarding::Nothing { Vec::new() } else { self.forward(host, *current).await? };
        Ok(Outcome { changes, errors: Vec::new() })
    }

    pub(crate) async fn audit_forwarding(&self) -> Result<Outcome, Error> {
        let changes = self.release_forwarding(&mut self.namespaces.handles().await).await?;
        let mut outcome = Outcome { changes, errors: Vec::new() };
        outcome.append(self.restore_forwarding().await?);
        Ok(outcome)
    }

    /// Ends the forwarding that no device of the driver needs any more.
    pub(crate) async fn release_forwarding(
        &self,
        handles: &mut NetnsHandles<'_>,
    ) -> Result<Vec<Action>, Error> {
        let Some(handle) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let (host, mut current) = (handle.file.as_ref(), self.level.lock().await);
        let links = handle.netlink.dump(link::dump()).await.map_err(Error::read("the host's devices"))?;
        let links = Vec::from_iter(links.iter().filter_map(link::parse));
        let needed = links.iter().map(|link| self.most_forwarding_for(link)).max().unwrap_or_default();
        *current = needed.min(*current);
        if needed >= Forwarding::PortsOfIpv4 {
            return Ok(Vec::new());
        }
        let mut changes = Vec::from_iter(set_table(host, &return_path::TABLE, None).await?);
        let is_shared =
            links.iter().any(|link| !link.is_ours && forwarding_guard::shares_forwarding(&link.name));
        let unneeded =
            Family::ALL.into_iter().filter(|family| !is_shared && !needed.families().contains(family));
        let unneeded = Vec::from_iter(unneeded);
        let (has_changed, kept) = self.with_switch(host, move |switch| switch.turn_off(&unneeded)).await?;
        changes.extend(has_changed.then(|| on_host(Change::DisableForwarding)));
        changes.extend(set_guard(host, &kept).await?);
        Ok(changes)
    }

    pub(crate) fn for_gateway(&self) -> Forwarding {
        if self.has_ipv6_gateway.load(Ordering::Relaxed) { Forwarding::Ports } else { Forwarding::Outbound }
    }

    fn most_forwarding_for(&self, link: &ParsedLink) -> Forwarding {
        if !link.is_ours {
            Forwarding::Nothing
        } else if link.name == self.config.gateway_bridge {
            self.for_gateway()
        } else if link.link.kind == LinkKind::Bridge || name::is_inbound_link(&link.name) {
            Forwarding::Ports
        } else {
            Forwarding::Nothing
        }
    }

    async fn forward(&self, host: Option<&File>, needed: Forwarding) -> Result<Vec<Action>, Error> {
        let families = needed.families();
        let switched_on = self.with_switch(host, move |switch| switch.claim(families)).await?;
        let mut changes = Vec::from_iter(set_guard(host, &switched_on).await?);
        let has_changed = self.with_switch(host, move |switch| switch.turn_on(families)).await?;
        changes.extend(has_changed.then(|| on_host(Change::EnableForwarding)));
        if needed >= Forwarding::PortsOfIpv4 && !mangling::is_forbidden() {
            changes.extend(set_table(host, &return_path::TABLE, Some(return_path::chains())).await?);
        }
        Ok(changes)
    }

    async fn with_switch<T: Send + 'static>(
        &self,
        host: Option<&File>,
        work: impl FnOnce(Switch) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let switch = Switch::new(&self.config);
        let result = netns::run_in(host, move || work(switch)).await.and_then(|result| result);
        result.map_err(|cause| Error::file("switch forwarding in", "/proc/sys/net", cause))
    }
}

async fn set_guard(host: Option<&File>, switched_on: &SwitchedOn) -> Result<Option<Action>, Error> {
    set_table(host, &forwarding_guard::TABLE, forwarding_guard::chains(switched_on)).await
}

/// Gives the table these chains in one transaction, or removes it. Returns the change, if one was needed.
pub(crate) async fn set_table(
    host: Option<&File>,
    table: &OwnedTable,
    chains: Option<String>,
) -> Result<Option<Action>, Error> {
    let name = table.for_netlink();
    let found = nf_tables::with_socket(host, move |socket| {
        name.exists(socket)?.then(|| name.chains(socket)).transpose()
    });
    let found = found.await.map_err(Error::read(format!("the nftables table {}", table.name)))?;
    let comments = found.map(|chains| Vec::from_iter(chains.into_values().flat_map(|chain| chain.comments)));
    match (&chains, comments) {
        (None, None) => return Ok(None),
        (Some(chains), Some(comments)) if table.has_rules(chains, &comments) => return Ok(None),
        (Some(chains), _) => nft::write(host, table.with_chains(chains)).await?,
        (None, Some(_)) => nft::run(host, table.removal()).await?,
    }
    Ok(Some(on_host(Change::SetTable { name: table.name, wanted: chains.is_some() })))
}

fn on_host(change: Change) -> Action {
    Action::new(&Netns::Host, change)
}
