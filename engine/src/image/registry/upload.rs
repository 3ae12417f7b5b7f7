//! Connects to a registry for a push or a login.

use std::time::Duration;

use futures_util::stream::BoxStream;
use reqwest::redirect::Policy;

use super::distribution::{Access, Distribution};
use super::{RESOLVE_TIMEOUT, Registries, explain};
use crate::Error;
use crate::image::RegistryAuth;
use crate::image::manifest::Descriptor;
use crate::image::name::Name;

/// The library counts the time for an answer from the beginning of the request, so this limits a whole upload.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// A connection to the repository of one image, whose registry has accepted the login.
pub(in crate::image) struct Upload {
    client: Distribution,
    /// The client for the contents of blobs.
    http: reqwest::Client,
    name: Name,
}

impl Registries {
    pub(in crate::image) async fn connect(
        &self,
        name: &Name,
        auth: Option<&RegistryAuth>,
        access: Access,
    ) -> Result<Upload, Error> {
        let (registry, mut last) = (name.registry(), None);
        for transport in self.transports(registry) {
            let client = self.client(registry, transport, auth)?.with_access(access);
            let answer = match tokio::time::timeout(RESOLVE_TIMEOUT, client.ping(name.reference())).await {
                Ok(answer) => answer.map_err(|failure| explain(name, failure)),
                Err(_) => Err(Error::Unreachable {
                    registry: registry.to_owned(),
                    reason: "it does not answer".to_owned(),
                    tls: None,
                }),
            };
            match answer {
                Ok(()) => {
                    let http = self.http(registry, transport, Policy::none, UPLOAD_TIMEOUT)?;
                    return Ok(Upload { client, http, name: name.clone() });
                }
                Err(error @ (Error::Unreachable { .. } | Error::PlainHttp { .. })) => {
                    self.forget(registry);
                    last = Some(self.with_remedy(error));
                }
                Err(error) => {
                    self.forget(registry);
                    return Err(error);
                }
            }
        }
        Err(last.expect("there is at least one transport"))
    }
}

impl Upload {
    pub(in crate::image) async fn has_blob(&self, digest: &str) -> Result<bool, Error> {
        self.client
            .has_blob(self.name.reference(), digest)
            .await
            .map_err(|failure| explain(&self.name, failure))
    }

    pub(in crate::image) async fn blob(
        &self,
        blob: &Descriptor,
        chunks: BoxStream<'static, Result<Vec<u8>, Error>>,
    ) -> Result<(), Error> {
        let body = reqwest::Body::wrap_stream(chunks);
        let answer = self.client.put_blob(&self.http, self.name.reference(), blob, body).await;
        answer.map_err(|failure| explain(&self.name, failure))
    }

    /// Stores a manifest or index under its digest. Without `digest` it gets the image's tag.
    pub(in crate::image) async fn manifest(
        &self,
        digest: Option<&str>,
        media_type: &str,
        document: &[u8],
    ) -> Result<(), Error> {
        let tagged = self.name.reference();
        let reference = digest.map_or_else(|| tagged.clone(), |digest| tagged.with_digest(digest));
        self.client
            .put_manifest(&reference, media_type, document)
            .await
            .map_err(|failure| explain(&self.name, failure))
    }
}
