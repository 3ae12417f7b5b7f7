//! Relays a TLS connection to a task, without decrypting it.
//!
//! Logs and metrics count such a connection as one CONNECT request.

use std::net::SocketAddr;
use std::sync::Arc;

use http::uri::Authority;
use http::{Method, Request, StatusCode};
use tokio::io::{self, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::io::InspectReader;

use super::backend::{Backend, TaskFailure};
use super::connection::Connection;
use super::delivery::{Unanswered, report};
use super::dial;
use super::error::Error;
use super::hello::{Hello, server_name};
use super::observation::Observation;
use super::permit::{Permit, Stream};
use super::refusal::Refusal;
use super::target::Target;

/// Each direction has room for two records of TLS.
const BUFFER_BYTES: usize = 33 << 10;

/// The fatal alerts `access_denied` and `internal_error` (RFC 8446, section 6).
const ACCESS_DENIED: [u8; 7] = [21, 3, 3, 0, 2, 2, 49];
const INTERNAL_ERROR: [u8; 7] = [21, 3, 3, 0, 2, 2, 80];

pub async fn relay(connection: &Arc<Connection>, target: &Target, mut client: TcpStream, hello: Box<Hello>) {
    let name = Authority::try_from(server_name(&hello.accepted.client_hello()));
    let name = name.unwrap_or_else(|_| Authority::from_static("-"));
    let mut request = Request::new(());
    *request.method_mut() = Method::CONNECT;

    let log = &connection.shared.access_log;
    let mut observation = Observation::begin(log, target, connection.client.address, &name, &request);
    if !target.gates.iter().all(|gate| gate.allows(connection.client.address)) {
        observation.refused(Refusal::Address);
        observation.finish(StatusCode::FORBIDDEN, None);
        let _ = client.write_all(&ACCESS_DENIED).await;
        return;
    }

    observation.forwarding();
    match connect(connection, target, hello.bytes).await {
        Ok((backend, task)) => {
            let entry = observation.finish(StatusCode::OK, Some(&backend.task));
            let bytes = copy(client, task, Permit::new(connection, target, &name, &request)).await;
            if let Some(mut entry) = entry {
                entry.bytes = bytes;
            }
        }
        Err(unanswered) => {
            observation.unanswered(&unanswered);
            observation.finish(unanswered.refusal().status(), None);
            let _ = client.write_all(&INTERNAL_ERROR).await;
        }
    }
}

/// Sends the hello to the first task that accepts a connection.
async fn connect(
    connection: &Connection,
    target: &Target,
    hello: Vec<u8>,
) -> Result<(Arc<Backend>, TcpStream), Unanswered> {
    let Target { route, service, .. } = target;
    let header = route.proxy_protocol.map(|version| connection.endpoints.header(version));
    let preface = [header.unwrap_or_default(), hello].concat();

    let mut failed = Vec::new();
    while let Some(backend) = service.choose(None, &mut failed).await {
        let failure = match dial::tcp(SocketAddr::new(backend.address, route.port), &preface).await {
            Ok(stream) => return Ok((backend, stream)),
            Err(error) => TaskFailure { backend, error: Error::Connect(error) },
        };

        report(&connection.shared.errors, service, route.port, &failure);
        failure.backend.suspend();
        failed.push(failure);
        service.count_retry();
    }

    Err(failed.pop().map_or(Refusal::NoTask.into(), Unanswered::Failed))
}

/// Returns the number of bytes that the task has sent, even if the connection ends with a reset.
async fn copy(mut client: TcpStream, task: TcpStream, permit: Permit) -> usize {
    let mut sent = 0;
    let mut task = InspectReader::new(task, |bytes: &[u8]| sent += bytes.len());

    tokio::select! {
        _ = io::copy_bidirectional_with_sizes(&mut client, &mut task, BUFFER_BYTES, BUFFER_BYTES) => {}
        // Nothing tells what the connection carries.
        () = permit.revoked(Stream::Transfer) => {}
    }
    drop(task);
    sent
}
