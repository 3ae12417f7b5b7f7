//! The program that drops cleartext packets of encrypted networks at the devices by which packets leave the host.
//!
//! It sees a packet when nftables, address translation and IPsec are done with it. So it holds back cleartext whatever
//! others have done to these. It is a program for the kernel's packet filter (classic BPF), like those of captures.

pub mod conditions;

use std::collections::BTreeSet;

use super::encryption_filter::EncryptedNetworks;

/// Instructions of linux/bpf_common.h. Loads and operations set the accumulator; a jump skips instructions.
const LOAD_BYTE: u16 = 0x30;
const LOAD_HALF: u16 = 0x28;
const LOAD_WORD: u16 = 0x20;
const AND: u16 = 0x54;
const SHIFT_RIGHT: u16 = 0x74;
const JUMP: u16 = 0x05;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

/// Offsets from which a load reads the packet's protocol and its network header: `SKF_AD_OFF + SKF_AD_PROTOCOL` and
/// `SKF_NET_OFF` of linux/filter.h.
const PROTOCOL: u32 = 0xffff_f000;
const NETWORK_HEADER: u32 = 0xfff0_0000;

/// `TC_ACT_SHOT` and `TC_ACT_UNSPEC` of linux/pkt_cls.h. The latter leaves the packet to other filters of the device.
const DROP: u32 = 2;
const PASS: u32 = u32::MAX;

const UDP: u32 = 17;

/// An IP version, and how a packet of it is known to begin with a UDP header.
struct IpVersion {
    /// `ETH_P_IP` or `ETH_P_IPV6`.
    protocol: u32,
    header_bytes: u32,
    /// Instruction and offset of a load, the mask for its result, and the result.
    conditions: &'static [(u16, u32, u32, u32)],
}

/// A header without options, as tunnels send it, of a packet that is no later fragment.
const IPV4: IpVersion = IpVersion {
    protocol: 0x0800,
    header_bytes: 20,
    conditions: &[(LOAD_BYTE, 0, 0xff, 0x45), (LOAD_BYTE, 9, 0xff, UDP), (LOAD_HALF, 6, 0x1fff, 0)],
};
const IPV6: IpVersion =
    IpVersion { protocol: 0x86dd, header_bytes: 40, conditions: &[(LOAD_BYTE, 6, 0xff, UDP)] };

#[derive(Debug, Clone, Copy)]
struct Instruction {
    code: u16,
    /// The numbers of instructions that a conditional jump skips.
    if_true: u8,
    if_false: u8,
    value: u32,
}

impl Instruction {
    fn new(code: u16, value: u32) -> Self {
        Self { code, if_true: 0, if_false: 0, value }
    }

    fn jump_if_equal(value: u32, if_true: usize, if_false: usize) -> Self {
        let skipped = |count: usize| u8::try_from(count).unwrap_or(u8::MAX);
        Self { code: JUMP_IF_EQUAL, if_true: skipped(if_true), if_false: skipped(if_false), value }
    }

    /// `struct sock_filter` of linux/filter.h.
    fn to_bytes(self) -> [u8; 8] {
        let [c0, c1] = self.code.to_ne_bytes();
        let [v0, v1, v2, v3] = self.value.to_ne_bytes();
        [c0, c1, self.if_true, self.if_false, v0, v1, v2, v3]
    }
}

/// The program in the kernel's format.
pub fn program(networks: &EncryptedNetworks) -> Vec<u8> {
    instructions(networks).into_iter().flat_map(Instruction::to_bytes).collect()
}

fn instructions(networks: &EncryptedNetworks) -> Vec<Instruction> {
    let ports: BTreeSet<u16> = networks.values().copied().collect();
    let (ipv4, ipv6) = (load_vni(&IPV4, &ports), load_vni(&IPV6, &ports));
    let mut program = vec![
        Instruction::new(LOAD_HALF, PROTOCOL),
        Instruction::jump_if_equal(IPV4.protocol, 0, ipv4.len() + 1),
    ];
    program.extend(ipv4);
    program.push(Instruction::new(JUMP, ipv6.len() as u32 + 2));
    program.push(Instruction::jump_if_equal(IPV6.protocol, 1, 0));
    program.push(Instruction::new(RETURN, PASS));
    program.extend(ipv6);
    program.push(Instruction::new(SHIFT_RIGHT, 8));
    for vni in networks.keys() {
        program.push(Instruction::jump_if_equal(*vni, 0, 1));
        program.push(Instruction::new(RETURN, DROP));
    }
    program.push(Instruction::new(RETURN, PASS));
    program
}

