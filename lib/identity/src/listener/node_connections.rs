//! Limits the connections of each node, and closes them when the node is removed from the swarm.
//!
//! A call is authorised when it begins, and a stream may last for days. So the connections of a removed node are closed
//! with all calls on them.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use parking_lot::{Mutex, MutexGuard};
use proto::model::NodeId;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The largest number of connections of one node, which needs only a few. The oldest is closed when there is one more.
const MAX_CONNECTIONS: usize = 64;

/// The connections of all nodes to one listener. All clones are the same.
#[derive(Clone, Debug, Default)]
pub struct NodeConnections(Arc<Mutex<HashMap<NodeId, Connections>>>);

/// The connections of one node, the oldest first.
type Connections = VecDeque<Weak<Handle>>;

#[derive(Debug, Default)]
struct Handle(CancellationToken);

/// The entry of one connection. The future resolves when the connection must close.
pub(super) struct NodeConnection {
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    _handle: Arc<Handle>,
}

impl NodeConnections {
    fn nodes(&self) -> MutexGuard<'_, HashMap<NodeId, Connections>> {
        self.0.lock()
    }

    pub(super) fn add(&self, node: &NodeId) -> NodeConnection {
        let mut nodes = self.nodes();
        // Nodes without a connection are dropped only before the map would grow, since that reads all nodes.
        if nodes.len() == nodes.capacity() && !nodes.contains_key(node) {
            nodes.retain(|_, connections| connections.iter().any(|handle| handle.strong_count() > 0));
        }
        let connections = nodes.entry(node.clone()).or_default();
        connections.retain(|handle| handle.strong_count() > 0);
        if connections.len() >= MAX_CONNECTIONS {
            connections.pop_front().iter().for_each(close);
        }
        let handle = Arc::new(Handle::default());
        connections.push_back(Arc::downgrade(&handle));
        NodeConnection { closing: Box::pin(handle.0.clone().cancelled_owned()), _handle: handle }
    }

    /// Closes the connections of all nodes that are not to `stay`.
    pub fn close(&self, stay: impl Fn(&NodeId) -> bool) {
        self.nodes().retain(|node, connections| {
            let stays = stay(node);
            if !stays {
                connections.iter().for_each(close);
            }
            stays
        });
    }
}

fn close(handle: &Weak<Handle>) {
    if let Some(handle) = handle.upgrade() {
        handle.0.cancel();
    }
}

impl Future for NodeConnection {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.closing.as_mut().poll(cx)
    }
}

impl fmt::Debug for NodeConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeConnection")
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn too_many_connections_of_a_node_close_its_oldest() {
        let open = NodeConnections::default();
        let mut other = open.add(&"other".into());
        let mut connections: Vec<NodeConnection> =
            (0..=MAX_CONNECTIONS).map(|_| open.add(&"node".into())).collect();
        let closed = |connection: &mut NodeConnection| connection.now_or_never().is_some();
        assert!(closed(&mut connections[0]) && !closed(&mut connections[1]) && !closed(&mut other));
        drop(connections.pop());
        let mut next = open.add(&"node".into());
        assert!(!closed(&mut connections[1]), "there was room");
        open.close(|node| node.as_str() == "other");
        assert!(closed(&mut connections[1]) && closed(&mut next) && !closed(&mut other));
    }
}
