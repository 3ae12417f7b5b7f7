//! The requests to which nodes may reply, each with the value that takes the reply.
//!
//! Invariant: a request is kept exactly as long as its caller holds the ticket.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::model::NodeId;

type Key = (NodeId, String);

/// A value is none once the node has replied.
pub struct Pending<T>(Arc<Mutex<BTreeMap<Key, Option<T>>>>);

pub struct Ticket<T> {
    pending: Pending<T>,
    key: Key,
}

impl<T> Default for Pending<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for Pending<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Pending<T> {
    /// `id` must be a new one.
    pub fn insert(&self, node: &NodeId, id: &str, value: T) -> Ticket<T> {
        let key = (node.clone(), id.to_owned());
        self.0.lock().insert(key.clone(), Some(value));
        Ticket { pending: self.clone(), key }
    }

    /// Returns none if the node has not got this request, has replied already, or the caller has given up.
    pub fn take(&self, node: &NodeId, id: &str) -> Option<T> {
        self.0.lock().get_mut(&(node.clone(), id.to_owned()))?.take()
    }

    /// The number of tickets for a node, whether it has replied or not.
    pub fn count(&self, node: &NodeId) -> usize {
        let requests = self.0.lock();
        requests.range((node.clone(), String::new())..).take_while(|((of, _), _)| of == node).count()
    }
}

impl<T> Drop for Ticket<T> {
    fn drop(&mut self) {
        self.pending.0.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_that_got_a_request_replies_and_only_once() {
        let (pending, [one, two]) = (Pending::default(), ["n1", "n2"].map(NodeId::from));
        let tickets =
            [pending.insert(&one, "a", 1), pending.insert(&one, "b", 2), pending.insert(&two, "c", 3)];
        assert_eq!([&two, &one, &one].map(|node| pending.take(node, "a")), [None, Some(1), None]);
        assert_eq!([&one, &two].map(|node| pending.count(node)), [2, 1]);
        drop(tickets);
        assert_eq!(pending.take(&one, "b"), None);
        assert!(pending.0.lock().is_empty());
    }
}
