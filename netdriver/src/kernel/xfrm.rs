//! Reads and changes the kernel's IPsec state (XFRM): security associations and outgoing policies.
//!
//! This driver recognises its own by their request id, which is a fixed byte followed by the VNI. The same number is
//! the mark that nftables gives to the packets of a network, and by which they find their policies.
//!
//! Extended sequence numbers are always on. Both ends must agree on them, every kernel with ESP has them since 2011,
//! and without them the 2^32 numbers of an association are used up within an hour.

use std::fs::File;
use std::net::IpAddr;
use std::{fmt, io};

use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REQUEST, NetlinkMessage};
use netlink_packet_xfrm::constants::{AF_INET, AF_INET6};
use netlink_packet_xfrm::policy::{DelGetMessage as PolicyId, ModifyMessage as PolicyMessage};
use netlink_packet_xfrm::state::{DelGetMessage as StateId, GetDumpMessage, ModifyMessage as StateMessage};
use netlink_packet_xfrm::{
    Address, AlgAead, Mark, ReplayEsn, Selector, UserTemplate, XFRM_ALG_AEAD_NAME_LEN, XfrmAttrs, XfrmMessage,
};
use netlink_proto::ConnectionHandle;
use netlink_sys::protocols::NETLINK_XFRM;
use netlink_sys::{AsyncSocket, SocketAddr};
use tokio::task::JoinSet;

use super::netlink::{self, NetlinkError};
use super::netns;
use crate::esp::KeyMaterial;

const ALGORITHM: &[u8] = b"rfc4106(gcm(aes))";
const ICV_BITS: u32 = 128;
const ESP: u8 = 50;
const UDP: u8 = 17;
/// `XFRM_MODE_TRANSPORT`, `XFRM_POLICY_OUT` and `XFRM_STATE_ESN` of linux/xfrm.h.
const TRANSPORT: u8 = 0;
const POLICY_OUT: u8 = 1;
const EXTENDED_SEQUENCE: u8 = 128;
/// The number of packets of one association that may overtake each other. RFC 4303 recommends 64, and more for high
/// speeds.
const REPLAY_WINDOW: u32 = 1024;

/// The first byte of the driver's request ids and packet marks. The VNI follows.
const MARK_PREFIX: u32 = 0x53 << 24;
const VNI_MASK: u32 = (1 << 24) - 1;

/// The request id, and packet mark, of a network.
pub fn reqid(vni: u32) -> u32 {
    MARK_PREFIX | vni
}

fn vni(reqid: u32) -> Option<u32> {
    (reqid & !VNI_MASK == MARK_PREFIX).then_some(reqid & VNI_MASK)
}

/// The numbers by which the kernel identifies an association. The protocol is always ESP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AssociationId {
    pub destination: IpAddr,
    pub spi: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Association {
    pub id: AssociationId,
    pub source: IpAddr,
    pub vni: u32,
    /// The association accepts only packets to this UDP port. `None`: to any.
    pub port: Option<u16>,
    /// `None`: the kernel still waits for a key daemon to complete the association, or the algorithm is another one.
    pub material: Option<KeyMaterial>,
}

/// An outgoing policy: packets of a network to one peer go through the association with this SPI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    pub source: IpAddr,
    pub destination: IpAddr,
    pub port: u16,
    pub vni: u32,
    pub spi: u32,
}

impl fmt::Display for AssociationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IPsec association 0x{:08x} to {}", self.spi, self.destination)
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IPsec policy for VNI {} to {}: 0x{:08x}", self.vni, self.destination, self.spi)
    }
}

pub struct Xfrm {
    handle: ConnectionHandle<XfrmMessage>,
    /// The task that polls the socket. Dropping it aborts the task and closes the socket.
    _driver: JoinSet<()>,
}

impl Xfrm {
    /// Opens a socket in `namespace`; `None` is the process's own.
    pub async fn open(namespace: Option<&File>) -> io::Result<Self> {
        let open = || netlink_proto::new_connection::<XfrmMessage>(NETLINK_XFRM);
        let (mut connection, handle, _) = netns::run_in(namespace, open).await??;
        let socket = connection.socket_mut().socket_mut();
        socket.set_ext_ack(true)?;
        socket.set_cap_ack(true)?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        Ok(Self { handle, _driver: driver })
    }

