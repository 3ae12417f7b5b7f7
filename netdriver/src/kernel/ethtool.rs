//! Reads and sets one feature of a device over the netlink family `ethtool`: `tx-checksum-ip-generic`, by which a VXLAN
//! device leaves the checksums of the packets that it sends to the device below.
//!
//! The socket blocks, and belongs to the namespace of the thread that opened it.

use super::netlink::NetlinkError;
use super::netlink::attributes::{Attributes, find, read};
use super::nfnetlink::{BlockingSocket, Message};

/// Constants of linux/ethtool_netlink.h.
const GET_FEATURES: u8 = 11;
const SET_FEATURES: u8 = 12;
const HEADER: u16 = 1;
const WANTED: u16 = 3;
const ACTIVE: u16 = 4;
const DEVICE_NAME: u16 = 2;
const BITS: u16 = 3;
const BIT: u16 = 1;
const BIT_NAME: u16 = 2;
const BIT_VALUE: u16 = 3;

/// The feature's name, as `ethtool -k` prints it.
const CHECKSUM: &str = "tx-checksum-ip-generic";

pub struct Ethtool {
    socket: BlockingSocket,
    family: u16,
}

impl Ethtool {
    pub fn open() -> Result<Self, NetlinkError> {
        let (socket, family) = BlockingSocket::open_generic("ethtool")?;
        Ok(Self { socket, family })
    }

    pub fn checksum_offload(&mut self, device: &str) -> Result<bool, NetlinkError> {
        let reply = self.request(GET_FEATURES, header(device))?;
        let active = reply.first().and_then(|features| find(features, &[ACTIVE, BITS])).unwrap_or_default();
        let name =
            |bit: &[u8]| find(bit, &[BIT_NAME]).and_then(|name| name.strip_suffix(&[0])).map(<[u8]>::to_vec);
        Ok(read(active).any(|(_, bit)| name(bit).as_deref() == Some(CHECKSUM.as_bytes())))
    }

    pub fn set_checksum_offload(&mut self, device: &str, on: bool) -> Result<(), NetlinkError> {
        let bit = Attributes::default().text(BIT_NAME, CHECKSUM);
        let bit = if on { bit.bytes(BIT_VALUE, &[]) } else { bit };
        let bits = Attributes::default().nest(BIT, &bit);
        let wanted = Attributes::default().nest(BITS, &bits);
        self.request(SET_FEATURES, header(device).nest(WANTED, &wanted)).map(drop)
    }

    fn request(&mut self, command: u8, attributes: Attributes) -> Result<Vec<Vec<u8>>, NetlinkError> {
        self.socket.request(&Message { kind: self.family, flags: 0, family: command, attributes })
    }
}

fn header(device: &str) -> Attributes {
    Attributes::default().nest(HEADER, &Attributes::default().text(DEVICE_NAME, device))
}
