//! Checks the published ports of a spec. Whether they are free is checked when the service is written to the store.

use std::collections::BTreeMap;

use proto::model::{EndpointMode, MAX_PORTS, PortConfig, ServiceSpec, UpdateOrder};

use super::limits;
use crate::error::Error;

const FIELD: &str = "spec.endpoint.ports";
/// The ports of a swarm by default. Docker's nodes also use 7946, so firewalls treat it like the others.
const SWARM_PORTS: [u16; 3] = [2377, 4789, 7946];

pub fn check(spec: &ServiceSpec) -> Result<(), Error> {
    if spec.ports.len() > MAX_PORTS {
        let reason = format!("there are {} ports, at most {MAX_PORTS} are allowed", spec.ports.len());
        return Err(Error::Refused { field: FIELD.into(), reason });
    }
    let mut addresses = BTreeMap::<_, Vec<_>>::new();
    for config in &spec.ports {
        limits::length(format_args!("{FIELD}.name"), &config.name)?;
        limits::count(format_args!("{FIELD}.allow"), config.allow.len())?;
        let identity = config.port().ok_or((config.protocol, config.target, config.mode));
        let earlier = addresses.entry(identity).or_default();
        if earlier.iter().any(|host_ip| config.is_on(*host_ip)) {
            return Err(refusal(config, "the service has this port twice: publish it once on each address"));
        }
        earlier.push(config.host_ip);
        if config.published.is_some_and(|number| SWARM_PORTS.contains(&number)) {
            return Err(refusal(
                config,
                "the swarm itself uses this port: choose any but 2377, 4789 and 7946",
            ));
        }
        if config.is_in_mesh() && spec.endpoint == EndpointMode::DnsRoundRobin {
            let remedy = "the mesh balances connections, which --endpoint-mode dnsrr leaves to the clients: \
                          publish the port with mode=host, or use --endpoint-mode vip";
            return Err(refusal(config, remedy));
        }
    }
    check_update_order(spec)
}

/// The error about one port, which it names as users write it.
pub fn refusal(config: &PortConfig, remedy: impl Into<String>) -> Error {
    let published = config.published.map(|number| format!("{number}:")).unwrap_or_default();
    Error::invalid(FIELD, format!("{published}{}/{}", config.target, config.protocol.name()), remedy)
}

fn check_update_order(spec: &ServiceSpec) -> Result<(), Error> {
    let Some(port) = spec.ports.iter().filter(|config| !config.is_in_mesh()).find_map(PortConfig::port)
    else {
        return Ok(());
    };
    for (field, config) in
        [("spec.update.order", Some(&spec.update)), ("spec.rollback.order", spec.rollback.as_deref())]
    {
        if config.is_some_and(|config| config.order == UpdateOrder::StartFirst) {
            let remedy = format!("the old task keeps port {port} of its node until it stops: use stop-first");
            return Err(Error::invalid(field, "start-first", remedy));
        }
    }
    Ok(())
}
