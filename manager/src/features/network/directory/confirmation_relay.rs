//! Relays the confirmations of nodes to the other managers.
//!
//! Each manager is sent one call at a time; confirmations that come meanwhile share the next one. So a single
//! confirmation goes out at once, and many cost few calls. A call that fails is not repeated, since a drain on the
//! other manager waits for a bounded time only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::model::NodeId;
use proto::network::confirmations_client::ConfirmationsClient;
use proto::network::{BusyTasks, ConfirmedBy, TellRequest, TellResponse, confirmations_server};
use raft_store::Store;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::confirmations::{Confirmations, News};
use crate::infra::managers::{Connections, Managers};

/// A manager in the same swarm answers within milliseconds. Confirmations that are older than this are of little use.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends the confirmations that this manager has received from nodes.
pub struct ConfirmationSender {
    /// The node on which this manager runs.
    pub own: NodeId,
    pub store: Store,
    pub connections: Connections,
    pub news: mpsc::UnboundedReceiver<News>,
}

/// The confirmations for one manager.
#[derive(Default)]
struct Outbox {
    unsent: News,
    is_sending: bool,
}

impl ConfirmationSender {
    /// Runs until cancelled.
    pub async fn run(mut self, cancel: &CancellationToken) {
        cancel.run_until_cancelled(self.relay()).await;
    }

    async fn relay(&mut self) {
        let managers = Managers::of(&self.store);
        let mut outboxes: BTreeMap<String, Outbox> = BTreeMap::new();
        let mut calls = JoinSet::new();
        loop {
            tokio::select! {
                news = self.news.recv() => {
                    let Some(news) = news else { return };
                    let others = managers.other_addrs(&self.own);
                    outboxes.retain(|addr, _| others.contains(addr));
                    for addr in others {
                        outboxes.entry(addr).or_default().unsent.extend(news.clone());
                    }
                }
                Some(sent) = calls.join_next() => {
                    if let Ok(addr) = sent && let Some(outbox) = outboxes.get_mut(&addr) {
                        outbox.is_sending = false;
                    }
                }
            }
            for (addr, outbox) in &mut outboxes {
                if !outbox.is_sending && !outbox.unsent.is_empty() {
                    outbox.is_sending = true;
                    let unsent = std::mem::take(&mut outbox.unsent);
                    calls.spawn(send(self.connections.clone(), addr.clone(), unsent));
                }
            }
        }
    }
}

/// Returns the address once the call is over, whether or not it succeeded.
async fn send(connections: Connections, addr: String, news: News) -> String {
    let entries = news.confirmed.into_iter().map(|((node, network), index)| ConfirmedBy {
        node_id: node.to_string(),
        network_id: network.to_string(),
        index,
    });
    let busy = news.busy.into_iter().map(|(node, tasks)| BusyTasks {
        node_id: node.to_string(),
        task_ids: tasks.iter().map(ToString::to_string).collect(),
    });
    let request = TellRequest { confirmed: entries.collect(), busy: busy.collect() };

    let call = async { ConfirmationsClient::new(connections.channel(&addr)).tell(request).await };
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::debug!(addr, %error, "cannot relay confirmations to another manager"),
        Err(_) => tracing::debug!(addr, "another manager does not answer a call with confirmations"),
    }
    addr
}

/// Receives the confirmations that other managers have received from nodes.
pub struct ConfirmationReceiver {
    pub store: Store,
    pub confirmations: Arc<Confirmations>,
}

#[compile_once::async_trait]
impl confirmations_server::Confirmations for ConfirmationReceiver {
    async fn tell(&self, request: Request<TellRequest>) -> Result<Response<TellResponse>, Status> {
        let TellRequest { confirmed, busy } = request.into_inner();
        let confirmed =
            confirmed.into_iter().map(|entry| ((entry.node_id.into(), entry.network_id.into()), entry.index));
        let busy =
            busy.into_iter().map(|it| (it.node_id.into(), it.task_ids.into_iter().map(Into::into).collect()));

        let news = News { confirmed: confirmed.collect(), busy: busy.collect() };
        self.confirmations.record(&self.store.view(), &news);
        Ok(Response::new(TellResponse {}))
    }
}
