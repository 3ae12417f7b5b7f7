//! Routes the requests on the unix socket: those about the node to the node's own API, all others to the manager, if
//! the node is one.

use std::convert::Infallible;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use identity::{Connection, Peer};
use manager::DockerClient;
use proto::account::audit_entry::Outcome;
use proto::capabilities;
use proto::local::node_server::NodeServer;
use swarm_client::Transport;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tower::ServiceExt as _;

use crate::local_api::LocalApi;
use crate::manager_availability::ManagerAvailability;

/// Clients send archives in parts of less than this size.
const LARGEST_REQUEST_BYTES: usize = 4 << 20;
const SAVE_SNAPSHOT: &str = "/swarm.node.v1.Node/SaveSnapshot";

#[derive(Clone)]
pub struct LocalRouter {
    node: NodeServer<LocalApi>,
    manager: watch::Receiver<ManagerAvailability>,
}

impl LocalRouter {
    pub fn new(api: LocalApi, manager: watch::Receiver<ManagerAvailability>) -> Self {
        Self { node: NodeServer::new(api).max_decoding_message_size(LARGEST_REQUEST_BYTES), manager }
    }

    /// Returns a channel for callers in this process. They have the rights of a client on the socket.
    pub fn in_process(self, client: Option<DockerClient>) -> Transport {
        let local = self.map_request(move |mut request: Request<Body>| {
            request.extensions_mut().insert(Connection::new(Peer::Local, None));
            if let Some(client) = client {
                request.extensions_mut().insert(client);
            }
            request
        });
        Transport::new(capabilities::reporting(local.map_err(|never| match never {})))
    }
}

impl Service<Request<Body>> for LocalRouter {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // A snapshot holds all secrets, so even one that the client breaks off is recorded.
        if request.uri().path() == SAVE_SNAPSHOT
            && let ManagerAvailability::Running(_, audit) = &*self.manager.borrow()
        {
            audit.record(&audit.attempt(request.extensions(), "swarm snapshot save"), Outcome::Done, "");
        }
        if service_of(request.uri().path()) == <NodeServer<LocalApi> as NamedService>::NAME {
            return self.node.call(request);
        }
        let manager = self.manager.clone();
        Box::pin(async move {
            match ManagerAvailability::routes(manager).await {
                Ok(mut routes) => routes.call(request).await,
                Err(status) => Ok(status.into_http()),
            }
        })
    }
}

/// Returns `package.Service` of `/package.Service/Method`.
fn service_of(path: &str) -> &str {
    path.trim_start_matches('/').split('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_is_the_first_part_of_the_path() {
        assert_eq!(service_of("/swarm.node.v1.Node/Info"), "swarm.node.v1.Node");
        assert_eq!(service_of(""), "");
    }
}
