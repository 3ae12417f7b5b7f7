//! The calls to a network driver. It creates a device on the host for each endpoint, which swarmd moves into the sandbox.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::{Answer, Plugin, Plugins, warn};
use crate::Owner;
use crate::network::local::options::{ENABLE_IPV4, ENABLE_IPV6, is_device_name};
use crate::network::local::{EndpointConfig, Error, Lease, Network, Pool, parse_mac};

const INTERFACE: &str = "NetworkDriver";

/// The machines that a network of a driver spans, unless the user asks for more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Local,
    Global,
}

impl Plugins {
    pub async fn scope(&self, driver: &str) -> Result<Scope, Error> {
        let plugin = self.activate_when_started(driver, INTERFACE).await?;
        let answer = plugin.call("NetworkDriver.GetCapabilities", Value::Null).await?;
        Ok(answer.require(&["Scope"], |text| match text.to_ascii_lowercase().as_str() {
            "local" => Some(Scope::Local),
            "global" => Some(Scope::Global),
            _ => None,
        })?)
    }

    /// Announces a new network of the swarm. After an error the plugin does not have it.
    pub async fn allocate_network(&self, network: &Network) -> Result<(), Error> {
        let (plugin, options) = (self.driver(network).await?, &network.spec.options);
        let request = network_request(network, json!(options));
        let Some(answer) = plugin.call_if_known("NetworkDriver.AllocateNetwork", request).await? else {
            return Ok(());
        };
        // The swarm has no place for a state of the plugin, which the other nodes would need.
        let checked =
            answer.get::<BTreeMap<String, String>>(&["Options"]).map_err(Error::from).and_then(|state| {
                let mut added = state.iter().filter(|(key, value)| options.get(*key) != Some(value));
                added.next().map_or(Ok(()), |(key, value)| {
                    let name = &plugin.name;
                    Err(Error::Unsupported(format!(
                        "the option {key}={value} that the plugin {name} adds in AllocateNetwork"
                    )))
                })
            });
        if checked.is_err() {
            self.free_network(&network.spec.driver, &network.id).await;
        }
        checked
    }

    pub async fn free_network(&self, driver: &str, id: &str) {
        if let Ok(plugin) = self.activate(driver, INTERFACE).await.inspect_err(warn) {
            let freed = plugin.call_if_known("NetworkDriver.FreeNetwork", json!({ "NetworkID": id })).await;
            if let Err(error) = freed {
                warn(&error);
            }
        }
    }

    pub async fn create_network(&self, network: &Network) -> Result<(), Error> {
        let (plugin, spec) = (self.driver(network).await?, &network.spec);
        let mut options = json!({ ENABLE_IPV4: !spec.without_ipv4, ENABLE_IPV6: spec.ipv6, "com.docker.network.generic": spec.options });
        if spec.internal {
            options["com.docker.network.internal"] = true.into();
        }
        plugin.call("NetworkDriver.CreateNetwork", network_request(network, options)).await?;
        Ok(())
    }

    pub async fn delete_network(&self, network: &Network) {
        if let Ok(plugin) = self.activate(&network.spec.driver, INTERFACE).await.inspect_err(warn) {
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
        if let Ok(plugin) = self.activate(&network.spec.driver, INTERFACE).await.inspect_err(warn) {
            remove_endpoint(&plugin, network, lease).await;
        }
    }

    async fn driver(&self, network: &Network) -> Result<Plugin, Error> {
        Ok(self.activate_when_started(&network.spec.driver, INTERFACE).await?)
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

fn network_request(network: &Network, options: Value) -> Value {
    let space = if Owner::User.has(&network.id) { "LocalDefault" } else { "GlobalDefault" };
    let data = |is_ipv6| {
        let pools = network.spec.pools.iter().filter(|pool| pool.is_ipv6() == is_ipv6);
        Vec::from_iter(pools.map(|pool| pool_data(pool, space)))
    };
    let mut request = json!({ "NetworkID": network.id, "IPv4Data": data(false), "IPv6Data": data(true) });
    request["Options"] = options;
    request
}

/// Here the protocol has all addresses with their prefix length.
fn pool_data(pool: &Pool, space: &str) -> Value {
    let reserved =
        pool.reserved.iter().map(|(name, address)| (name.clone(), json!(pool.with_prefix(*address))));
    json!({
        "AddressSpace": space,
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
    let has_way_out = !lease.gateways.is_empty() || lease.routes.iter().any(|(to, _)| to.prefix_len() == 0);
    lease.needs_gateway = !has_way_out && !answer.get::<bool>(&["DisableGatewayService"])?;
    Ok(())
}

/// Some plugins add a prefix length.
pub(super) fn bare_address(text: &str) -> Option<IpAddr> {
    text.split('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_driver_whose_plugin_never_starts_is_not_found() {
        let directory = tempfile::tempdir().unwrap();
        let plugins = Plugins::new(vec![directory.path().into()]);

        let error = plugins.scope("absent").await.err().unwrap();

        assert!(error.to_string().contains("plugin \"absent\" not found"), "{error}");
    }
}
