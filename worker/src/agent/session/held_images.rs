//! Keeps the copies of the swarm's images that this node is to hold, and tells the managers which it has. See
//! `docs/internals/images.md`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use engine::Containers;
use proto::image::ReportRequest;
use proto::image::images_client::ImagesClient;
use proto::with_causes;
use tokio::sync::watch;
use tonic::transport::Channel;

/// The time after which a failed copy is tried again, and after which a copy that somebody has removed by force is noticed.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Names with a digest, each with whether the managers think that this node has the image.
pub(super) type Held = BTreeMap<String, bool>;

pub(super) async fn keep(
    containers: &Containers,
    channel: Channel,
    mut held: watch::Receiver<Held>,
) -> Infallible {
    let mut client = ImagesClient::new(channel);
    loop {
        let images = held.borrow_and_update().clone();
        for (image, is_confirmed) in &images {
            let pulled = containers.hold_for_swarm(image).await;
            if let Err(error) = &pulled {
                tracing::warn!(image, error = with_causes(error), "cannot keep a copy of the swarm's image");
            }
            let digest = image.rsplit('@').next().unwrap_or_default().into();
            if pulled.is_ok() != *is_confirmed
                && let Err(status) = client.report(ReportRequest { digest, has_image: pulled.is_ok() }).await
            {
                tracing::warn!(image, error = identity::dial::explain(&status), "cannot report a copy");
            }
        }
        tokio::select! {
            Ok(()) = held.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if !images.is_empty() => {}
            else => return std::future::pending().await,
        }
    }
}
