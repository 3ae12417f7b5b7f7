//! Asks registries for the digests of tags, through this node's daemon, which has their certificates and mirrors.
//!
//! Invariant: a registry that has asked for a pause gets no request from this manager until that has ended.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use proto::local::node_client::NodeClient;
use proto::local::{ResolveImageRequest, ResolveImageResponse};
use proto::model::{Registry, SwarmImage};
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

use super::findings::Followed;
use crate::features::images::Lookup;

/// For a registry that is busy, but does not say for how long.
const DEFAULT_PAUSE: Duration = Duration::from_mins(15);
const MAX_PAUSE: Duration = Duration::from_hours(24);

pub struct Registries {
    daemon: Option<Channel>,
    paused_until: Mutex<HashMap<String, Instant>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// This is not counted as a pull.
    Digest,
    DigestAndPlatforms,
}

impl Registries {
    pub fn new(daemon: Option<Channel>) -> Self {
        Self { daemon, paused_until: Mutex::default() }
    }

    /// The error is for the user.
    pub async fn ask(&self, image: &Followed, wanted: Wanted) -> Result<ResolveImageResponse, String> {
        let registry = Registry::of_image(&image.tag).to_string();
        let failed = |reason: &str| format!("the newest version of {} is unknown: {reason}", image.tag);

        let now = Instant::now();
        self.paused_until.lock().retain(|_, end| *end > now);
        if let Some(end) = self.paused_until.lock().get(&registry) {
            let left = proto::units::duration(Duration::from_secs((*end - now).as_secs() + 1));
            return Err(failed(&format!("registry {registry} has asked for a pause, which ends in {left}")));
        }

        let login = image.login.as_ref().map_or("", |login| login.expose());
        let answer = match self.resolve(image, login, wanted).await {
            // The login may have expired, although the image is public.
            Err(status)
                if !login.is_empty() && status.metadata().contains_key(SwarmImage::DENIED_BY_REGISTRY) =>
            {
                self.resolve(image, "", wanted).await
            }
            answer => answer,
        };

        answer.map_err(|status| {
            if let Some(pause) = requested_pause(&status) {
                self.paused_until.lock().insert(registry, Instant::now() + pause);
            }
            failed(status.message())
        })
    }

    async fn resolve(
        &self,
        image: &Followed,
        login: &str,
        wanted: Wanted,
    ) -> Result<ResolveImageResponse, Status> {
        let daemon = self.daemon.clone().ok_or_else(|| Status::unavailable("this manager has no daemon"))?;
        let request = ResolveImageRequest {
            image: image.tag.clone(),
            registry_auth: login.into(),
            digest_only: wanted == Wanted::Digest,
        };

        let request = Lookup::for_stack(request, &image.stack);
        Ok(Box::pin(NodeClient::new(daemon).resolve_image(request)).await?.into_inner())
    }
}

fn requested_pause(status: &Status) -> Option<Duration> {
    let seconds = status.metadata().get(SwarmImage::REGISTRY_IS_BUSY)?.to_str().ok()?;
    Some(seconds.parse().map_or(DEFAULT_PAUSE, Duration::from_secs).min(MAX_PAUSE))
}