    /// Reads the associations and policies of this driver.
    pub async fn read(&self) -> Result<(Vec<Association>, Vec<Policy>), NetlinkError> {
        let states = self.exchange(XfrmMessage::GetDumpSa(GetDumpMessage::default()), NLM_F_DUMP).await?;
        let policies = self.exchange(XfrmMessage::GetPolicy(PolicyId::default()), NLM_F_DUMP).await?;
        Ok((
            states.iter().filter_map(parse_association).collect(),
            policies.iter().filter_map(parse_policy).collect(),
        ))
    }

    /// Adds an association; fails if it exists.
    pub async fn add(&self, association: &Association) -> Result<(), NetlinkError> {
        let flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL;
        self.exchange(XfrmMessage::AddSa(state(association)), flags).await.map(|_| ())
    }

    pub async fn remove(&self, id: &AssociationId) -> Result<(), NetlinkError> {
        let mut message = StateId::default();
        message.user_sa_id.destination(&id.destination);
        message.user_sa_id.spi = id.spi;
        message.user_sa_id.proto = ESP;
        self.exchange(XfrmMessage::DeleteSa(message), NLM_F_ACK).await.map(|_| ())
    }

    /// Adds a policy or replaces it.
    pub async fn set_policy(&self, policy: &Policy) -> Result<(), NetlinkError> {
        let mut message = PolicyMessage::default();
        message.user_policy_info.selector = selector(policy.source, policy.destination, policy.port);
        message.user_policy_info.direction = POLICY_OUT;
        let mut template = UserTemplate::default();
        template.source(&policy.source);
        template.destination(&policy.destination);
        template.protocol(ESP);
        template.mode(TRANSPORT);
        template.spi(policy.spi);
        template.reqid(reqid(policy.vni));
        message.nlas = vec![mark(policy.vni), XfrmAttrs::Template(vec![template])];
        self.exchange(XfrmMessage::UpdatePolicy(message), NLM_F_ACK).await.map(|_| ())
    }

    pub async fn remove_policy(&self, policy: &Policy) -> Result<(), NetlinkError> {
        let mut message = PolicyId::default();
        message.user_policy_id.selector = selector(policy.source, policy.destination, policy.port);
        message.user_policy_id.direction = POLICY_OUT;
        message.nlas = vec![mark(policy.vni)];
        self.exchange(XfrmMessage::DeletePolicy(message), NLM_F_ACK).await.map(|_| ())
    }

    /// Adds an association without encryption, which needs nothing of the kernel but ESP. For testing what the kernel
    /// can do.
    pub async fn add_null_association(&self, between: (IpAddr, IpAddr)) -> Result<(), NetlinkError> {
        let id = AssociationId { destination: between.1, spi: 0x1001 };
        let none = Association { id, source: between.0, vni: 1, port: None, material: None };
        let mut message = state(&none);
        let name = |text: &[u8]| padded(text);
        message.nlas = vec![
            XfrmAttrs::EncryptionAlg(netlink_packet_xfrm::Alg {
                alg_name: name(b"ecb(cipher_null)"),
                alg_key_len: 0,
                alg_key: Vec::new(),
            }),
            XfrmAttrs::AuthenticationAlg(netlink_packet_xfrm::Alg {
                alg_name: name(b"digest_null"),
                alg_key_len: 0,
                alg_key: Vec::new(),
            }),
        ];
        message.user_sa_info.flags = 0;
        self.exchange(XfrmMessage::AddSa(message), NLM_F_ACK).await.map(|_| ())
    }

    async fn exchange(&self, message: XfrmMessage, flags: u16) -> Result<Vec<XfrmMessage>, NetlinkError> {
        let mut request = NetlinkMessage::from(message);
        request.header.flags = NLM_F_REQUEST | flags;
        let handle = self.handle.clone();
        let kernel = SocketAddr::new(0, 0);
        netlink::collect(handle.request(request, kernel).map_err(|_| NetlinkError::Closed)?).await
    }
}

