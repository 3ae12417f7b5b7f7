//! The streams on which the nodes at this manager receive requests.
//!
//! A node has one stream for all requests. A node of version 0.1 has one for logs and one for questions instead.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use proto::model::NodeId;
use proto::requests::node_request::Kind;
use tokio::sync::{broadcast, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Unanswered;
use crate::infra::nodes::streams::{NodeStreams, StreamHandle};

/// The requests that may wait for a node. With more, its stream ends, and it has to open another one.
const MAX_QUEUED: usize = 1024;
const MAX_ARRIVALS: usize = 256;

/// The requests that a stream carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    Logs,
    Questions,
}

pub struct Registry {
    /// The index is the [`Scope`].
    streams: Mutex<[NodeStreams<mpsc::Sender<Kind>>; 3]>,
    arrivals: broadcast::Sender<NodeId>,
}

/// Closes a stream when it is dropped.
struct Listener {
    registry: Arc<Registry>,
    scope: Scope,
    stream: StreamHandle,
    requests: mpsc::Receiver<Kind>,
}

impl Default for Registry {
    fn default() -> Self {
        Self { streams: Mutex::default(), arrivals: broadcast::Sender::new(MAX_ARRIVALS) }
    }
}

impl Registry {
    /// Opens a stream of a node, and ends those of its earlier ones that carried the same requests. It ends with `until`.
    pub fn listen(
        self: &Arc<Self>,
        node: NodeId,
        scope: Scope,
        until: CancellationToken,
    ) -> BoxStream<'static, Result<Kind, Status>> {
        let (sender, requests) = mpsc::channel(MAX_QUEUED);
        let replaced: &[Scope] =
            if scope == Scope::All { &[Scope::Logs, Scope::Questions] } else { &[Scope::All] };
        let mut streams = self.streams.lock();
        replaced.iter().for_each(|other| streams[*other as usize].end(&node));
        let stream = streams[scope as usize].open(node.clone(), sender);
        drop(streams);
        // There may be no receiver.
        let _ = self.arrivals.send(node);
        let mut listener = Listener { registry: Arc::clone(self), scope, stream, requests };
        let requests = async_stream::stream! {
            while let Some(Some(request)) = until.run_until_cancelled(listener.next()).await {
                yield Ok(request);
            }
            drop(listener);
            yield Err(Status::unavailable("the session has ended: register again"));
        };
        requests.boxed()
    }

    /// Returns a token that is cancelled when the stream that carries the request ends.
    pub fn send(&self, node: &NodeId, request: Kind) -> Result<CancellationToken, Unanswered> {
        let scopes: &[Scope] = match request {
            Kind::Logs(_) => &[Scope::All, Scope::Logs],
            Kind::Question(_) => &[Scope::All, Scope::Questions],
            Kind::Tunnel(_) | Kind::Blob(_) | Kind::Internal(_) => &[Scope::All],
        };
        let mut streams = self.streams.lock();
        let found = scopes.iter().find_map(|scope| Some((*scope, streams[*scope as usize].get(node)?)));
        let (scope, stream) = found.ok_or(Unanswered::NotConnected)?;
        if stream.state.try_send(request).is_ok() {
            return Ok(stream.ended.clone());
        }
        streams[scope as usize].end(node);
        Err(Unanswered::Busy)
    }

    /// The nodes that open a stream from now on.
    pub fn arrivals(&self) -> broadcast::Receiver<NodeId> {
        self.arrivals.subscribe()
    }
}

impl Listener {
    /// Returns none once the node has opened another stream or was too slow.
    async fn next(&mut self) -> Option<Kind> {
        self.requests.recv().await
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.registry.streams.lock()[self.scope as usize].close(&self.stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds() -> [Kind; 3] {
        [Kind::Logs(Default::default()), Kind::Question(Default::default()), Kind::Tunnel(String::new())]
    }

    #[test]
    fn a_request_needs_a_stream_that_carries_its_kind() {
        let (registry, node) = (Arc::new(Registry::default()), NodeId::from("n1"));
        let listen = |scope| registry.listen(node.clone(), scope, CancellationToken::new());
        let carried = || kinds().map(|kind| registry.send(&node, kind).is_ok());
        assert_eq!(carried(), [false; 3]);
        let all = listen(Scope::All);
        assert_eq!(carried(), [true; 3]);
        let _logs = listen(Scope::Logs);
        assert_eq!(carried(), [true, false, false]);
        let _questions = listen(Scope::Questions);
        assert_eq!(carried(), [true, true, false]);
        let newest = listen(Scope::All);
        drop(all);
        assert_eq!(carried(), [true; 3]);
        drop(newest);
        assert_eq!(carried(), [false; 3]);
    }

    #[tokio::test]
    async fn the_stream_of_a_node_that_does_not_read_ends() {
        let (registry, node) = (Arc::new(Registry::default()), NodeId::from("n1"));
        let requests = registry.listen(node.clone(), Scope::All, CancellationToken::new());
        let send = || registry.send(&node, Kind::Tunnel(String::new()));
        let tokens = Vec::from_iter((0..MAX_QUEUED).map(|_| send().unwrap()));
        assert_eq!(send().unwrap_err(), Unanswered::Busy);
        assert!(tokens.iter().all(CancellationToken::is_cancelled));
        assert!(requests.collect::<Vec<_>>().await.pop().unwrap().is_err());
    }
}
