//! Calls the services that `swarmctl` uses, and searches for objects through them.

use std::path::PathBuf;
use std::sync::Arc;

use http::StatusCode;
use proto::local::node_client::NodeClient;
use proto::model::{Cluster, NodeId, Service, Task};
use proto::shared_list::{SharedList, WantsSharedList};
use proto::tunnel::Tunnel;
use proto::wire::ca_client::CaClient;
use proto::wire::control_client::ControlClient;
use proto::wire::{
    self, SubscribeLogsMessage, SubscribeLogsRequest, list_services_request, list_tasks_request,
};
use swarm_client::{MAX_ANSWER_BYTES, Object, Transport, logs, search, socket, transport};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::error::Error;

/// The daemon that serves this API.
#[derive(Clone)]
pub struct Daemon {
    socket: PathBuf,
    channel: Channel,
    manager: Transport,
}

impl Daemon {
    /// `socket` is the one that `swarmctl` uses. Most calls are for the control API, which `manager` reaches without HTTP/2.
    pub fn new(socket: PathBuf, manager: Transport) -> Self {
        Self { channel: socket::connect_lazily(socket.clone()), socket, manager }
    }

    /// Returns the same daemon with another channel to its manager.
    #[must_use]
    pub fn with_manager(&self, manager: Transport) -> Self {
        Self { manager, ..self.clone() }
    }

    pub(crate) fn node(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }

    pub(crate) fn control(&self) -> ControlClient<Transport> {
        ControlClient::new(self.manager.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub(crate) fn ca(&self) -> CaClient<Transport> {
        CaClient::new(self.manager.clone())
    }

    /// Each reader of logs has a connection of its own. One that stops reading would hold up all calls on a shared one.
    pub(crate) async fn logs(
        &self,
        request: SubscribeLogsRequest,
    ) -> Result<Streaming<SubscribeLogsMessage>, Error> {
        Ok(logs::subscribe(transport(socket::connect_lazily(self.socket.clone())), request).await?)
    }

    /// Opens a tunnel to the Engine API of a node. It has a connection of its own, like a reader of logs.
    pub(crate) async fn tunnel(&self, node: &NodeId) -> Result<Tunnel, Error> {
        Tunnel::connect(socket::connect_lazily(self.socket.clone()), node).await.map_err(
            |status| match status.code() {
                Code::Unimplemented => Error::new(StatusCode::NOT_IMPLEMENTED, status.message()),
                Code::ResourceExhausted => Error::new(StatusCode::SERVICE_UNAVAILABLE, status.message()),
                _ => status.into(),
            },
        )
    }

    pub(crate) async fn cluster(&self) -> Result<Cluster, Error> {
        self.read_cluster(wire::ListClustersRequest { without_join_tokens: true, filters: None }).await
    }

    /// The audit log records this.
    pub(crate) async fn cluster_with_join_tokens(&self) -> Result<Cluster, Error> {
        self.read_cluster(wire::ListClustersRequest::default()).await
    }

    async fn read_cluster(&self, request: wire::ListClustersRequest) -> Result<Cluster, Error> {
        let clusters = self.control().list_clusters(request).await?.into_inner().clusters;
        let missing = || {
            Error::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "this manager does not have the settings of the swarm yet",
            )
        };
        Ok(clusters.into_iter().next().ok_or_else(missing)?.try_into()?)
    }

    pub(crate) async fn get<T: Object>(&self, id: &str) -> Result<Option<T>, Error> {
        Ok(T::request_one(self.control(), id.into()).await?.map(T::try_from).transpose()?)
    }

    pub(crate) async fn list<T: Object>(&self, filters: T::Filters) -> Result<Vec<T>, Error> {
        let listed = T::request_list(self.control(), filters).await?;
        Ok(listed.into_iter().map(T::try_from).collect::<Result<_, _>>()?)
    }

    pub(crate) async fn services(
        &self,
        filters: list_services_request::Filters,
    ) -> Result<Vec<Arc<Service>>, Error> {
        let request = wire::ListServicesRequest { filters: Some(filters), page: None };
        Ok(shared_list(self.control().list_services(for_shared_list(request)).await?))
    }

    pub(crate) async fn tasks(&self, filters: list_tasks_request::Filters) -> Result<Vec<Arc<Task>>, Error> {
        let request = wire::ListTasksRequest { filters: Some(filters), page: None };
        Ok(shared_list(self.control().list_tasks(for_shared_list(request)).await?))
    }

    /// Finds an object by its id, its name or the beginning of its id.
    pub(crate) async fn find<T: Object>(&self, wanted: &str) -> Result<T, Error> {
        // Docker's clients mostly send whole ids, which need no search.
        if let Some(object) = self.get(wanted).await? {
            return Ok(object);
        }
        let found = search(wanted, T::id, |names, prefixes| self.list(T::filters(names, prefixes))).await?;
        only_one(T::KIND, wanted, found)
    }
}

fn for_shared_list<M>(message: M) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(WantsSharedList);
    request
}

fn shared_list<T: Send + Sync + 'static, M>(mut answer: tonic::Response<M>) -> Vec<Arc<T>> {
    answer.extensions_mut().remove::<SharedList<T>>().expect("the manager is in this process").0
}

/// Returns the object that the search for `wanted` has found, if there is exactly one.
pub fn only_one<T>(kind: &str, wanted: &str, mut found: Vec<T>) -> Result<T, Error> {
    match found.len() {
        0 | 1 => found.pop().ok_or_else(|| Error::not_found(kind, wanted)),
        count => Err(Error::invalid(format!("{kind} {wanted} is ambiguous ({count} matches found)"))),
    }
}
