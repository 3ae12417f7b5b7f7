//! Answers the nodes that hold a lease or have its standby.
//!
//! Invariant: each answer follows a linearizable read, so a request that was sent after a revocation sees it.

use lease::Arming;
use proto::lease::{
    Assignment, ListRequest, ListResponse, RenewRequest, RenewResponse, ReportExpiryRequest,
    ReportExpiryResponse, leases_server,
};
use proto::model::{Lease, LeaseId, NodeId};
use raft_store::{Actor, Store, Tables, View};
use tonic::{Request, Response, Status};

use crate::error::{Error, status};
use crate::infra::caller;
use crate::infra::nodes::grants;
use crate::infra::nodes::rate_limit::RateLimit;

pub struct Leases {
    store: Store,
    write_limit: RateLimit,
}

/// The leases that a node holds or renews.
pub fn assignments(view: &Tables, node: &NodeId) -> Vec<Assignment> {
    let assignment = |lease: &Lease| {
        let nodes = view.node(node).zip(view.node(partner(lease, node)?));
        let grant = nodes.map(|(own, peer)| grants::named(view, lease.id.as_str(), own, peer));
        Some(Assignment { lease: Some(lease.into()), grant })
    };
    view.leases().iter().filter_map(|lease| assignment(lease)).collect()
}

/// The other one of the lease's two nodes, if `node` is one of them.
pub fn partner<'a>(lease: &'a Lease, node: &NodeId) -> Option<&'a NodeId> {
    if lease.holder == *node {
        Some(&lease.standby)
    } else {
        (lease.standby == *node).then_some(&lease.holder)
    }
}

impl Leases {
    pub const MAX_MESSAGE_BYTES: usize = 1 << 20;

    pub fn new(store: Store) -> Self {
        Self { store, write_limit: RateLimit::default() }
    }

    async fn current_view(&self) -> Result<View, Status> {
        self.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(self.store.view())
    }

    pub(super) async fn answer(
        &self,
        node: &NodeId,
        id: &LeaseId,
        request: lease::Request,
    ) -> Result<lease::Answer, Status> {
        let held = |view: &Tables| find(view, id, |lease| lease.holder == *node);
        let view = self.current_view().await?;
        let before = held(&view)?.managers;
        let answer = before.answer(request);
        if answer.grantor == before {
            return Ok(answer);
        }

        self.write_limit.wait(node).await?;
        let written = self.store.update(&Actor::System, |tx| {
            let lease = held(tx)?;
            let answer = lease.managers.answer(request);
            tx.update(Lease { managers: answer.grantor, ..lease });
            Ok(answer)
        });
        let answer = written.await.map_err(status)?;

        if let Arming::Disarmed(reason) = answer.grantor.arming {
            tracing::info!(lease = %id, holder = %node, ?reason, "disarmed a failover at its holder's request");
        }
        Ok(answer)
    }

    pub(super) async fn record_expiry(&self, node: &NodeId, id: &LeaseId) -> Result<(), Status> {
        self.current_view().await?;
        let written = self.store.update(&Actor::System, |tx| {
            let lease = find(tx, id, |lease| lease.standby == *node && lease.managers.is_revoked)?;
            // The time of the first report bounds the holder's last write.
            if !lease.has_expired {
                tx.update(Lease { has_expired: true, ..lease });
            }
            Ok(())
        });
        written.await.map_err(status)
    }
}

fn find(view: &Tables, id: &LeaseId, is_for_caller: impl Fn(&Lease) -> bool) -> Result<Lease, Error> {
    let lease = view.leases().get(id).map(|lease| Lease::clone(lease));
    lease.filter(is_for_caller).ok_or_else(|| Error::not_found("lease", id))
}

#[compile_once::async_trait]
impl leases_server::Leases for Leases {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let node = caller::node_id(&request)?;
        let view = self.current_view().await?;

        let mut moved_volumes = request.into_inner().volumes;
        moved_volumes.retain(|name| {
            let place = view.volumes().get(&name.as_str().into()).and_then(|volume| volume.node());
            place.is_some_and(|place| *place != node)
        });
        Ok(Response::new(ListResponse { assignments: assignments(&view, &node), moved_volumes }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewResponse>, Status> {
        let node = caller::node_id(&request)?;
        let id = LeaseId::from(request.get_ref().lease_id.as_str());
        let request = lease::Request::try_from(request.into_inner()).map_err(Error::from)?;
        Ok(Response::new(self.answer(&node, &id, request).await?.into()))
    }

    async fn report_expiry(
        &self,
        request: Request<ReportExpiryRequest>,
    ) -> Result<Response<ReportExpiryResponse>, Status> {
        let node = caller::node_id(&request)?;
        self.record_expiry(&node, &request.into_inner().lease_id.into()).await?;
        Ok(Response::new(ReportExpiryResponse {}))
    }
}
