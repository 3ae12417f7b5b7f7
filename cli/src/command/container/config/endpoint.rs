//! The settings of a container in one network.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::{Value, json};

use crate::input::settings;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    pub network: String,
    pub options: EndpointOptions,
    pub aliases: Vec<String>,
    pub mac_address: Option<String>,
    pub driver_options: BTreeMap<String, String>,
    pub gw_priority: i32,
}

// The options that `run` and `network connect` share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct EndpointOptions {
    /// IPv4 address of the container
    #[arg(long, value_name = "ADDR")]
    ip: Option<Ipv4Addr>,
    /// IPv6 address of the container
    #[arg(long, value_name = "ADDR")]
    ip6: Option<Ipv6Addr>,
    /// Link-local address of the container, in 169.254.0.0/16 or fe80::/10
    #[arg(long, value_name = "ADDR")]
    link_local_ip: Vec<IpAddr>,
    /// Reach another container by a name: <container>[:<alias>]
    #[arg(long, value_name = "CONTAINER")]
    pub link: Vec<String>,
}

impl Endpoint {
    pub fn of(network: &str) -> Self {
        Self { network: network.to_owned(), ..Self::default() }
    }

    /// Parses the value of `--network`, which has three more keys than for a service.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut endpoint = Self::default();
        let attachment = settings::network_with(text, |key, value| {
            match key {
                "mac-address" => endpoint.mac_address = Some(value.to_owned()),
                "link-local-ip" => {
                    let invalid = |_| format!("link-local-ip={value}: expected an address");
                    endpoint.options.link_local_ip.push(value.parse().map_err(invalid)?);
                }
                "gw-priority" => {
                    let invalid = |_| format!("gw-priority={value}: expected a whole number");
                    endpoint.gw_priority = value.parse().map_err(invalid)?;
                }
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        for address in attachment.addresses.iter().filter_map(|address| address.parse().ok()) {
            match address {
                IpAddr::V4(address) => endpoint.options.ip = Some(address),
                IpAddr::V6(address) => endpoint.options.ip6 = Some(address),
            }
        }
        endpoint.driver_options.extend(attachment.driver_attachment_opts);
        Ok(Self { network: attachment.target, aliases: attachment.aliases, ..endpoint })
    }

    /// Adds the options that were given as flags of their own.
    pub fn add(&mut self, options: &EndpointOptions, mac_address: Option<&String>) -> Result<()> {
        set_once("ip", &mut self.options.ip, options.ip)?;
        set_once("ip6", &mut self.options.ip6, options.ip6)?;
        set_once("mac-address", &mut self.mac_address, mac_address.cloned())?;
        self.options.link_local_ip.extend(&options.link_local_ip);
        // On the default bridge, links are a part of the `HostConfig`.
        if !["default", "bridge"].contains(&self.network.as_str()) {
            self.options.link.clone_from(&options.link);
        }
        Ok(())
    }

    pub fn has_settings(&self) -> bool {
        *self != Self::of(&self.network)
    }

    /// The API's `EndpointSettings`.
    pub fn json(&self) -> Value {
        let EndpointOptions { ip, ip6, link_local_ip, link } = &self.options;
        let addresses = json!({ "IPv4Address": ip, "IPv6Address": ip6, "LinkLocalIPs": link_local_ip });
        json!({
            "IPAMConfig": (ip.is_some() || ip6.is_some() || !link_local_ip.is_empty()).then_some(addresses),
            "Links": link,
            "Aliases": self.aliases,
            "MacAddress": self.mac_address,
            "DriverOpts": self.driver_options,
            "GwPriority": self.gw_priority,
        })
    }
}

fn set_once<T>(key: &str, field: &mut Option<T>, given: Option<T>) -> Result<()> {
    ensure!(
        field.is_none() || given.is_none(),
        "--{key} conflicts with {key}= of --network: give one of them"
    );
    *field = field.take().or(given);
    Ok(())
}
