//! The two places from which a pull reads: a registry, or the nodes that hold an image for the swarm.

use futures_util::TryStreamExt as _;
use proto::root_cause;

use crate::Error;
use crate::image::manifest::{self, DOCUMENT_BYTES, Fetched};
use crate::image::name::Name;
use crate::image::registry::{Session, distribution};
use crate::services::{Bytes, Services};

pub(super) enum Source {
    Registry(Session),
    /// The name has a digest.
    Swarm(Services, Name),
}

pub(super) enum Blob {
    Registry(distribution::Blob),
    Swarm(Bytes),
}

impl Source {
    /// Gets the manifest or index with this digest, which is verified.
    pub(super) async fn manifest(&self, digest: &str) -> Result<Fetched, Error> {
        let name = match self {
            Self::Registry(session) => return session.manifest(Some(digest)).await,
            Self::Swarm(_, name) => name,
        };
        let broken = |reason| Error::Pull { image: name.full(), reason, retry: true };
        let (mut blob, mut document) = (self.blob(digest, 0).await?, Vec::new());
        while blob.read(&mut document).await.map_err(broken)? && document.len() <= DOCUMENT_BYTES {}
        match manifest::is_digest_of(digest, &document) {
            true => Ok(Fetched { document, digest: digest.to_owned() }),
            false => Err(broken(format!("the manifest {digest} was damaged on its way"))),
        }
    }

    /// Gets a layer or configuration from the byte `offset` on. The caller verifies it.
    pub(super) async fn blob(&self, digest: &str, offset: u64) -> Result<Blob, Error> {
        match self {
            Self::Registry(session) => session.blob(digest, offset).await.map(Blob::Registry),
            Self::Swarm(services, name) => {
                let (image, digest) = (name.digest().unwrap_or_default().into(), digest.into());
                let read = services.read_blob(proto::requests::Blob { image, digest, offset }).await;
                read.map(Blob::Swarm).map_err(|refusal| Error::Pull {
                    image: name.full(),
                    reason: format!("the swarm holds it, but {}", refusal.reason),
                    retry: refusal.may_pass,
                })
            }
        }
    }
}

impl Blob {
    /// Appends the next bytes to `data`. Returns false at the end.
    pub(super) async fn read(&mut self, data: &mut Vec<u8>) -> Result<bool, String> {
        match self {
            Self::Registry(blob) => blob.read(data).await.map_err(|error| root_cause(&error).to_string()),
            Self::Swarm(parts) => {
                Ok(parts.try_next().await?.map(|part| data.extend_from_slice(&part)).is_some())
            }
        }
    }
}
