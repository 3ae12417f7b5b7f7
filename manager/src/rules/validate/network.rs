//! Checks the spec of a network. Whether it overlaps another network is checked when it is created.

use std::net::IpAddr;

use ipnet::IpNet;
use proto::convert::Within;
use proto::model::{
    DefaultPolicy, Driver, ENCRYPTED, Hosts, IpamConfig, MAX_IPV4_MASK, MAX_VNI, MULTICAST, NetworkMode,
    NetworkSpec, OVERLAY_DRIVER, POLICY_OPTION, VXLAN_ID_LIST,
};
use proto::wire;

use super::{labels, limits, object_name};
use crate::error::Error;

/// The mask length of the smallest IPv6 subnet that has room for a gateway and a task.
const MAX_IPV6_MASK: u8 = 126;
const MTU: &str = "com.docker.network.driver.mtu";
/// The smallest MTU of IPv4 (RFC 791).
const MIN_MTU: u32 = 68;
/// The smallest MTU of IPv6 (RFC 8200).
const MIN_V6_MTU: u32 = 1280;

/// Checks the spec and fills in the defaults.
pub fn check(spec: Option<wire::NetworkSpec>) -> Result<NetworkSpec, Error> {
    let spec = spec.ok_or_else(|| proto::convert::Error::missing("spec"))?;
    limits::spec_size("spec", &spec)?;
    let mut spec = NetworkSpec::try_from(spec).within("spec")?;
    object_name("spec.annotations.name", &spec.annotations.name)?;
    if NetworkMode::of_network(&spec.annotations.name) != NetworkMode::Attached {
        let remedy = "host and none are the networks that every node has: choose another name";
        return Err(Error::invalid("spec.annotations.name", &spec.annotations.name, remedy));
    }
    labels("spec.annotations", &spec.annotations)?;
    check_driver(&mut spec)?;
    check_config_source(&spec)?;
    check_ingress(&spec)?;
    limits::count("spec.ipam.configs", spec.ipam.len())?;
    for (i, config) in spec.ipam.iter().enumerate() {
        check_ipam(&format!("spec.ipam.configs[{i}]"), config)?;
        check_overlap(&format!("spec.ipam.configs[{i}].subnet"), config.subnet, &spec.ipam[..i])?;
    }
    check_families(&spec)?;
    Ok(spec)
}

/// A network that takes its settings from another one has no settings itself, and one that only holds settings for
/// others has nothing that those decide.
fn check_config_source(spec: &NetworkSpec) -> Result<(), Error> {
    let refuse = |field: &str, value: &str, remedy: String| Err(Error::invalid(field, value, remedy));
    if spec.is_config_only() {
        let remedy =
            || "a config-only network cannot have it: set it on the networks that use the settings".into();
        return match (&spec.config_from, spec.internal, spec.attachable) {
            (Some(from), ..) => refuse("spec.config_from", from, remedy()),
            (None, true, _) => refuse("spec.internal", "true", remedy()),
            (None, _, true) => refuse("spec.attachable", "true", remedy()),
            _ => Ok(()),
        };
    }
    let Some(from) = &spec.config_from else { return Ok(()) };
    let remedy = || format!("the configuration comes from network {from:?}: leave it out");
    if let Some((name, value)) = spec.driver.options.first_key_value() {
        return refuse(&format!("spec.driver_config.options.{name}"), value, remedy());
    }
    // The managers cannot read the config-only networks of nodes, so the caller has copied the subnets.
    if spec.is_node_local() {
        return Ok(());
    }
    if let Some(config) = spec.ipam.first() {
        return refuse("spec.ipam.configs[0].subnet", &config.subnet.to_string(), remedy());
    }
    if spec.ipv6 { refuse("spec.ipv6_enabled", "true", remedy()) } else { Ok(()) }
}

fn check_ingress(spec: &NetworkSpec) -> Result<(), Error> {
    let excluded = [
        ("attachable", spec.attachable),
        ("internal", spec.internal),
        ("config-only", spec.is_config_only()),
        ("of another driver than overlay", spec.is_node_local()),
    ];
    match excluded.into_iter().find(|(_, is_set)| *is_set && spec.ingress) {
        Some((what, _)) => Err(Error::invalid(
            "spec.ingress",
            true,
            format!("an ingress network cannot be {what}: leave one out"),
        )),
        None => Ok(()),
    }
}

fn check_driver(spec: &mut NetworkSpec) -> Result<(), Error> {
    if spec.driver.name.is_empty() {
        spec.driver.name = OVERLAY_DRIVER.into();
    }
    let field = "spec.driver_config.options";
    if spec.is_node_local() { check_node_local(field, spec) } else { check_options(field, spec) }
}

