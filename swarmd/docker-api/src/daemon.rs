//! The connection to the daemon's own socket, and the search for objects through it.

use std::path::PathBuf;

use http::StatusCode;
use proto::capabilities::{self, Reporting};
use proto::local::node_client::NodeClient;
use proto::model::{Cluster, Network, Node, NodeId, Service, Task};
use proto::tunnel::Tunnel;
use proto::wire::ca_client::CaClient;
use proto::wire::control_client::ControlClient;
use proto::wire::logs_client::LogsClient;
use proto::wire::{
    self, list_networks_request, list_nodes_request, list_services_request, list_tasks_request,
};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::error::Error;

/// A list of some ten thousand tasks fits.
const MAX_ANSWER_BYTES: usize = 256 << 20;

#[derive(Clone)]
pub struct Daemon {
    socket: PathBuf,
    channel: Channel,
}

impl Daemon {
    pub fn new(socket: PathBuf) -> Self {
        Self { channel: connect(socket.clone()), socket }
    }

    pub fn node(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }

    pub fn control(&self) -> ControlClient<Reporting<Channel>> {
        ControlClient::new(capabilities::reporting(self.channel.clone()))
            .max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn ca(&self) -> CaClient<Channel> {
        CaClient::new(self.channel.clone())
    }

    /// Each reader of logs has a connection of its own. One that stops reading would hold up all calls on a shared one.
    pub fn logs(&self) -> LogsClient<Channel> {
        LogsClient::new(connect(self.socket.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// Opens a tunnel to the Engine API of a node. It has a connection of its own, like a reader of logs.
    pub async fn tunnel(&self, node: &NodeId) -> Result<Tunnel, Error> {
        Tunnel::connect(connect(self.socket.clone()), node).await.map_err(|status| match status.code() {
            Code::Unimplemented => Error::new(StatusCode::NOT_IMPLEMENTED, status.message()),
            Code::ResourceExhausted => Error::new(StatusCode::SERVICE_UNAVAILABLE, status.message()),
            _ => status.into(),
        })
    }

    pub async fn cluster(&self) -> Result<Cluster, Error> {
        let clusters =
            self.control().list_clusters(wire::ListClustersRequest::default()).await?.into_inner().clusters;
        let missing = || {
            Error::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "this manager does not have the settings of the swarm yet",
            )
        };
        Ok(clusters.into_iter().next().ok_or_else(missing)?.try_into()?)
    }

    /// Finds an object by its id, else by its name, else by the beginning of its id.
    pub async fn find<T: Object>(&self, wanted: &str) -> Result<T, Error> {
        if let Some(object) = T::get(self, wanted).await? {
            return Ok(object);
        }
        let mut found = T::list(self, T::filters(vec![wanted.into()], Vec::new())).await?;
        if found.is_empty() && !wanted.is_empty() {
            found = T::list(self, T::filters(Vec::new(), vec![wanted.into()])).await?;
        }
        only_one(T::KIND, wanted, found)
    }
}

/// Returns the object that the search for `wanted` has found, if there is exactly one.
pub fn only_one<T>(kind: &str, wanted: &str, mut found: Vec<T>) -> Result<T, Error> {
    match found.len() {
        0 | 1 => found.pop().ok_or_else(|| Error::not_found(kind, wanted)),
        count => Err(Error::invalid(format!("{kind} {wanted} is ambiguous ({count} matches found)"))),
    }
}

fn connect(socket: PathBuf) -> Channel {
    let connector = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { tokio::net::UnixStream::connect(socket).await.map(hyper_util::rt::TokioIo::new) }
    });
    // tonic needs a URI, which the connector ignores.
    Endpoint::from_static("http://swarmd.local").connect_with_connector_lazy(connector)
}

/// A kind of object that the managers keep.
pub trait Object: Sized {
    const KIND: &str;
    type Filters: Default;

    fn filters(names: Vec<String>, id_prefixes: Vec<String>) -> Self::Filters;
    fn get(daemon: &Daemon, id: &str) -> impl Future<Output = Result<Option<Self>, Error>> + Send;
    fn list(daemon: &Daemon, filters: Self::Filters)
    -> impl Future<Output = Result<Vec<Self>, Error>> + Send;
}

macro_rules! object {
    ($model:ty, $one:ident, $get:ident($get_request:ident.$id:ident), $many:ident, $list:ident($list_request:ident, $module:ident)) => {
        impl Object for $model {
            const KIND: &str = stringify!($one);
            type Filters = $module::Filters;

            fn filters(names: Vec<String>, id_prefixes: Vec<String>) -> Self::Filters {
                Self::Filters { names, id_prefixes, ..Default::default() }
            }

            async fn get(daemon: &Daemon, id: &str) -> Result<Option<Self>, Error> {
                let mut request = wire::$get_request::default();
                id.clone_into(&mut request.$id);
                match daemon.control().$get(request).await {
                    Err(status) if status.code() == Code::NotFound => Ok(None),
                    answer => Ok(answer?.into_inner().$one.map(Self::try_from).transpose()?),
                }
            }

            async fn list(daemon: &Daemon, filters: Self::Filters) -> Result<Vec<Self>, Error> {
                let answer = daemon.control().$list(wire::$list_request { filters: Some(filters) }).await?;
                Ok(answer.into_inner().$many.into_iter().map(Self::try_from).collect::<Result<_, _>>()?)
            }
        }
    };
}

object!(
    Node,
    node,
    get_node(GetNodeRequest.node_id),
    nodes,
    list_nodes(ListNodesRequest, list_nodes_request)
);
object!(
    Task,
    task,
    get_task(GetTaskRequest.task_id),
    tasks,
    list_tasks(ListTasksRequest, list_tasks_request)
);
object!(
    Service,
    service,
    get_service(GetServiceRequest.service_id),
    services,
    list_services(ListServicesRequest, list_services_request)
);
object!(
    Network,
    network,
    get_network(GetNetworkRequest.network_id),
    networks,
    list_networks(ListNetworksRequest, list_networks_request)
);
