//! Reads the addresses of this machine from the kernel, and finds the one from which it reaches another machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::ifaddrs::getifaddrs;

/// A port for looking up a route, to which nothing is sent.
pub(crate) const ANY_PORT: u16 = 9;

/// All addresses of this machine, also those that only it can reach.
fn all() -> nix::Result<Vec<IpAddr>> {
    let addresses = getifaddrs()?.filter_map(|interface| {
        let storage = interface.address?;
        let v4 = storage.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
        v4.or_else(|| storage.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
    });
    Ok(addresses.collect())
}

/// The address of this machine at which packets for its address `advertised` arrive. If no device has that one, a
/// router translates it, and they arrive at the address from which the machine reaches that router.
pub fn behind(advertised: IpAddr) -> io::Result<IpAddr> {
    if all()?.contains(&advertised) { Ok(advertised) } else { towards(SocketAddr::new(advertised, ANY_PORT)) }
}

/// The address from which this machine reaches `target`.
pub fn towards(target: SocketAddr) -> io::Result<IpAddr> {
    Ok(connect(target)?.local_addr()?.ip())
}

/// Returns a UDP socket that is connected to `target`. This looks up the route and sends nothing.
pub(crate) fn connect(target: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(target)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_reaches_itself_from_an_address_of_its_own() {
        let source = towards("127.0.0.1:2377".parse().unwrap()).unwrap();
        assert_eq!(source, Ipv4Addr::LOCALHOST);
        assert_eq!(behind(source).unwrap(), source);
        assert_eq!(behind("127.9.9.9".parse().unwrap()).unwrap(), source, "no device has it");
    }
}
