//! Builds nftables rules from the kernel's expressions. The numbers of attributes in here are those of
//! linux/netfilter/nf_tables.h.
//!
//! Each rule has a comment with a hash of its expressions, by which the driver recognises rules of another release: the
//! kernel does not return a rule as it was given.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{LIST_ENTRY, data, expression, verdict};
use crate::family::Family;
use crate::kernel::address::octets;
use crate::kernel::netlink::attributes::Attributes;
use crate::name;

/// `NFT_REG32_00`, the first of sixteen registers of four bytes each. A value takes as many as it needs.
pub const FIRST_REGISTER: u32 = 8;
/// The first register after an address of any family.
const PORT_REGISTER: u32 = FIRST_REGISTER + 4;
/// `NFT_REG_VERDICT`
pub const VERDICT_REGISTER: u32 = 0;

/// Keys of the `meta` expression.
const META_ETHER_TYPE: u32 = 1;
pub const META_MARK: u32 = 3;
const META_IN_NAME: u32 = 6;
const META_OUT_NAME: u32 = 7;
pub const META_OUT_TYPE: u32 = 9;
const META_FAMILY: u32 = 15;
pub const META_PROTOCOL: u32 = 16;

/// Keys of the `ct` expression.
const CT_STATE: u32 = 0;
const CT_MARK: u32 = 3;
const CT_ZONE: u32 = 17;

/// Headers that the `payload` expression counts offsets from.
pub const LINK_HEADER: u32 = 0;
pub const NETWORK_HEADER: u32 = 1;
pub const TRANSPORT_HEADER: u32 = 2;

/// Operators of the `cmp` expression.
const EQUAL: u32 = 0;
const NOT_EQUAL: u32 = 1;
const AT_MOST: u32 = 3;

/// Types of the `nat` expression.
const SOURCE: u32 = 0;
const DESTINATION: u32 = 1;

/// `IFNAMSIZ`
const NAME_BYTES: usize = 16;

/// A list of expressions, which the kernel evaluates in order. A condition that does not hold ends the rule.
#[derive(Debug, Default)]
pub struct Rule(Attributes);

/// The comment of a rule with this content as `nft` encodes it: type 0, the length, and the text with a zero.
pub fn comment_for(content: &[u8]) -> Vec<u8> {
    let text = format!("{}\0", name::rules_comment(content));
    let length = u8::try_from(text.len()).expect("24 characters");
    [&[0, length], text.as_bytes()].concat()
}

impl Rule {
    pub fn expressions(&self) -> &Attributes {
        &self.0
    }

    pub fn comment(&self) -> Vec<u8> {
        comment_for(self.0.as_bytes())
    }

    pub fn when_family(self, family: Family) -> Self {
        self.meta(META_FAMILY, FIRST_REGISTER).when_equal(FIRST_REGISTER, &[family.number()])
    }

    /// Like [`when_family`](Self::when_family), for a table that sees frames.
    pub fn when_frame_of(self, family: Family) -> Self {
        let ether_type: u16 = if family == Family::V4 { 0x0800 } else { 0x86dd };
        self.meta(META_ETHER_TYPE, FIRST_REGISTER).when_equal(FIRST_REGISTER, &ether_type.to_be_bytes())
    }

    pub fn when_protocol(self, number: u8) -> Self {
        self.meta(META_PROTOCOL, FIRST_REGISTER).when_equal(FIRST_REGISTER, &[number])
    }

    pub fn when_arriving_on(self, device: &str) -> Self {
        self.when_device(META_IN_NAME, device)
    }

    pub fn when_leaving_on(self, device: &str) -> Self {
        self.when_device(META_OUT_NAME, device)
    }

    fn when_device(self, key: u32, device: &str) -> Self {
        let mut name = device.as_bytes().to_vec();
        name.resize(NAME_BYTES, 0);
        self.meta(key, FIRST_REGISTER).when_equal(FIRST_REGISTER, &name)
    }

    pub fn when_source_in(self, net: IpNet) -> Self {
        let family = Family::of(&net.addr());
        let offset = match family {
            Family::V4 => 12,
            Family::V6 => 8,
        };
        self.when_family(family)
            .load_payload(NETWORK_HEADER, offset, family.address_bytes(), FIRST_REGISTER)
            .mask(&octets(&net.netmask()))
            .when_equal(FIRST_REGISTER, &octets(&net.network()))
    }

    pub fn when_new_connection(self) -> Self {
        const NEW: u32 = 1 << 3;
        self.load_connection(CT_STATE).mask(&NEW.to_ne_bytes()).unless_zero()
    }

