//! Judges an open stream again when the protections of its location change.
//!
//! A stream is a tunnel, a connection that is passed through, or a body that does not arrive at once. Only these
//! watch their permit, so a small request costs nothing.
//!
//! Invariant: no stream outlives the right of its user and its address to open it.

use std::sync::Arc;
use std::time::Duration;

use http::uri::Authority;
use http::{HeaderMap, Method, Request, Uri};
use tokio::time::sleep;

use super::connection::Connection;
use super::headers::host_name;
use super::options::gate::Gate;
use super::options::{Checkpoint, Denial};
use super::target::Target;

/// A server of `forward-auth` does not announce that a session has ended, so it is asked this often.
const RECHECK_PERIOD: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub struct Permit {
    connection: Arc<Connection>,
    authority: Authority,
    method: Method,
    uri: Uri,
    /// Empty on a route that has no use for credentials or forwarding headers. A new login ends its streams.
    headers: HeaderMap,
    passed: Vec<Arc<Gate>>,
}

/// Says whether a client opens its stream again after it has been cut.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// An upload or a download. It may outlast the session that has begun it.
    Transfer,
    /// A WebSocket, events and the like.
    Endless,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Change,
    Period,
}

impl Permit {
    pub fn new<B>(
        connection: &Arc<Connection>,
        target: &Target,
        authority: &Authority,
        request: &Request<B>,
    ) -> Self {
        let needs_headers = !target.gates.is_empty() || !target.route.trusted.is_empty();
        Self {
            connection: connection.clone(),
            authority: authority.clone(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            headers: if needs_headers { request.headers().clone() } else { HeaderMap::new() },
            passed: target.gates.clone(),
        }
    }

    /// Returns when the stream must end.
    pub async fn revoked(mut self, stream: Stream) {
        let shared = self.connection.shared.clone();
        let mut changes = shared.table.protection_changes();
        let mut occasion = Occasion::Change;

        while self.still_passes(occasion).await {
            let is_protected = stream == Stream::Endless && !self.passed.is_empty();
            let has_session = is_protected && self.passed.iter().any(|gate| gate.forward_auth.is_some());

            occasion = tokio::select! {
                biased;
                // A proxy that has been replaced learns of no change. The client reconnects to its successor.
                () = shared.retiring.cancelled(), if is_protected => return sleep(RECHECK_PERIOD).await,
                Ok(()) = changes.changed() => Occasion::Change,
                () = sleep(RECHECK_PERIOD), if has_session => Occasion::Period,
            };
        }
    }

    async fn still_passes(&mut self, occasion: Occasion) -> bool {
        let table = &self.connection.shared.table;
        // The requests of a removed route may finish.
        let Some(found) = table.find(&host_name(&self.authority), self.uri.path(), &self.headers) else {
            return true;
        };

        for gate in &found.target.gates {
            let is_new = !self.passed.iter().any(|passed| Arc::ptr_eq(passed, gate));
            if !is_new && occasion == Occasion::Change {
                continue;
            }

            match Box::pin(self.recheck(&found.target, gate)).await {
                Ok(()) => {}
                // An outage of the server ends no session that it has approved.
                Err(Denial::Undecided(_)) if !is_new => {}
                Err(_) => return false,
            }
        }

        self.passed.clone_from(&found.target.gates);
        true
    }

    async fn recheck(&self, target: &Target, gate: &Gate) -> Result<(), Denial> {
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = self.method.clone();
        head.uri = self.uri.clone();
        head.headers = self.headers.clone();

        let checkpoint = Checkpoint { connection: &self.connection, target, authority: &self.authority };
        checkpoint.recheck(gate, &head).await
    }
}
