//! Reads the spec of a new network.

use proto::model::CONFIG_ONLY_DRIVER;
use proto::wire::{self, network_spec::ConfigFrom};

use super::{Error, Object, annotations, unless_default};

pub fn network_spec(json: &Object<'_>) -> Result<wire::NetworkSpec, Error> {
    if json.optional("EnableIPv4")? == Some(false) {
        return Err(json.error("EnableIPv4", "every network has IPv4"));
    }
    let ipam = json.object("IPAM")?;
    let configs = ipam.each("Config", ipam_config)?;
    let driver = if json.get("ConfigOnly")? { CONFIG_ONLY_DRIVER.to_owned() } else { json.get("Driver")? };
    Ok(wire::NetworkSpec {
        annotations: Some(annotations(json)?),
        driver_config: Some(wire::Driver { name: driver, options: json.get("Options")? }),
        ipv6_enabled: json.get("EnableIPv6")? || configs.iter().any(|config| config.subnet.contains(':')),
        internal: json.get("Internal")?,
        attachable: json.get("Attachable")?,
        ingress: json.get("Ingress")?,
        config_from: unless_default(json.object("ConfigFrom")?.get("Network")?).map(ConfigFrom::Network),
        ipam: Some(wire::IpamOptions {
            driver: unless_default(wire::Driver { name: ipam.get("Driver")?, options: ipam.get("Options")? }),
            configs,
        }),
    })
}

fn ipam_config(json: &Object<'_>) -> Result<wire::IpamConfig, Error> {
    Ok(wire::IpamConfig {
        subnet: json.get("Subnet")?,
        range: json.get("IPRange")?,
        gateway: json.get("Gateway")?,
        reserved: json.get("AuxiliaryAddresses")?,
        ..wire::IpamConfig::default()
    })
}
