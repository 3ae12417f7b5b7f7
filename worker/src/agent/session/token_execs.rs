//! Kills the execs of access tokens that are no longer valid. See `docs/internals/node-requests.md`.

use std::convert::Infallible;
use std::time::Duration;

use engine::exec::TokenExecs;
use proto::requests::TokenIds;
use proto::requests::node_requests_client::NodeRequestsClient;
use tonic::transport::Channel;

/// The node asks only while a token has processes on it.
const PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn enforce(execs: &TokenExecs, channel: Channel) -> Infallible {
    let mut client = NodeRequestsClient::new(channel);
    loop {
        let ids = Vec::from_iter(execs.tokens().await);
        for ids in ids.chunks(proto::tunnel::MAX_CHECKED_TOKENS) {
            match client.find_revoked(TokenIds { ids: ids.to_vec() }).await {
                Ok(invalid) if invalid.get_ref().ids.is_empty() => {}
                Ok(invalid) => execs.kill(invalid.into_inner().ids).await,
                Err(status) => tracing::debug!(%status, "cannot check the tokens that have started execs"),
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}
