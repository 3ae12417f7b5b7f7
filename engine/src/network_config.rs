//! The networks that one container is attached to, its ports and its name servers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ethernet::interface_mac;
use ipnet::IpNet;
use netdriver::{HostPort, NetworkKey, Subnet};
use proto::convert::Error;
use proto::model::{DriverState, Network, NetworkId, OVERLAY_DRIVER};

pub use netdriver::{IpvlanMode, LocalAttachment, LocalDriver, LocalNetwork, MacvlanMode, PortForward};

use crate::resolv_conf::Dns;

/// The driver option that sets the MTU of a network, with the name that Docker's drivers give it.
const MTU_OPTION: &str = "com.docker.network.driver.mtu";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkConfig {
    /// The task's networks, in the order of its interfaces.
    pub attachments: Vec<Attachment>,
    /// The attachment to the ingress network, which has no names and is not among the others.
    pub ingress: Option<Attachment>,
    pub host_ports: Vec<HostPort>,
    /// Servers for names that the task's networks do not know; if empty, the node's own servers are used.
    pub nameservers: Vec<IpAddr>,
    pub resolver: Dns,
    /// The sandbox of a user has this instead of the swarm's ports and gateway.
    pub local: Option<LocalSandbox>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalSandbox {
    /// Without any of these or of the others, the sandbox has only its loopback device.
    pub attachments: Vec<LocalAttachment>,
    /// The name of the interface for each of [`NetworkConfig::attachments`].
    pub overlay_interfaces: BTreeMap<NetworkKey, String>,
    /// True if a name server answers at 127.0.0.11.
    pub has_resolver: bool,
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

impl NetworkConfig {
    pub fn networks(&self) -> impl Iterator<Item = &NetworkId> {
        self.all_attachments().map(|attachment| &attachment.network.id)
    }

    /// The attachments with that to the ingress network.
    pub fn all_attachments(&self) -> impl Iterator<Item = &Attachment> {
        self.attachments.iter().chain(&self.ingress)
    }

    pub fn local_attachments(&self) -> impl Iterator<Item = &LocalAttachment> {
        self.local.iter().flat_map(|local| &local.attachments)
    }

    pub fn has_resolver(&self) -> bool {
        self.local.as_ref().is_none_or(|local| local.has_resolver)
    }

    /// Returns whether the task may reach addresses outside its networks: every task may, except one that has internal
    /// networks only.
    pub fn has_outbound_access(&self) -> bool {
        if self.local.is_some() {
            return self.local_attachments().any(|attachment| !attachment.network.internal);
        }
        self.attachments.is_empty() || self.attachments.iter().any(|attachment| !attachment.network.internal)
    }

    /// The task's own addresses on its networks.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let local = self.local_attachments().flat_map(|attachment| &attachment.addresses);
        self.attachments.iter().flat_map(|attachment| &attachment.addresses).chain(local).map(IpNet::addr)
    }

    pub fn to_sandbox(&self) -> netdriver::Sandbox {
        let attachments = self.attachments.iter().map(Attachment::to_netdriver).collect();
        netdriver::Sandbox {
            attachments,
            outbound: self.local.is_none() && self.has_outbound_access(),
            resolver: self.has_resolver(),
            ingress: self.ingress.as_ref().map(Attachment::to_netdriver),
            host_ports: self.host_ports.clone(),
            local: self.local.as_ref().map(|local| netdriver::LocalInterfaces {
                attachments: local.attachments.clone(),
                overlays: local.overlay_interfaces.clone(),
            }),
        }
    }
}

impl Attachment {
    fn to_netdriver(&self) -> netdriver::Attachment {
        let mac = interface_mac(self.addresses.iter().map(IpNet::addr));
        let has_address_in = |net: &IpNet| self.addresses.iter().any(|address| net.contains(&address.addr()));
        let subnets = self.network.subnets.iter().map(|subnet| subnet.net);
        netdriver::Attachment {
            network: network_key(&self.network.id),
            mac: mac.expect("an attachment has an address"),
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
        let DriverState::Overlay { vni } = state.driver;
        if vni == 0 {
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
            vni,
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
