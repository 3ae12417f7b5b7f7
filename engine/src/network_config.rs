//! The networks that one container is attached to, its ports and its name servers.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ethernet::interface_mac;
use ipnet::{IpNet, Ipv4Net};
use netdriver::{HostPort, NetworkKey, Subnet};
use proto::convert::Error;
use proto::model::{DriverState, Network, NetworkId};

pub use netdriver::{IpvlanMode, LocalAttachment, LocalDriver, LocalNetwork, MacvlanMode, PortForward};

use crate::resolv_conf::Dns;

/// The driver option that sets the MTU of a network, with the name that Docker's drivers give it.
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// Without these routes, programs that name no interface would send multicast and broadcast to the gateway bridge.
const GROUP_ROUTES: [Ipv4Net; 2] =
    [Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 4), Ipv4Net::new_assert(Ipv4Addr::BROADCAST, 32)];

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
    /// The sandbox of a task has only its loopback device: no route to the outside, and no name server.
    pub loopback_only: bool,
    /// The sandbox of a user has this instead of the swarm's ports and gateway.
    pub local: Option<LocalSandbox>,
    /// The interfaces of a task for those `attachments` that are no overlays. [`Networks`](crate::network::Networks) adds them.
    pub node_local: Vec<LocalAttachment>,
    /// The task must not start before this node has applied the policies of its networks.
    pub has_policy: bool,
    pub egress: Option<EgressRules>,
    /// The task may reach the clouds' metadata services.
    pub reaches_metadata: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalSandbox {
    /// Without any of these or of the others, the sandbox has only its loopback device.
    pub attachments: Vec<LocalAttachment>,
    /// The name of the interface for each overlay of [`NetworkConfig::attachments`]. The others are among `attachments` too.
    pub overlay_interfaces: BTreeMap<NetworkKey, String>,
    /// True if a name server answers at 127.0.0.11.
    pub has_resolver: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EgressRules {
    /// The name under which drops are counted.
    pub service: String,
    pub rules: Arc<netdriver::Egress>,
}

/// The attachment of a task to one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    pub network: Arc<SwarmNetwork>,
    /// At least one.
    pub addresses: Vec<IpNet>,
}

