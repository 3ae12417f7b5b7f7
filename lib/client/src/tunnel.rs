//! Opens tunnels to the Engine API of nodes. See `docs/internals/node-requests.md`.

use proto::requests::node_requests_client::NodeRequestsClient;
use proto::tunnel::{SUBJECT, Tunnel};
use tonic::{Request, Status};

use crate::transport::Transport;

/// `path` has the segments of the request that will follow, so that a refusal can name the task.
pub async fn open(transport: Transport, node: &str, path: &[&str]) -> Result<Tunnel, Status> {
    let subject = match *path {
        ["containers", task, _] => task,
        _ => node,
    };
    let subject =
        subject.parse().map_err(|_| Status::invalid_argument(format!("{subject:?} is not an id")))?;

    let mut client = NodeRequestsClient::new(transport);
    let call = |chunks| {
        let mut request = Request::new(chunks);
        request.metadata_mut().insert(SUBJECT, subject);
        client.open(request)
    };
    Tunnel::open(node, call).await
}
