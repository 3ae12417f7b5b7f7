//! Makes containerd free the disk space of what was removed.
//!
//! containerd collects garbage after each removal by itself, but it overlooks a removal that happens while an earlier
//! collection deletes files. Those files would stay until something else is removed.

use std::convert::Infallible;
use std::time::Duration;

use proto::with_causes;

use super::Client;
use super::lease::Lease;

/// Removals within this time share one collection, which blocks all changes in containerd for a moment.
const DELAY: Duration = Duration::from_secs(2);

/// Collects after each call of [`Client::request_collection`], and once for an earlier process that was killed before it could.
pub(crate) async fn collect(client: Client) -> Infallible {
    loop {
        tokio::time::sleep(DELAY).await;
        // containerd has no request for a collection alone.
        let collected = async { Lease::take(&client).await?.release_and_collect().await };
        if let Err(error) = collected.await {
            tracing::debug!(error = with_causes(&error), "cannot collect containerd's garbage");
            continue;
        }
        client.collection_requested().await;
    }
}