/// The properties of a network that are the same for all its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwarmNetwork {
    pub id: NetworkId,
    pub name: String,
    pub driver: SwarmDriver,
    pub subnets: Vec<Subnet>,
    pub mtu: Option<u16>,
    pub internal: bool,
    pub encrypted: bool,
    pub ingress: bool,
    pub multicast: bool,
    /// The managers' object, for node-local drivers and for Docker's API on workers. Only the networks of tests have none.
    pub object: Option<Arc<Network>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwarmDriver {
    Overlay {
        vni: u32,
    },
    /// Each node derives a local network from the managers' object.
    NodeLocal,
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
        self.local.iter().flat_map(|local| &local.attachments).chain(&self.node_local)
    }

    pub(crate) fn has_node_local_driver(&self) -> bool {
        self.attachments.iter().any(|attachment| !attachment.network.is_overlay())
    }

    pub fn has_resolver(&self) -> bool {
        !self.loopback_only && self.local.as_ref().is_none_or(|local| local.has_resolver)
    }

    /// Returns whether the task may reach addresses outside its networks: every task may, except one that has internal
    /// networks or the loopback device only.
    pub fn has_outbound_access(&self) -> bool {
        if self.loopback_only {
            return false;
        }
        if self.local.is_some() {
            return self.local_attachments().any(|attachment| !attachment.network.internal);
        }
        // A macvlan network is also internal on a node where it has no parent.
        let is_internal = |network: &SwarmNetwork| {
            network.internal
                || self
                    .node_local
                    .iter()
                    .any(|of| of.network.id == network.id.as_str() && of.network.internal)
        };
        self.attachments.is_empty()
            || self.attachments.iter().any(|attachment| !is_internal(&attachment.network))
    }

    /// The task's own addresses on its networks.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.attachments.iter().flat_map(|attachment| &attachment.addresses).map(IpNet::addr)
    }

    pub fn to_sandbox(&self) -> netdriver::Sandbox {
        let overlays = self.attachments.iter().filter(|attachment| attachment.network.is_overlay());
        let mut attachments = Vec::from_iter(overlays.clone().map(Attachment::to_netdriver));
        if let Some((first, _)) = attachments.iter_mut().zip(overlays).find(|(_, of)| of.network.multicast) {
            first.subnets.extend(GROUP_ROUTES.map(IpNet::V4));
        }
        let has_gateway = self.node_local.iter().flat_map(|of| &of.gateways).any(IpAddr::is_ipv4);
        let has_local = self.local.is_some() || !self.node_local.is_empty();
        netdriver::Sandbox {
            attachments,
            outbound: self.local.is_none() && self.has_outbound_access() && !has_gateway,
            resolver: self.has_resolver(),
            ingress: self.ingress.as_ref().map(Attachment::to_netdriver),
            host_ports: self.host_ports.clone(),
            egress: self.egress.as_ref().map(|egress| egress.rules.clone()),
            reaches_metadata: self.reaches_metadata,
            local: has_local.then(|| netdriver::LocalInterfaces {
                attachments: self.local_attachments().cloned().collect(),
                overlays: self
                    .local
                    .as_ref()
                    .map(|local| local.overlay_interfaces.clone())
                    .unwrap_or_default(),
                is_of_task: self.local.is_none(),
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

impl SwarmNetwork {
    /// None unless the network is an overlay.
    pub fn vni(&self) -> Option<u32> {
        if let SwarmDriver::Overlay { vni } = self.driver { Some(vni) } else { None }
    }

    pub fn is_overlay(&self) -> bool {
        self.vni().is_some()
    }

    pub fn is_bridge(&self) -> bool {
        self.object.as_ref().is_some_and(|object| object.spec.is_bridge())
    }

    pub fn from_model(network: Network) -> Result<Self, Error> {
        let state = network.state.as_ref().ok_or_else(|| Error::missing("driver_state"))?;
        let driver = match (state.driver, network.spec.is_node_local()) {
            (DriverState::Overlay { vni: 0 }, _) => {
                return Err(Error::invalid("driver_state.options.vxlanid_list", 0, "1 to 16777215"));
            }
            (DriverState::Overlay { vni }, false) => SwarmDriver::Overlay { vni },
            (DriverState::NodeLocal, true) => SwarmDriver::NodeLocal,
            _ => {
                let name = &network.spec.driver.name;
                return Err(Error::invalid("spec.driver_config.name", name, "the driver of driver_state"));
            }
        };
        if state.subnets.is_empty() {
            return Err(Error::missing("ipam.configs"));
        }
        let mtu = state.options.get(MTU_OPTION).or_else(|| network.spec.driver.options.get(MTU_OPTION));
        let mtu = mtu.filter(|_| !network.spec.is_node_local()).map(|text| {
            let field = format!("driver_state.options.{MTU_OPTION}");
            text.parse().map_err(|_| Error::invalid(field, text, "bytes, to 65535"))
        });
        Ok(Self {
            id: network.id.clone(),
            name: network.name().to_owned(),
            driver,
            subnets: state.subnets.iter().map(|s| Subnet { net: s.net, gateway: s.gateway }).collect(),
            mtu: mtu.transpose()?,
            internal: network.spec.internal,
            encrypted: network.is_encrypted(),
            ingress: network.spec.ingress,
            multicast: network.spec.has_multicast(),
            object: Some(Arc::new(network)),
        })
    }
}

/// The name of a network in `netdriver`.
pub fn network_key(id: &NetworkId) -> NetworkKey {
    NetworkKey::new(id.as_str())
}
