//! Receives the reports of nodes, and passes them on to the other managers.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use proto::model::NodeId;
use proto::stats::stats_client::StatsClient;
use proto::stats::{NodeReport, RelayRequest, RelayResponse, ReportResponse, stats_server};
use raft_store::Store;
use tokio::sync::Notify;
use tonic::{Request, Response, Status};

use super::{Stats, interval};
use crate::infra::caller;
use crate::infra::managers::{Connections, Managers};

/// Reports are collected for this part of an interval before they are passed on.
const RELAYS_PER_INTERVAL: u32 = 4;

pub struct Receiver {
    store: Store,
    stats: Arc<Stats>,
    unsent: Mutex<HashMap<NodeId, NodeReport>>,
    has_unsent: Notify,
}

impl Receiver {
    /// Enough for a node with the tasks of 4,000 services.
    pub const MAX_MESSAGE_BYTES: usize = 256 << 10;

    pub fn new(store: Store, stats: Arc<Stats>) -> Arc<Self> {
        Arc::new(Self { store, stats, unsent: Mutex::default(), has_unsent: Notify::new() })
    }

    /// A manager that misses a report has a gap in its history.
    pub async fn relay_reports(self: Arc<Self>, own: NodeId, connections: Connections) {
        loop {
            self.has_unsent.notified().await;
            let round = interval(&self.store.view()) / RELAYS_PER_INTERVAL;
            tokio::time::sleep(round).await;
            let batches = &batches(std::mem::take(&mut *self.unsent.lock()).into_values());
            let send = |addr: String| {
                let mut client = StatsClient::new(connections.channel(&addr));
                async move {
                    for batch in batches {
                        client.relay(batch.clone()).await?;
                    }
                    Ok::<_, Status>(())
                }
            };
            let sending = join_all(Managers::of(&self.store).other_addrs(&own).into_iter().map(send));
            let _ = tokio::time::timeout(round, sending).await;
        }
    }
}

fn batches(reports: impl Iterator<Item = NodeReport>) -> Vec<RelayRequest> {
    let (mut batches, mut bytes) = (Vec::<RelayRequest>::new(), 0);
    for report in reports {
        let size = report.encoded_len();
        bytes += size;
        match batches.last_mut().filter(|_| bytes < Receiver::MAX_MESSAGE_BYTES / 2) {
            Some(batch) => batch.reports.push(report),
            None => {
                batches.push(RelayRequest { reports: vec![report] });
                bytes = size;
            }
        }
    }
    batches
}

#[compile_once::async_trait]
impl stats_server::Stats for Receiver {
    async fn report(&self, request: Request<NodeReport>) -> Result<Response<ReportResponse>, Status> {
        let (node, view) = (caller::node_id(&request)?, self.store.view());
        let report = NodeReport { node_id: node.to_string(), ..request.into_inner() };
        let mut interval = interval(&view);
        if report.machine.is_some() {
            interval = self.stats.record(&view, &report, self.store.clock().now());
            if view.nodes().managers().nth(1).is_some() {
                self.unsent.lock().insert(node, report);
                self.has_unsent.notify_one();
            }
        }
        Ok(Response::new(ReportResponse { interval: interval.try_into().ok() }))
    }

    async fn relay(&self, request: Request<RelayRequest>) -> Result<Response<RelayResponse>, Status> {
        let (view, now) = (self.store.view(), self.store.clock().now());
        for report in &request.get_ref().reports {
            self.stats.record(&view, report, now);
        }
        Ok(Response::new(RelayResponse {}))
    }
}
