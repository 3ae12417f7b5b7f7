//! Uploads an image to its registry, and checks logins.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::watch;

use super::info::{self, Documents};
use super::{Store, content, login_for, target};
use crate::Error;
use crate::containerd::Client;
use crate::image::RegistryAuth;
use crate::image::manifest::{Descriptor, Document, Fetched};
use crate::image::name::{Name, short_name};
use crate::image::registry::Upload;
use crate::image::registry::distribution::Access;
use crate::image::summary::LayerProgress;

/// The number of parallel uploads, as in Docker.
const MAX_UPLOADS: usize = 5;
/// The longest time without progress. After the last byte, a registry may copy the whole layer before it answers.
const STALL_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The document to which the name leads in the registry.
#[derive(Debug)]
pub struct Pushed {
    /// The short name.
    pub name: String,
    pub digest: String,
    pub size_bytes: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error(
        "push access denied for {image}: {}",
        answer.as_deref().unwrap_or("the repository does not exist or may require 'docker login'")
    )]
    PushDenied { image: String, answer: Option<String> },
    #[error("push of {image} failed: {reason}")]
    Push { image: String, reason: String },
    #[error(
        "login attempt to {registry} failed: unauthorized: {}",
        answer.as_deref().unwrap_or("incorrect username or password")
    )]
    LoginDenied { registry: String, answer: Option<String> },
    #[error("login attempt to {registry} failed: {reason}")]
    Login { registry: String, reason: String },
    #[error(transparent)]
    Runtime(#[from] Error),
}

struct Push<'a> {
    client: &'a Client,
    upload: Upload,
    name: &'a Name,
    progress: &'a watch::Sender<Vec<LayerProgress>>,
}

impl Store {
    /// Uploads the image with this id under `name`. Layers that the repository has are left out.
    pub(crate) async fn push(
        &self,
        id: &str,
        name: &Name,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<Vec<LayerProgress>>,
    ) -> Result<Pushed, RegistryError> {
        let lease = self.leases.take(&self.shared.client).await?;
        let documents = info::hold(&lease, id).await?;
        progress.send_replace(documents.parsed.progress());
        let image = short_name(&name.full()).to_owned();
        let pushing = async {
            let upload = self.shared.registries.connect(name, login_for(name, auth), Access::Push).await?;
            Push { client: lease.client(), upload, name, progress }.image(documents).await
        };
        match pushing.await {
            Ok(top) => Ok(Pushed { name: image, digest: top.digest, size_bytes: top.document.len() }),
            Err(Error::Denied { answer, .. }) => Err(RegistryError::PushDenied { image, answer }),
            Err(error) => Err(RegistryError::Push { image, reason: reason(error) }),
        }
    }

    /// Asks the registry that the login names whether it accepts it.
    pub(crate) async fn check_login(&self, auth: &RegistryAuth) -> Result<(), RegistryError> {
        let name = Name::at_registry(&auth.server_address)?;
        let registry = name.registry().to_owned();
        match self.shared.registries.connect(&name, Some(auth), Access::Login).await {
            Ok(_) => Ok(()),
            Err(Error::Denied { answer, .. }) => Err(RegistryError::LoginDenied { registry, answer }),
            Err(error) => Err(RegistryError::Login { registry, reason: reason(error) }),
        }
    }
}

impl Push<'_> {
    /// Returns the document that has got the name.
    async fn image(&self, Documents { index, manifest, parsed, .. }: Documents) -> Result<Fetched, Error> {
        let layers = parsed.layers.iter().zip((0..).map(Some));
        futures_util::stream::iter(layers.chain([(&parsed.config, None)]).map(Ok))
            .try_for_each_concurrent(MAX_UPLOADS, |(blob, layer)| self.blob(blob, layer))
            .await?;
        // A registry refuses an index whose manifests it lacks, and this node has only that of its own platform.
        let is_complete = |index: &Fetched| matches!(info::parse(&index.digest, &index.document), Ok(Document::Index(entries)) if entries.len() == 1);
        let top = match index.filter(is_complete) {
            Some(index) => self.document(&manifest, Some(&manifest.digest)).await.map(|()| index)?,
            None => manifest,
        };
        self.document(&top, None).await.map(|()| top)
    }

    async fn document(&self, fetched: &Fetched, digest: Option<&str>) -> Result<(), Error> {
        let media_type = target(&fetched.document, &fetched.digest).media_type;
        self.upload.manifest(digest, &media_type, &fetched.document).await
    }

    /// `layer`: the index of the layer; `None` for the configuration, which the progress does not count.
    async fn blob(&self, blob: &Descriptor, layer: Option<usize>) -> Result<(), Error> {
        let report = |done_bytes, existed| {
            let Some(index) = layer else { return };
            self.progress.send_modify(|layers| {
                (layers[index].done_bytes, layers[index].existed) = (done_bytes, existed);
            });
        };
        let existed = self.upload.has_blob(&blob.digest).await?;
        if !existed {
            // A layer is done only when the registry has confirmed it.
            self.send(blob, |bytes| report(bytes.min(blob.size.saturating_sub(1)), false)).await?;
        }
        report(blob.size, existed);
        Ok(())
    }

    async fn send(&self, blob: &Descriptor, report: impl Fn(u64)) -> Result<(), Error> {
        let (counter, mut sent_bytes) = watch::channel(0);
        let count = move |chunk: &Vec<u8>| counter.send_modify(|bytes| *bytes += chunk.len() as u64);
        let chunks = content::chunks(self.client.clone(), blob.clone(), 0).inspect_ok(count).boxed();
        let mut sending = Box::pin(self.upload.blob(blob, chunks));
        loop {
            tokio::select! {
                sent = &mut sending => return sent,
                Ok(()) = sent_bytes.changed() => report(*sent_bytes.borrow()),
                () = tokio::time::sleep(STALL_TIMEOUT) => {
                    let reason = format!("the upload of {} makes no progress", blob.digest);
                    return Err(Error::Unreachable { registry: self.name.registry().to_owned(), reason, tls: None });
                }
            }
        }
    }
}

/// The errors of a registry are worded for pulls.
fn reason(error: Error) -> String {
    match error {
        Error::Pull { reason, .. } => reason,
        Error::NoSuchImage { .. } => "the server answers 404 Not Found".to_owned(),
        error => proto::with_causes(&error),
    }
}
