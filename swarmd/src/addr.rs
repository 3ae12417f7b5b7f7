//! Chooses the addresses on which a node listens, and those that it advertises to others.
//!
//! An address that the user leaves out is chosen only if there is one by which other machines reach this one. Otherwise
//! the error lists them all.

mod assignment;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use ipnet::IpNet;
use netdriver::{HostAddress, Netdriver, Reach};
use worker::local_address;

pub use assignment::Assignment;

/// The default port of managers, as in Docker.
pub const PORT: u16 = 2377;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{field} {value:?}: expected an IP address or the name of a network interface, optionally with a port"
    )]
    Invalid { field: &'static str, value: String },
    #[error("{field}: interface {name} has no address")]
    NoAddress { field: &'static str, name: String },
    #[error(
        "cannot choose an address to advertise: this machine has {found}; name one with --advertise-addr"
    )]
    Ambiguous { found: String },
    #[error(
        "cannot choose an address to advertise: this machine reaches the manager from {narrow}, which may be a floating \
         address, and also has {wide}; name the one that stays on this machine with --advertise-addr"
    )]
    MayFloat { narrow: IpAddr, wide: IpAddr },
    #[error("{field} {value:?}: others cannot reach it; name an address of this machine")]
    Unspecified { field: &'static str, value: String },
    #[error(
        "--advertise-addr {advertise}: the node cannot be reached there while it listens on {listen}; use --listen-addr {remedy}"
    )]
    Families { advertise: SocketAddr, listen: SocketAddr, remedy: SocketAddr },
    #[error("{value:?} is not the address of a manager: expected <host>[:<port>]")]
    Manager { value: String },
    #[error("cannot list the addresses of this machine")]
    List(#[source] netdriver::Error),
    #[error("no route to manager {addr}")]
    Route { addr: String, source: io::Error },
}

/// The address on which a node listens, and the one that others use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeAddresses {
    pub listen: SocketAddr,
    pub advertise: SocketAddr,
}

/// `--listen-addr` (empty: all addresses) and `--advertise-addr` (empty: `default`, else the address by which others
/// reach the machine, if there is only one). `locals` are the addresses of this machine, as [`locals()`] returns them.
///
/// Each takes its port from the other one unless it has its own. A node that advertises an IPv6 address also listens on
/// IPv6.
pub fn choose(
    listen: &str,
    advertise: &str,
    default: Option<IpAddr>,
    locals: &[HostAddress],
) -> Result<NodeAddresses, Error> {
    let listen = match listen {
        "" => None,
        given => Some(with_port("--listen-addr", given, PORT, locals)?),
    };
    let port = listen.map_or(PORT, |listen| listen.port());
    let advertise = match (advertise, listen) {
        ("", Some(listen)) if !listen.ip().is_unspecified() => listen,
        ("", _) => SocketAddr::new(default.map_or_else(|| only(locals), Ok)?, port),
        (given, _) => reachable("--advertise-addr", given, port, locals)?,
    };
    let all: IpAddr = match advertise {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // A socket on [::] accepts IPv4, too.
    let all = SocketAddr::new(all, port);
    let listen = listen.unwrap_or(all);
    if advertise.is_ipv6() && listen.is_ipv4() || advertise.is_ipv4() && is_ipv6_only(listen.ip()) {
        return Err(Error::Families { advertise, listen, remedy: all });
    }
    Ok(NodeAddresses { listen, advertise })
}

fn is_ipv6_only(listen: IpAddr) -> bool {
    listen.is_ipv6() && !listen.is_unspecified()
}

fn reachable(
    field: &'static str,
    value: &str,
    port: u16,
    locals: &[HostAddress],
) -> Result<SocketAddr, Error> {
    let addr = with_port(field, value, port, locals)?;
    if addr.ip().is_unspecified() { Err(Error::Unspecified { field, value: value.into() }) } else { Ok(addr) }
}

/// Adds the default port to the address of a manager, unless the user has given one.
pub fn manager(value: &str) -> Result<String, Error> {
    if let Ok(ip) = value.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, PORT).to_string());
    }
    match value.rsplit_once(':') {
        None if !value.is_empty() => Ok(format!("{value}:{PORT}")),
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(value.into()),
        _ => Err(Error::Manager { value: value.into() }),
    }
}

