//! The calls to an IPAM driver, which gives out the subnets of a network and the addresses in them.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::driver::bare_address;
use super::{Plugin, Plugins, warn};
use crate::network::local::{EndpointConfig, Error, Lease, Network, NetworkSpec, Pool, subnets};

const GATEWAY: &str = "com.docker.network.gateway";

const INTERFACE: &str = "IpamDriver";

impl Plugins {
    /// The pools of the spec, and one for each family that it has none of. After an error the plugin has none of them.
    pub async fn request_pools(&self, spec: &NetworkSpec) -> Result<Vec<Pool>, Error> {
        let plugin = self.ipam(spec).await?;
        if let Some(capabilities) = plugin.call_if_known("IpamDriver.GetCapabilities", Value::Null).await?
            && capabilities.get::<bool>(&["RequiresRequestReplay"])?
        {
            return Err(Error::Unsupported(format!(
                "RequiresRequestReplay of the plugin {}",
                spec.ipam_driver
            )));
        }
        let mut pools = Vec::new();
        let requested = request_pools(&plugin, spec, &mut pools).await;
        if requested.is_err() {
            release_pools(&plugin, &pools).await;
        }
        requested.map(|()| pools)
    }

    /// Does nothing unless a plugin has given out the pools.
    pub async fn release_pools(&self, spec: &NetworkSpec) {
        if spec.has_ipam_plugin()
            && !spec.config_only
            && let Ok(plugin) = self.activate(&spec.ipam_driver, INTERFACE).await.inspect_err(warn)
        {
            release_pools(&plugin, &spec.pools).await;
        }
    }

    /// Adds an address of each family to the lease. After an error the plugin has none of them.
    pub async fn request_addresses(
        &self,
        network: &Network,
        config: &EndpointConfig,
        lease: &mut Lease,
    ) -> Result<(), Error> {
        let plugin = self.ipam(&network.spec).await?;
        let options =
            json!({ "com.docker.network.endpoint.macaddress": lease.mac.map(|mac| mac.to_string()) });
        for is_ipv6 in network.spec.families() {
            let fixed = config.fixed_address(is_ipv6);
            let fits = |pool: &&Pool| {
                pool.is_ipv6() == is_ipv6 && fixed.is_none_or(|fixed| pool.subnet.contains(&fixed))
            };
            let family = if is_ipv6 { "IPv6" } else { "IPv4" };
            let mut address = Err(Error::NoAddressLeft { family, network: network.name().to_owned() });
            for pool in network.spec.pools.iter().filter(fits) {
                address =
                    request_address(&plugin, pool, fixed, &options).await.map(|it| pool.with_prefix(it));
                if address.is_ok() {
                    break;
                }
            }
            if address.is_err() {
                self.release_addresses(network, &std::mem::take(&mut lease.addresses)).await;
            }
            lease.addresses.push(address?);
        }
        Ok(())
    }

    pub async fn release_addresses(&self, network: &Network, addresses: &[IpNet]) {
        let Ok(plugin) = self.activate(&network.spec.ipam_driver, INTERFACE).await.inspect_err(warn) else {
            return;
        };
        for address in addresses.iter().map(IpNet::addr) {
            if let Some(pool) = network.pool_of(address) {
                release_address(&plugin, pool, address).await;
            }
        }
    }

    async fn ipam(&self, spec: &NetworkSpec) -> Result<Plugin, Error> {
        Ok(self.activate_when_started(&spec.ipam_driver, INTERFACE).await?)
    }
}

/// `pools` has all that the plugin has given out, also after an error.
async fn request_pools(plugin: &Plugin, spec: &NetworkSpec, pools: &mut Vec<Pool>) -> Result<(), Error> {
    let spaces = plugin.call("IpamDriver.GetDefaultAddressSpaces", Value::Null).await?;
    let space: String = spaces.get(&["LocalDefaultAddressSpace"])?;
    for is_ipv6 in spec.families() {
        let mut wanted = Vec::from_iter(spec.pools.iter().filter(|pool| pool.is_ipv6() == is_ipv6).map(Some));
        if wanted.is_empty() {
            wanted.push(None);
        }
        let options = spec.ipam_options.clone().unwrap_or_default();
        for wanted in wanted {
            let (subnet, range) = (wanted.map(|pool| pool.subnet), wanted.and_then(|pool| pool.range));
            let request = json!({ "AddressSpace": space, "Pool": text(subnet), "SubPool": text(range), "Options": options, "V6": is_ipv6 });
            let answer = plugin.call("IpamDriver.RequestPool", request).await?;
            let index = pools.len();
            pools.push(Pool { range, plugin_id: answer.get(&["PoolID"])?, ..Pool::default() });
            let pool = &mut pools[index];
            let of_family =
                |text: &str| text.parse::<IpNet>().ok().filter(|net| net.addr().is_ipv6() == is_ipv6);
            pool.subnet = answer.require(&["Pool"], of_family)?.trunc();
            reserve(plugin, pool, wanted, answer.parse(&["Data", GATEWAY], bare_address)?).await?;
        }
    }
    subnets::check(pools)
}

/// Requests the gateway, unless the plugin has `offered` one and the user has none, and the reserved addresses.
async fn reserve(
    plugin: &Plugin,
    pool: &mut Pool,
    wanted: Option<&Pool>,
    offered: Option<IpAddr>,
) -> Result<(), Error> {
    pool.gateway = Some(match (wanted.and_then(|pool| pool.gateway), offered) {
        (None, Some(offered)) => offered,
        (chosen, _) => {
            request_address(plugin, pool, chosen, &json!({ "RequestAddressType": GATEWAY })).await?
        }
    });
    for (name, address) in wanted.into_iter().flat_map(|pool| &pool.reserved) {
        request_address(plugin, pool, Some(*address), &Value::Null).await?;
        pool.reserved.insert(name.clone(), *address);
    }
    Ok(())
}

async fn release_pools(plugin: &Plugin, pools: &[Pool]) {
    for pool in pools {
        for address in pool.gateway.iter().chain(pool.reserved.values()) {
            release_address(plugin, pool, *address).await;
        }
        plugin.call_or_warn("IpamDriver.ReleasePool", json!({ "PoolID": pool.plugin_id })).await;
    }
}

async fn request_address(
    plugin: &Plugin,
    pool: &Pool,
    wanted: Option<IpAddr>,
    options: &Value,
) -> Result<IpAddr, Error> {
    let request = json!({ "PoolID": pool.plugin_id, "Address": text(wanted), "Options": options });
    let in_pool = |text: &str| bare_address(text).filter(|address| pool.subnet.contains(address));
    Ok(plugin.call("IpamDriver.RequestAddress", request).await?.require(&["Address"], in_pool)?)
}

async fn release_address(plugin: &Plugin, pool: &Pool, address: IpAddr) {
    plugin
        .call_or_warn("IpamDriver.ReleaseAddress", json!({ "PoolID": pool.plugin_id, "Address": address }))
        .await;
}

/// The protocol has an empty text for no value.
fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}
