//! Turns the networks, ports and name servers of an assigned task into settings for the engine.
//!
//! The manager's objects are checked here; an error names the field that is wrong.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use engine::network::{policy, published_ports};
use engine::network_config::{Attachment, EgressRules, NetworkConfig, SwarmNetwork};
use engine::runtime::Dns;
use ipnet::IpNet;
use netdriver::{HostPort, SandboxKey};
use proto::convert::{Error, Within};
use proto::model::{DnsConfig, NetworkMode, Policy, PortConfig, TaskId};
use proto::wire;

pub fn from_task(task: &wire::Task) -> Result<NetworkConfig, Error> {
    let DnsConfig { nameservers, search, options } = dns_config(task).within("spec.container.dns_config")?;
    let nameservers = nameservers.iter().map(|server| **server).collect();
    let names = NetworkConfig { nameservers, resolver: Dns { search, options }, ..Default::default() };
    match mode(task) {
        NetworkMode::Attached => {}
        // The task binds its ports on the node itself, so they need no rules.
        NetworkMode::Host => return Ok(names),
        NetworkMode::None => return Ok(NetworkConfig { loopback_only: true, ..names }),
    }
    let numbered = task.networks.iter().enumerate();
    let attachments = numbered.map(|(i, wire)| attachment(wire).within(&format!("networks[{i}]")));
    let mut attachments = attachments.collect::<Result<Vec<_>, _>>()?;
    let mut seen = BTreeSet::new();
    if let Some(repeated) = attachments.iter().find(|attachment| !seen.insert(&attachment.network.id)) {
        return Err(Error::invalid("networks", &repeated.network.id, "each network once"));
    }
    let ingress = attachments.extract_if(.., |attachment| attachment.network.ingress).last();
    let has_policy = task.endpoint.as_ref().is_some_and(|endpoint| endpoint.has_policy);
    let egress = egress(task, &names.nameservers)?;
    let host_ports = host_ports(task)?;
    let reaches_metadata = task.spec.as_ref().is_some_and(|spec| spec.allow_metadata);
    Ok(NetworkConfig { attachments, ingress, host_ports, has_policy, egress, reaches_metadata, ..names })
}

fn egress(task: &wire::Task, nameservers: &[IpAddr]) -> Result<Option<EgressRules>, Error> {
    let policy =
        Policy::try_from(task.spec.as_ref().and_then(|spec| spec.egress.clone())).within("spec.egress")?;
    Ok(policy.is_set().then(|| EgressRules {
        service: task.service_annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default(),
        rules: Arc::new(policy::egress(&policy, nameservers)),
    }))
}

fn mode(task: &wire::Task) -> NetworkMode {
    let first = task.spec.as_ref().and_then(|spec| spec.networks.first());
    first.map(|network| NetworkMode::of_network(&network.target)).unwrap_or_default()
}

fn attachment(wire: &wire::NetworkAttachment) -> Result<Attachment, Error> {
    let network = wire.network.clone().ok_or_else(|| Error::missing("network"))?;
    let network = SwarmNetwork::from_model(network.try_into().within("network")?).within("network")?;
    let addresses = wire.addresses.iter().map(|text| {
        text.parse().map_err(|_| Error::invalid("addresses", text, "an IP address with mask length"))
    });
    let addresses = addresses.collect::<Result<Vec<IpNet>, _>>()?;
    if addresses.is_empty() {
        return Err(Error::missing("addresses"));
    }
    Ok(Attachment { network: Arc::new(network), addresses })
}

/// The name of a task's network namespace in `netdriver`.
pub fn sandbox_key(task: &TaskId) -> SandboxKey {
    SandboxKey::new(task.as_str())
}

fn host_ports(task: &wire::Task) -> Result<Vec<HostPort>, Error> {
    let ports = task.endpoint.iter().flat_map(|endpoint| &endpoint.ports).cloned().map(PortConfig::try_from);
    let ports = ports.collect::<Result<Vec<_>, _>>().within("endpoint.ports")?;
    Ok(ports.iter().filter_map(published_ports::host_port).collect())
}

fn dns_config(task: &wire::Task) -> Result<DnsConfig, Error> {
    let runtime = task.spec.as_ref().and_then(|spec| spec.runtime.as_ref());
    let config =
        runtime.and_then(|wire::task_spec::Runtime::Container(container)| container.dns_config.clone());
    config.unwrap_or_default().try_into()
}
