//! Combines the output from the nodes at this manager and at the others into one stream for a client, in the order of
//! time.
//!
//! If some output is missing, the last item is an error that names the nodes. A client that follows the output and can
//! subscribe again gets it as soon as a node or manager goes, and also when one comes that it does not hear of otherwise.
//! It subscribes again then, from the time at which it was interrupted. Other followers, such as those of version 0.1,
//! wait until the node is back.

mod gaps;
mod subscription;
pub mod until;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use proto::log_order::{Merged, SEARCH_TIMEOUT};
use proto::model::NodeId;
use proto::wire::logs_client::LogsClient;
use proto::wire::{
    LogContext, LogMessage, LogSelector, LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
};
use raft_store::{Commit, Object, Tables};
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::{Logs, RELAYED, access_logs, selection};
use crate::infra::managers::Managers;
use gaps::{Gap, Gaps, Reports};
use subscription::Subscription;

/// A manager that takes longer to answer is left out: the client should not have to wait for it.
const RELAY_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before a manager that was left out is asked again.
const RELAY_PAUSE: Duration = Duration::from_secs(1);
/// The time for which a node without output holds back that of the others. It is shorter where another manager waits.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const FOLLOW_IDLE_TIMEOUT: Duration = Duration::from_millis(300);

type Lines = BoxStream<'static, Vec<LogMessage>>;

/// Returns the output from the nodes at this manager. A client also gets that from the nodes at the other managers.
///
/// The stream ends once all nodes have sent what they have, unless the client follows the output. If another manager
/// subscribes (`relayed`), the first message lists the nodes at this one.
pub async fn stream(
    logs: Logs,
    selector: LogSelector,
    options: LogSubscriptionOptions,
    relayed: bool,
) -> impl Stream<Item = Result<SubscribeLogsMessage, Status>> + Send {
    let (mut watch, mut arrivals, follow) = (logs.store.watch(), logs.registry.arrivals(), options.follow);
    let (gaps, mut found) = mpsc::unbounded_channel();
    let (silent, mut found_silent) = mpsc::unbounded_channel();
    let mut merged = Merged::new(idle_timeout(&options, relayed));

    let mut subscription = Subscription::new(&logs, &selector, &options, &gaps);
    let selected = selection::nodes(&watch.view, &selector).into_iter();
    selected.filter_map(|node| subscription.announce(node)).for_each(|lines| merged.push(lines));
    let mut kept = Subscription::of_kept_logs(&logs, &selector, &options, &silent);
    let keepers = selection::keepers(&watch.view, &selector).into_iter();
    keepers.filter_map(|node| kept.announce(node)).for_each(|lines| merged.push(lines));

    let nodes = Vec::from_iter(BTreeSet::from_iter([subscription.nodes(), kept.nodes()].concat()));
    if !relayed {
        let reports = Reports { output: gaps.clone(), kept_logs: silent };
        let others = from_others(&logs, &watch.view, &selector, &options, &nodes, &reports).await;
        others.into_iter().for_each(|lines| merged.push(lines));
    }
    async_stream::stream! {
        if relayed {
            yield Ok(node_list(&nodes));
        }
        while follow || !merged.is_empty() || !found_silent.is_empty() {
            let candidates = tokio::select! {
                Some(first) = found_silent.recv() => {
                    let all = std::iter::once(first).chain(std::iter::from_fn(|| found_silent.try_recv().ok()));
                    let warning = gaps::warning(&logs.store.view(), all);
                    yield Ok(warning);
                    continue;
                }
                lines = merged.next(), if !merged.is_empty() => {
                    if let Some(messages) = lines {
                        yield Ok(SubscribeLogsMessage { messages, ..Default::default() });
                    }
                    continue;
                }
                Some(gap) = found.recv(), if follow => {
                    let _ = gaps.send(gap);
                    break;
                }
                node = arrivals.recv(), if follow => node.ok().map(|node| if_selected(&logs.store.view(), node, &selector)),
                commit = watch.next(), if follow => commit.ok().map(|commit| new_nodes(&commit, &selector)),
                () = logs.stop.cancelled() => {
                    let _ = gaps.send(Gap::Other("the manager is stopping".into()));
                    break;
                }
            };
            // A slow client misses events, and then any node may be new.
            let candidates = candidates.unwrap_or_else(|| {
                watch = logs.store.watch();
                Vec::from_iter(selection::nodes(&watch.view, &selector))
            });
            candidates.into_iter().filter_map(|node| subscription.announce(node)).for_each(|lines| merged.push(lines));
        }
        drop(kept);
        let all = std::iter::from_fn(|| found.try_recv().ok()).collect();
        let quorum_problem = Managers::of(&logs.store).quorum_problem();
        if let Some(error) = gaps::explain(&logs.store.view(), all, quorum_problem) {
            yield Err(error);
        }
    }
}

