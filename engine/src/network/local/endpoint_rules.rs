//! Decides whether a container may be on a network with the settings that a user asks for, and names its interface. Pure.

use std::time::SystemTime;

use super::container::{Container, Endpoint, EndpointConfig};
use super::network::{BRIDGE, HOST, NONE, is_built_in};
use super::numbers::is_host_address;
use super::options::{DEFAULT_INTERFACE_PREFIX, DOCKERS_NAMESPACE, is_device_name};
use super::state::Entry;
use super::{Error, sysctls};
use crate::network_config::LocalDriver;

const INTERFACE_OPTION: &str = "com.docker.network.endpoint.ifname";
const MAX_ENDPOINTS: usize = 256;
/// For the aliases of an endpoint, and for its links.
const MAX_NAMES: usize = 1024;

/// Adds an endpoint, in place of one on the same network. `network` is none if it does not exist yet.
pub fn add(
    container: &mut Container,
    mut config: EndpointConfig,
    network: Option<&Entry>,
) -> Result<(), Error> {
    if let Some(entry) = network {
        entry.network.name().clone_into(&mut config.network);
        check_settings(&config, entry)?;
    }
    if config.aliases.len().max(config.links.len()) > MAX_NAMES || container.endpoints.len() >= MAX_ENDPOINTS
    {
        let limits = format!("{MAX_ENDPOINTS} networks, with {MAX_NAMES} aliases and links on each");
        return Err(Error::Invalid(format!("a container can have at most {limits}")));
    }
    let replaced = container.endpoints.iter().position(|endpoint| endpoint.network() == config.network);
    let old = replaced.map(|index| container.endpoints.remove(index));
    check_company(container, &config.network)?;
    let prefix = network.and_then(|entry| entry.settings.interface_prefix.as_deref());
    let interface = interface(container, &config, prefix.unwrap_or(DEFAULT_INTERFACE_PREFIX))?;
    let old = old.filter(|old| old.config.fixed_addresses().eq(config.fixed_addresses()));
    let endpoint = Endpoint { config, interface, since: old.map_or_else(SystemTime::now, |old| old.since) };
    container.endpoints.insert(replaced.unwrap_or(container.endpoints.len()), endpoint);
    Ok(())
}

pub fn check_settings(config: &EndpointConfig, Entry { network, settings, .. }: &Entry) -> Result<(), Error> {
    let name = network.name();
    let invalid =
        |reason: String| Err(Error::Invalid(format!("invalid config for network {name}: {reason}")));
    if network.spec.config_only {
        return invalid("it is config-only: use a network that was created with --config-from".to_owned());
    }
    if is_built_in(name) && config.fixed_addresses().next().is_some() {
        return invalid("user specified IP address is supported on user defined networks only".to_owned());
    }
    if [HOST, NONE].contains(&name) && !config.link_local.is_empty() {
        return invalid("the container has no interface of its own for link-local addresses".to_owned());
    }
    if is_built_in(name) && !config.aliases.is_empty() {
        return invalid("network-scoped aliases are only supported for user-defined networks".to_owned());
    }
    if config.mac.is_some() && matches!(settings.driver, Some(LocalDriver::Ipvlan { .. })) {
        return invalid("ipvlan interfaces do not support custom mac address assignment".to_owned());
    }
    for address in config.fixed_addresses() {
        let Some(pool) = network.pool_of(address).filter(|pool| is_host_address(pool.subnet, address)) else {
            return invalid(format!("no configured subnet or ip-range contain the IP address {address}"));
        };
        let reserved = pool.reserved.iter().find(|(_, reserved)| **reserved == address);
        let reserved = reserved.map(|(name, _)| format!("the auxiliary address {name}"));
        if let Some(holder) =
            reserved.or_else(|| (pool.gateway == Some(address)).then(|| "the gateway".to_owned()))
        {
            return Err(Error::AddressInUse { address, network: name.to_owned(), holder });
        }
    }

    let sysctls = sysctls::read(config)?;
    if [HOST, NONE].contains(&name) && !sysctls.is_empty() {
        return invalid("the container has no interface of its own for sysctls".to_owned());
    }
    if network.spec.ipv6 && sysctls.iter().any(sysctls::disables_ipv6) {
        return invalid(
            "disable_ipv6 would remove the container's address: use a network without IPv6".to_owned(),
        );
    }
    check_driver_options(config)
}

/// The managers check the addresses and the names.
pub fn check_on_overlay(config: &EndpointConfig) -> Result<(), Error> {
    if config.mac.is_some() {
        return Err(Error::Unsupported("a chosen MAC address on a network of the swarm".to_owned()));
    }
    if !config.link_local.is_empty() {
        return Err(Error::Unsupported("a link-local address on a network of the swarm".to_owned()));
    }
    if config.driver_options.contains_key(sysctls::OPTION) {
        return Err(Error::Unsupported(format!(
            "the driver option {} on a network of the swarm",
            sysctls::OPTION
        )));
    }
    check_driver_options(config)
}

pub fn exists(container: &Container, network: &str) -> Error {
    Error::Forbidden(format!("endpoint with name {} already exists in network {network}", container.name))
}

fn check_driver_options(config: &EndpointConfig) -> Result<(), Error> {
    let is_refused = |key: &&String| {
        key.starts_with(DOCKERS_NAMESPACE) && ![INTERFACE_OPTION, sysctls::OPTION].contains(&key.as_str())
    };
    match config.driver_options.keys().find(is_refused) {
        Some(key) => Err(Error::Unsupported(format!("the driver option {key}"))),
        None => Ok(()),
    }
}

/// The networks `host` and `none` rule out all others.
fn check_company(container: &Container, network: &str) -> Result<(), Error> {
    let is_involved = |name| network == name || container.is_on(name);
    let reason = if container.endpoints.is_empty() {
        return Ok(());
    } else if is_involved(HOST) {
        "container sharing network namespace with another container or host cannot be connected to any other network"
    } else if is_involved(NONE) {
        "container cannot be connected to multiple networks with one of the networks in private (none) mode"
    } else {
        return Ok(());
    };
    Err(Error::Invalid(reason.to_owned()))
}

pub fn interface(container: &Container, config: &EndpointConfig, prefix: &str) -> Result<String, Error> {
    let is_free = |name: &String| container.endpoints.iter().all(|endpoint| endpoint.interface != *name);
    let name = match config.driver_options.get(INTERFACE_OPTION) {
        Some(name) => Some(name.clone()),
        None => (0..MAX_ENDPOINTS).map(|number| format!("{prefix}{number}")).find(is_free),
    };
    name.filter(|name| is_device_name(name) && is_free(name)).ok_or_else(|| {
        let expected = "a device name of up to 15 characters that no other interface of the container has";
        Error::Invalid(format!("invalid driver option {INTERFACE_OPTION}: expected {expected}"))
    })
}

/// The name of the network that a client means. Docker's clients call the default bridge `default` too.
pub fn canonical(network: &str) -> &str {
    if matches!(network, "" | "default") { BRIDGE } else { network }
}
