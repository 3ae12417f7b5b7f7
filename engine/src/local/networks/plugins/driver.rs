//! The calls to a network driver. It creates a device on the host for each endpoint, which swarmd moves into the sandbox.

use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::{Answer, Plugin, Plugins, warn};
use crate::local::networks::options::{ENABLE_IPV4, ENABLE_IPV6, is_device_name};
use crate::local::networks::{EndpointConfig, Error, Lease, Network, Pool, parse_mac};

impl Plugins {
    pub async fn create_network(&self, network: &Network) -> Result<(), Error> {
        let (plugin, spec) = (self.driver(network).await?, &network.spec);
        let scope: String =
            plugin.call("NetworkDriver.GetCapabilities", Value::Null).await?.get(&["Scope"])?;
        if !scope.eq_ignore_ascii_case("local") {
            return Err(Error::Unsupported(format!("the scope {scope:?} of the plugin {}", spec.driver)));
        }
        let mut options = json!({ ENABLE_IPV4: !spec.without_ipv4, ENABLE_IPV6: spec.ipv6, "com.docker.network.generic": spec.options });
        if spec.internal {
            options["com.docker.network.internal"] = true.into();
        }
        let data = |is_ipv6| {
            Vec::from_iter(spec.pools.iter().filter(|pool| pool.is_ipv6() == is_ipv6).map(pool_data))
        };
        let request = json!({ "NetworkID": network.id, "Options": options, "IPv4Data": data(false), "IPv6Data": data(true) });
        plugin.call("NetworkDriver.CreateNetwork", request).await.map(drop)
    }

    pub async fn delete_network(&self, network: &Network) {
        if let Ok(plugin) = self.driver(network).await.inspect_err(warn) {
            plugin.call_or_warn("NetworkDriver.DeleteNetwork", json!({ "NetworkID": network.id })).await;
        }
    }

    /// Creates the endpoint, and adds its device, gateways and routes to the lease. After an error the plugin has no such endpoint.
    pub async fn join(
        &self,
        network: &Network,
        config: &EndpointConfig,
        sandbox: &Path,
        lease: &mut Lease,
    ) -> Result<(), Error> {
        let plugin = self.driver(network).await?;
        let address = |is_ipv6| {
            let address = lease.addresses.iter().find(|address| address.addr().is_ipv6() == is_ipv6);
            address.map(IpNet::to_string).unwrap_or_default()
        };
        let mac = config.mac.map(|mac| mac.to_string()).unwrap_or_default();
        let mut request = ids(network, lease);
        request["Options"] = json!(config.driver_options);
        let mut join = request.clone();
        join["SandboxKey"] = sandbox.to_string_lossy().into();
        request["Interface"] =
            json!({ "Address": address(false), "AddressIPv6": address(true), "MacAddress": mac });

        let created = plugin.call("NetworkDriver.CreateEndpoint", request).await?;
        let joined = async {
            lease.mac = config.mac.or(created.parse(&["Interface", "MacAddress"], parse_mac)?).or(lease.mac);
            read_joined(&plugin.call("NetworkDriver.Join", join).await?, lease)
        };
        let joined = joined.await;
        if joined.is_err() {
            remove_endpoint(&plugin, network, lease).await;
        }
        joined
    }

    pub async fn leave(&self, network: &Network, lease: &Lease) {
        if let Ok(plugin) = self.driver(network).await.inspect_err(warn) {
            remove_endpoint(&plugin, network, lease).await;
        }
    }

    async fn driver(&self, network: &Network) -> Result<Plugin, Error> {
        self.activate(&network.spec.driver, "NetworkDriver").await
    }
}

async fn remove_endpoint(plugin: &Plugin, network: &Network, lease: &Lease) {
    for call in ["NetworkDriver.Leave", "NetworkDriver.DeleteEndpoint"] {
        plugin.call_or_warn(call, ids(network, lease)).await;
    }
}

fn ids(network: &Network, lease: &Lease) -> Value {
    json!({ "NetworkID": network.id, "EndpointID": lease.endpoint_id })
}

/// Here the protocol has all addresses with their prefix length.
fn pool_data(pool: &Pool) -> Value {
    let reserved =
        pool.reserved.iter().map(|(name, address)| (name.clone(), json!(pool.with_prefix(*address))));
    json!({
        "AddressSpace": "LocalDefault",
        "Pool": pool.subnet,
        "Gateway": pool.gateway.map(|gateway| pool.with_prefix(gateway)),
        "AuxAddresses": serde_json::Map::from_iter(reserved),
    })
}

fn read_joined(answer: &Answer<'_>, lease: &mut Lease) -> Result<(), Error> {
    let device = |name: &str| is_device_name(name).then(|| name.to_owned());
    lease.device = Some(answer.require(&["InterfaceName", "SrcName"], device)?);
    for (field, is_ipv6) in [("Gateway", false), ("GatewayIPv6", true)] {
        lease
            .gateways
            .extend(answer.parse(&[field], |text| bare_address(text).filter(|it| it.is_ipv6() == is_ipv6))?);
    }
    for json in answer.get::<Vec<Value>>(&["StaticRoutes"])? {
        let route = Answer { json, ..*answer };
        let destination = route.require(&["Destination"], |text| text.parse::<IpNet>().ok())?;
        lease.routes.push((destination.trunc(), route.parse(&["NextHop"], bare_address)?));
    }
    Ok(())
}

/// Some plugins add a prefix length.
pub(super) fn bare_address(text: &str) -> Option<IpAddr> {
    text.split('/').next()?.parse().ok()
}