/// Only the nodes know the options of their drivers.
fn check_node_local(field: &str, spec: &NetworkSpec) -> Result<(), Error> {
    let Driver { name, options } = &spec.driver;
    limits::length("spec.driver_config.name", name)?;
    if name == "host" || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        let remedy =
            "the swarm does not support this driver: use overlay, bridge, macvlan, ipvlan or a plugin";
        return Err(Error::invalid("spec.driver_config.name", name, remedy));
    }
    limits::map(field, options)?;
    match [ENCRYPTED, VXLAN_ID_LIST].into_iter().find_map(|option| options.get_key_value(option)) {
        Some((option, value)) => {
            Err(Error::invalid(format!("{field}.{option}"), value, "only the overlay driver has this option"))
        }
        None => Ok(()),
    }
}

/// The options of the driver. Others are refused: ignoring them would hide a mistake.
const OPTIONS: [&str; 5] = [ENCRYPTED, MTU, VXLAN_ID_LIST, POLICY_OPTION, MULTICAST];

fn check_options(field: &str, spec: &NetworkSpec) -> Result<(), Error> {
    let options = &spec.driver.options;
    limits::map(field, options)?;
    if let Some((name, value)) = options.iter().find(|(name, _)| !OPTIONS.contains(&name.as_str())) {
        let remedy = format!("the {OVERLAY_DRIVER} driver has no such option, only {}", OPTIONS.join(", "));
        return Err(Error::invalid(format!("{field}.{name}"), value, remedy));
    }
    // Docker reads the option without a value as true.
    if let Some(value) = options.get(ENCRYPTED)
        && !matches!(value.as_str(), "" | "true" | "1" | "false" | "0")
    {
        return Err(Error::invalid(format!("{field}.{ENCRYPTED}"), value, "true or false is needed"));
    }
    if let Some(value) = options.get(MULTICAST) {
        let refuse = |remedy| Err(Error::invalid(format!("{field}.{MULTICAST}"), value, remedy));
        if !matches!(value.to_ascii_lowercase().as_str(), "" | "true" | "1" | "false" | "0") {
            return refuse("true or false is needed");
        }
        if spec.ingress && spec.has_multicast() {
            return refuse("the tasks of the ingress network cannot reach each other: use another network");
        }
    }
    if let Some(value) = options.get(POLICY_OPTION)
        && let Err(expected) = value.parse::<DefaultPolicy>()
    {
        return Err(Error::invalid(format!("{field}.{POLICY_OPTION}"), value, expected.to_string()));
    }
    let min_mtu = if spec.ipv6 { MIN_V6_MTU } else { MIN_MTU };
    for (name, allowed) in [(MTU, min_mtu..=u16::MAX.into()), (VXLAN_ID_LIST, 1..=MAX_VNI)] {
        let Some(value) = options.get(name) else { continue };
        if !value.parse().is_ok_and(|value: u32| allowed.contains(&value)) {
            let remedy = format!("a number from {} to {} is needed", allowed.start(), allowed.end());
            return Err(Error::invalid(format!("{field}.{name}"), value, remedy));
        }
    }
    Ok(())
}

fn check_ipam(field: &str, config: &IpamConfig) -> Result<(), Error> {
    let net = config.subnet;
    subnet(&format!("{field}.subnet"), net)?;
    if let Some(range) = config.range {
        let field = format!("{field}.range");
        check_host_bits(&field, range)?;
        if !net.contains(&range) {
            return Err(Error::invalid(field, range, format!("a part of {net} is needed")));
        }
        if Hosts::of_net(&net).within(&range).count() == 0 {
            return Err(Error::invalid(field, range, "there is no address for a task in it"));
        }
    }
    let gateway = config.gateway.iter().map(|gateway| (format!("{field}.gateway"), *gateway));
    let reserved = config.reserved.iter();
    let reserved = reserved.map(|(name, address)| (format!("{field}.reserved.{name}"), *address));
    for (field, address) in gateway.chain(reserved) {
        check_address(&field, net, address)?;
    }
    Ok(())
}

/// Checks that tasks can have addresses of the subnet.
pub fn subnet(field: &str, net: IpNet) -> Result<(), Error> {
    check_host_bits(field, net)?;
    let longest = if net.addr().is_ipv4() { MAX_IPV4_MASK } else { MAX_IPV6_MASK };
    if net.prefix_len() > longest {
        let remedy =
            format!("too small for a gateway and a task: a mask of at most {longest} bits is needed");
        return Err(Error::invalid(field, net, remedy));
    }
    let first = net.network();
    let special =
        first.is_loopback() || first.is_multicast() || first.is_unspecified() || net.prefix_len() == 0;
    // Linux treats 240.0.0.0/4 as unicast, except for its last address.
    let has_broadcast = net.contains(&IpAddr::from([255; 4]));
    let link_local = match first {
        IpAddr::V4(first) => first.is_link_local(),
        IpAddr::V6(first) => first.is_unicast_link_local(),
    };
    if special || has_broadcast || link_local {
        return Err(Error::invalid(
            field,
            net,
            "a subnet of unicast addresses such as 10.0.9.0/24 is needed",
        ));
    }
    Ok(())
}

