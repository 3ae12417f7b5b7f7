//! Reads the addresses of this machine from the kernel, and finds the one from which it reaches another machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use ipnet::IpNet;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;

/// A port for looking up a route, to which nothing is sent.
pub(crate) const ANY_PORT: u16 = 9;

/// All addresses of this machine, also those that only it can reach, with their devices.
fn all() -> nix::Result<Vec<(String, IpNet)>> {
    let ip = |storage: SockaddrStorage| {
        let v4 = storage.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
        v4.or_else(|| storage.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
    };
    let addresses = getifaddrs()?.filter_map(|interface| {
        let net = IpNet::with_netmask(ip(interface.address?)?, ip(interface.netmask?)?).ok()?;
        // The label of an address, such as `eth0:vip`, begins with its device.
        Some((interface.interface_name.split(':').next()?.to_owned(), net))
    });
    Ok(addresses.collect())
}

/// The addresses on the device of `address` whose subnets contain it, including itself.
pub fn around(address: IpAddr) -> io::Result<Vec<IpNet>> {
    let all = all()?;
    let device = all.iter().find(|(_, net)| net.addr() == address).map(|(device, _)| device);
    let around = all.iter().filter(|(other, net)| Some(other) == device && net.contains(&address));
    Ok(around.map(|(_, net)| *net).collect())
}

/// The address of this machine at which packets for its address `advertised` arrive. If no device has that one, a
/// router translates it, and they arrive at the address from which the machine reaches that router.
pub fn behind(advertised: IpAddr) -> io::Result<IpAddr> {
    let is_local = all()?.iter().any(|(_, net)| net.addr() == advertised);
    if is_local { Ok(advertised) } else { towards(SocketAddr::new(advertised, ANY_PORT)) }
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
