//! `network create`: creates a network of the swarm, or one of this machine.

use std::net::IpAddr;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use docker_json::answer::network::Created;
use ipnet::IpNet;
use proto::model::{CONFIG_ONLY_DRIVER, Node, OVERLAY_DRIVER, is_node_local_driver};
use proto::wire::network_spec::ConfigFrom;
use proto::wire::{Annotations, CreateNetworkRequest, Driver, IpamConfig, IpamOptions, Network, NetworkSpec};
use serde_json::json;

use crate::client::engine_api::EngineApi;
use crate::client::resolve::Named as _;
use crate::client::{Client, idempotent};
use crate::output::warning::warn;
use crate::units;

#[derive(Debug, Args)]
pub struct Create {
    /// Driver: overlay for the swarm; bridge for this machine; macvlan, ipvlan or a plugin for either
    #[arg(short, long, default_value = OVERLAY_DRIVER, value_name = "DRIVER")]
    driver: String,
    /// Subnet; repeatable [default: the next free one of the address pools]
    #[arg(long, value_name = "CIDR")]
    subnet: Vec<String>,
    /// Gateway of a subnet [default: its first address]
    #[arg(long, value_name = "ADDR")]
    gateway: Vec<IpAddr>,
    /// Part of a subnet from which tasks get their addresses
    #[arg(long, value_name = "CIDR")]
    ip_range: Vec<IpNet>,
    /// Address to reserve, so that no task gets it: <name>=<address>
    #[arg(long, value_name = "NAME=ADDR", value_parser = units::pair)]
    aux_address: Vec<(String, String)>,
    /// Enable IPv6 in addition to IPv4 [default: only with --ingress]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    ipv6: Option<bool>,
    /// Enable IPv4 (always on)
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", value_parser = only_true)]
    ipv4: Option<bool>,
    /// Driver that assigns addresses
    #[arg(long, default_value = "default", value_name = "DRIVER")]
    ipam_driver: String,
    /// Option for the driver that assigns addresses
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    ipam_opt: Vec<(String, String)>,
    /// Block egress from the network
    #[arg(long)]
    internal: bool,
    /// Allow standalone containers to join the network
    #[arg(long)]
    attachable: bool,
    /// Create the ingress network for published ports
    #[arg(long)]
    ingress: bool,
    /// Scope of the network [default: swarm for an overlay, a global plugin, and --config-only without a parent; else local]
    #[arg(long, value_name = "SCOPE", value_parser = ["swarm", "local"], ignore_case = true)]
    scope: Option<String>,
    /// Create only a set of settings, which other networks use with --config-from
    #[arg(long)]
    config_only: bool,
    /// Copy subnets, options and labels from this network, which was created with --config-only
    #[arg(long, value_name = "NETWORK")]
    config_from: Option<String>,
    /// Option for the driver
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    opt: Vec<(String, String)>,
    /// Label of the network
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    #[arg(value_name = "NETWORK")]
    name: String,
}

fn only_true(text: &str) -> Result<bool, String> {
    if text == "true" { Ok(true) } else { Err("every network has IPv4: leave the option out".into()) }
}

impl Create {
    pub async fn run(self, client: &Client) -> Result<()> {
        // The engine knows the config-only networks and the plugins of this machine, which a node-local driver needs.
        if self.is_local()? || is_node_local_driver(&self.driver) && !self.config_only {
            self.create_through_engine(client.engine()).await
        } else {
            self.create_in_swarm(client).await
        }
    }

    fn is_local(&self) -> Result<bool> {
        let is_overlay = [OVERLAY_DRIVER, ""].contains(&self.driver.as_str());
        let Some(scope) = &self.scope else {
            // A parent is a device of this machine, and no option of an overlay.
            let has_parent = self.opt.iter().any(|(key, _)| key == "parent");
            return Ok(if self.config_only { has_parent } else { is_node_local_driver(&self.driver) });
        };
        let is_local = scope.eq_ignore_ascii_case("local");
        ensure!(
            !is_local || !is_overlay || self.config_only,
            "--scope {scope}: an overlay has the scope swarm; for a network of this machine, use --driver bridge"
        );
        Ok(is_local)
    }

    async fn create_through_engine(self, api: &EngineApi) -> Result<()> {
        let configs = self.configs()?;
        let subnet = |config: &IpamConfig| {
            json!({
                "Subnet": config.subnet,
                "IPRange": config.range,
                "Gateway": config.gateway,
                "AuxiliaryAddresses": config.reserved,
            })
        };
        let body = json!({
            "Name": self.name,
            "Driver": (!self.config_only).then_some(&self.driver),
            "Scope": self.scope.map(|scope| scope.to_ascii_lowercase()),
            "EnableIPv6": self.ipv6 == Some(true) || has_ipv6(&configs),
            "IPAM": {
                "Driver": self.ipam_driver,
                "Options": units::map(&self.ipam_opt),
                "Config": Vec::from_iter(configs.iter().map(subnet)),
            },
            "Internal": self.internal,
            "Attachable": self.attachable,
            "Ingress": self.ingress,
            "ConfigOnly": self.config_only,
            "ConfigFrom": self.config_from.map(|network| json!({ "Network": network })),
            "Options": units::map(&self.opt),
            "Labels": units::map(&self.label),
        });
        let created = api.post(&["networks", "create"]).body(&body).json().await;
        let Created { id, warning } =
            created.with_context(|| format!("cannot create a network with --driver {}", self.driver))?;
        if !warning.is_empty() {
            warn(warning);
        }
        Ok(try_println!("{id}")?)
    }

