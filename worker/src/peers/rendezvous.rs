//! Matches incoming connections with the callers that wait for them.

use std::io;

use futures_util::StreamExt as _;
use proto::peer::{Grant, Hello};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use super::stream::{PeerStream, Side};

/// The connections of one grant that are in their handshake. A peer dials several addresses at once.
const MAX_CANDIDATES: usize = 16;

#[derive(Clone, Default)]
pub(super) struct Rendezvous(watch::Sender<Vec<Waiter>>);

struct Waiter {
    expected: Hello,
    candidates: mpsc::Sender<PeerStream>,
}

/// Removes a waiter when it is dropped.
struct Registration<'a> {
    rendezvous: &'a Rendezvous,
    candidates: mpsc::Sender<PeerStream>,
}

impl Rendezvous {
    /// Returns the first incoming connection for `grant` that completes its handshake.
    pub async fn accept(&self, grant: &Grant, side: Side) -> PeerStream {
        let (candidates, delivered) = mpsc::channel(MAX_CANDIDATES);
        let expected = Hello { grant_id: grant.id.clone(), caller_id: grant.peer_id.clone() };
        let _registration = Registration { rendezvous: self, candidates: candidates.clone() };
        self.0.send_modify(|waiters| waiters.push(Waiter { expected, candidates }));

        let handshakes = ReceiverStream::new(delivered).map(move |stream| stream.handshake(side));
        let mut handshakes = handshakes.buffer_unordered(MAX_CANDIDATES).boxed();
        loop {
            match handshakes.next().await.expect("the registration keeps the queue open") {
                Ok(stream) => return stream,
                Err(error) => {
                    tracing::debug!(peer = grant.peer_name, %error, "a peer's connection has ended");
                }
            }
        }
    }

    /// Hands a connection to its waiter. The caller has authenticated the node in `hello`.
    pub fn deliver(&self, hello: &Hello, stream: PeerStream) -> io::Result<()> {
        let waiters = self.0.borrow();
        let waiter = waiters.iter().rfind(|waiter| waiter.expected == *hello);
        let waiter = waiter.ok_or_else(|| io::Error::other("this node has no such grant"))?;
        waiter.candidates.try_send(stream).map_err(|_| io::Error::other("the peer has too many connections"))
    }

    pub fn expects(&self, node: &str) -> bool {
        self.0.borrow().iter().any(|waiter| waiter.expected.caller_id == node)
    }

    pub async fn until_expected(&self, hello: &Hello) {
        self.until(|waiters| waiters.iter().any(|waiter| waiter.expected == *hello)).await;
    }

    pub async fn until_busy(&self) {
        self.until(|waiters| !waiters.is_empty()).await;
    }

    pub async fn until_idle(&self) {
        self.until(Vec::is_empty).await;
    }

    async fn until(&self, condition: impl FnMut(&Vec<Waiter>) -> bool) {
        // The sender is in `self`, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let is_other = |waiter: &Waiter| !waiter.candidates.same_channel(&self.candidates);
        self.rendezvous.0.send_modify(|waiters| waiters.retain(is_other));
    }
}
