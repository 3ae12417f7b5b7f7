//! Sends each node the network directory: the endpoints, virtual addresses and keys of the networks that it or its tasks
//! are attached to, and nothing else.
//!
//! All of it is derived from tasks, services and nodes in the store. A node needs a network while it or one of its
//! containers is attached to that network, or a task is that is assigned to it and has not ended.
//!
//! A node that comes from another manager says up to which index it has the directory. A manager that lags behind that
//! index catches up first, so that a node is never sent an older state. The node also says of which moment it has each
//! network. It is sent the changes since then if `recent_changes` goes back that far, and everything otherwise.
//!
//! Endpoints are most of a directory, and the same for all nodes, so `feed` encodes them only once. The other entries are
//! built for each node, and so are the endpoints for nodes of earlier releases.
//!
//! Invariant: applying a stream's updates in order gives, at each index, what `entry::complete` gives for that index.

mod affected;
mod confirmation_relay;
mod confirmations;
mod containers;
mod entry;
mod feed;
mod handover;
pub(crate) mod members;
mod recent_changes;
mod report;
mod routing;
mod shared;
mod stream;
mod taken_ports;
#[cfg(test)]
mod tests;
mod update;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use proto::capabilities::Capability;
use proto::model::{NetworkId, NodeId};
use proto::network::{
    AttachContainersRequest, AttachContainersResponse, ConfirmRequest, ConfirmResponse, DrainRequest,
    DrainResponse, FindAttachableRequest, FindAttachableResponse, Moment, ReportKeysRequest,
    ReportKeysResponse, ReportPortsRequest, ReportPortsResponse, WatchRequest, WatchResponse,
    directory_server,
};
use raft_store::Store;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::infra::caller;
use crate::infra::managers::Connections;
use crate::infra::nodes::fanout::{BatchWindow, Fanout, Subscription};
use crate::infra::nodes::rate_limit::RateLimit;
use crate::infra::nodes::sessions::Sessions;
pub use confirmation_relay::{ConfirmationReceiver, ConfirmationSender};
pub use confirmations::Confirmations;
use confirmations::News;
pub use entry::{is_ready, mac};
pub use handover::is_over;
pub use members::{members, networks};
pub use stream::SentNetworks;

/// Changes that follow each other within this time are sent together.
const BATCH_WINDOW: Duration = Duration::from_millis(25);

/// The number of networks that a node can name in one call.
const MAX_NETWORKS: usize = 10_000;
/// Further tasks stop without waiting for the open requests of a node.
const MAX_BUSY_TASKS: usize = 1000;
/// A manager with a leader lags by much less. The exception is a swarm that was restored from a backup: its store may
/// stay behind the index of a node for long.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Directory {
    store: Store,
    fanout: Arc<Fanout<SentNetworks>>,
    sessions: Arc<Sessions>,
    confirmations: Arc<Confirmations>,
    report_limit: RateLimit,
    attach_limit: RateLimit,
    to_relay: mpsc::UnboundedSender<News>,
}

/// The parts that run beside the directory: they follow the store and exchange confirmations with the other managers.
pub struct DirectoryTasks {
    pub fanout: Arc<Fanout<SentNetworks>>,
    pub sender: ConfirmationSender,
    pub receiver: ConfirmationReceiver,
}

impl Directory {
    /// `own` is the node on which this manager runs.
    pub fn new(
        store: Store,
        sessions: Arc<Sessions>,
        own: NodeId,
        connections: Connections,
        confirmations: Arc<Confirmations>,
    ) -> (Self, DirectoryTasks) {
        let fanout = Fanout::new(store.clone());
        let (to_relay, news) = mpsc::unbounded_channel();
        let tasks = DirectoryTasks {
            fanout: Arc::clone(&fanout),
            sender: ConfirmationSender { own, store: store.clone(), connections, news },
            receiver: ConfirmationReceiver {
                store: store.clone(),
                confirmations: Arc::clone(&confirmations),
            },
        };
        let (report_limit, attach_limit) = Default::default();
        (Self { store, fanout, sessions, confirmations, report_limit, attach_limit, to_relay }, tasks)
    }
}

