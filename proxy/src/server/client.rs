//! The facts about a client that come from its connection, rather than from its headers.

use std::net::IpAddr;

use http::HeaderValue;

pub struct Client {
    pub address: IpAddr,
    /// The address, formatted once for the forwarding headers of all requests.
    pub address_header: HeaderValue,
    pub has_tls: bool,
}

impl Client {
    pub fn new(address: IpAddr, has_tls: bool) -> Self {
        let address_header = address.to_string().try_into().expect("an IP address is printable");
        Self { address, address_header, has_tls }
    }
}
