//! Joins a client's connection with a TCP port of a container, for `swarmctl port-forward`. Docker has no such endpoint.

use bytes::Bytes;
use engine::Engine;
use engine::container::Container;
use http::{HeaderValue, StatusCode, header};

use super::relay::Relay;
use super::target;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

/// A request without `Upgrade` connects to nothing. It tells a client at its start whether it will be let through.
pub async fn forward(engine: &Engine, container: &Container, request: &Request) -> Answer {
    let text = request.parameter("port");
    let port = text.parse().ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| Error::invalid(format!("invalid port {text:?}: expected 1 to 65535")))?;

    if !request.headers.contains_key(header::UPGRADE) {
        return Ok(response::empty(StatusCode::NO_CONTENT));
    }

    let stream = engine.exec.connect(&target(container), port).await?;
    let relay = Relay { peer: Box::new(stream), unread: Bytes::new() };
    Ok(relay.into_response(HeaderValue::from_static("application/octet-stream"), request))
}