type Updates = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

#[compile_once::async_trait]
impl directory_server::Directory for Directory {
    type WatchStream = Updates;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Updates>, Status> {
        let node = caller::node_id(&request)?;
        let ended = self.sessions.find(&node, &request.get_ref().session_id)?;
        let WatchRequest { index, known, .. } = request.into_inner();
        if known.len() > MAX_NETWORKS {
            return Err(Status::invalid_argument(format!("known: at most {MAX_NETWORKS} are allowed")));
        }
        let known = known.into_iter().filter_map(|known| Some((known.network_id.into(), known.moment?)));
        let known: BTreeMap<NetworkId, Moment> = known.collect();
        let latest = known.values().map(|moment| moment.index).max().unwrap_or_default();
        let caught_up = catch_up(self.store.clone(), Arc::clone(&self.fanout), index, latest);
        let is_compact =
            self.store.view().node(&node).is_some_and(|node| node.has_reported(Capability::CompactDirectory));
        let subscription =
            self.fanout.subscribe(node.clone(), SentNetworks::new(node.clone(), is_compact, known, index));
        Ok(Response::new(Box::pin(updates(caught_up, subscription, node, ended))))
    }

    async fn confirm(&self, request: Request<ConfirmRequest>) -> Result<Response<ConfirmResponse>, Status> {
        let node = caller::node_id(&request)?;
        let ConfirmRequest { session_id, confirmed, busy_task_ids } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        if confirmed.len() > MAX_NETWORKS {
            return Err(Status::invalid_argument(format!("confirmed: at most {MAX_NETWORKS} are allowed")));
        }

        let entries = confirmed.into_iter();
        let entries = entries.map(|entry| ((node.clone(), entry.network_id.into()), entry.index));
        let view = self.store.view();
        let busy = busy_task_ids.into_iter().filter_map(|id| Some(view.task(&id.into())?.id.clone()));
        let busy = busy.take(MAX_BUSY_TASKS).collect();
        let news = News { confirmed: entries.collect(), busy: [(node, busy)].into() };

        self.confirmations.record(&view, &news);
        // This fails only while the manager stops.
        let _ = self.to_relay.send(news);
        Ok(Response::new(ConfirmResponse {}))
    }

    async fn drain(&self, request: Request<DrainRequest>) -> Result<Response<DrainResponse>, Status> {
        let node = caller::node_id(&request)?;
        let DrainRequest { session_id, task_id } = request.into_inner();
        let ended = self.sessions.find(&node, &session_id)?;
        let task = task_id.into();
        if self.store.view().task(&task).is_some_and(|task| task.node.as_ref() == Some(&node)) {
            let drained = self.confirmations.drained(&self.store, &task);
            let drained = tokio::time::timeout(confirmations::DRAIN_TIMEOUT, drained);
            match ended.run_until_cancelled(drained).await {
                Some(Ok(())) => {}
                Some(Err(_)) => {
                    tracing::warn!(%task, "the task stops before all nodes have confirmed that they send it no more connections");
                }
                None => return Err(Status::unavailable("the session has ended: register again")),
            }
        }
        Ok(Response::new(DrainResponse { is_busy: self.confirmations.is_busy(&self.store.view(), &task) }))
    }

    async fn report_keys(
        &self,
        request: Request<ReportKeysRequest>,
    ) -> Result<Response<ReportKeysResponse>, Status> {
        let node = caller::node_id(&request)?;
        let ReportKeysRequest { session_id, reports, index } = request.into_inner();
        let ended = self.sessions.find(&node, &session_id)?;
        // With an older view the reports would seem to be wrong.
        let caught_up = catch_up(self.store.clone(), Arc::clone(&self.fanout), index, 0);
        ended.run_until_cancelled(caught_up).await.transpose()?;
        report::write(&self.store, &self.report_limit, &node, reports).await?;
        Ok(Response::new(ReportKeysResponse {}))
    }