/// Loads the VNI and the byte after it from a VXLAN packet (RFC 7348), and lets all other packets pass.
fn load_vni(version: &IpVersion, ports: &BTreeSet<u16>) -> Vec<Instruction> {
    let udp_header = NETWORK_HEADER + version.header_bytes;
    // The position of the instruction that lets a packet pass.
    let pass = version.conditions.len() * 3 + 1 + ports.len();
    let mut part = Vec::with_capacity(pass + 2);
    for (load, offset, mask, value) in version.conditions {
        part.push(Instruction::new(*load, NETWORK_HEADER + offset));
        part.push(Instruction::new(AND, *mask));
        part.push(Instruction::jump_if_equal(*value, 0, pass - part.len() - 1));
    }
    part.push(Instruction::new(LOAD_HALF, udp_header + 2));
    for port in ports {
        part.push(Instruction::jump_if_equal(u32::from(*port), pass - part.len(), 0));
    }
    part.push(Instruction::new(RETURN, PASS));
    part.push(Instruction::new(LOAD_WORD, udp_header + 12));
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the program as the kernel does, on a packet that begins with its IP header.
    fn run(networks: &EncryptedNetworks, packet: &[u8]) -> u32 {
        let program = instructions(networks);
        let (mut position, mut accumulator) = (0, 0_u32);
        loop {
            let Instruction { code, if_true, if_false, value } = program[position];
            position += 1;
            match code {
                LOAD_HALF if value == PROTOCOL => {
                    accumulator = if packet[0] >> 4 == 4 { IPV4.protocol } else { IPV6.protocol };
                }
                LOAD_BYTE | LOAD_HALF | LOAD_WORD => {
                    let bytes = [(LOAD_BYTE, 1), (LOAD_HALF, 2), (LOAD_WORD, 4)];
                    let bytes = bytes.iter().find(|(load, _)| *load == code).unwrap().1;
                    let start = (value - NETWORK_HEADER) as usize;
                    let loaded = packet[start..start + bytes].iter();
                    accumulator = loaded.fold(0, |number, byte| number << 8 | u32::from(*byte));
                }
                AND => accumulator &= value,
                SHIFT_RIGHT => accumulator >>= value,
                JUMP => position += value as usize,
                JUMP_IF_EQUAL => {
                    position += usize::from(if accumulator == value { if_true } else { if_false });
                }
                RETURN => return value,
                other => panic!("the kernel knows no such instruction: {other:#x}"),
            }
        }
    }

    fn packet(ipv6: bool, protocol: u8, port: u16, vni: u32) -> Vec<u8> {
        let mut packet = vec![0; if ipv6 { 40 } else { 20 }];
        packet[0] = if ipv6 { 0x60 } else { 0x45 };
        packet[if ipv6 { 6 } else { 9 }] = protocol;
        packet.extend([0xc0, 0]);
        packet.extend(port.to_be_bytes());
        packet.extend([0, 0, 0, 0, 8, 0, 0, 0]);
        packet.extend((vni << 8).to_be_bytes());
        packet
    }

    #[test]
    fn only_cleartext_of_encrypted_networks_is_dropped() {
        let networks = EncryptedNetworks::from([(9, 4789), (4097, 4789), (16_777_215, 4790)]);
        for ipv6 in [false, true] {
            for (vni, port) in &networks {
                assert_eq!(run(&networks, &packet(ipv6, 17, *port, *vni)), DROP, "{vni}, IPv6: {ipv6}");
            }
            for (protocol, port, vni) in [(17, 4789, 10), (17, 53, 9), (6, 4789, 9), (50, 4789, 9)] {
                let passes = run(&networks, &packet(ipv6, protocol, port, vni)) == PASS;
                assert!(passes, "protocol {protocol}, port {port}, VNI {vni}, IPv6: {ipv6}");
            }
        }
        let mut later_fragment = packet(false, 17, 4789, 9);
        later_fragment[7] = 185;
        assert_eq!(run(&networks, &later_fragment), PASS, "it has no UDP header");
        assert_eq!(run(&EncryptedNetworks::new(), &packet(false, 17, 4789, 9)), PASS);
    }

    #[test]
    fn instructions_have_the_layout_of_the_kernel() {
        let bytes = Instruction::jump_if_equal(9, 1, 2).to_bytes();
        assert_eq!(bytes, [&0x15_u16.to_ne_bytes()[..], &[1, 2], &9_u32.to_ne_bytes()].concat()[..]);
    }
}
