//! Converts published ports.

use ipnet::IpNet;

use super::Error;
use super::enums::enum_in;
use super::scalar::{each, parse_optional};
use crate::model::{Port, PortConfig, TakenPort, address_or_subnet, parse_address_or_subnet};
use crate::wire::{self, port_config};

impl TryFrom<wire::PortConfig> for PortConfig {
    type Error = Error;

    fn try_from(config: wire::PortConfig) -> Result<Self, Error> {
        let published = Some(config.published_port).filter(|number| *number != 0);
        let host_ip = Some(&config.host_ip).filter(|text| !text.is_empty());
        Ok(Self {
            protocol: enum_in::<port_config::Protocol, _>("protocol", config.protocol)?,
            target: number("target_port", config.target_port)?,
            published: published.map(|published| number("published_port", published)).transpose()?,
            mode: enum_in::<port_config::PublishMode, _>("publish_mode", config.publish_mode)?,
            host_ip: host_ip.map(|text| subnet("host_ip", text)).transpose()?,
            allow: each("allow", config.allow, |text| subnet("", &text))?,
            name: config.name,
        })
    }
}

impl From<&PortConfig> for wire::PortConfig {
    fn from(config: &PortConfig) -> Self {
        Self {
            name: config.name.clone(),
            protocol: port_config::Protocol::from(config.protocol).into(),
            target_port: config.target.into(),
            published_port: config.published.unwrap_or_default().into(),
            publish_mode: port_config::PublishMode::from(config.mode).into(),
            host_ip: config.host_ip.as_ref().map(address_or_subnet).unwrap_or_default(),
            allow: config.allow.iter().map(address_or_subnet).collect(),
        }
    }
}

impl TryFrom<wire::TakenPort> for TakenPort {
    type Error = Error;

    fn try_from(taken: wire::TakenPort) -> Result<Self, Error> {
        let protocol = enum_in::<port_config::Protocol, _>("protocol", taken.protocol)?;
        Ok(Self {
            port: Port { protocol, number: number("port", taken.port)? },
            address: parse_optional("address", &taken.address, "an IP address")?,
            program: taken.program,
            missing_address: parse_optional("missing_address", &taken.missing_address, "a subnet")?,
        })
    }
}

impl From<&TakenPort> for wire::TakenPort {
    fn from(taken: &TakenPort) -> Self {
        Self {
            protocol: port_config::Protocol::from(taken.port.protocol).into(),
            port: taken.port.number.into(),
            address: taken.address.map(|address| address.to_string()).unwrap_or_default(),
            program: taken.program.clone(),
            missing_address: taken.missing_address.map(|net| net.to_string()).unwrap_or_default(),
        }
    }
}

fn number(field: &str, value: u32) -> Result<u16, Error> {
    let number = u16::try_from(value).ok().filter(|number| *number != 0);
    number.ok_or_else(|| Error::invalid(field, value, "a port from 1 to 65535"))
}

fn subnet(field: &str, text: &str) -> Result<IpNet, Error> {
    parse_address_or_subnet(text).ok_or_else(|| Error::invalid(field, text, "an IP address or a subnet"))
}