    async fn create_in_swarm(self, client: &Client) -> Result<()> {
        let configs = self.configs()?;
        let driver = if self.config_only { CONFIG_ONLY_DRIVER.into() } else { self.driver };
        let ipam_driver = Driver { name: self.ipam_driver, options: units::map(&self.ipam_opt) };
        let spec = NetworkSpec {
            annotations: Some(Annotations { name: self.name, labels: units::map(&self.label) }),
            driver_config: Some(Driver { name: driver, options: units::map(&self.opt) }),
            ipv6_enabled: self.ipv6.unwrap_or(self.ingress && self.config_from.is_none())
                || has_ipv6(&configs),
            internal: self.internal,
            attachable: self.attachable,
            ipam: Some(IpamOptions { driver: Some(ipam_driver), configs }),
            config_from: self.config_from.map(ConfigFrom::Network),
            ingress: self.ingress,
        };
        let request = CreateNetworkRequest { spec: Some(spec) };
        let answer =
            idempotent::send(request, async |request| client.control().create_network(request).await).await?;
        let network = answer.network.unwrap_or_default();
        try_println!("{}", network.id)?;
        if !self.config_only {
            warn_of_routes(client, &network).await;
        }
        Ok(())
    }

    /// Assigns each gateway, range and reserved address to the subnet that contains it.
    fn configs(&self) -> Result<Vec<IpamConfig>> {
        let mut configs: Vec<IpamConfig> = self
            .subnet
            .iter()
            .map(|subnet| IpamConfig { subnet: subnet.clone(), ..Default::default() })
            .collect();
        for gateway in &self.gateway {
            let config = containing(&mut configs, "--gateway", *gateway)?;
            set_once("--gateway", &mut config.gateway, gateway.to_string(), &config.subnet)?;
        }
        for range in &self.ip_range {
            let config = containing(&mut configs, "--ip-range", range.addr())?;
            set_once("--ip-range", &mut config.range, range.to_string(), &config.subnet)?;
        }
        for (name, address) in &self.aux_address {
            let Ok(addr) = address.parse() else {
                bail!("--aux-address {name}={address}: expected an IP address")
            };
            let config = containing(&mut configs, "--aux-address", addr)?;
            if let Some(other) = config.reserved.insert(name.clone(), address.clone()) {
                bail!("--aux-address {name}={address}: {name} is {other} already; choose another name")
            }
        }
        Ok(configs)
    }
}

/// An IPv6 subnet enables IPv6 by itself.
fn has_ipv6(configs: &[IpamConfig]) -> bool {
    configs.iter().any(|config| config.subnet.contains(':'))
}

/// Names a node that has a route into a subnet that the user has chosen. The network exists, so nothing that fails here
/// matters.
async fn warn_of_routes(client: &Client, network: &Network) {
    let configs = network.spec.iter().filter_map(|spec| spec.ipam.as_ref()).flat_map(|ipam| &ipam.configs);
    let chosen: Vec<IpNet> = configs.filter_map(|config| config.subnet.parse().ok()).collect();
    if chosen.is_empty() {
        return;
    }
    let nodes = Node::list(client, vec![], vec![]).await.unwrap_or_default();
    chosen.iter().filter_map(|subnet| route_warning(subnet, &nodes)).for_each(warn);
}

