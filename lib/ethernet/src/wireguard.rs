//! The port and the addresses of the WireGuard underlay, on which managers and nodes agree.

use std::net::Ipv4Addr;

/// The number of the managers' TCP port, since 51820 often belongs to a VPN of the operator.
pub const PORT: u16 = 2377;
/// The subnet of tunnel addresses. The probe subnet follows it, and has the same size.
pub const SUBNET: Ipv4Addr = Ipv4Addr::new(169, 254, 64, 0);
pub const PREFIX_LEN: u8 = 19;

/// The address at which the node with this tunnel address is reached only directly, never through a relay.
pub const fn probe_address(tunnel: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from_bits(tunnel.to_bits() | 1 << (32 - PREFIX_LEN))
}