/// The output from the nodes at the other managers. Those that are at none of them, and not among the nodes `here`, are
/// gaps unless the client follows the output.
async fn from_others(
    logs: &Logs,
    tables: &Tables,
    selector: &LogSelector,
    options: &LogSubscriptionOptions,
    here: &[NodeId],
    reports: &Reports,
) -> Vec<Lines> {
    let gaps = &reports.output;
    let relays = relay(logs, selector, options, reports).await;
    let answered: BTreeSet<String> = relays.iter().map(|relay| relay.addr.clone()).collect();
    let mut missing = selection::nodes(tables, selector);
    let mut silent = selection::keepers(tables, selector);
    for node in here.iter().chain(relays.iter().flat_map(|relay| &relay.nodes)) {
        missing.remove(node);
        silent.remove(node);
    }
    silent.retain(|node| options.follow || !missing.contains(node));
    silent.into_iter().for_each(|node| _ = reports.kept_logs.send(Gap::Node(node)));

    let mut lines: Vec<Lines> = relays.into_iter().map(|relay| relay.lines).collect();
    if !options.follow {
        missing.into_iter().for_each(|node| _ = gaps.send(Gap::Node(node)));
        if selector.access_log.is_some()
            && let Some(reason) = access_logs::unsupported(tables)
        {
            let _ = gaps.send(Gap::Other(reason));
        }
    } else if options.can_resubscribe {
        lines.push(until_another_manager_answers(logs.clone(), selector.clone(), answered, gaps.clone()));
    }
    lines
}

fn idle_timeout(options: &LogSubscriptionOptions, relayed: bool) -> Duration {
    let idle_timeout = match options.follow {
        true => FOLLOW_IDLE_TIMEOUT,
        false if options.pattern.is_empty() => IDLE_TIMEOUT,
        false => SEARCH_TIMEOUT,
    };
    if relayed { idle_timeout / 2 } else { idle_timeout }
}

/// The node, if it has output that the selector names.
fn if_selected(tables: &Tables, node: NodeId, selector: &LogSelector) -> Vec<NodeId> {
    let has_output = tables.tasks().by_node(&node).any(|task| selection::selects(selector, task))
        || tables.node(&node).is_some_and(|node| selection::selects_access_log(selector, node));
    Vec::from_iter(has_output.then_some(node))
}

/// The nodes to which this commit brought output that the selector names.
fn new_nodes(commit: &Commit, selector: &LogSelector) -> Vec<NodeId> {
    let nodes = commit.changes.iter().filter_map(|change| match change.after.as_ref()? {
        Object::Task(task) if selection::selects(selector, task) => task.node.clone(),
        Object::Node(node) if selection::selects_access_log(selector, node) => Some(node.id.clone()),
        _ => None,
    });
    nodes.collect()
}

/// The output from the nodes at another manager.
struct Relay {
    addr: String,
    nodes: Vec<NodeId>,
    lines: Lines,
}