/// The address from which this machine reaches `manager`. If the name of the manager has several addresses, IPv4 comes
/// first.
pub fn source_address(manager: &str) -> Result<IpAddr, Error> {
    let no_route = |source| Error::Route { addr: manager.into(), source };
    let resolved = ipv4_first(manager.to_socket_addrs().map_err(no_route)?);
    let mut outcome = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
    for addr in resolved {
        outcome = local_address::towards(addr);
        if outcome.is_ok() {
            break;
        }
    }
    let source = outcome.map_err(no_route)?;

    // The kernel prefers an address with a narrower mask, which floating addresses often have.
    let around = local_address::around(source).map_err(no_route)?;
    let own_mask = around.iter().find(|net| net.addr() == source).map(IpNet::prefix_len);
    match around.iter().find(|net| Some(net.prefix_len()) < own_mask) {
        Some(wider) => Err(Error::MayFloat { narrow: source, wide: wider.addr() }),
        None => Ok(source),
    }
}

fn ipv4_first(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut addresses: Vec<_> = addresses.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses
}

/// Reads `--data-path-addr`, an address or the name of an interface. Returns none if it is empty.
pub fn data_path(value: &str, locals: &[HostAddress]) -> Result<Option<IpAddr>, Error> {
    if value.is_empty() {
        return Ok(None);
    }
    let field = "--data-path-addr";
    match host(field, value, locals)? {
        addr if addr.is_unspecified() => Err(Error::Unspecified { field, value: value.into() }),
        addr => Ok(Some(addr)),
    }
}

fn with_port(
    field: &'static str,
    value: &str,
    port: u16,
    locals: &[HostAddress],
) -> Result<SocketAddr, Error> {
    if let Ok(addr) = value.parse() {
        return Ok(addr);
    }
    let bare = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
    if let Ok(addr) = bare.parse() {
        return Ok(SocketAddr::new(addr, port));
    }
    match value.rsplit_once(':') {
        Some((name, port)) => {
            let port = port.parse().map_err(|_| Error::Invalid { field, value: value.into() })?;
            Ok(SocketAddr::new(host(field, name, locals)?, port))
        }
        None => Ok(SocketAddr::new(host(field, value, locals)?, port)),
    }
}

fn host(field: &'static str, value: &str, locals: &[HostAddress]) -> Result<IpAddr, Error> {
    if let Ok(addr) = value.parse() {
        return Ok(addr);
    }
    let mut on_interface = locals.iter().filter(|local| local.device == value).peekable();
    if on_interface.peek().is_none() {
        let exists = nix::net::if_::if_nametoindex(value).is_ok();
        let name = value.to_owned();
        return Err(if exists {
            Error::NoAddress { field, name }
        } else {
            Error::Invalid { field, value: name }
        });
    }
    // IPv4 sorts before IPv6.
    let addr = on_interface.map(|local| (local.reach, local.address)).min().map(|(_, address)| address);
    addr.ok_or_else(|| Error::NoAddress { field, name: value.into() })
}

/// The address by which others reach this machine. Addresses that only some of them reach, or only containers of this
/// machine, count only if there is no better one.
fn only(locals: &[HostAddress]) -> Result<IpAddr, Error> {
    // IPv4 comes first, since most machines have some IPv6 addresses that change.
    let rank = |local: &HostAddress| (local.reach == Reach::Inside, local.address.is_ipv6(), local.reach);
    let best = locals.iter().map(rank).min();
    let candidates: Vec<_> = locals.iter().filter(|local| Some(rank(local)) == best).collect();
    match candidates.as_slice() {
        [one] => Ok(one.address),
        [] => Err(Error::Ambiguous { found: "no address".into() }),
        several => {
            let listed: Vec<String> =
                several.iter().map(|local| format!("{} ({})", local.address, local.device)).collect();
            Err(Error::Ambiguous { found: format!("several: {}", listed.join(", ")) })
        }
    }
}

