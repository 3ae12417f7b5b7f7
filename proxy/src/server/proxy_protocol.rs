//! Reads and writes the header of HAProxy's PROXY protocol, which names the client of a relayed connection.
//!
//! Invariant: the peer's address alone decides whether a header is read. The proxy never guesses from the bytes.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use parking_lot::RwLock;
use proto::model::ProxyProtocol;
use proxy_header::{ParseConfig, ProxiedAddress, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// This leaves room for the extensions that cloud balancers add.
const MAX_HEADER_BYTES: usize = 4096;

/// The addresses whose connections begin with a header.
#[derive(Default)]
pub struct Balancers(RwLock<Vec<IpNet>>);

impl Balancers {
    pub fn set(&self, subnets: &[String]) {
        *self.0.write() = subnets.iter().filter_map(|subnet| subnet.parse().ok()).collect();
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.read().iter().any(|subnet| subnet.contains(&address))
    }
}

/// The two ends of the connection that the client has opened. They have the same address family.
#[derive(Clone, Copy)]
pub struct Endpoints {
    source: SocketAddr,
    destination: SocketAddr,
}

impl Endpoints {
    /// Takes two addresses of one family. A socket for both families reports IPv4 as mapped IPv6 addresses.
    pub fn new(source: SocketAddr, destination: SocketAddr) -> Self {
        let canonical = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        let unmapped = Self { source: canonical(source), destination: canonical(destination) };

        let has_one_family = unmapped.source.is_ipv4() == unmapped.destination.is_ipv4();
        if has_one_family { unmapped } else { Self { source, destination } }
    }

    pub fn client(&self) -> IpAddr {
        self.source.ip().to_canonical()
    }

    pub fn header(&self, version: ProxyProtocol) -> Vec<u8> {
        let header = ProxyHeader::with_address(ProxiedAddress::stream(self.source, self.destination));
        let mut bytes = Vec::new();

        let encoded = match version {
            ProxyProtocol::V1 => header.encode_v1(&mut bytes),
            ProxyProtocol::V2 => header.encode_v2(&mut bytes),
        };
        encoded.expect("both ends have the same family");
        bytes
    }
}

/// Consumes the header, and nothing after it. Returns `None` for a balancer's health check, which names no client
/// or closes at once.
pub async fn read(stream: &mut TcpStream) -> io::Result<Option<Endpoints>> {
    let mut buffer = vec![0; MAX_HEADER_BYTES];
    let mut consumed = 0;

    while consumed < MAX_HEADER_BYTES {
        let available = match stream.peek(&mut buffer[consumed..]).await {
            Ok(0) | Err(_) if consumed == 0 => return Ok(None),
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            peeked => consumed + peeked?,
        };

        match parse(&buffer[..available]) {
            Ok((endpoints, length)) => {
                stream.read_exact(&mut buffer[consumed..length]).await?;
                return Ok(endpoints);
            }
            Err(proxy_header::Error::BufferTooShort) => {
                consumed += stream.read_exact(&mut buffer[consumed..available]).await?;
            }
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Err(io::Error::other(format!("it is longer than {MAX_HEADER_BYTES} bytes")))
}

/// Also returns the length of the header.
fn parse(bytes: &[u8]) -> Result<(Option<Endpoints>, usize), proxy_header::Error> {
    let (header, length) = ProxyHeader::parse(bytes, ParseConfig::default())?;
    let endpoints = header.proxied_address().map(|it| Endpoints::new(it.source, it.destination));
    Ok((endpoints, length))
}
