//! Resolves the name of a manager, and determines the largest packet that reaches it.

use std::io;
use std::net::{IpAddr, SocketAddr};

use nix::sys::socket::{getsockopt, sockopt};
use tokio::net::lookup_host;

use crate::local_address;

/// Every link that carries IPv6 must take packets of this size (RFC 8200 section 5).
const MIN_IPV6_MTU: u32 = 1280;
/// Bytes of the headers that VXLAN adds, over IPv4 and over IPv6.
const VXLAN_OVERHEAD: [u32; 2] = [50, 70];

/// The first address of `manager` (`host:port`).
pub async fn resolve(manager: &str) -> io::Result<SocketAddr> {
    let no_address = || io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    lookup_host(manager).await?.next().ok_or_else(no_address)
}

/// No path takes more, although the loopback device has a larger MTU.
const MAX_PACKET_BYTES: u32 = 65535;

/// The largest packet, in bytes, that reaches `manager` as far as the kernel has learnt. None for IPv6.
pub async fn path_mtu(manager: &str) -> Option<u32> {
    let target = resolve(manager).await.ok().filter(SocketAddr::is_ipv4)?;
    let socket = local_address::connect(target).ok()?;
    getsockopt(&socket, sockopt::IpMtu).ok().and_then(|mtu| u32::try_from(mtu).ok())
}

/// The warning for users if tunnels get packets that are too small. `device` has the address `local` and the MTU `mtu`;
/// `path_mtu` is that of the way to `manager`.
pub fn mtu_problem(
    local: IpAddr,
    device: &str,
    mtu: u32,
    manager: &str,
    path_mtu: Option<u32>,
) -> Option<String> {
    let least = MIN_IPV6_MTU + VXLAN_OVERHEAD[usize::from(local.is_ipv6())];
    if mtu < least {
        return Some(format!(
            "the MTU of {device}, which has this node's tunnel address {local}, is {mtu}: IPv6 does not work in overlay \
             networks, and everything else is slow; at least {least} are needed"
        ));
    }
    let path_mtu = path_mtu.filter(|path_mtu| *path_mtu < mtu.min(MAX_PACKET_BYTES))?;
    Some(format!(
        "the path to manager {manager} takes packets of {path_mtu} bytes, but the MTU of {device} is {mtu}: larger packets of \
         overlay networks are lost; set the MTU of {device} to {path_mtu}, or create networks with a smaller one \
         (--opt com.docker.network.driver.mtu)"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kernel_returns_the_path_mtu() {
        assert!(path_mtu("127.0.0.1:2377").await.unwrap() >= 1500);
    }

    #[test]
    fn the_warning_names_the_required_mtu() {
        let [v4, v6]: [IpAddr; 2] = ["192.0.2.1", "2001:db8::1"].map(|addr| addr.parse().unwrap());
        let problem = |local, mtu, path_mtu| mtu_problem(local, "eth0", mtu, "m:2377", path_mtu);
        assert_eq!(problem(v4, 1500, Some(1500)), None);
        assert_eq!(problem(v4, 65536, Some(65535)), None);
        assert_eq!((problem(v4, 1330, None), problem(v6, 1350, None)), (None, None));
        assert!(problem(v4, 1329, None).unwrap().ends_with("at least 1330 are needed"));
        assert!(problem(v6, 1349, None).unwrap().ends_with("at least 1350 are needed"));
        assert!(problem(v4, 1500, Some(1400)).unwrap().contains("set the MTU of eth0 to 1400"));
    }
}
