//! Derives this node's instance of a network from the managers' object and the node's config-only network. Pure.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use proto::model::{self, Subnet};

use crate::network::local::network::DEFAULT_IPAM;
use crate::network::local::state::{Entry, State};
use crate::network::local::{Error, Network, NetworkSpec, Pool, options};

pub fn of(network: &model::Network, state: &State) -> Result<Entry, Error> {
    let subnets = network.state.as_ref().map_or(&[][..], |state| &state.subnets);
    let options = match &network.spec.config_from {
        Some(name) => &config_only(network, name, subnets, state)?.options,
        None => &network.spec.driver.options,
    };
    let pool = |subnet: &Subnet| Pool {
        subnet: subnet.net,
        range: subnet.range,
        gateway: Some(subnet.gateway),
        reserved: subnet.reserved.clone(),
        ..Pool::default()
    };
    let spec = NetworkSpec {
        name: network.name().to_owned(),
        driver: network.spec.driver.name.clone(),
        options: options.clone(),
        ipv6: network.spec.ipv6,
        internal: network.spec.internal,
        config_from: network.spec.config_from.clone().unwrap_or_default(),
        ipam_driver: DEFAULT_IPAM.to_owned(),
        pools: subnets.iter().map(pool).collect(),
        ..NetworkSpec::default()
    };
    entry(network.id.to_string(), spec)
}

/// Checks the options of the driver.
pub fn entry(id: String, spec: NetworkSpec) -> Result<Entry, Error> {
    let entry = Entry::new(Network { id, created: UNIX_EPOCH, spec })?;
    if entry.settings.interface_prefix.is_some() {
        return Err(Error::Unsupported("container_iface_prefix on a network of the swarm".to_owned()));
    }
    Ok(entry)
}

/// A config-only network with other subnets or another gateway is meant for another LAN, in which the swarm's addresses may be in use.
fn config_only<'a>(
    network: &model::Network,
    name: &str,
    subnets: &[Subnet],
    state: &'a State,
) -> Result<&'a NetworkSpec, Error> {
    let refuse = |problem: String, action: &str| {
        let flags = subnets.iter().map(|subnet| format!(" --subnet {}", subnet.net));
        let (flags, option) = (String::from_iter(flags), options::example(&network.spec.driver.name));
        Error::Forbidden(format!(
            "{problem}: {action} with \"docker network create --config-only{flags} {option} {name}\" on that node"
        ))
    };
    let own = state.networks.get(name).map(|entry| &entry.network.spec).filter(|spec| spec.config_only);
    let own =
        own.ok_or_else(|| refuse(format!("the node has no config-only network {name}"), "create it"))?;
    let (its, swarms) = (own.pools.iter().map(|pool| pool.subnet), subnets.iter().map(|subnet| subnet.net));
    let other_subnet = BTreeSet::from_iter(its).difference(&swarms.collect()).next().copied();
    let other_gateway = own
        .pools
        .iter()
        .filter_map(|pool| pool.gateway)
        .find(|own| subnets.iter().all(|it| it.gateway != *own));
    let other = match (other_subnet, other_gateway) {
        (Some(subnet), _) => format!("subnet {subnet}"),
        (None, Some(gateway)) => format!("gateway {gateway}"),
        (None, None) => return Ok(own),
    };
    let problem =
        format!("the node's config-only network {name} has the {other}, which {} has not", network.name());
    Err(refuse(problem, "remove it, and create it again"))
}

#[cfg(test)]
mod tests {
    use proto::model::{DriverState, NetworkState};

    use super::*;

    /// The instance of a network with the subnet 10.99.0.0/24, on a node whose network `conf` has these pools.
    fn with(pools: Option<Vec<Pool>>) -> Result<Entry, String> {
        let mut state = State::default();
        if let Some(pools) = pools {
            let (name, driver) = ("conf".to_owned(), "null".to_owned());
            let options = [("parent".to_owned(), "eth7".to_owned())].into();
            let spec =
                NetworkSpec { name, driver, options, pools, config_only: true, ..NetworkSpec::default() };
            state.insert(entry("id".to_owned(), spec).unwrap());
        }
        let mut spec = model::NetworkSpec { config_from: Some("conf".to_owned()), ..Default::default() };
        (spec.annotations.name, spec.driver.name) = ("lan".to_owned(), "macvlan".to_owned());
        let (net, gateway) = ("10.99.0.0/24".parse().unwrap(), [10, 99, 0, 1].into());
        let subnets = vec![Subnet { net, gateway, range: None, reserved: Default::default() }];
        let allocated = NetworkState { driver: DriverState::NodeLocal, subnets, options: Default::default() };
        let network =
            model::Network { id: "n1".into(), meta: Default::default(), spec, state: Some(allocated) };
        of(&network, &state).map_err(|error| error.to_string())
    }

    fn pool(subnet: &str, gateway: &str) -> Vec<Pool> {
        vec![Pool { subnet: subnet.parse().unwrap(), gateway: gateway.parse().ok(), ..Pool::default() }]
    }

    #[test]
    fn the_options_are_the_nodes_and_the_subnets_the_swarms() {
        for pools in [Vec::new(), pool("10.99.0.0/24", ""), pool("10.99.0.0/24", "10.99.0.1")] {
            let spec = with(Some(pools)).unwrap().network.spec.clone();
            assert_eq!(
                (spec.options["parent"].as_str(), spec.pools),
                ("eth7", pool("10.99.0.0/24", "10.99.0.1"))
            );
        }
    }

    #[test]
    fn a_config_only_network_that_does_not_fit_is_named_with_the_remedy() {
        for (pools, problem) in [
            (None, "has no config-only network conf"),
            (Some(pool("10.98.0.0/24", "")), "has the subnet 10.98.0.0/24, which lan has not"),
            (Some(pool("10.99.0.0/24", "10.99.0.9")), "has the gateway 10.99.0.9"),
        ] {
            let error = with(pools).unwrap_err();
            let remedy = "--config-only --subnet 10.99.0.0/24 -o parent=<device> conf";
            assert!(error.contains(problem) && error.contains(remedy), "{error}");
        }
    }
}
