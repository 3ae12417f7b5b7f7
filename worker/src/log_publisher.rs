//! Sends the output of this node's present or former tasks, or its access log, to a manager that has subscribed to it for a client.
//!
//! Decides which tasks a subscription selects, brings their output into the order of time, and limits what is sent at
//! the same time. A subscription ends with the session, with its client, or when everything is sent. Only in the last
//! case the manager is told that it is complete.

mod kept;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use engine::Containers;
use engine::logs::{self, LogLine, LogQuery, LogSource};
use engine::network::Networks;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use proto::log_order::{MAX_LINES, Merged, SEARCH_TIMEOUT, limit_attributes};
use proto::model::{NodeId, ServiceId, TaskId};
use proto::wire::log_broker_client::LogBrokerClient;
use proto::wire::{
    LogAttr, LogContext, LogMessage, LogSelector, LogStream, LogSubscriptionOptions, PublishLogsMessage,
    SubscriptionMessage,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use crate::kept_logs::KeptLogs;
use crate::task::LocalTasks;

/// Each client that reads logs has a subscription. The limit bounds the memory for lines that wait to be sent.
const MAX_SUBSCRIPTIONS: usize = 64;
/// The time for which a task without output holds back that of the others. Their files are read at once.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const FOLLOW_IDLE_TIMEOUT: Duration = Duration::from_millis(30);
/// Messages that wait to be sent to the manager.
const MAX_MESSAGES: usize = 4;
/// A message is full at this size. The last lines that are added may take it to 2 MiB, and managers accept 4 MiB.
const BATCH_BYTES: usize = 128 << 10;
/// The time for the manager to end the call of a closed subscription.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves the log subscriptions of sessions.
#[derive(Clone)]
pub(crate) struct LogPublisher {
    pub node: NodeId,
    pub containers: Containers,
    pub networks: Networks,
    pub local_tasks: watch::Receiver<LocalTasks>,
    pub kept: KeptLogs,
}

type Batches = BoxStream<'static, Vec<LogMessage>>;
type Lines = Merged<Batches>;

impl LogPublisher {
    /// Serves the subscriptions of a session, and publishes on `connection`. They all end when the future is dropped.
    pub async fn serve(
        &self,
        mut subscriptions: mpsc::Receiver<SubscriptionMessage>,
        connection: Channel,
    ) -> Infallible {
        let mut running = JoinSet::new();
        let mut open: BTreeMap<String, CancellationToken> = BTreeMap::new();
        loop {
            let subscription = tokio::select! {
                Some(subscription) = subscriptions.recv() => subscription,
                Some(ended) = running.join_next() => {
                    if let Ok(id) = ended {
                        open.remove(&id);
                    }
                    continue;
                }
                else => return pending().await,
            };
            let (id, connection) = (subscription.id.clone(), connection.clone());
            if subscription.close {
                if let Some(close) = open.remove(&id) {
                    close.cancel();
                }
            } else if open.contains_key(&id) {
                continue;
            } else if open.len() >= MAX_SUBSCRIPTIONS {
                tracing::warn!(
                    subscription = id,
                    "too many log subscriptions at once: this one gets no output"
                );
                running.spawn(report_gap(id, connection));
            } else {
                let close = CancellationToken::new();
                open.insert(id.clone(), close.clone());
                let publisher = self.clone();
                running.spawn(async move {
                    match Box::pin(publisher.publish(subscription, connection.clone(), &close)).await {
                        Err(status) if !close.is_cancelled() => {
                            tracing::debug!(reason = status.message(), "a log subscription ended early");
                            report_gap(id, connection).await
                        }
                        _ => id,
                    }
                });
            }
        }
    }

    async fn publish(
        &self,
        subscription: SubscriptionMessage,
        connection: Channel,
        close: &CancellationToken,
    ) -> Result<(), Status> {
        let mut broker = LogBrokerClient::new(connection);
        let (sender, messages) = mpsc::channel(MAX_MESSAGES);
        let reading = close.run_until_cancelled(self.read(subscription, sender));
        let sending = broker.publish_logs(ReceiverStream::new(messages));
        let closing = async {
            close.cancelled().await;
            sleep(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            (_, sent) = async { tokio::join!(reading, sending) } => sent.map(drop),
            () = closing => Ok(()),
        }
    }

    async fn read(&self, subscription: SubscriptionMessage, sender: mpsc::Sender<PublishLogsMessage>) {
        let selector = subscription.selector.unwrap_or_default();
        let options = subscription.options.unwrap_or_default();
        let query = query(&options);
        if let Some(selector) = selector.access_log {
            let directory = self.networks.proxy().access_log_directory();
            return requests::publish(subscription.id, directory, selector, query, sender).await;
        }

        let mut lines = Lines::new(idle_timeout(&query));
        let reading = Reading {
            query,
            skipped_lines: usize::try_from(options.tail).unwrap_or(0),
            is_complete: Arc::new(AtomicBool::new(true)),
        };
        if let Some(selector) = &selector.kept {
            kept::sources(&self.kept, selector, &reading).await.for_each(|source| lines.push(source));
        }

        let mut local_tasks = self.local_tasks.clone();
        let mut joined = BTreeSet::new();
        let mut add_tasks = |lines: &mut Lines, tasks: &LocalTasks| {
            for (task, service) in tasks {
                if selects(&selector, &self.node, task, service) && joined.insert(task.clone()) {
                    lines.push(self.output_of(task, service, &reading));
                }
            }
        };
        add_tasks(&mut lines, &local_tasks.borrow_and_update());

        let mut is_following = options.follow;
        let mut end = pin!(until(reading.query.until));
        while is_following || !lines.is_empty() {
            tokio::select! {
                next = lines.next(), if !lines.is_empty() => {
                    let Some(first) = next else { continue };
                    let messages = fill_batch(first, &mut lines);
                    if sender.send(publication(subscription.id.clone(), messages, false)).await.is_err() {
                        return;
                    }
                }
                Ok(()) = local_tasks.changed(), if is_following => {
                    add_tasks(&mut lines, &local_tasks.borrow_and_update());
                }
                () = &mut end, if is_following => is_following = false,
                () = sender.closed() => return,
            }
        }
        let is_complete = reading.is_complete.load(Ordering::Relaxed);
        // The client may be gone.
        let _ = sender.send(publication(subscription.id, Vec::new(), is_complete)).await;
    }

    fn output_of(&self, task: &TaskId, service: &ServiceId, reading: &Reading) -> Batches {
        let context = LogContext {
            service_id: service.to_string(),
            node_id: self.node.to_string(),
            task_id: task.to_string(),
            former: None,
        };
        let lines = self.containers.logs(task.as_str(), reading.query.clone());
        let containers = self.containers.clone();
        reading.batches(context, lines, move |task| containers.log_attributes(task))
    }
}

/// The settings with which one subscription reads the output of its tasks.
#[derive(Clone)]
struct Reading {
    query: LogQuery,
    skipped_lines: usize,
    /// Becomes false if some output cannot be read.
    is_complete: Arc<AtomicBool>,
}

impl Reading {
    /// `read_attributes` is called at the first line, since a task that is followed from its beginning has none yet.
    fn batches(
        &self,
        context: LogContext,
        lines: logs::LogStream,
        read_attributes: impl Fn(&str) -> BTreeMap<String, String> + Send + 'static,
    ) -> Batches {
        let is_complete = self.is_complete.clone();
        let mut attributes = None;

        let batches = lines.skip(self.skipped_lines).ready_chunks(MAX_LINES).map(move |lines| {
            let attributes: &Vec<LogAttr> = attributes.get_or_insert_with(|| {
                let attributes = read_attributes(&context.task_id).into_iter();
                let mut attributes = attributes.map(|(key, value)| LogAttr { key, value }).collect();
                limit_attributes(&mut attributes);
                attributes
            });
            let mut batch = Vec::with_capacity(lines.len());
            for line in lines {
                match line {
                    Ok(line) => batch.push(message(&context, attributes, line)),
                    Err(error) => {
                        tracing::warn!(task = context.task_id, %error, "cannot read the output of a task");
                        is_complete.store(false, Ordering::Relaxed);
                    }
                }
            }
            batch
        });
        batches.boxed()
    }
}

const fn idle_timeout(query: &LogQuery) -> Duration {
    match (query.follow, &query.pattern) {
        (true, _) => FOLLOW_IDLE_TIMEOUT,
        (false, Some(_)) => SEARCH_TIMEOUT,
        (false, None) => IDLE_TIMEOUT,
    }
}

/// Tells the client, which waits for the output, that it is missing. Returns the id of the subscription.
async fn report_gap(id: String, connection: Channel) -> String {
    let nothing = publication(id.clone(), Vec::new(), false);
    let _ = LogBrokerClient::new(connection).publish_logs(futures_util::stream::iter([nothing])).await;
    id
}

/// Adds the lines that are there without waiting, since each message costs the node and the manager some wake-ups.
fn fill_batch(mut batch: Vec<LogMessage>, lines: &mut Lines) -> Vec<LogMessage> {
    let bytes = |lines: &[LogMessage]| lines.iter().map(prost::Message::encoded_len).sum::<usize>();
    let mut total = bytes(&batch);
    while total < BATCH_BYTES
        && let Some(Some(more)) = lines.next().now_or_never()
    {
        total += bytes(&more);
        batch.extend(more);
    }
    batch
}

/// Resolves at `time`; never if there is none.
async fn until(time: Option<SystemTime>) {
    match time {
        Some(time) => sleep(time.duration_since(SystemTime::now()).unwrap_or_default()).await,
        None => pending().await,
    }
}

fn publication(subscription_id: String, messages: Vec<LogMessage>, close: bool) -> PublishLogsMessage {
    PublishLogsMessage { subscription_id, messages, close }
}

fn message(context: &LogContext, attributes: &[LogAttr], line: LogLine) -> LogMessage {
    let stream = match line.source {
        LogSource::Stdout => LogStream::Stdout,
        LogSource::Stderr => LogStream::Stderr,
    };
    LogMessage {
        context: Some(context.clone()),
        timestamp: Some(line.time.into()),
        stream: stream.into(),
        data: line.data,
        attrs: attributes.to_vec(),
    }
}

fn selects(selector: &LogSelector, node: &NodeId, task: &TaskId, service: &ServiceId) -> bool {
    let names = |ids: &[String], id: &str| ids.iter().any(|named| named == id);
    names(&selector.task_ids, task.as_str())
        || names(&selector.service_ids, service.as_str())
        || names(&selector.node_ids, node.as_str())
}

/// `tail` is encoded as in SwarmKit: 0 means everything, -1 nothing, and -n-1 the last n lines. A positive number is
/// that of the lines to skip.
fn query(options: &LogSubscriptionOptions) -> LogQuery {
    let wants = |stream: LogStream| options.streams.is_empty() || options.streams.contains(&stream.into());
    // The tail of a search counts only the selected lines, and the empty pattern matches each one.
    let is_search = !options.pattern.is_empty() || (options.tail < 0 && options.until.is_some());
    LogQuery {
        tail: (options.tail < 0).then(|| options.tail.unsigned_abs() - 1),
        since: options.since.and_then(|since| since.try_into().ok()),
        until: options.until.and_then(|until| until.try_into().ok()),
        follow: options.follow,
        stdout: wants(LogStream::Stdout),
        stderr: wants(LogStream::Stderr),
        // The manager has checked it.
        pattern: options.pattern.parse().ok().filter(|_| is_search),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_options_are_converted() {
        let options = |tail, streams: &[LogStream]| LogSubscriptionOptions {
            tail,
            streams: streams.iter().map(|stream| (*stream).into()).collect(),
            ..Default::default()
        };
        assert_eq!(query(&options(0, &[])), LogQuery::default());
        assert_eq!(query(&options(-1, &[])).tail, Some(0));
        assert_eq!(query(&options(-11, &[])).tail, Some(10));
        let only = query(&options(5, &[LogStream::Stderr]));
        assert_eq!((only.tail, only.stdout, only.stderr), (None, false, true));

        let before = LogSubscriptionOptions { until: Some(SystemTime::now().into()), ..options(-11, &[]) };
        assert!(query(&before).pattern.is_some_and(|pattern| pattern.matches(b"any line\n")));
    }

    #[test]
    fn a_task_is_selected_by_its_own_id_its_service_or_its_node() {
        let selected = |selector: LogSelector| selects(&selector, &"n1".into(), &"t1".into(), &"s1".into());
        assert!(selected(LogSelector { service_ids: vec!["s1".into()], ..Default::default() }));
        assert!(selected(LogSelector { task_ids: vec!["t1".into()], ..Default::default() }));
        assert!(selected(LogSelector { node_ids: vec!["n1".into()], ..Default::default() }));
        assert!(!selected(LogSelector { node_ids: vec!["t1".into()], ..Default::default() }));
    }
}
