//! Reads the features of a device over the netlink family `ethtool`, and sets one: `tx-checksum-ip-generic`, by which a
//! VXLAN device leaves the checksums of the packets that it sends to the device below.
//!
//! The socket blocks, and belongs to the namespace of the thread that opened it.

use super::netlink::NetlinkError;
use super::netlink::attributes::{Attributes, find, read};
use super::nfnetlink::{BlockingSocket, Message};

/// Constants of linux/ethtool_netlink.h.
const GET_FEATURES: u8 = 11;
const SET_FEATURES: u8 = 12;
const HEADER: u16 = 1;
const CHANGEABLE: u16 = 2;
const WANTED: u16 = 3;
const ACTIVE: u16 = 4;
const DEVICE_NAME: u16 = 2;
const BITS: u16 = 3;
const BIT: u16 = 1;
const BIT_NAME: u16 = 2;
const BIT_VALUE: u16 = 3;

/// The feature's name, as `ethtool -k` prints it.
const CHECKSUM: &str = "tx-checksum-ip-generic";

/// The features of one device, by their names in `ethtool -k`.
pub struct Features {
    changeable: Vec<String>,
    active: Vec<String>,
}

impl Features {
    pub fn is_active(&self, feature: &str) -> bool {
        self.active.iter().any(|name| name == feature)
    }

    /// Returns whether the device has the feature, but does not use it.
    pub fn is_disabled(&self, feature: &str) -> bool {
        self.changeable.iter().any(|name| name == feature) && !self.is_active(feature)
    }
}

pub struct Ethtool {
    socket: BlockingSocket,
    family: u16,
}

impl Ethtool {
    pub fn open() -> Result<Self, NetlinkError> {
        let (socket, family) = BlockingSocket::open_generic("ethtool")?;
        Ok(Self { socket, family })
    }

    pub fn features(&mut self, device: &str) -> Result<Features, NetlinkError> {
        let reply = self.request(GET_FEATURES, header(device))?;
        let bits =
            |set| read(reply.first().and_then(|features| find(features, &[set, BITS])).unwrap_or_default());
        let name = |bit: &[u8]| {
            Some(String::from_utf8_lossy(find(bit, &[BIT_NAME])?.strip_suffix(&[0])?).into_owned())
        };

        // The first set lists all features and marks its members, and the second lists only its members.
        let changeable = bits(CHANGEABLE).filter(|(_, bit)| find(bit, &[BIT_VALUE]).is_some());
        Ok(Features {
            changeable: changeable.filter_map(|(_, bit)| name(bit)).collect(),
            active: bits(ACTIVE).filter_map(|(_, bit)| name(bit)).collect(),
        })
    }

    pub fn checksum_offload(&mut self, device: &str) -> Result<bool, NetlinkError> {
        Ok(self.features(device)?.is_active(CHECKSUM))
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
