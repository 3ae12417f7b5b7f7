//! Leases of containerd. They protect new objects from the garbage collector until other objects refer to them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use containerd_api::leases::{AddResourceRequest, CreateRequest, DeleteRequest, ListRequest, Resource};
use tokio_util::task::TaskTracker;

use super::{Client, failed, or_absent};
use crate::Error;
use crate::logs::timestamp;

const PREFIX: &str = "swarm-import-";
/// A lease that was not released, because this process was killed, expires after this time.
const EXPIRY: Duration = Duration::from_secs(24 * 3600);

/// The owner must call [`release`](Self::release).
pub(crate) struct Lease {
    client: Client,
    id: String,
}

impl Lease {
    pub(crate) async fn take(client: &Client) -> Result<Self, Error> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let started = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let id = format!("{PREFIX}{}-{}-{count}", std::process::id(), started.as_millis());
        let expiry = timestamp::format(SystemTime::now() + EXPIRY);
        let labels = HashMap::from([("containerd.io/gc.expire".to_owned(), expiry)]);
        let request = CreateRequest { id: id.clone(), labels };
        client.leases().create(request).await.map_err(failed("take a lease"))?;
        Ok(Self { client: client.clone(), id })
    }

    /// A client whose new objects are protected by the lease.
    pub(crate) fn client(&self) -> Client {
        self.client.leased(&self.id)
    }

    /// An error is only logged, since the lease expires by itself.
    pub(crate) async fn release(self) {
        let request = DeleteRequest { id: self.id, sync: false };
        if let Err(status) = or_absent(self.client.leases().delete(request).await) {
            let error = failed("release a lease")(status);
            tracing::warn!(%error, "containerd keeps an unused lease until it expires");
        }
        self.client.request_collection();
    }

    /// Returns when containerd has collected its garbage.
    pub(crate) async fn release_and_collect(self) -> Result<(), Error> {
        let request = DeleteRequest { id: self.id, sync: true };
        self.client.leases().delete(request).await.map(drop).map_err(failed("collect its garbage"))
    }
}

/// Gives out leases for work that a client may abandon at any time.
#[derive(Default)]
pub(crate) struct Leases {
    releases: TaskTracker,
}

/// A lease that is also released when it is dropped.
pub(crate) struct LeaseGuard {
    lease: Option<Lease>,
    client: Client,
    releases: TaskTracker,
}

impl Leases {
    pub(crate) async fn take(&self, client: &Client) -> Result<LeaseGuard, Error> {
        let lease = Lease::take(client).await?;
        Ok(LeaseGuard { client: lease.client(), lease: Some(lease), releases: self.releases.clone() })
    }

    /// Waits for the releases that have begun.
    pub(crate) async fn shutdown(&self) {
        self.releases.close();
        self.releases.wait().await;
    }
}

impl LeaseGuard {
    /// A client whose new objects are protected by the lease.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Protects a blob from the garbage collector, with all that its labels refer to.
    pub(crate) async fn hold(&self, digest: &str) -> Result<(), Error> {
        let id = self.lease.as_ref().map(|lease| lease.id.clone()).unwrap_or_default();
        let resource = Some(Resource { id: digest.to_owned(), r#type: "content".to_owned() });
        let added = self.client.leases().add_resource(AddResourceRequest { id, resource }).await;
        added.map(drop).map_err(failed("hold an image"))
    }

    pub(crate) async fn release(mut self) {
        if let Some(lease) = self.lease.take() {
            let _ = self.releases.spawn(lease.release()).await;
        }
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        // Without a runtime the process is ending, and the next one releases the lease.
        if let (Some(lease), Ok(runtime)) = (self.lease.take(), tokio::runtime::Handle::try_current()) {
            self.releases.spawn_on(lease.release(), &runtime);
        }
    }
}

/// Releases the leases of earlier processes. Must be called before this process creates a lease.
pub(crate) async fn release_stale(client: &Client) -> Result<(), Error> {
    let leases = client.leases().list(ListRequest::default()).await.map_err(failed("list leases"))?;
    for lease in leases.into_inner().leases.into_iter().filter(|lease| lease.id.starts_with(PREFIX)) {
        Lease { client: client.clone(), id: lease.id }.release().await;
    }
    Ok(())
}
