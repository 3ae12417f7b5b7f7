//! Decides whether a pull asks the registry, and whether it downloads.
//!
//! A task should start even while the registry is away, so a local image will do. A user who pulls wants the registry's answer.

use std::sync::Arc;

use proto::with_causes;

use super::pull::Pull;
use super::shared_pulls::PullHandle;
use super::source::Source;
use super::{Requester, Shared, labels, target};
use crate::containerd::lease::Lease;
use crate::image::manifest::Fetched;
use crate::image::name::Name;
use crate::image::registry::Session;
use crate::image::registry::retry::Retry;
use crate::image::{PullPhase, RegistryAuth, ResolvedImage};
use crate::timed::timed;
use crate::{Error, Verdict};

impl Shared {
    pub(super) async fn pull(
        self: Arc<Self>,
        name: Name,
        auth: Option<RegistryAuth>,
        requester: Requester,
        handle: PullHandle,
    ) -> Result<ResolvedImage, Error> {
        let present = self.digest_of(&name).await?;
        let fallback = present.as_ref().filter(|_| requester == Requester::Swarm);
        if let (Some(digest), Some(_)) = (fallback, name.digest())
            && self.info(&name, digest).await?.is_some()
        {
            return Ok(done(&name, digest, &handle));
        }
        match self.pull_from_registry(&name, auth.as_ref(), present.as_deref(), requester, &handle).await {
            Ok(digest) => Ok(done(&name, &digest, &handle)),
            Err(error) => match fallback {
                // If the pull fails, the image of this node is used, as in Docker.
                Some(digest) if self.info(&name, digest).await?.is_some() => {
                    tracing::warn!(
                        image = name.full(),
                        error = with_causes(&error),
                        "cannot pull the image: using the local one"
                    );
                    Ok(done(&name, digest, &handle))
                }
                // Without a digest, the image may never have been in a registry.
                Some(_) if name.digest().is_none() && error.verdict() == Verdict::Reject => {
                    Err(irreparable(&name, &error))
                }
                _ => Err(error),
            },
        }
    }

    async fn pull_from_registry(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        present: Option<&str>,
        requester: Requester,
        handle: &PullHandle,
    ) -> Result<String, Error> {
        let fallback = present.filter(|_| requester == Requester::Swarm);
        if let Some(digest) = present {
            self.cache_manifest(name, digest).await;
        }
        let image = name.full();
        let resolving =
            timed(&image, "resolve", self.resolve(name, auth, fallback.is_some(), requester, handle));
        let (session, top) = tokio::select! {
            resolved = resolving => resolved?,
            () = handle.until_cancelled() => return Err(cancelled(name)),
        };
        let digest = top.digest.clone();
        let is_up_to_date = match requester {
            _ if present != Some(&*digest) => false,
            Requester::Swarm => self.info(name, &digest).await?.is_some(),
            Requester::User => Box::pin(self.verify(name, &digest)).await?,
        };
        if is_up_to_date {
            if requester == Requester::User {
                self.keep_for_user(&name.full()).await?;
            }
            return Ok(digest);
        }
        self.download(name, Source::Registry(session), top, handle, requester).await.map(|()| digest)
    }

    pub(super) async fn download(
        &self,
        name: &Name,
        source: Source,
        top: Fetched,
        handle: &PullHandle,
        requester: Requester,
    ) -> Result<(), Error> {
        let lease = Lease::take(&self.client).await?;
        let progress = handle.progress();
        let (client, snapshotter) = (lease.client(), &*self.snapshotter);
        let pull = Pull { client, snapshotter, source, name, progress };
        let outcome = tokio::select! {
            outcome = self.fetch_and_name(pull, top, requester) => outcome,
            () = handle.until_cancelled() => Err(cancelled(name)),
        };
        lease.release().await;
        outcome
    }

    /// Asks the registry for the image's document. Waits for the registry only if there is no local image to use
    /// instead.
    async fn resolve(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        fallback: bool,
        requester: Requester,
        handle: &PullHandle,
    ) -> Result<(Session, Fetched), Error> {
        let request = || self.registries.resolve(name, auth, fallback);
        match (fallback, requester, name.digest()) {
            (true, ..) => request().await,
            // The registry has told this digest once, so it exists.
            (false, Requester::Swarm, Some(_)) => Retry::new(handle.progress()).repeat(request).await,
            (false, ..) => Retry::first_contact(handle.progress()).repeat(request).await,
        }
    }

    async fn fetch_and_name(&self, pull: Pull<'_>, top: Fetched, requester: Requester) -> Result<(), Error> {
        let target = target(&top.document, &top.digest);
        let info = pull.fetch(top).await?;
        self.lock().insert(target.digest.clone(), Arc::new(info));

        let mut labels = labels::new(pull.name, true);
        if requester == Requester::Swarm {
            labels = labels::of_swarm(labels, self.named(&pull.name.full()).await?.as_slice());
        }
        self.set_name(pull.name.full(), target, labels, requester).await
    }
}

fn irreparable(name: &Name, cause: &Error) -> Error {
    let reason =
        format!("{}; the copy on this node is damaged, so pull, load or build it again", with_causes(cause));
    Error::Pull { image: name.full(), reason, retry: false }
}

pub(super) fn cancelled(name: &Name) -> Error {
    Error::Pull { image: name.full(), reason: "it was cancelled".to_owned(), retry: true }
}

pub(super) fn done(name: &Name, digest: &str, handle: &PullHandle) -> ResolvedImage {
    handle.progress().send_modify(|progress| progress.phase = PullPhase::Done);
    ResolvedImage { reference: name.full(), digest: digest.to_owned() }
}
