//! Resolves the networks that a service names, and checks the addresses that it requests.
//!
//! The allocator checks the addresses again. Without the checks here the user would get no error, and the tasks would
//! wait for ever. If another task takes an address before the allocator does, the status of the waiting task says so.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use proto::model::{AttachmentConfig, Hosts, Network, Service, ServiceId, ServiceSpec, TaskSpec};
use raft_store::{AddressOwner, Tables};

use crate::error::Error;

/// Replaces the names of networks in the spec by their ids.
pub(super) fn resolve(tables: &Tables, own: &ServiceId, spec: &ServiceSpec) -> Result<ServiceSpec, Error> {
    let mut resolved = spec.clone();
    let mut seen = BTreeSet::new();
    for (i, config) in spec.task.networks.iter().enumerate() {
        let field = format!("spec.task.networks[{i}]");
        let network = find(tables, config.network.as_str())
            .ok_or_else(|| Error::not_found("network", config.network.as_str()))?;
        check_network(&format!("{field}.target"), network)?;
        if !seen.insert(network.id.clone()) {
            let remedy = "the network is listed twice: name it once";
            return Err(Error::invalid(format!("{field}.target"), network.name(), remedy));
        }
        for address in config.addresses.iter().filter_map(|address| address.parse().ok()) {
            check_address(tables, own, network, address)
                .map_err(|reason| Error::invalid(format!("{field}.addresses"), address, reason))?;
        }
        Arc::make_mut(&mut resolved.task).networks[i].network = network.id.clone();
    }
    check_host_gateway(tables, &resolved.task)?;
    Ok(resolved)
}

/// Version 0.1 allowed networks named `host` and `none`. A task that is meant for one of them must not get the network of
/// its node instead. `current` is the spec that an update replaces.
pub(super) fn check_mode(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), Error> {
    let mode = spec.task.network_mode;
    let is_new = current.is_none_or(|current| current.task.network_mode != mode);
    let Some(network) = mode.network().filter(|_| is_new).and_then(|name| tables.networks().by_name(name))
    else {
        return Ok(());
    };
    let remedy = format!(
        "the name is ambiguous, since the swarm has a network of this name too: use its id {}, or remove it to use \
         the built-in network",
        network.id
    );
    Err(Error::invalid("spec.task.networks[0].target", network.name(), remedy))
}

/// A task has no route to its node if it is on internal networks alone, or has the gateway of a node-local driver.
fn check_host_gateway(tables: &Tables, task: &TaskSpec) -> Result<(), Error> {
    let is_internal = |config: &AttachmentConfig| {
        tables.networks().get(&config.network).is_some_and(|network| network.spec.internal)
    };
    let entry = task.container.host_gateway_entry();
    let mut networks = task.networks.iter().filter_map(|config| tables.networks().get(&config.network));
    let leading_out = networks.find(|network| network.spec.is_node_local() && !network.spec.internal);
    match entry {
        Some(entry) if !task.networks.is_empty() && task.networks.iter().all(is_internal) => {
            let remedy = "it needs a route to the node: attach the service to a network that is not internal";
            Err(Error::invalid("spec.task.container.hosts", entry, remedy))
        }
        Some(entry) => match leading_out {
            Some(network) => {
                let (name, driver) = (network.name(), &network.spec.driver.name);
                let remedy = format!(
                    "it needs a route to the node, but the {driver} network {name:?} is its egress: name an address"
                );
                Err(Error::invalid("spec.task.container.hosts", entry, remedy))
            }
            None => Ok(()),
        },
        None => Ok(()),
    }
}

fn find<'a>(tables: &'a Tables, target: &str) -> Option<&'a Arc<Network>> {
    tables.networks().get(&target.into()).or_else(|| tables.networks().by_name(target))
}

fn check_network(field: &str, network: &Network) -> Result<(), Error> {
    if network.spec.is_config_only() {
        let remedy = "it is config-only: create a network from it with --config-from and use that one";
        return Err(Error::invalid(field, network.name(), remedy));
    }
    if network.spec.ingress {
        let remedy = "it is the ingress network, which a service joins by publishing a port: use --publish";
        return Err(Error::invalid(field, network.name(), remedy));
    }
    Ok(())
}

