//! Reads the packet filters of other programs on the host, and names those that keep other nodes out.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;

use crate::config::Config;
use crate::driver::filter_table::{FilterTable, Hook};
use crate::kernel::{nf_tables, nft};

/// The tables of other programs for each hook, with the nftables transaction as of which they were read.
pub type HostFilterCache = BTreeMap<Hook, (u32, Arc<Vec<FilterTable>>)>;

/// The packet filters of other programs, and the driver's exceptions in them.
#[derive(Debug)]
pub struct Firewall {
    pub(crate) config: Arc<Config>,
    pub(crate) cache: parking_lot::Mutex<HostFilterCache>,
    /// Held while the table for Docker's bridges is brought up to date.
    pub(crate) docker_bridges: tokio::sync::Mutex<()>,
}

impl Firewall {
    /// The tables of other programs that decide on the packets of a hook; none if they cannot be read.
    pub(crate) async fn host_filters(&self, host: Option<&File>, hook: Hook) -> Arc<Vec<FilterTable>> {
        let generation = nf_tables::with_socket(host, nf_tables::read_generation).await.ok();
        if let Some((known, tables)) = self.cache.lock().get(&hook)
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
            self.cache.lock().insert(hook, (generation, Arc::clone(&tables)));
        }
        tables
    }
}

async fn read(host: Option<&File>, hook: Hook) -> Result<Vec<FilterTable>, nft::Error> {
    let mut tables = Vec::new();
    let number = match hook {
        Hook::Input => nf_tables::hook::INPUT,
        Hook::Forward => nf_tables::hook::FORWARD,
        Hook::Output => nf_tables::hook::OUTPUT,
    };
    let has_filter = move |socket: &mut _| nf_tables::has_foreign_filter(socket, number, "swarmd_");
    if let Ok(false) = nf_tables::with_socket(host, has_filter).await {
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
