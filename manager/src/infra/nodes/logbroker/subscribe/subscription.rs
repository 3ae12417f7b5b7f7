//! Announces the subscription of one client to the nodes at this manager, and returns the output of each.
//!
//! Invariant: a subscription is announced to a node only once, since a node whose connection was lost would begin again.
//! Clients that follow the output and cannot subscribe again are the exception: they would miss all that comes later.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::StreamExt as _;
use proto::model::{NodeId, id};
use proto::requests::node_request::Kind;
use proto::wire::{LogSelector, LogSubscriptionOptions, SubscriptionMessage};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::gaps::Gap;
use super::{Gaps, Lines};
use crate::infra::nodes::logbroker::Logs;
use crate::infra::nodes::logbroker::publish::{Published, Publisher};
use crate::infra::nodes::requests::Ticket;

/// Messages of a node that wait for a client. When there are more, the node waits.
const OUTPUT_BUFFER: usize = 4;

/// The nodes stop publishing when this is dropped.
pub struct Subscription {
    logs: Logs,
    selector: Arc<LogSelector>,
    options: LogSubscriptionOptions,
    /// None if a node that goes is not to end the client's stream.
    gaps: Option<Gaps>,
    /// The id under which each node knows the subscription, and the end of the stream that has carried it.
    announced: BTreeMap<NodeId, (String, CancellationToken)>,
}

impl Subscription {
    /// Subscribes to all but the kept logs.
    pub fn new(logs: &Logs, selector: &LogSelector, options: &LogSubscriptionOptions, gaps: &Gaps) -> Self {
        Self {
            logs: logs.clone(),
            selector: Arc::new(LogSelector { kept: None, ..selector.clone() }),
            options: options.clone(),
            gaps: (!options.follow || options.can_resubscribe).then(|| gaps.clone()),
            announced: BTreeMap::new(),
        }
    }

    /// Subscribes only to the kept logs, which nobody can follow.
    pub fn of_kept_logs(
        logs: &Logs,
        selector: &LogSelector,
        options: &LogSubscriptionOptions,
        gaps: &Gaps,
    ) -> Self {
        Self {
            logs: logs.clone(),
            selector: Arc::new(LogSelector { kept: selector.kept.clone(), ..LogSelector::default() }),
            options: LogSubscriptionOptions { follow: false, ..options.clone() },
            gaps: Some(gaps.clone()),
            announced: BTreeMap::new(),
        }
    }

    /// The nodes to which the subscription was announced.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.announced.keys().cloned().collect()
    }

    /// Returns none if the node has the subscription already, or is not at this manager.
    pub fn announce(&mut self, node: NodeId) -> Option<Lines> {
        let earlier = self.announced.get(&node);
        if earlier.is_some_and(|(_, ended)| self.options.can_resubscribe || !ended.is_cancelled()) {
            return None;
        }
        let (id, (output, published)) = (id::encode(rand::random()), mpsc::channel(OUTPUT_BUFFER));
        let publisher = Publisher { selector: Arc::clone(&self.selector), output };
        let ticket = self.logs.publishers.insert(&node, &id, publisher);
        let announcement = SubscriptionMessage {
            id: id.clone(),
            selector: Some(LogSelector::clone(&self.selector)),
            options: Some(self.options.clone()),
            close: false,
        };
        let ended = self.logs.registry.send(&node, Kind::Logs(announcement)).ok()?;
        self.announced.insert(node.clone(), (id, ended.clone()));
        Some(lines(node, published, ticket, ended, self.gaps.clone()))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        for (node, (id, _)) in std::mem::take(&mut self.announced) {
            let end = SubscriptionMessage { id, close: true, ..Default::default() };
            // A node that does not receive it finds out when it publishes.
            let _ = self.logs.registry.send(&node, Kind::Logs(end));
        }
    }
}

/// The output of a node. It has a gap if the node stops before it has sent everything.
fn lines(
    node: NodeId,
    mut published: mpsc::Receiver<Published>,
    ticket: Ticket<Publisher>,
    ended: CancellationToken,
    gaps: Option<Gaps>,
) -> Lines {
    let lines = async_stream::stream! {
        // A node that has lost its stream of requests does not begin to publish any more.
        let first = ended.run_until_cancelled(published.recv()).await;
        drop(ticket);
        let mut next = if let Some(first) = first { first } else { published.recv().await };
        while let Some(Published::Lines(lines)) = next {
            yield lines;
            next = published.recv().await;
        }
        if let (None, Some(gaps)) = (next, gaps) {
            // The client may have gone.
            let _ = gaps.send(Gap::Node(node));
        }
    };
    lines.boxed()
}
