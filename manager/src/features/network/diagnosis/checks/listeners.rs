//! The TCP sockets on which a task listens, and what they say about a port that does not answer.

use std::net::{IpAddr, SocketAddr};

/// The address of the node's name server in the namespace of a task.
const RESOLVER: [u8; 4] = [127, 0, 0, 11];

pub struct Listeners(Vec<SocketAddr>);

impl Listeners {
    /// Reads a node's answer, and leaves out the node's own name server.
    pub fn parse(listening: &[String]) -> Self {
        let sockets = listening.iter().filter_map(|text| text.parse::<SocketAddr>().ok());
        Self(sockets.filter(|socket| socket.ip() != IpAddr::from(RESOLVER)).collect())
    }

    /// Returns whether clients outside the task can connect to the port.
    pub fn serve(&self, port: u16) -> bool {
        self.0.iter().any(|socket| socket.port() == port && !socket.ip().is_loopback())
    }

    /// Returns whether a socket is bound to this address, or to a wildcard that covers it.
    pub fn accept(&self, address: SocketAddr) -> bool {
        let is_wildcard = |socket: &SocketAddr| {
            socket.ip().is_unspecified()
                && socket.port() == address.port()
                && (socket.is_ipv6() || address.is_ipv4())
        };
        self.0.contains(&address) || self.0.iter().any(is_wildcard)
    }

    /// Says where the task listens instead of `port`, and what to change.
    pub fn remedy(&self, port: u16) -> String {
        if let Some(own) = self.0.iter().find(|socket| socket.port() == port && socket.ip().is_loopback()) {
            return format!("it listens on {own} only: let it listen on 0.0.0.0 or the task's address");
        }
        let list: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        match list.as_slice() {
            [] => "the task listens on no TCP port: see in `swarmctl service logs` whether it has started"
                .into(),
            list => format!(
                "the task listens on {}: send the traffic there, or let the program listen on port {port}",
                list.join(", ")
            ),
        }
    }
}