pub(crate) fn state(association: &Association) -> StateMessage {
    let mut message = StateMessage::default();
    let info = &mut message.user_sa_info;
    info.source(&association.source);
    info.destination(&association.id.destination);
    info.id.proto = ESP;
    info.id.spi = association.id.spi;
    info.mode = TRANSPORT;
    info.reqid = reqid(association.vni);
    info.flags = EXTENDED_SEQUENCE;
    if let Some(port) = association.port {
        info.selector = selector(association.source, association.id.destination, port);
    }
    let replay = ReplayEsn {
        bmp_len: REPLAY_WINDOW.div_ceil(u32::BITS),
        replay_window: REPLAY_WINDOW,
        ..ReplayEsn::default()
    };
    message.nlas = vec![XfrmAttrs::ReplayStateEsn(replay)];
    if let Some(material) = &association.material {
        message.nlas.push(XfrmAttrs::EncryptionAlgAead(AlgAead {
            alg_name: padded(ALGORITHM),
            alg_key_len: u32::try_from(material.expose().len() * 8).expect("a key has few bytes"),
            alg_icv_len: ICV_BITS,
            alg_key: material.expose().to_vec(),
        }));
    }
    message
}

fn padded(text: &[u8]) -> [u8; XFRM_ALG_AEAD_NAME_LEN] {
    std::array::from_fn(|i| text.get(i).copied().unwrap_or(0))
}

/// Selects UDP packets from one address to a port of the other.
fn selector(source: IpAddr, destination: IpAddr, port: u16) -> Selector {
    let bits = if source.is_ipv4() { 32 } else { 128 };
    let mut selector = Selector::default();
    selector.source_prefix(&source, bits);
    selector.destination_prefix(&destination, bits);
    selector.proto = UDP;
    selector.dport = port;
    selector.dport_mask = u16::MAX;
    selector
}

fn mark(vni: u32) -> XfrmAttrs {
    XfrmAttrs::Mark(Mark { value: reqid(vni), mask: u32::MAX })
}

pub(crate) fn parse_association(message: &XfrmMessage) -> Option<Association> {
    let XfrmMessage::AddSa(message) = message else { return None };
    let info = &message.user_sa_info;
    let vni = vni(info.reqid).filter(|_| info.id.proto == ESP)?;
    let destination = address(&info.id.daddr, info.family)?;
    let material = message.nlas.iter().find_map(|attribute| match attribute {
        XfrmAttrs::EncryptionAlgAead(aead)
            if aead.alg_name == padded(ALGORITHM) && aead.alg_icv_len == ICV_BITS =>
        {
            KeyMaterial::parse(&aead.alg_key)
        }
        _ => None,
    });
    Some(Association {
        id: AssociationId { destination, spi: info.id.spi },
        source: address(&info.saddr, info.family)?,
        vni,
        port: (info.selector.dport_mask != 0).then_some(info.selector.dport),
        material,
    })
}

pub(crate) fn parse_policy(message: &XfrmMessage) -> Option<Policy> {
    let XfrmMessage::AddPolicy(message) = message else { return None };
    let info = &message.user_policy_info;
    let template = message.nlas.iter().find_map(|attribute| match attribute {
        XfrmAttrs::Template(templates) => templates.first(),
        _ => None,
    })?;
    let vni = vni(template.reqid).filter(|_| info.direction == POLICY_OUT)?;
    Some(Policy {
        source: address(&info.selector.saddr, info.selector.family)?,
        destination: address(&info.selector.daddr, info.selector.family)?,
        port: info.selector.dport,
        vni,
        spi: template.id.spi,
    })
}

fn address(address: &Address, family: u16) -> Option<IpAddr> {
    match family {
        AF_INET => Some(address.to_ipv4().into()),
        AF_INET6 => Some(address.to_ipv6().into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_associations_are_recognised_by_the_request_id() {
        assert_eq!(vni(reqid(4097)), Some(4097));
        assert_eq!(vni(reqid(VNI_MASK)), Some(VNI_MASK));
        // The request id of Docker's overlay networks, and those that key daemons count up.
        assert!([13_681_891, 1, 16384].iter().all(|reqid| vni(*reqid).is_none()));
    }
}
