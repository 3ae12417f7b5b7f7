//! Tells load balancers over HTTP whether this node serves a published port: `GET /ports/8080` or `/ports/53/udp`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proto::model::{Port, Protocol};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Anybody can connect, so connections are limited in number and time.
const MAX_CONNECTIONS: usize = 256;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The smallest buffer that hyper accepts, and so the limit of a request.
const MAX_REQUEST_BYTES: usize = 8192;
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Answers until `stop`. `serves` decides about one port.
pub async fn serve(
    listener: TcpListener,
    serves: impl Fn(Port) -> bool + Send + Sync + 'static,
    stop: CancellationToken,
) {
    let (serves, mut connections) = (Arc::new(serves), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
        };
        let Ok((stream, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let serves = Arc::clone(&serves);
        let service =
            service_fn(move |request| std::future::ready(Ok::<_, Infallible>(answer(&request, &*serves))));
        let mut server = http1::Builder::new();
        let connection = server
            .keep_alive(false)
            .max_buf_size(MAX_REQUEST_BYTES)
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
    }
}

fn answer<B>(request: &Request<B>, serves: &impl Fn(Port) -> bool) -> Response<String> {
    // HAProxy asks with OPTIONS unless it is told otherwise.
    let is_read = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
    let (status, text) = match port_in(request.uri().path()) {
        _ if !is_read => (StatusCode::METHOD_NOT_ALLOWED, "use GET".to_owned()),
        None => (StatusCode::NOT_FOUND, "expected /ports/<port> or /ports/<port>/<tcp|udp|sctp>".to_owned()),
        Some(port) if serves(port) => (StatusCode::OK, format!("this node serves port {port}")),
        Some(port) => (StatusCode::SERVICE_UNAVAILABLE, format!("this node does not serve port {port}")),
    };
    let mut response = Response::new(text + "\n");
    *response.status_mut() = status;
    response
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
            answer(&Request::get(path).body(()).unwrap(), &serves).status().as_u16()
        };
        let paths = ["/ports/53/udp", "/ports/53/UDP/?x", "/ports/53", "/ports/70000", "/ports/53/icmp", "/"];
        assert_eq!(paths.map(status), [200, 200, 503, 404, 404, 404]);
    }
}
