//! Tells load balancers over HTTP whether this node serves a published port: `GET /ports/8080` or `/ports/53/udp`.

use std::future::ready;
use std::sync::Arc;

use http::StatusCode;
use proto::model::{Port, Protocol};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::plain_http::{self, Page, text};

/// `serves` decides about one port.
pub async fn serve(
    listener: TcpListener,
    serves: impl Fn(Port) -> bool + Send + Sync + 'static,
    stop: CancellationToken,
) {
    plain_http::serve(listener, Arc::new(move |path| Box::pin(ready(page(path, &serves)))), stop).await;
}

fn page(path: &str, serves: impl Fn(Port) -> bool) -> Page {
    match port_in(path) {
        None => text(StatusCode::NOT_FOUND, "expected /ports/<port> or /ports/<port>/<tcp|udp|sctp>"),
        Some(port) if serves(port) => text(StatusCode::OK, &format!("this node serves port {port}")),
        Some(port) => text(StatusCode::SERVICE_UNAVAILABLE, &format!("this node does not serve port {port}")),
    }
}

fn port_in(path: &str) -> Option<Port> {
    let port = path.strip_prefix("/ports/")?.trim_end_matches('/');
    let (number, protocol) = port.split_once('/').unwrap_or((port, Protocol::Tcp.name()));
    Some(Port { protocol: Protocol::from_name(protocol)?, number: number.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_names_the_port() {
        let status = |path| {
            let serves = |port| port == Port { protocol: Protocol::Udp, number: 53 };
            page(path, serves).status().as_u16()
        };
        let paths = ["/ports/53/udp", "/ports/53/UDP/", "/ports/53", "/ports/70000", "/ports/53/icmp", "/"];
        assert_eq!(paths.map(status), [200, 200, 503, 404, 404, 404]);
    }
}
