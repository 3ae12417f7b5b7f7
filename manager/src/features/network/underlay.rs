//! Sends each node its WireGuard peers, and stores what it reports of them. See `docs/internals/wireguard.md`.

pub(crate) mod admission;
mod affected;
pub(crate) mod cleartext;
pub(crate) mod conflicts;
pub(crate) mod peers;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use proto::convert::Within;
use proto::model::{Node, NodeId, WireguardNode, WireguardReport};
use proto::underlay::{Peers, ReportRequest, ReportResponse, WatchRequest, underlay_server};
use proto::wire;
use raft_store::{Actor, Store, Tables};
use tonic::{Request, Response, Status};

use self::admission::MAX_NODES;
use self::affected::PeersChanged;
use crate::error::{Error, status};
use crate::infra::caller;
use crate::infra::nodes::fanout::{BatchWindow, Fanout};
use crate::infra::nodes::rate_limit::RateLimit;
use crate::infra::nodes::sessions::Sessions;
use crate::rules::validate::limits;

const BATCH_WINDOW: Duration = Duration::from_millis(25);
const MAX_PROBLEM_BYTES: usize = 256;

pub struct Underlay {
    store: Store,
    sessions: Arc<Sessions>,
    pub fanout: Arc<Fanout<PeersChanged>>,
    report_limit: RateLimit,
}

impl Underlay {
    pub const MAX_MESSAGE_BYTES: usize = 128 << 10;

    pub fn new(store: Store, sessions: Arc<Sessions>) -> Self {
        Self { fanout: Fanout::new(store.clone()), store, sessions, report_limit: RateLimit::default() }
    }
}

#[compile_once::async_trait]
impl underlay_server::Underlay for Underlay {
    type WatchStream = BoxStream<'static, Result<Peers, Status>>;

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let node = caller::node_id(&request)?;
        let ended = self.sessions.find(&node, &request.get_ref().session_id)?;
        let subscription = self.fanout.subscribe(node.clone(), PeersChanged);
        let (mut window, mut sent) = (BatchWindow::new(BATCH_WINDOW), None);
        Ok(Response::new(Box::pin(async_stream::try_stream! {
            loop {
                let peers = peers::of(&subscription.read(|view, _, _| view), &node);
                if sent.as_ref() != Some(&peers) {
                    yield sent.insert(peers).clone();
                }
                subscription.next_batch(&mut window, &ended).await?;
            }
        })))
    }

    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportResponse>, Status> {
        let node = caller::node_id(&request)?;
        let ReportRequest { session_id, report } = request.into_inner();
        self.sessions.find(&node, &session_id)?;
        let report = read(report.unwrap_or_default())?;
        if with_report(&self.store.view(), &node, &report)?.is_some() {
            self.report_limit.wait(&node).await?;
            let written = self.store.update(&Actor::System, |tx| {
                with_report(tx, &node, &report)?.into_iter().for_each(|node| tx.update(node));
                Ok(())
            });
            written.await.map_err(status)?;
        }
        Ok(Response::new(ReportResponse {}))
    }
}

/// The problem is shown in the terminals of operators.
fn read(mut report: wire::WireguardReport) -> Result<WireguardReport, Error> {
    let count = report.relays.len().max(report.detours.len()).max(report.observed.len());
    if count > MAX_NODES {
        return Err(Error::invalid("report", count, format!("at most {MAX_NODES} peers are allowed")));
    }
    limits::shorten(&mut report.problem, MAX_PROBLEM_BYTES);
    report.problem = report.problem.replace(char::is_control, "?");
    Ok(WireguardReport::try_from(report).within("report")?)
}

/// Returns the node if the report changes it. With the key of another node, it would displace that one at all peers.
fn with_report(tables: &Tables, id: &NodeId, report: &WireguardReport) -> Result<Option<Node>, Error> {
    let node = tables.node(id).ok_or_else(|| Error::not_found("node", id))?;
    let Some(own) = node.wireguard.as_ref().filter(|own| own.report != *report) else { return Ok(None) };
    let mut keys = tables.nodes().iter().filter_map(|node| node.wireguard.as_ref()?.report.public_key);
    if report.public_key != own.report.public_key && keys.any(|key| Some(key) == report.public_key) {
        return Err(Error::Precondition("another node has the same WireGuard key".into()));
    }
    let wireguard = Arc::new(WireguardNode { address: own.address, report: report.clone() });
    Ok(Some(Node { wireguard: Some(wireguard), ..Node::clone(node) }))
}