    /// Holds if a TCP or UDP socket would receive the packet. Of the properties of a socket, only `transparent` can also be
    /// read in the state TIME-WAIT, which a new connection from the same client port meets.
    pub fn when_socket_exists(self) -> Self {
        const IS_TRANSPARENT: u32 = 0;
        let socket = Attributes::default().be32(1, IS_TRANSPARENT).be32(2, FIRST_REGISTER);
        self.expression("socket", socket).compare(AT_MOST, FIRST_REGISTER, &[1])
    }

    pub fn when_in_set(self, set: &str, key: u32) -> Self {
        self.expression("lookup", Attributes::default().text(1, set).be32(2, key))
    }

    pub fn when_equal(self, register: u32, value: &[u8]) -> Self {
        self.compare(EQUAL, register, value)
    }

    pub fn unless_equal(self, register: u32, value: &[u8]) -> Self {
        self.compare(NOT_EQUAL, register, value)
    }

    pub fn unless_zero(self) -> Self {
        self.unless_equal(FIRST_REGISTER, &0_u32.to_ne_bytes())
    }

    fn compare(self, operator: u32, register: u32, value: &[u8]) -> Self {
        let value = Attributes::default().bytes(data::VALUE, value);
        self.expression("cmp", Attributes::default().be32(1, register).be32(2, operator).nest(3, &value))
    }

    /// Clears the bits of the first register that the mask does not have.
    fn mask(self, mask: &[u8]) -> Self {
        let value = |value: &[u8]| Attributes::default().bytes(data::VALUE, value);
        let length = u32::try_from(mask.len()).expect("a mask is no longer than an address");
        let registers = Attributes::default().be32(1, FIRST_REGISTER).be32(2, FIRST_REGISTER).be32(3, length);
        self.expression("bitwise", registers.nest(4, &value(mask)).nest(5, &value(&vec![0; mask.len()])))
    }

    /// Ends the rule for packets of another family, and loads the destination address.
    pub fn load_destination(self, family: Family) -> Self {
        let offset = destination_offset(family);
        self.when_family(family).load_payload(NETWORK_HEADER, offset, family.address_bytes(), FIRST_REGISTER)
    }

    /// Overwrites the destination address and leaves the checksums, so the old address must be written back.
    pub fn overwrite_destination(self, address: IpAddr) -> Self {
        let family = Family::of(&address);
        let loaded = self.load_value(FIRST_REGISTER, &octets(&address));
        loaded.store_without_checksum(NETWORK_HEADER, destination_offset(family), family.address_bytes())
    }

    pub fn meta(self, key: u32, to: u32) -> Self {
        self.expression("meta", Attributes::default().be32(1, to).be32(2, key))
    }

    pub fn load_payload(self, header: u32, offset: u32, bytes: u32, to: u32) -> Self {
        let data = Attributes::default().be32(1, to).be32(2, header).be32(3, offset).be32(4, bytes);
        self.expression("payload", data)
    }

    pub fn load_value(self, register: u32, value: &[u8]) -> Self {
        let value = Attributes::default().bytes(data::VALUE, value);
        self.expression("immediate", Attributes::default().be32(1, register).nest(2, &value))
    }

    fn load_connection(self, key: u32) -> Self {
        self.expression("ct", Attributes::default().be32(1, FIRST_REGISTER).be32(2, key))
    }

    /// Loads the value of a key; ends the rule if the map does not have the key.
    pub fn look_up(self, map: &str, key: u32, to: u32) -> Self {
        self.expression("lookup", Attributes::default().text(1, map).be32(2, key).be32(3, to))
    }

    pub fn random(self, to: u32, below: u32) -> Self {
        const RANDOM: u32 = 1;
        self.expression("numgen", Attributes::default().be32(1, to).be32(2, below).be32(3, RANDOM))
    }

    /// Overwrites bytes of the packet and updates the internet checksum at `checksum`.
    pub fn store_payload(self, header: u32, offset: u32, bytes: u32, from: u32, checksum: u32) -> Self {
        const INTERNET: u32 = 1;
        let data = Attributes::default().be32(5, from).be32(2, header).be32(3, offset).be32(4, bytes);
        self.expression("payload", data.be32(6, INTERNET).be32(7, checksum))
    }

    /// Overwrites bytes of the Ethernet header with the first register.
    pub fn store_in_link_header(self, offset: u32, bytes: u32) -> Self {
        self.store_without_checksum(LINK_HEADER, offset, bytes)
    }

    fn store_without_checksum(self, header: u32, offset: u32, bytes: u32) -> Self {
        let data = Attributes::default().be32(5, FIRST_REGISTER).be32(2, header);
        self.expression("payload", data.be32(3, offset).be32(4, bytes))
    }

