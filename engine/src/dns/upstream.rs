//! Chooses the name servers for names that no network of a task knows.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use nix::net::if_::if_nametoindex;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::network_config::NetworkConfig;
use crate::resolv_conf::{Nameserver, ResolvConf};

const DNS_PORT: u16 = 53;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Upstream {
    /// The task has internal networks only, so there is no server that could know the name.
    None,
    /// The node's servers. Queries are sent from the host's network namespace.
    Node,
    /// The servers of the task's `--dns`. Queries are sent from the task's own network namespace.
    Task(Vec<SocketAddr>),
}

impl Upstream {
    pub fn of(network: &NetworkConfig) -> Self {
        match &network.nameservers[..] {
            [] if network.has_outbound_access() => Self::Node,
            [] => Self::None,
            servers => Self::Task(servers.iter().map(|server| (*server, DNS_PORT).into()).collect()),
        }
    }
}

/// The node's own name servers, as its `/etc/resolv.conf` names them at the moment.
#[derive(Debug)]
pub struct NodeServers {
    path: PathBuf,
    cached: Mutex<Option<(FileVersion, Arc<[SocketAddr]>)>>,
}

/// Modification time and length: if they are the same, the file has not changed.
type FileVersion = (SystemTime, u64);

impl NodeServers {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), cached: Mutex::default() }
    }

    pub fn get(&self) -> Arc<[SocketAddr]> {
        let version = fs::metadata(&self.path).and_then(|meta| Ok((meta.modified()?, meta.len()))).ok();
        let mut cached = self.cached.lock();
        match (&*cached, version) {
            (Some((known, servers)), Some(version)) if *known == version => servers.clone(),
            (_, version) => {
                let listed = self.read_file();
                let servers: Arc<[SocketAddr]> = listed.iter().filter_map(socket_address).collect();
                // The index of a zone's device can change while the file stays the same.
                let is_cacheable = listed.iter().all(|server| server.zone.is_none());
                *cached = version.filter(|_| is_cacheable).map(|version| (version, servers.clone()));
                servers
            }
        }
    }

    pub fn resolv_conf(&self) -> ResolvConf {
        ResolvConf::parse(&fs::read_to_string(&self.path).unwrap_or_default())
    }

    fn read_file(&self) -> Vec<Nameserver> {
        let mut servers = self.resolv_conf().nameservers;
        if servers.is_empty() {
            // The C library does the same, see resolv.conf(5).
            servers.push(IpAddr::V4(Ipv4Addr::LOCALHOST).into());
        }
        servers
    }
}

/// None if the server is on the link of a device that does not exist.
fn socket_address(server: &Nameserver) -> Option<SocketAddr> {
    let (IpAddr::V6(address), Some(zone)) = (server.address, &server.zone) else {
        return Some((server.address, DNS_PORT).into());
    };
    let index = zone.parse().or_else(|_| if_nametoindex(zone.as_str())).ok()?;
    Some(SocketAddrV6::new(address, DNS_PORT, 0, index).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolv_conf_is_read_again_after_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("resolv.conf");
        let servers = NodeServers::new(&path);
        let local: SocketAddr = "127.0.0.1:53".parse().unwrap();
        assert_eq!(*servers.get(), [local]);
        fs::write(&path, "nameserver 192.0.2.1\nnameserver fd00::1\n").unwrap();
        let two = ["192.0.2.1:53", "[fd00::1]:53"].map(|text| text.parse().unwrap());
        assert_eq!(*servers.get(), two);
        assert!(Arc::ptr_eq(&servers.get(), &servers.get()), "it was read although it had not changed");
        fs::write(&path, "search x\n").unwrap();
        assert_eq!(*servers.get(), [local]);
    }

    #[test]
    fn a_link_local_server_has_the_index_of_its_device() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("resolv.conf");
        fs::write(&path, "nameserver fe80::1%none\nnameserver fe80::1%lo\nnameserver fe80::2%7\n").unwrap();
        let servers = NodeServers::new(&path).get();
        // In every network namespace, the loopback device has the index 1.
        let expected = [("fe80::1", 1), ("fe80::2", 7)]
            .map(|(text, index)| SocketAddrV6::new(text.parse().unwrap(), 53, 0, index).into());
        assert_eq!(*servers, expected);
    }
}
