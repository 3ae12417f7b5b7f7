//! The connection to containerd, which reconnects by itself, and the conversion of its errors.

pub(crate) mod garbage;
pub(crate) mod lease;

use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;

use containerd_api::containers::containers_client::ContainersClient;
use containerd_api::content::content_client::ContentClient;
use containerd_api::diff::diff_client::DiffClient;
use containerd_api::images::images_client::ImagesClient;
use containerd_api::introspection::introspection_client::IntrospectionClient;
use containerd_api::leases::leases_client::LeasesClient;
use containerd_api::namespaces::namespaces_client::NamespacesClient;
use containerd_api::sandboxes::store_client::StoreClient;
use containerd_api::snapshots::snapshots_client::SnapshotsClient;
use containerd_api::tasks::tasks_client::TasksClient;
use containerd_api::version::version_client::VersionClient;
use proto::{Connector, root_cause};
use tokio::sync::Notify;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use crate::Error;

/// The containerd namespace of all containers and images of this node.
pub(super) const NAMESPACE: &str = "swarm";

pub(super) type Service = InterceptedService<Channel, Headers>;

/// A handle; all clones share the connection.
#[derive(Clone)]
pub(super) struct Client {
    channel: Channel,
    headers: Headers,
    garbage: Arc<Notify>,
}

/// Adds headers to each request: the namespace, and the lease that protects the objects that the request creates.
#[derive(Clone, Default)]
pub(super) struct Headers {
    lease: Option<MetadataValue<tonic::metadata::Ascii>>,
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert("containerd-namespace", MetadataValue::from_static(NAMESPACE));
        if let Some(lease) = &self.lease {
            metadata.insert("containerd-lease", lease.clone());
        }
        Ok(request)
    }
}

macro_rules! services {
    ($($method:ident: $service:ident),* $(,)?) => {
        $(pub(super) fn $method(&self) -> $service<Service> {
            $service::new(InterceptedService::new(self.channel.clone(), self.headers.clone()))
        })*
    };
}

impl Client {
    /// Connects at the first request, and again whenever the connection is lost.
    pub(super) fn lazy(socket: &Path) -> Self {
        let endpoint = Endpoint::from_static("http://containerd.invalid");
        let channel = Connector::unix(socket.to_owned()).connect_lazily(&endpoint);
        Self { channel, headers: Headers::default(), garbage: Arc::default() }
    }

    /// The same connection; `lease` protects everything that is created through it.
    pub(super) fn leased(&self, lease: &str) -> Self {
        let lease = lease.parse().expect("our lease names are plain ASCII");
        Self { headers: Headers { lease: Some(lease) }, ..self.clone() }
    }

    /// Call this after the removal of a snapshot or a lease. See [`garbage`](garbage).
    pub(super) fn request_collection(&self) {
        self.garbage.notify_one();
    }

    pub(super) async fn collection_requested(&self) {
        self.garbage.notified().await;
    }

    services! {
        containers: ContainersClient,
        content: ContentClient,
        diff: DiffClient,
        images: ImagesClient,
        introspection: IntrospectionClient,
        leases: LeasesClient,
        namespaces: NamespacesClient,
        sandboxes: StoreClient,
        snapshots: SnapshotsClient,
        tasks: TasksClient,
        version: VersionClient,
    }
}

/// Returns whether the request may not have reached containerd, or its answer was lost.
pub(super) fn lost(status: &Status) -> bool {
    let broken = matches!(status.code(), Code::Unknown | Code::Internal | Code::Cancelled);
    status.code() == Code::Unavailable || (broken && status.source().is_some())
}

/// Converts an error, for `map_err`. `action` is what containerd could not do.
pub(super) fn failed(action: &'static str) -> impl Fn(Status) -> Error {
    move |status| match lost(&status) {
        true => Error::Unavailable { reason: root_cause(&status).to_string() },
        // containerd is about to clean up after that shim, and then answers that the task does not exist.
        false if is_shim_gone(status.message()) => {
            Error::Unavailable { reason: "the container's shim has ended".to_owned() }
        }
        false => Error::Containerd { action, reason: status.message().to_owned() },
    }
}

/// Recognises containerd's error for a shim that has died during the request.
pub(super) fn is_shim_gone(message: &str) -> bool {
    message.contains("ttrpc: closed")
}

/// Sends a request that creates a snapshot. A containerd that was killed during such a request may have left a directory with
/// the next number. That fails one later request, which also removes the directory.
pub(super) async fn new_snapshot<T, F: Future<Output = Result<T, Status>>>(
    send: impl Fn() -> F,
) -> Result<T, Status> {
    match send().await {
        Err(status) if status.message().contains("failed to rename") => send().await,
        outcome => outcome,
    }
}

/// Returns `None` if the object of the request does not exist.
pub(super) fn or_absent<T>(outcome: Result<T, Status>) -> Result<Option<T>, Status> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(status),
    }
}