    /// Makes the first register the mark of the connection.
    pub fn store_connection_mark(self) -> Self {
        self.expression("ct", Attributes::default().be32(2, CT_MARK).be32(4, FIRST_REGISTER))
    }

    /// Tracks the packet in the zone that the first register has. Replies are tracked in the default zone.
    pub fn store_original_zone(self) -> Self {
        const ORIGINAL: u8 = 0;
        let zone = Attributes::default().be32(2, CT_ZONE).bytes(3, &[ORIGINAL]);
        self.expression("ct", zone.be32(4, FIRST_REGISTER))
    }

    /// Gives the packet the mark of its connection, if that has one.
    pub fn restore_mark(self) -> Self {
        self.load_connection(CT_MARK).unless_zero().load_connection(CT_MARK).store_mark()
    }

    pub fn clear_mark(self) -> Self {
        self.load_value(FIRST_REGISTER, &0_u32.to_ne_bytes()).store_mark()
    }

    fn store_mark(self) -> Self {
        self.expression("meta", Attributes::default().be32(2, META_MARK).be32(3, FIRST_REGISTER))
    }

    /// Sends the frame out of the device with this index.
    pub fn forward_to(self, device: u32) -> Self {
        let loaded = self.load_value(FIRST_REGISTER, &device.to_ne_bytes());
        loaded.expression("fwd", Attributes::default().be32(1, FIRST_REGISTER))
    }

    /// Sends the packet out of the device, to the neighbour whose IP address is in the register `next_hop`.
    pub fn forward_via(self, device: u32, family: Family, next_hop: u32) -> Self {
        let data =
            Attributes::default().be32(1, FIRST_REGISTER).be32(2, next_hop).be32(3, family.number().into());
        self.load_value(FIRST_REGISTER, &device.to_ne_bytes()).expression("fwd", data)
    }

    pub fn do_not_track(self) -> Self {
        self.expression("notrack", Attributes::default())
    }

    /// Translates the destination to the address in the register.
    pub fn translate_destination(self, family: Family, address: u32) -> Self {
        self.expression("nat", translation(DESTINATION, family, address))
    }

    pub fn translate_destination_to(self, address: IpAddr, port: Option<u16>) -> Self {
        let rule = self.load_value(FIRST_REGISTER, &octets(&address));
        let nat = translation(DESTINATION, Family::of(&address), FIRST_REGISTER);
        match port {
            Some(port) => rule
                .load_value(PORT_REGISTER, &port.to_be_bytes())
                .expression("nat", nat.be32(5, PORT_REGISTER)),
            None => rule.expression("nat", nat),
        }
    }

    pub fn translate_source_to(self, address: IpAddr) -> Self {
        let rule = self.load_value(FIRST_REGISTER, &octets(&address));
        rule.expression("nat", translation(SOURCE, Family::of(&address), FIRST_REGISTER))
    }

    pub fn accept(self) -> Self {
        self.verdict(&Attributes::default().be32(verdict::CODE, verdict::ACCEPT))
    }

    pub fn drop_packet(self) -> Self {
        self.verdict(&Attributes::default().be32(verdict::CODE, verdict::DROP))
    }

    pub fn go_to(self, chain: &str) -> Self {
        self.verdict(&Attributes::default().be32(verdict::CODE, verdict::GOTO).text(verdict::CHAIN, chain))
    }

    fn verdict(self, verdict: &Attributes) -> Self {
        let value = Attributes::default().nest(data::VERDICT, verdict);
        self.expression("immediate", Attributes::default().be32(1, VERDICT_REGISTER).nest(2, &value))
    }

    pub fn reject_with_reset(self) -> Self {
        const RESET: u32 = 1;
        self.expression("reject", Attributes::default().be32(1, RESET))
    }

    pub fn reject_with_port_unreachable(self) -> Self {
        const ICMPX_UNREACHABLE: u32 = 2;
        const PORT: u8 = 1;
        self.expression("reject", Attributes::default().be32(1, ICMPX_UNREACHABLE).bytes(2, &[PORT]))
    }

    fn expression(self, name: &str, data: Attributes) -> Self {
        let expression = Attributes::default().text(expression::NAME, name).nest(expression::DATA, &data);
        Self(self.0.nest(LIST_ENTRY, &expression))
    }
}

fn destination_offset(family: Family) -> u32 {
    match family {
        Family::V4 => 16,
        Family::V6 => 24,
    }
}

fn translation(kind: u32, family: Family, address: u32) -> Attributes {
    Attributes::default().be32(1, kind).be32(2, family.number().into()).be32(3, address)
}
