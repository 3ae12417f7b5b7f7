//! The streams that nodes have open at this manager, of one kind: each node has one, the newest.
//!
//! A node that opens a stream again has lost the earlier one, whether or not the manager has noticed. The new stream
//! therefore replaces the earlier one, which also bounds what a node can make a manager keep.
//!
//! `NodeStreams` has no lock of its own. Its owner keeps it under one lock with whatever has to change at the same
//! moment.
//!
//! Invariant: a replaced stream that is closed late leaves its successor alone.

use std::collections::HashMap;

use proto::model::NodeId;
use tokio_util::sync::CancellationToken;

pub struct NodeStreams<T> {
    streams: HashMap<NodeId, NodeStream<T>>,
    /// The number of the stream that was opened last.
    last_number: u64,
}

pub struct NodeStream<T> {
    /// The owner's data about the stream.
    pub state: T,
    /// Cancelled when the stream is replaced or closed.
    pub ended: CancellationToken,
    number: u64,
}

/// Identifies an open stream, and is needed to close it.
#[derive(Debug)]
pub struct StreamHandle {
    pub node: NodeId,
    /// Cancelled when the stream is replaced or closed.
    pub ended: CancellationToken,
    number: u64,
}

impl<T> Default for NodeStreams<T> {
    fn default() -> Self {
        Self { streams: HashMap::new(), last_number: 0 }
    }
}

impl<T> NodeStreams<T> {
    /// Opens a stream, and ends the one that the node had.
    pub fn open(&mut self, node: NodeId, state: T) -> StreamHandle {
        self.last_number += 1;
        let (number, ended) = (self.last_number, CancellationToken::new());
        let stream = NodeStream { state, ended: ended.clone(), number };
        if let Some(replaced) = self.streams.insert(node.clone(), stream) {
            replaced.ended.cancel();
        }
        StreamHandle { node, ended, number }
    }

    /// Returns true if the stream was still the newest one of its node.
    pub fn close(&mut self, stream: &StreamHandle) -> bool {
        let is_newest = self.streams.get(&stream.node).is_some_and(|newest| newest.number == stream.number);
        if is_newest {
            self.end(&stream.node);
        }
        is_newest
    }

    /// Ends the stream of a node, if it has one.
    pub fn end(&mut self, node: &NodeId) {
        if let Some(stream) = self.streams.remove(node) {
            stream.ended.cancel();
        }
    }

    pub fn end_all(&mut self) {
        for (_, stream) in self.streams.drain() {
            stream.ended.cancel();
        }
    }

    pub fn get(&self, node: &NodeId) -> Option<&NodeStream<T>> {
        self.streams.get(node)
    }

    pub fn get_mut(&mut self, node: &NodeId) -> Option<&mut NodeStream<T>> {
        self.streams.get_mut(node)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&NodeId, &NodeStream<T>)> {
        self.streams.iter()
    }

    pub fn len(&self) -> usize {
        self.streams.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_new_stream_replaces_the_earlier_one_of_its_node_only() {
        let mut streams = NodeStreams::default();
        let [first, other, second] = ["n1", "n2", "n1"].map(|node| streams.open(node.into(), node));
        assert!(first.ended.is_cancelled());
        assert!(!other.ended.is_cancelled() && !second.ended.is_cancelled());
        assert!(!streams.close(&first), "it was replaced");
        assert!(!second.ended.is_cancelled());
        assert!(streams.close(&second));
        assert!(second.ended.is_cancelled() && streams.get(&"n1".into()).is_none());
        assert_eq!(streams.get(&"n2".into()).map(|stream| stream.state), Some("n2"));
    }

    #[test]
    fn a_stream_that_the_manager_has_ended_is_not_the_newest() {
        let mut streams = NodeStreams::default();
        let [first, second] = ["n1", "n2"].map(|node| streams.open(node.into(), ()));
        streams.end(&"n1".into());
        assert!(first.ended.is_cancelled() && !second.ended.is_cancelled());
        streams.end_all();
        assert!(second.ended.is_cancelled());
        assert!(!streams.close(&first) && !streams.close(&second));
        assert_eq!(streams.len(), 0);
    }

    proptest! {
        /// Streams are opened, and closed in any order, also more than once.
        #[test]
        fn the_newest_stream_of_each_node_is_kept(steps in prop::collection::vec((0..4u8, any::<bool>(), 0..40usize), 1..80)) {
            let mut streams = NodeStreams::default();
            let mut handles: Vec<StreamHandle> = Vec::new();
            let mut newest: BTreeMap<NodeId, usize> = BTreeMap::new();
            for (node, opens, which) in steps {
                if opens || handles.is_empty() {
                    let node = NodeId::from(format!("n{node}").as_str());
                    newest.insert(node.clone(), handles.len());
                    handles.push(streams.open(node, handles.len()));
                } else {
                    let which = which % handles.len();
                    let is_newest = newest.get(&handles[which].node) == Some(&which);
                    prop_assert_eq!(streams.close(&handles[which]), is_newest);
                    newest.retain(|_, newest| *newest != which);
                }
                let kept: BTreeMap<_, _> = streams.iter().map(|(node, stream)| (node.clone(), stream.state)).collect();
                prop_assert_eq!(&kept, &newest);
                for (number, handle) in handles.iter().enumerate() {
                    prop_assert_eq!(handle.ended.is_cancelled(), newest.get(&handle.node) != Some(&number));
                }
            }
        }
    }
}