fn check_host_bits(field: &str, net: IpNet) -> Result<(), Error> {
    if net == net.trunc() {
        return Ok(());
    }
    Err(Error::invalid(field, net, format!("bits after the mask are set; the subnet is {}", net.trunc())))
}

fn check_address(field: &str, net: IpNet, address: IpAddr) -> Result<(), Error> {
    if !net.contains(&address) {
        return Err(Error::invalid(field, address, format!("an address of {net} is needed")));
    }
    let broadcast = net.addr().is_ipv4() && address == net.broadcast();
    if address == net.network() || broadcast {
        let remedy = format!("the first and the last address of {net} belong to the network itself");
        return Err(Error::invalid(field, address, remedy));
    }
    Ok(())
}

fn check_overlap(field: &str, net: IpNet, others: &[IpamConfig]) -> Result<(), Error> {
    let overlaps = |other: &&IpamConfig| other.subnet.contains(&net) || net.contains(&other.subnet);
    match others.iter().find(overlaps) {
        Some(other) => {
            let remedy = format!("it overlaps {} of the same network: choose another subnet", other.subnet);
            Err(Error::invalid(field, net, remedy))
        }
        None => Ok(()),
    }
}

/// IPv6 subnets need a network with IPv6.
fn check_families(spec: &NetworkSpec) -> Result<(), Error> {
    let v6 = spec.ipam.iter().enumerate().find(|(_, config)| config.subnet.addr().is_ipv6());
    match v6 {
        Some((i, config)) if !spec.ipv6 => {
            let field = format!("spec.ipam.configs[{i}].subnet");
            Err(Error::invalid(field, config.subnet, "an IPv6 subnet needs ipv6_enabled (--ipv6)"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(subnets: &[&str], change: impl FnOnce(&mut wire::NetworkSpec)) -> Result<NetworkSpec, Error> {
        let configs =
            subnets.iter().map(|subnet| wire::IpamConfig { subnet: (*subnet).into(), ..Default::default() });
        let mut spec = wire::NetworkSpec {
            annotations: Some(wire::Annotations { name: "net".into(), ..Default::default() }),
            ipam: Some(wire::IpamOptions { configs: configs.collect(), ..Default::default() }),
            ..Default::default()
        };
        change(&mut spec);
        check(Some(spec))
    }

    fn refusal(subnet: &str) -> String {
        spec(&[subnet], |_| ()).unwrap_err().to_string()
    }

    fn with(change: impl FnOnce(&mut wire::IpamConfig)) -> String {
        let changed = spec(&["10.0.9.0/24"], |spec| change(&mut spec.ipam.as_mut().unwrap().configs[0]));
        changed.unwrap_err().to_string()
    }

    #[test]
    fn the_default_driver_is_overlay() {
        assert_eq!(spec(&["10.0.9.0/24"], |_| ()).unwrap().driver.name, "overlay");
    }

    #[test]
    fn a_node_local_driver_has_any_option_but_those_of_overlays() {
        let with = |name: &str, option: &str, ingress| {
            let driver = wire::Driver { name: name.into(), options: [(option.into(), "1".into())].into() };
            let checked = spec(&[], |spec| (spec.driver_config, spec.ingress) = (Some(driver), ingress));
            checked.map_err(|error| error.to_string())
        };
        assert!(with("macvlan", "parent", false).unwrap().is_node_local());
        assert!(with("macvlan", "parent", true).unwrap_err().contains("spec.ingress"));
        assert!(with("weave", ENCRYPTED, false).unwrap_err().contains("only the overlay driver"));
        assert!(with("bridge", "note", false).unwrap().is_bridge());
        assert!(with("host", "note", false).unwrap_err().contains("does not support this driver"));
    }

    #[test]
    fn options_are_known_and_checked() {
        let with = |name: &str, value: &str| {
            let options = [(name.to_owned(), value.to_owned())].into();
            spec(&[], |spec| spec.driver_config = Some(wire::Driver { name: String::new(), options }))
        };
        for value in ["0", "16777216", "4100,4101", "x"] {
            assert!(with(VXLAN_ID_LIST, value).unwrap_err().to_string().contains("1 to 16777215"), "{value}");
        }
        assert!(with(MTU, "10").unwrap_err().to_string().contains("68 to 65535"));
        with(VXLAN_ID_LIST, "4100").unwrap();
        with(MTU, "1400").unwrap();
        for value in ["", "true", "1", "false", "0"] {
            with(ENCRYPTED, value).unwrap();
        }
        assert!(with(ENCRYPTED, "yes").unwrap_err().to_string().contains("true or false"));
        let refused = with("encrpyted", "").unwrap_err().to_string();
        assert!(
            refused.contains("options.encrpyted") && refused.contains("only encrypted, com.docker"),
            "{refused}"
        );
    }

    #[test]
    fn subnets_are_subnets_with_room() {
        assert!(refusal("10.0.9/24").contains("expected a subnet such as 10.0.9.0/24"));
        assert!(refusal("10.0.9.5/24").contains("the subnet is 10.0.9.0/24"));
        assert!(refusal("10.0.9.0/31").contains("too small for a gateway and a task"));
        for special in
            ["127.0.0.0/8", "224.0.0.0/4", "0.0.0.0/0", "169.254.0.0/16", "240.0.0.0/4", "0.0.0.0/8"]
        {
            assert!(refusal(special).contains("unicast"), "{special}");
        }
        spec(&["10.0.9.0/30"], |_| ()).unwrap();
        spec(&["247.16.14.0/24"], |_| ()).unwrap();
    }

    #[test]
    fn gateway_and_range_are_inside() {
        assert!(with(|c| c.gateway = "10.0.8.1".into()).contains("an address of 10.0.9.0/24 is needed"));
        assert!(with(|c| c.gateway = "10.0.9.255".into()).contains("belong to the network itself"));
        assert!(with(|c| c.range = "10.0.8.0/25".into()).contains("a part of 10.0.9.0/24"));
        assert!(with(|c| c.range = "10.0.9.1/25".into()).contains("the subnet is 10.0.9.0/25"));
        let reserve = |c: &mut wire::IpamConfig| drop(c.reserved.insert("router".into(), "10.0.8.9".into()));
        assert!(with(reserve).contains("configs[0].reserved.router"));
    }

    #[test]
    fn subnets_of_a_network_do_not_overlap() {
        spec(&["10.0.1.0/24", "10.0.2.0/24"], |_| ()).unwrap();
        let refused = spec(&["10.0.1.0/24", "10.1.0.0/24", "10.0.0.0/16"], |_| ()).unwrap_err().to_string();
        assert_eq!(
            refused,
            "spec.ipam.configs[2].subnet has the value \"10.0.0.0/16\": it overlaps 10.0.1.0/24 of the same network: \
             choose another subnet"
        );
        assert!(spec(&["10.0.1.0/24", "10.0.1.0/24"], |_| ()).is_err());
    }

    #[test]
    fn ipv6_subnets_need_a_network_with_ipv6() {
        let refused = spec(&["10.0.1.0/24", "fd00::/64"], |_| ()).unwrap_err().to_string();
        assert!(refused.contains("configs[1].subnet") && refused.contains("--ipv6"), "{refused}");
        spec(&["10.0.1.0/24", "fd00::/64", "fd00:1::/64"], |spec| spec.ipv6_enabled = true).unwrap();
        spec(&["fd00::/64"], |spec| spec.ipv6_enabled = true).unwrap();
        spec(&["10.0.1.0/24"], |spec| spec.ipv6_enabled = true).unwrap();
        spec(&[], |_| ()).unwrap();
    }

    #[test]
    fn a_range_has_room_for_a_task() {
        assert!(with(|c| c.range = "10.0.9.0/32".into()).contains("no address for a task"));
        assert!(with(|c| c.range = "10.0.9.255/32".into()).contains("no address for a task"));
    }

    #[test]
    fn a_network_has_its_own_settings_or_those_of_another() {
        let from = || Some(wire::network_spec::ConfigFrom::Network("base".into()));
        spec(&[], |spec| spec.config_from = from()).unwrap();
        let both = spec(&["10.0.1.0/24"], |spec| spec.config_from = from()).unwrap_err().to_string();
        assert!(both.contains("10.0.1.0/24") && both.contains("comes from network \"base\""), "{both}");
        let both = spec(&[], |spec| (spec.config_from, spec.ipv6_enabled) = (from(), true)).unwrap_err();
        assert!(both.to_string().contains("spec.ipv6_enabled"), "{both}");

        let base = || Some(wire::Driver { name: "null".into(), ..Default::default() });
        assert!(spec(&["10.0.1.0/24"], |spec| spec.driver_config = base()).unwrap().is_config_only());
        let internal = spec(&[], |spec| (spec.driver_config, spec.internal) = (base(), true)).unwrap_err();
        assert!(internal.to_string().contains("spec.internal"), "{internal}");
        let nested = spec(&[], |spec| (spec.driver_config, spec.config_from) = (base(), from())).unwrap_err();
        assert!(nested.to_string().contains("spec.config_from"), "{nested}");
    }
}