/// `None` if no node uses a part of the subnet itself.
fn route_warning(subnet: &IpNet, nodes: &[Node]) -> Option<String> {
    let mut users = nodes.iter().filter_map(|node| Some((node.hostname(), node.route_into(subnet)?)));
    let (first, route) = users.next()?;
    let others = match users.count() {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    Some(format!(
        "{subnet} overlaps {route}, to which node {first}{others} has a route of its own: tasks on this network do \
         not reach the hosts there; choose another --subnet, or none"
    ))
}

/// Sets a field of a subnet that can be given only once.
fn set_once(flag: &str, field: &mut String, value: String, subnet: &str) -> Result<()> {
    if !field.is_empty() {
        bail!("{flag} {value}: the subnet {subnet} has {field} already; give only one")
    }
    *field = value;
    Ok(())
}

/// Finds the subnet that contains `addr`.
fn containing<'a>(configs: &'a mut [IpamConfig], flag: &str, addr: IpAddr) -> Result<&'a mut IpamConfig> {
    let inside = |config: &IpamConfig| config.subnet.parse().is_ok_and(|net: IpNet| net.contains(&addr));
    match configs.iter().position(inside) {
        Some(found) => Ok(&mut configs[found]),
        None if configs.is_empty() => bail!("{flag} {addr}: name the --subnet that contains it"),
        None => {
            let subnets: Vec<&str> = configs.iter().map(|config| config.subnet.as_str()).collect();
            bail!("{flag} {addr}: it is not in the subnet {}", subnets.join(" nor in "))
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proto::model::ROUTES_LABEL;
    use proto::wire;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        create: Create,
    }

    fn create(arguments: &str) -> Result<Create, clap::Error> {
        let words = ["create"].into_iter().chain(arguments.split(' ')).chain(["net"]);
        CommandLine::try_parse_from(words).map(|line| line.create)
    }

    fn configs(arguments: &str) -> Result<Vec<IpamConfig>, String> {
        create(arguments).map_err(|error| error.to_string())?.configs().map_err(|error| error.to_string())
    }

    #[test]
    fn options_are_assigned_to_the_subnet_that_contains_them() {
        let two = "--subnet 10.0.1.0/24 --subnet fd00:1::/64";
        let more = "--gateway fd00:1::9 --gateway 10.0.1.9 --ip-range 10.0.1.64/26 --aux-address a=fd00:1::7";
        let configs = configs(&format!("{two} {more}")).unwrap();
        assert_eq!((configs[0].gateway.as_str(), configs[1].gateway.as_str()), ("10.0.1.9", "fd00:1::9"));
        assert_eq!(configs[0].range, "10.0.1.64/26");
        assert_eq!(configs[1].reserved["a"], "fd00:1::7");
    }

    #[test]
    fn options_outside_all_subnets_and_duplicates_are_refused() {
        for (arguments, says) in [
            ("--gateway 10.0.1.1", "--gateway 10.0.1.1: name the --subnet"),
            ("--subnet 10.0.1.0/24 --gateway 10.0.2.1", "not in the subnet 10.0.1.0/24"),
            ("--subnet 10.0.1.0/24 --gateway 10.0.1.1 --gateway 10.0.1.2", "has 10.0.1.1 already"),
            (
                "--subnet 10.0.1.0/24 --ip-range 10.0.1.0/25 --ip-range 10.0.1.128/25",
                "has 10.0.1.0/25 already",
            ),
            (
                "--subnet 10.0.1.0/24 --aux-address a=10.0.1.5 --aux-address a=10.0.1.6",
                "a is 10.0.1.5 already",
            ),
            ("--subnet 10.0.1.0/24 --aux-address a=here", "--aux-address a=here: expected an IP address"),
        ] {
            let refused = configs(arguments).unwrap_err();
            assert!(refused.contains(says), "{refused}");
        }
    }

    fn node(hostname: &str, routes: &str) -> Node {
        let labels = [(ROUTES_LABEL.to_owned(), routes.to_owned())].into();
        let engine = wire::EngineDescription { labels, ..Default::default() };
        let description =
            wire::NodeDescription { hostname: hostname.into(), engine: Some(engine), ..Default::default() };
        let spec = Some(wire::NodeSpec::default());
        let node =
            wire::Node { id: hostname.into(), spec, description: Some(description), ..Default::default() };
        node.try_into().unwrap()
    }

    #[test]
    fn a_chosen_subnet_that_a_node_uses_is_named_with_the_node() {
        let nodes =
            [node("h1", "192.168.77.0/24,10.0.0.0/8"), node("h2", "10.0.1.0/24"), node("h3", "10.0.1.7/32")];
        let warning = |subnet: &str| route_warning(&subnet.parse().unwrap(), &nodes);
        let warned = warning("10.0.1.0/24").unwrap();
        assert!(
            warned.starts_with("10.0.1.0/24 overlaps 10.0.1.0/24, to which node h2 (and 1 more)"),
            "{warned}"
        );
        assert!(warning("10.0.1.128/25").unwrap().contains("node h2 has a route"));
        assert_eq!(warning("10.0.2.0/24"), None, "the route of h1 is to all such addresses");
    }

    #[test]
    fn the_driver_decides_the_scope() {
        let is_local = |arguments: &str| create(arguments).unwrap().is_local().ok();
        for in_swarm in ["--internal", "-d overlay", "--config-only -d macvlan", "-d macvlan --scope swarm"] {
            assert_eq!(is_local(in_swarm), Some(false), "{in_swarm}");
        }
        for local in ["-d bridge", "-d weave", "--config-only --scope LOCAL", "--config-only -o parent=eth0"]
        {
            assert_eq!(is_local(local), Some(true), "{local}");
        }
        assert_eq!(is_local("--scope local"), None);
    }

    #[test]
    fn every_network_has_ipv4() {
        assert!(create("--scope swarm --ipv4").is_ok() && create("--ipv6").unwrap().ipv6 == Some(true));
        assert!(create("--ipv4=false").err().unwrap().to_string().contains("every network has IPv4"));
    }
}
