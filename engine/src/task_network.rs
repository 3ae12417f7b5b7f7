//! The networks that one task is attached to, its ports and its name servers, as a manager assigned them.
//!
//! The manager's objects are checked here and converted to plain types; an error names the field that is wrong.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ethernet::interface_mac;
use ipnet::IpNet;
use netdriver::{HostPort, NetworkKey, SandboxKey, Subnet};
use proto::convert::{Error, Within};
use proto::model::{Network, NetworkId, OVERLAY_DRIVER, PortConfig, TaskId};
use proto::wire;

use crate::published_ports;
use crate::resolv_conf::Dns;

/// The driver option that sets the MTU of a network, with the name that Docker's drivers give it.
const MTU_OPTION: &str = "com.docker.network.driver.mtu";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskNetwork {
    /// The task's networks, in the order of its interfaces.
    pub attachments: Vec<Attachment>,
    /// The attachment to the ingress network, which has no names and is not among the others.
    pub ingress: Option<Attachment>,
    pub host_ports: Vec<HostPort>,
    /// Servers for names that the task's networks do not know; if empty, the node's own servers are used.
    pub nameservers: Vec<IpAddr>,
    pub resolver: Dns,
}

/// The attachment of a task to one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    pub network: Arc<OverlayNetwork>,
    /// At least one.
    pub addresses: Vec<IpNet>,
}

/// The properties of a network that are the same for all its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayNetwork {
    pub id: NetworkId,
    pub name: String,
    pub vni: u32,
    pub subnets: Vec<Subnet>,
    pub mtu: Option<u16>,
    pub internal: bool,
    pub encrypted: bool,
    pub ingress: bool,
}

impl TaskNetwork {
    pub fn from_task(task: &wire::Task) -> Result<Self, Error> {
        let numbered = task.networks.iter().enumerate();
        let attachments =
            numbered.map(|(i, wire)| Attachment::from_wire(wire).within(&format!("networks[{i}]")));
        let mut attachments = attachments.collect::<Result<Vec<_>, _>>()?;
        let mut seen = BTreeSet::new();
        if let Some(repeated) = attachments.iter().find(|attachment| !seen.insert(&attachment.network.id)) {
            return Err(Error::invalid("networks", &repeated.network.id, "each network once"));
        }
        let ingress = attachments.extract_if(.., |attachment| attachment.network.ingress).last();
        let (nameservers, host_ports) = (nameservers(task)?, host_ports(task)?);
        Ok(Self { attachments, ingress, host_ports, nameservers, resolver: resolver(task) })
    }

    pub fn networks(&self) -> impl Iterator<Item = &NetworkId> {
        self.all_attachments().map(|attachment| &attachment.network.id)
    }

    /// The attachments with that to the ingress network.
    pub fn all_attachments(&self) -> impl Iterator<Item = &Attachment> {
        self.attachments.iter().chain(&self.ingress)
    }

    /// Returns whether the task may reach addresses outside its networks: every task may, except one that has internal
    /// networks only.
    pub fn has_outbound_access(&self) -> bool {
        self.attachments.is_empty() || self.attachments.iter().any(|attachment| !attachment.network.internal)
    }

    /// The task's own addresses on its networks.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.attachments.iter().flat_map(|attachment| &attachment.addresses).map(IpNet::addr)
    }

    pub fn to_sandbox(&self) -> netdriver::Sandbox {
        let attachments = self.attachments.iter().map(Attachment::to_netdriver).collect();
        netdriver::Sandbox {
            attachments,
            outbound: self.has_outbound_access(),
            resolver: true,
            ingress: self.ingress.as_ref().map(Attachment::to_netdriver),
            host_ports: self.host_ports.clone(),
        }
    }
}

impl Attachment {
    fn from_wire(wire: &wire::NetworkAttachment) -> Result<Self, Error> {
        let network = wire.network.clone().ok_or_else(|| Error::missing("network"))?;
        let network = OverlayNetwork::from_model(network.try_into().within("network")?).within("network")?;
        let addresses = wire.addresses.iter().map(|text| {
            text.parse().map_err(|_| Error::invalid("addresses", text, "an IP address with mask length"))
        });
        let addresses = addresses.collect::<Result<Vec<IpNet>, _>>()?;
        if addresses.is_empty() {
            return Err(Error::missing("addresses"));
        }
        Ok(Self { network: Arc::new(network), addresses })
    }

    fn to_netdriver(&self) -> netdriver::Attachment {
        let mac = interface_mac(self.addresses.iter().map(IpNet::addr));
        let has_address_in = |net: &IpNet| self.addresses.iter().any(|address| net.contains(&address.addr()));
        let subnets = self.network.subnets.iter().map(|subnet| subnet.net);
        netdriver::Attachment {
            network: network_key(&self.network.id),
            mac: mac.expect("`from_wire` refuses an attachment without address"),
            addresses: self.addresses.clone(),
            subnets: subnets.filter(|net| !has_address_in(net)).collect(),
        }
    }
}

impl OverlayNetwork {
    pub fn from_model(network: Network) -> Result<Self, Error> {
        let driver = &network.spec.driver.name;
        if !matches!(driver.as_str(), "" | OVERLAY_DRIVER) {
            return Err(Error::invalid("spec.driver_config.name", driver, "overlay"));
        }
        let encrypted = network.is_encrypted();
        let state = network.state.ok_or_else(|| Error::missing("driver_state"))?;
        if state.vni == 0 {
            return Err(Error::invalid("driver_state.options.vxlanid_list", 0, "1 to 16777215"));
        }
        if state.subnets.is_empty() {
            return Err(Error::missing("ipam.configs"));
        }
        let mtu = state.options.get(MTU_OPTION).or_else(|| network.spec.driver.options.get(MTU_OPTION));
        let mtu = mtu.map(|text| {
            let field = format!("driver_state.options.{MTU_OPTION}");
            text.parse().map_err(|_| Error::invalid(field, text, "bytes, to 65535"))
        });
        Ok(Self {
            id: network.id,
            name: network.spec.annotations.name,
            vni: state.vni,
            subnets: state.subnets.iter().map(|s| Subnet { net: s.net, gateway: s.gateway }).collect(),
            mtu: mtu.transpose()?,
            internal: network.spec.internal,
            encrypted,
            ingress: network.spec.ingress,
        })
    }
}

/// The name of a network in `netdriver`.
pub fn network_key(id: &NetworkId) -> NetworkKey {
    NetworkKey::new(id.as_str())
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

fn dns_config(task: &wire::Task) -> Option<&wire::container_spec::DnsConfig> {
    let runtime = task.spec.as_ref()?.runtime.as_ref();
    let Some(wire::task_spec::Runtime::Container(container)) = runtime else { return None };
    container.dns_config.as_ref()
}

fn nameservers(task: &wire::Task) -> Result<Vec<IpAddr>, Error> {
    let servers = dns_config(task).into_iter().flat_map(|config| &config.nameservers);
    let field = "spec.container.dns_config.nameservers";
    servers.map(|text| text.parse().map_err(|_| Error::invalid(field, text, "an IP address"))).collect()
}

fn resolver(task: &wire::Task) -> Dns {
    let config = dns_config(task).cloned().unwrap_or_default();
    Dns { search: config.search, options: config.options }
}
