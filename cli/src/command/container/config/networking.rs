//! The options of a container for its networks, ports and names.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::{Value, json};

use super::{Endpoint, EndpointOptions, extend};
use crate::input::publish::container::{self, Binding};
use crate::input::settings;

#[derive(Debug, Args)]
pub struct Networking {
    /// Attach to a network: a name, host, none, container:<name>, or name=<network>,alias=<name>,ip=<address>,
    /// ip6=<address>,link-local-ip=<address>,mac-address=<address>,gw-priority=<number>,driver-opt=<key>=<value> [default: bridge]
    #[arg(long, alias = "net", value_parser = Endpoint::parse)]
    network: Vec<Endpoint>,
    #[command(flatten)]
    first_endpoint: EndpointOptions,
    /// MAC address in the first network
    #[arg(long, value_name = "ADDR")]
    mac_address: Option<String>,
    /// Alias of the container in the first network
    #[arg(long, alias = "net-alias", value_name = "NAME")]
    network_alias: Vec<String>,
    /// Publish a port on this machine: [[<address>:]<published>:]<target>[/<protocol>]
    #[arg(short, long, value_name = "PORT", value_parser = container::bindings)]
    publish: Vec<std::vec::Vec<Binding>>,
    /// Publish all exposed ports on free ports of this machine
    #[arg(short = 'P', long)]
    publish_all: bool,
    /// Expose a port or a range of ports, in addition to the image's ports
    #[arg(long, value_name = "PORT", value_parser = container::exposed)]
    expose: Vec<std::vec::Vec<String>>,
    /// Host name of the container
    #[arg(short, long, value_name = "NAME")]
    hostname: Option<String>,
    /// NIS domain name of the container
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
    /// Entry of /etc/hosts: <host>:<address>, or <host>:host-gateway
    #[arg(long, value_name = "HOST:ADDR", value_parser = extra_host)]
    add_host: Vec<String>,
    /// DNS server
    #[arg(long, value_name = "ADDR")]
    dns: Vec<IpAddr>,
    /// Option of the resolver, such as ndots:2
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Search domain of the resolver
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
}

/// The API has the host first for containers, and the address first for services.
fn extra_host(text: &str) -> Result<String, String> {
    let line = settings::extra_host(text)?;
    let (address, host) = line.split_once(' ').unwrap_or_default();
    Ok(format!("{host}:{address}"))
}

impl Networking {
    pub fn apply(&self, body: &mut Value) -> Result<()> {
        let mut bindings: BTreeMap<&String, Vec<Value>> = BTreeMap::new();
        for Binding { port, host_address, host_port } in self.publish.iter().flatten() {
            let address = host_address.map(|address| address.to_string()).unwrap_or_default();
            bindings.entry(port).or_default().push(json!({ "HostIp": address, "HostPort": host_port }));
        }
        let exposed = bindings.keys().copied().chain(self.expose.iter().flatten());
        let mut first = self.network.first().cloned().unwrap_or_else(|| Endpoint::of("default"));
        first.add(&self.first_endpoint, self.mac_address.as_ref())?;
        first.aliases.extend_from_slice(&self.network_alias);
        let config = json!({
            "Hostname": self.hostname,
            "Domainname": self.domainname,
            "ExposedPorts": BTreeMap::from_iter(exposed.map(|port| (port, json!({})))),
            "NetworkingConfig": { "EndpointsConfig": endpoints(&first, self.network.get(1..).unwrap_or_default())? },
        });
        let host_config = json!({
            "NetworkMode": first.network,
            "Links": self.first_endpoint.link,
            "PortBindings": bindings,
            "PublishAllPorts": self.publish_all,
            "ExtraHosts": self.add_host,
            "Dns": self.dns,
            "DnsOptions": self.dns_option,
            "DnsSearch": self.dns_search,
        });
        extend(body, config);
        extend(&mut body["HostConfig"], host_config);
        Ok(())
    }
}

fn endpoints(first: &Endpoint, others: &[Endpoint]) -> Result<BTreeMap<String, Value>> {
    let mut endpoints = BTreeMap::new();
    // `NetworkMode` is enough then, and may be something else than a network.
    if others.is_empty() && !first.has_settings() {
        return Ok(endpoints);
    }
    for endpoint in [first].into_iter().chain(others) {
        let is_new = endpoints.insert(endpoint.network.clone(), endpoint.json()).is_none();
        ensure!(is_new, "--network {}: the network is given twice", endpoint.network);
    }
    Ok(endpoints)
}