/// Subscribes at each of the other managers. One that does not answer is left out, with its nodes.
async fn relay(
    logs: &Logs,
    selector: &LogSelector,
    options: &LogSubscriptionOptions,
    reports: &Reports,
) -> Vec<Relay> {
    let relays = logs.other_managers().into_iter().map(|addr| async move {
        let answer = ask(logs, &addr, selector.clone(), options.clone()).await;
        let answer = answer
            .inspect_err(|error| tracing::info!(%addr, %error, "another manager does not relay output"));
        let (nodes, lines) = answer.ok()?;
        Some(Relay { lines: relayed_lines(addr.clone(), lines, reports.clone()), addr, nodes })
    });
    join_all(relays).await.into_iter().flatten().collect()
}

/// Returns the nodes at another manager, and the stream of their output.
async fn ask(
    logs: &Logs,
    addr: &str,
    selector: LogSelector,
    options: LogSubscriptionOptions,
) -> Result<(Vec<NodeId>, Streaming<SubscribeLogsMessage>), Status> {
    let mut client = LogsClient::new(logs.connections.channel(addr));
    let mut request = Request::new(SubscribeLogsRequest { selector: Some(selector), options: Some(options) });
    request.metadata_mut().insert(RELAYED, MetadataValue::from_static("1"));
    let asking = async {
        let mut lines = client.subscribe_logs(request).await?.into_inner();
        let node_list = lines.message().await?.unwrap_or_default();
        Ok((listed_nodes(node_list), lines))
    };
    let answer = tokio::time::timeout(RELAY_TIMEOUT, asking).await;
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}

fn relayed_lines(addr: String, mut output: Streaming<SubscribeLogsMessage>, reports: Reports) -> Lines {
    let lines = async_stream::stream! {
        loop {
            match output.message().await {
                Ok(Some(SubscribeLogsMessage { messages, silent_nodes })) => {
                    silent_nodes.into_iter().for_each(|name| _ = reports.kept_logs.send(Gap::Other(name)));
                    yield messages;
                }
                Ok(None) => return,
                Err(status) => {
                    // The client may have gone.
                    gaps::read(&addr, &status).into_iter().for_each(|gap| _ = reports.output.send(gap));
                    return;
                }
            }
        }
    };
    lines.boxed()
}

/// Has no lines. Makes a gap when a manager can be asked that is not among those that have `answered`: it was away or is
/// new, and nodes may connect to it.
fn until_another_manager_answers(
    logs: Logs,
    selector: LogSelector,
    answered: BTreeSet<String>,
    gaps: Gaps,
) -> Lines {
    let searching = async move {
        let mut members = Managers::of(&logs.store).watch();
        loop {
            let mut others = logs.other_managers();
            others.retain(|addr| !answered.contains(addr));
            if others.is_empty() {
                // The sender lives as long as the store.
                let _ = members.changed().await;
            }
            for addr in others {
                let no_lines = LogSubscriptionOptions { tail: -1, ..Default::default() };
                if ask(&logs, &addr, selector.clone(), no_lines).await.is_ok() {
                    // The client may have gone.
                    let _ = gaps.send(Gap::Other(format!("that from the nodes at manager {addr}")));
                    return;
                }
            }
            tokio::time::sleep(RELAY_PAUSE).await;
        }
    };
    stream::once(searching).filter_map(|()| std::future::ready(None)).boxed()
}

/// Lists the nodes at this manager, as messages without content.
fn node_list(nodes: &[NodeId]) -> SubscribeLogsMessage {
    let messages = nodes.iter().map(|node| LogMessage {
        context: Some(LogContext { node_id: node.to_string(), ..Default::default() }),
        ..Default::default()
    });
    SubscribeLogsMessage { messages: messages.collect(), ..Default::default() }
}

fn listed_nodes(node_list: SubscribeLogsMessage) -> Vec<NodeId> {
    let contexts = node_list.messages.into_iter().filter_map(|message| message.context);
    contexts.map(|context| context.node_id.into()).collect()
}
