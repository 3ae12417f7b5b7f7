//! Checks the spec of a new network, and fills in its defaults. Pure.

use super::network::{BRIDGE, DEFAULT_IPAM, HOST, NULL_DRIVER, NetworkSpec, is_built_in};
use super::options::{ENABLE_IPV4, ENABLE_IPV6, flag};
use super::state::State;
use super::{Error, subnets};

const MAX_NAME_BYTES: usize = 255;
/// For the pools of a network, and for the reserved addresses of a pool.
const MAX_POOLS: usize = 256;

pub fn complete(mut spec: NetworkSpec, state: &State) -> Result<NetworkSpec, Error> {
    check_name(&spec.name, state)?;
    if !spec.config_from.is_empty() {
        copy_settings(&mut spec, state)?;
    }
    if spec.config_only {
        if spec.internal || spec.attachable {
            return Err(Error::Forbidden(
                "a configuration network can only have subnets, options and labels".to_owned(),
            ));
        }
        NULL_DRIVER.clone_into(&mut spec.driver);
    } else if [HOST, NULL_DRIVER].contains(&spec.driver.as_str()) {
        return Err(Error::Forbidden(format!("only one instance of \"{}\" network is allowed", spec.driver)));
    }
    for (value, default) in [(&mut spec.driver, BRIDGE), (&mut spec.ipam_driver, DEFAULT_IPAM)] {
        if value.is_empty() {
            default.clone_into(value);
        }
    }
    if spec.ipam_driver == NULL_DRIVER {
        return Err(Error::Unsupported("the IPAM driver null".to_owned()));
    }
    complete_families(&mut spec)?;
    if spec
        .pools
        .iter()
        .map(|pool| pool.reserved.len())
        .chain([spec.pools.len()])
        .any(|count| count > MAX_POOLS)
    {
        let limits = format!("{MAX_POOLS} subnets, each with {MAX_POOLS} auxiliary addresses");
        return Err(Error::Invalid(format!("a network can have at most {limits}")));
    }
    subnets::check(&spec.pools)?;
    Ok(spec)
}

fn check_name(name: &str, state: &State) -> Result<(), Error> {
    if is_built_in(name) || name == "default" || name.starts_with("container:") {
        return Err(Error::Forbidden(format!("operation is not permitted on predefined {name} network")));
    }
    if name.trim().is_empty()
        || name.len() > MAX_NAME_BYTES
        || name.contains(|c: char| c == '/' || c.is_control())
    {
        let expected = format!("1 to {MAX_NAME_BYTES} characters without a slash");
        return Err(Error::Invalid(format!("invalid network name {name:?}: expected {expected}")));
    }
    if state.networks.contains_key(name) { Err(Error::Exists(name.to_owned())) } else { Ok(()) }
}

fn copy_settings(spec: &mut NetworkSpec, state: &State) -> Result<(), Error> {
    let source = &state.find(&spec.config_from)?.network.spec;
    if !source.config_only {
        return Err(Error::Forbidden(format!(
            "network {} is not config-only: create it with --config-only",
            source.name
        )));
    }
    if spec.config_only || spec.ipv6 || !spec.pools.is_empty() || !spec.options.is_empty() {
        let reason =
            "a network with --config-from takes its subnets and options from the configuration network";
        return Err(Error::Forbidden(reason.to_owned()));
    }
    let NetworkSpec { name, driver, internal, attachable, labels, .. } = std::mem::take(spec);
    let labels = source.labels.clone().into_iter().chain(labels).collect();
    let config_from = source.name.clone();
    *spec = NetworkSpec {
        name,
        driver,
        internal,
        attachable,
        labels,
        config_from,
        config_only: false,
        ..source.clone()
    };
    Ok(())
}

/// A subnet of IPv6 turns that family on, as it does for the networks of the swarm.
fn complete_families(spec: &mut NetworkSpec) -> Result<(), Error> {
    let option = |key: &str| {
        let invalid = |text| Error::Invalid(format!("invalid option {key}={text}: expected true or false"));
        spec.options.get(key).map(|text| flag(text).ok_or_else(|| invalid(text))).transpose()
    };
    let (ipv4, ipv6) = (option(ENABLE_IPV4)?, option(ENABLE_IPV6)?);
    spec.without_ipv4 |= ipv4 == Some(false);
    spec.ipv6 |= ipv6 == Some(true) || spec.pools.iter().any(|pool| pool.is_ipv6());
    // On other networks, containers may get their addresses by DHCP.
    let reason = if spec.without_ipv4 && !spec.ipv6 && spec.driver == BRIDGE {
        "IPv4 or IPv6 must be enabled on a bridge"
    } else if spec.without_ipv4 && spec.pools.iter().any(|pool| !pool.is_ipv6()) {
        "a network without IPv4 cannot have a subnet of IPv4"
    } else if spec.ipv6 && !netdriver::has_ipv6() {
        "the kernel of this machine has no IPv6"
    } else {
        return Ok(());
    };
    Err(Error::Invalid(reason.to_owned()))
}