/// Checks that a task of the service `own` can have the address. The error is the reason why not.
fn check_address(tables: &Tables, own: &ServiceId, network: &Network, address: IpAddr) -> Result<(), String> {
    let subnets = subnets(network);
    let Some(subnet) = subnets.iter().find(|subnet| subnet.contains(&address)) else {
        let subnets: Vec<String> = subnets.iter().map(ToString::to_string).collect();
        return Err(format!(
            "it is in no subnet of network {:?}, which has {}",
            network.name(),
            subnets.join(", ")
        ));
    };
    if !Hosts::of_net(subnet).contains(address) {
        return Err(format!("it belongs to the subnet {subnet} itself: choose another address"));
    }
    let other_service = tables.services().by_network(&network.id).find(|service| {
        service.id != *own
            && service.spec.task.networks.iter().any(|config| asks_for(config, network, address))
    });
    let holder = tables.addresses().owner(&network.id, address).and_then(|owner| holder(tables, own, owner));
    let mut reservations = network.spec.ipam.iter().flat_map(|config| &config.reserved);
    let reservation = reservations.find(|(_, reserved)| **reserved == address);
    let reservation = reservation.map(|(name, _)| format!("the reservation {name}"));
    let other_service = other_service.map(|service| format!("service {:?}", service.name()));
    match holder.or(reservation).or(other_service) {
        Some(holder) => Err(format!("it is in use by {holder}: choose another address")),
        None => Ok(()),
    }
}

/// The subnets of the network. Until it is allocated, those in its spec.
fn subnets(network: &Network) -> Vec<IpNet> {
    match &network.state {
        Some(state) => state.subnets.iter().map(|subnet| subnet.net).collect(),
        None => network.spec.ipam.iter().map(|config| config.subnet).collect(),
    }
}

fn asks_for(config: &AttachmentConfig, network: &Network, address: IpAddr) -> bool {
    config.network == network.id && config.addresses.iter().any(|chosen| chosen.parse() == Ok(address))
}

/// Names the owner of the address. None if a task of the service `own` can have it all the same.
fn holder(tables: &Tables, own: &ServiceId, owner: &AddressOwner) -> Option<String> {
    let name = |service: &ServiceId| {
        tables.service(service).map_or(service.as_str(), |s| Service::name(s)).to_owned()
    };
    match owner {
        AddressOwner::Task(id) => match tables.task(id) {
            // The task ends before the next one of its slot needs the address.
            Some(task) if task.service == *own => None,
            Some(task) => Some(format!("service {:?}", name(&task.service))),
            None => Some(owner.to_string()),
        },
        AddressOwner::Service(id) => Some(format!("service {:?} as its virtual address", name(id))),
        AddressOwner::Node(id) => Some(format!(
            "a container on node {}",
            tables.node(id).map_or(id.as_str(), |node| node.hostname())
        )),
        AddressOwner::Gateway | AddressOwner::Reserved(_) => Some(owner.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use proto::model::NetworkMode;

    use super::*;
    use crate::fixtures::{network, put, service, store};

    #[tokio::test]
    async fn host_is_ambiguous_beside_an_overlay_of_that_name() {
        let (mut overlay, attached) = (network(1), service(1, &[]).spec);
        let mut on_host = ServiceSpec::clone(&attached);
        Arc::make_mut(&mut on_host.task).network_mode = NetworkMode::Host;
        let store = store().await;
        check_mode(&store.view(), &on_host, None).unwrap();

        overlay.spec.annotations.name = "host".into();
        put(&store, [overlay]).await;
        let tables = store.view();
        for current in [None, Some(&*attached)] {
            let refused = check_mode(&tables, &on_host, current).unwrap_err().to_string();
            assert!(refused.contains("ambiguous") && refused.contains("its id network1"), "{refused}");
        }
        check_mode(&tables, &on_host, Some(&on_host)).unwrap();
    }
}
