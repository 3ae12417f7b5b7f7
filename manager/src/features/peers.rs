//! The calls of nodes about their peer streams. See `docs/internals/volume-copies.md#peer-streams`.
//!
//! Invariant: a node's bytes reach only a node with which the managers have paired it.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto::capabilities::Capability;
use proto::peer::{Grant, Hello, OrderBlobResponse, peers_server};
use proto::requests::{Blob, Chunk};
use raft_store::Store;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use crate::features::images::Images;
use crate::infra::caller;
use crate::infra::chunks::Chunks;
use crate::infra::nodes::grants;
use crate::infra::nodes::requests::Tunnels;
use crate::rules::capabilities;

const GRANT_TIMEOUT: Duration = Duration::from_secs(8);

pub struct Peers {
    pub store: Store,
    pub tunnels: Arc<Tunnels>,
    pub images: Arc<Images>,
}

#[compile_once::async_trait]
impl peers_server::Peers for Peers {
    type RelayStream = Chunks;

    async fn relay(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let caller = caller::node_id(&request)?;
        let mut chunks = request.into_inner();
        let grant = read_grant(&mut chunks)
            .await
            .filter(|grant| grants::is_valid(&self.store.view(), &caller, grant));
        let grant =
            grant.ok_or_else(|| Status::permission_denied("the managers have not granted this stream"))?;
        self.check_managers()?;

        let hello = Hello { grant_id: grant.id, caller_id: caller.to_string() };
        self.tunnels.relay(&grant.peer_id.into(), &hello, chunks).await.map(Response::new)
    }

    async fn order_blob(&self, request: Request<Blob>) -> Result<Response<OrderBlobResponse>, Status> {
        let reader = caller::node_id(&request)?;
        self.check_managers()?;

        let grant = self.images.order(&reader, request.get_ref()).await?;
        Ok(Response::new(OrderBlobResponse { grant }))
    }
}

impl Peers {
    /// An earlier manager would ignore the purpose of a tunnel, and connect it to the node's Engine API.
    fn check_managers(&self) -> Result<(), Status> {
        Ok(capabilities::check(&self.store.view(), Capability::VolumeCopies)?)
    }
}

async fn read_grant(chunks: &mut Streaming<Chunk>) -> Option<Grant> {
    match timeout(GRANT_TIMEOUT, chunks.message()).await {
        Ok(Ok(Some(first))) => Grant::decode(first.data).ok(),
        _ => None,
    }
}