    async fn report_ports(
        &self,
        request: Request<ReportPortsRequest>,
    ) -> Result<Response<ReportPortsResponse>, Status> {
        let node = caller::node_id(&request)?;
        let ReportPortsRequest { session_id, taken } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        taken_ports::write(&self.store, &self.report_limit, &node, taken).await?;
        Ok(Response::new(ReportPortsResponse {}))
    }

    async fn find_attachable(
        &self,
        request: Request<FindAttachableRequest>,
    ) -> Result<Response<FindAttachableResponse>, Status> {
        let node = caller::node_id(&request)?;
        let FindAttachableRequest { session_id, network } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        let network = containers::find_attachable(&self.store, &node, &network).await?;
        Ok(Response::new(FindAttachableResponse { network: Some((&*network).into()) }))
    }

    async fn attach_containers(
        &self,
        request: Request<AttachContainersRequest>,
    ) -> Result<Response<AttachContainersResponse>, Status> {
        let node = caller::node_id(&request)?;
        let AttachContainersRequest { session_id, claims } = request.into_inner();
        let ended = self.sessions.find(&node, &session_id)?;
        let attached = async {
            self.attach_limit.wait(&node).await?;
            containers::attach(&self.store, &node, &claims).await
        };
        // The claims of an earlier session must not replace those of the next one.
        let outcomes = ended.run_until_cancelled(attached).await;
        let outcomes =
            outcomes.ok_or_else(|| Status::unavailable("the session has ended: register again"))??;
        Ok(Response::new(AttachContainersResponse { outcomes }))
    }
}

/// Waits until the replica has reached `index`, the newest that the node has seen, and the recent changes have reached
/// `latest`.
async fn catch_up(
    store: Store,
    fanout: Arc<Fanout<SentNetworks>>,
    index: u64,
    latest: u64,
) -> Result<(), Status> {
    let following = async { tokio::join!(store.applied(index), fanout.wait_for_index(latest)) };
    let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, following).await.is_ok();
    if caught_up || store.leadership().borrow().leader.is_some() {
        return Ok(());
    }
    Err(Status::unavailable(format!("this manager has not caught up with index {index}: ask another one")))
}

fn updates(
    caught_up: impl Future<Output = Result<(), Status>> + Send,
    subscription: Subscription<SentNetworks>,
    node: NodeId,
    ended: CancellationToken,
) -> impl Stream<Item = Result<WatchResponse, Status>> + Send {
    async_stream::stream! {
        if let Some(Err(behind)) = ended.run_until_cancelled(caught_up).await {
            yield Err(behind);
            return;
        }
        let mut window = BatchWindow::new(BATCH_WINDOW);
        let mut is_first = true;
        subscription.give_way().await;
        loop {
            let response = next_response(&subscription, &node, &mut window);
            // The first response is sent even if it is empty: a node that has restarted keeps its ports until then.
            if std::mem::take(&mut is_first) || !response.updates.is_empty() {
                yield Ok(response);
            }
            if let Err(end) = subscription.next_batch(&mut window, &ended).await {
                yield Err(end);
                return;
            }
        }
    }
}

fn next_response(
    subscription: &Subscription<SentNetworks>,
    node: &NodeId,
    window: &mut BatchWindow,
) -> WatchResponse {
    let (pending, view, moment) = subscription.read(|view, sent, shared| {
        window.extend(sent.take_pause());
        (sent.take_pending(&view, shared), view, shared.recent.now())
    });
    // The node's own entries are built without holding up the fan-out.
    let updates = pending.into_iter().map(|update| update.build(&view, node)).collect();
    WatchResponse { updates, moment: Some(moment) }
}
