//! Takes the output that a node publishes, after checking that it is from tasks of this node that the subscription
//! selects.

use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use proto::log_order::limit_attributes;
use proto::model::NodeId;
use proto::wire::{KeptLogSelector, LogMessage, LogSelector, PublishLogsMessage};
use raft_store::{Store, Tables};
use tokio::sync::mpsc;
use tonic::Status;

use super::{access_logs, selection};
use crate::infra::nodes::requests::Pending;

pub enum Published {
    Lines(Vec<LogMessage>),
    /// The node has sent everything.
    End,
}

/// Takes the output of a node for a subscription. If it is dropped before [`Published::End`], output is missing.
pub struct Publisher {
    pub selector: Arc<LogSelector>,
    pub output: mpsc::Sender<Published>,
}

pub async fn run(
    publishers: &Pending<Publisher>,
    store: &Store,
    node: &NodeId,
    mut published: impl Stream<Item = Result<PublishLogsMessage, Status>> + Unpin,
) -> Result<(), Status> {
    let mut publisher: Option<(String, Publisher)> = None;
    while let Some(message) = published.next().await {
        let PublishLogsMessage { subscription_id, messages, close } = message?;
        if publisher.as_ref().is_none_or(|(id, _)| *id != subscription_id) {
            let found = publishers.take(node, &subscription_id);
            let found =
                found.ok_or_else(|| Status::not_found("no client waits for this output: stop publishing"))?;
            publisher = Some((subscription_id, found));
        }
        let Some((_, open)) = &publisher else { continue };
        let messages = admitted(&store.view(), node, &open.selector, messages)?;
        if !messages.is_empty() && open.output.send(Published::Lines(messages)).await.is_err() {
            return Ok(());
        }
        if close && let Some((_, finished)) = publisher.take() {
            // The client may have gone.
            let _ = finished.output.send(Published::End).await;
        }
    }
    Ok(())
}

/// Drops the output of tasks that were removed, since their node cannot be checked any more.
fn admitted(
    tables: &Tables,
    node: &NodeId,
    selector: &LogSelector,
    mut messages: Vec<LogMessage>,
) -> Result<Vec<LogMessage>, Status> {
    if selector.access_log.is_some() {
        return Ok(messages.into_iter().map(|line| access_logs::attribute(node, line)).collect());
    }
    if let Some(selector) = &selector.kept {
        return messages.into_iter().map(|line| admit_kept(node, selector, line)).collect();
    }

    for lines in messages.chunk_by_mut(|line, next| line.context == next.context) {
        let id = lines[0].context.as_ref().map_or("", |context| &context.task_id);
        let Some(task) = tables.task(&id.into()) else {
            // Lines without a context are dropped below.
            lines.iter_mut().for_each(|line| line.context = None);
            continue;
        };
        if task.node.as_ref() != Some(node) || !selection::selects(selector, task) {
            let denied = format!("task {} is not on node {node}, or not in the subscription", task.id);
            return Err(Status::permission_denied(denied));
        }
        let (node, service) = (node.as_str(), task.service.as_str());
        for line in lines {
            let context = line.context.get_or_insert_default();
            node.clone_into(&mut context.node_id);
            service.clone_into(&mut context.service_id);
            context.former = None;
            limit_attributes(&mut line.attrs);
        }
    }
    messages.retain(|line| line.context.is_some());
    Ok(messages)
}

/// Nothing proves that the task has run there, but the line bears the name of the node that claims so.
fn admit_kept(node: &NodeId, selector: &KeptLogSelector, mut line: LogMessage) -> Result<LogMessage, Status> {
    let Some(context) = line.context.as_mut().filter(|context| selector.selects(context)) else {
        return Err(Status::permission_denied("this kept log is not in the subscription"));
    };
    context.node_id = node.to_string();
    limit_attributes(&mut line.attrs);
    Ok(line)
}