/// The addresses of this machine that a node may have: no loopback, no link-local ones, and none of swarmd's own
/// bridges.
pub async fn locals(netdriver: &Netdriver) -> Result<Vec<HostAddress>, Error> {
    let mut locals = netdriver.host.host_addresses().await.map_err(Error::List)?;
    locals.retain(|HostAddress { device, address, .. }| {
        !address.is_loopback() && !is_link_local(*address) && !device.starts_with("swarm_")
    });
    Ok(locals)
}

pub fn is_link_local(addr: IpAddr) -> bool {
    match addr {
        IpAddr::V4(addr) => addr.is_link_local(),
        IpAddr::V6(addr) => addr.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(device: &str, address: &str) -> HostAddress {
        HostAddress {
            device: device.into(),
            address: address.parse().unwrap(),
            prefix_len: 24,
            reach: Reach::Others,
        }
    }

    fn with_reach(reach: Reach, device: &str, address: &str) -> HostAddress {
        HostAddress { reach, ..local(device, address) }
    }

    #[test]
    fn an_address_may_be_written_in_several_ways() {
        let locals = [local("eth0", "192.168.77.11"), local("eth0", "fd00::11")];
        for (value, expected) in [
            ("192.168.77.11", "192.168.77.11:2377"),
            ("192.168.77.11:99", "192.168.77.11:99"),
            ("eth0", "192.168.77.11:2377"),
            ("eth0:99", "192.168.77.11:99"),
            ("fd00::11", "[fd00::11]:2377"),
            ("[fd00::11]", "[fd00::11]:2377"),
            ("[fd00::11]:99", "[fd00::11]:99"),
        ] {
            assert_eq!(with_port("--advertise-addr", value, PORT, &locals).unwrap().to_string(), expected);
        }
        let error = with_port("--advertise-addr", "eth9", PORT, &locals).unwrap_err();
        assert!(matches!(error, Error::Invalid { .. }), "{error}");
    }

    #[test]
    fn the_address_of_a_manager_gets_the_default_port() {
        for (value, expected) in [
            ("192.168.77.11", "192.168.77.11:2377"),
            ("fd00::11", "[fd00::11]:2377"),
            ("h1", "h1:2377"),
            ("h1:99", "h1:99"),
        ] {
            assert_eq!(manager(value).unwrap(), expected);
        }
        for wrong in ["", ":2377", "h1:port", "h1:", "h1:99999"] {
            assert!(matches!(manager(wrong), Err(Error::Manager { .. })), "{wrong}");
        }
    }

    #[test]
    fn a_manager_with_addresses_of_both_families_is_reached_over_ipv4() {
        let resolved = ["[fd00::11]:2377", "192.168.77.11:2377"].map(|addr| addr.parse().unwrap());
        assert_eq!(ipv4_first(resolved.into_iter()), [resolved[1], resolved[0]]);
        assert_eq!(source_address("127.0.0.1:2377").unwrap(), Ipv4Addr::LOCALHOST);
    }

    #[test]
    fn with_several_addresses_the_error_lists_them() {
        let error = only(&[local("eth0", "10.0.0.1"), local("eth1", "10.1.0.1")]).unwrap_err().to_string();
        assert!(error.contains("10.0.0.1 (eth0), 10.1.0.1 (eth1)"), "{error}");
        assert_eq!(
            only(&[local("eth0", "10.0.0.1"), local("eth0", "fd00::1")]).unwrap().to_string(),
            "10.0.0.1"
        );
    }

    #[test]
    fn addresses_that_others_do_not_reach_do_not_count() {
        let docker = with_reach(Reach::Inside, "docker0", "172.17.0.1");
        let libvirt = with_reach(Reach::Inside, "virbr0", "192.168.122.1");
        let dummy = with_reach(Reach::Uncertain, "dummy0", "10.3.0.1");
        let chosen = |locals: &[&HostAddress]| {
            only(&locals.iter().map(|local| (*local).clone()).collect::<Vec<_>>())
                .map(|addr| addr.to_string())
        };
        let (eth0, eth1) = (local("eth0", "10.0.0.1"), local("eth1", "10.1.0.1"));
        assert_eq!(chosen(&[&docker, &eth0, &libvirt, &dummy]).unwrap(), "10.0.0.1");
        let error = chosen(&[&docker, &eth0, &eth1]).unwrap_err().to_string();
        assert!(error.contains("10.0.0.1 (eth0), 10.1.0.1 (eth1);"), "{error}");
        assert_eq!(chosen(&[&docker, &local("eth0", "fd00::1")]).unwrap(), "fd00::1", "it has no other IPv4");
        assert_eq!(chosen(&[&docker, &dummy]).unwrap(), "10.3.0.1");
        assert_eq!(chosen(&[&docker]).unwrap(), "172.17.0.1");
    }

    #[test]
    fn without_ipv4_the_only_ipv6_address_is_chosen() {
        assert_eq!(only(&[local("eth0", "fd00::1")]).unwrap().to_string(), "fd00::1");
        assert!(only(&[local("eth0", "fd00::1"), local("eth0", "fd00::2")]).is_err());
        assert!(only(&[]).is_err());
    }

    fn chosen(listen: &str, advertise: &str) -> Result<(String, String), String> {
        let locals = [local("eth0", "192.168.77.11"), local("eth1", "fd00::11")];
        let chosen = choose(listen, advertise, None, &locals).map_err(|error| error.to_string())?;
        Ok((chosen.listen.to_string(), chosen.advertise.to_string()))
    }

    #[test]
    fn a_node_listens_on_the_address_family_that_it_advertises() {
        for (listen, advertise, expected) in [
            ("", "", ("0.0.0.0:2377", "192.168.77.11:2377")),
            ("", "fd00::11", ("[::]:2377", "[fd00::11]:2377")),
            ("", "eth1", ("[::]:2377", "[fd00::11]:2377")),
            ("[::]:99", "", ("[::]:99", "192.168.77.11:99")),
            ("[::]:99", "fd00::11", ("[::]:99", "[fd00::11]:99")),
            ("fd00::11", "", ("[fd00::11]:2377", "[fd00::11]:2377")),
            ("0.0.0.0:99", "192.168.77.11:98", ("0.0.0.0:99", "192.168.77.11:98")),
        ] {
            let (listening, advertised) = chosen(listen, advertise).unwrap();
            assert_eq!((listening.as_str(), advertised.as_str()), expected, "{listen:?} {advertise:?}");
        }
        let refused = chosen("0.0.0.0:2377", "fd00::11").unwrap_err();
        assert_eq!(
            refused,
            "--advertise-addr [fd00::11]:2377: the node cannot be reached there while it listens on 0.0.0.0:2377; use \
             --listen-addr [::]:2377"
        );
        assert!(
            chosen("[fd00::11]:2377", "192.168.77.11").unwrap_err().contains("--listen-addr 0.0.0.0:2377")
        );
        assert!(chosen("", "::").unwrap_err().contains("others cannot reach it"));
    }

    #[test]
    fn a_joining_node_advertises_the_address_from_which_it_reaches_the_manager() {
        let locals = [local("eth0", "192.168.77.11"), local("eth0", "192.168.88.11")];
        let joined = |default: &str| choose("", "", Some(default.parse().unwrap()), &locals).unwrap();
        assert_eq!(joined("192.168.88.11").advertise.to_string(), "192.168.88.11:2377");
        assert_eq!(joined("fd00::7").listen.to_string(), "[::]:2377");
    }
}
