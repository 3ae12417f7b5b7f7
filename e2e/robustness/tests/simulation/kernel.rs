//! A kernel that accepts every network and does nothing.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use engine::network::{Kernel, Outcome};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use ipnet::IpNet;
use netdriver::{Desired, ResolverSockets, SandboxKey, Scope};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

pub struct IdleKernel;

#[compile_once::async_trait]
impl Kernel for IdleKernel {
    async fn ensure(&self, _: &Desired, _: Scope) -> Outcome {
        Outcome::default()
    }

    fn sandbox_path(&self, key: &SandboxKey) -> PathBuf {
        format!("/netns/{key}").into()
    }

    /// The process has a network namespace without devices, so nothing reaches these.
    async fn resolver_sockets(&self, _: &SandboxKey) -> io::Result<ResolverSockets> {
        let any = (Ipv4Addr::UNSPECIFIED, 0);
        Ok(ResolverSockets { udp: UdpSocket::bind(any).await?, tcp: TcpListener::bind(any).await? })
    }

    async fn udp_towards(&self, _: &SandboxKey, _: SocketAddr) -> io::Result<UdpSocket> {
        Err(ErrorKind::NetworkUnreachable.into())
    }

    async fn tcp_towards(&self, _: &SandboxKey, _: SocketAddr) -> io::Result<TcpSocket> {
        Err(ErrorKind::NetworkUnreachable.into())
    }

    async fn routes(&self) -> BTreeSet<IpNet> {
        BTreeSet::new()
    }

    async fn route_changes(&self) -> BoxStream<'static, ()> {
        stream::pending().boxed()
    }
}
