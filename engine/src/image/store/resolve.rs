//! Looks an image up in its registry without pulling it, and without downloading a manifest that this node has.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::{Shared, Store, content, labels, login_for};
use crate::Error;
use crate::image::name::Name;
use crate::image::registry::remote;
use crate::image::registry::retry::Retry;
use crate::image::{RegistryAuth, RemoteImage};

/// The time limit for a digest for which a user waits, with all mirrors and attempts.
const QUERY_TIMEOUT: Duration = Duration::from_secs(90);
/// A lookup must work while containerd or its disk hangs.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A busy registry is asked again for this time.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// The configuration that names the platform often comes from another server, over a new connection.
const PLATFORMS_TIMEOUT: Duration = Duration::from_secs(40);

impl Store {
    /// The digest to which the image's name leads in its registry. A user waits for it, and can go on without it.
    pub(crate) async fn resolve(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
    ) -> Result<RemoteImage, Error> {
        let name = Name::parse(image)?;
        let auth = login_for(&name, auth);
        // Without an answer from containerd, the manifest is downloaded.
        let _ = timeout(LOCAL_TIMEOUT, self.shared.cache_newest_manifest(&name)).await;

        let request = || self.shared.registries.resolve(&name, auth, false);
        let progress = watch::Sender::default();
        let querying = Retry::first_contact(&progress).at_most(RETRY_TIMEOUT).repeat(request);
        let (session, top) = timeout(QUERY_TIMEOUT, querying).await.map_err(|_| Error::Unreachable {
            registry: name.registry().to_owned(),
            reason: format!("no answer within {} s", QUERY_TIMEOUT.as_secs()),
            tls: None,
        })??;

        let platforms = timeout(PLATFORMS_TIMEOUT, remote::platforms(&session, &top.document)).await;
        Ok(RemoteImage { digest: top.digest, platforms: platforms.ok().flatten().unwrap_or_default() })
    }

    /// Asks once, and for nothing that counts as a pull.
    pub(crate) async fn digest(&self, image: &str, auth: Option<&RegistryAuth>) -> Result<String, Error> {
        let name = Name::parse(image)?;
        Box::pin(self.shared.registries.digest(&name, login_for(&name, auth))).await
    }
}

impl Shared {
    /// Caches the manifest of the local image that last got this name.
    async fn cache_newest_manifest(&self, name: &Name) {
        let filters = vec![format!("name==\"{}\"", name.full()), labels::tag_filter(&name.full())];
        let versions = self.list(filters).await.unwrap_or_default();

        if let Some(target) = versions.into_iter().max_by_key(labels::created).and_then(|image| image.target)
        {
            self.cache_manifest(name, &target.digest).await;
        }
    }

    /// Saves the download of a local image's manifest. One that cannot be read is downloaded again.
    pub(super) async fn cache_manifest(&self, name: &Name, digest: &str) {
        let cache = &self.registries.manifests;
        if cache.get(name, digest).is_none()
            && let Ok(Some(document)) = content::get(&self.client, digest).await
        {
            cache.insert(name, digest, &document);
        }
    }
}
