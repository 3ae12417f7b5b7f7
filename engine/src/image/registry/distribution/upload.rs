//! Sends the requests of a push (OCI distribution specification, "Push").

use std::sync::Arc;

use proto::model::ImageReference;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, LOCATION};
use reqwest::{Body, Method, StatusCode};

use super::{Access, Distribution, Failure, Login, Transport, accepted, manifest_path, with_credentials};
use crate::image::manifest::Descriptor;

impl Distribution {
    /// The same connections and login, with tokens of its own.
    pub(in crate::image) fn with_access(self, access: Access) -> Self {
        Self { access, credentials: Arc::default(), ..self }
    }

    /// Succeeds if the registry accepts the login, or needs none.
    pub(in crate::image) async fn ping(&self, image: &ImageReference) -> Result<(), Failure> {
        self.send_authorized(image, &self.base(image), |url| self.http.get(url)).await.map(drop)
    }

    pub(in crate::image) async fn has_blob(
        &self,
        image: &ImageReference,
        digest: &str,
    ) -> Result<bool, Failure> {
        match self.send(Method::HEAD, image, &format!("blobs/{digest}"), HeaderMap::new()).await {
            Err(Failure::Refused(refusal)) if refusal.status == StatusCode::NOT_FOUND => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Uploads a blob in one request, which every registry accepts. The request before it renews an expired token.
    pub(in crate::image) async fn put_blob(
        &self,
        http: &reqwest::Client,
        image: &ImageReference,
        blob: &Descriptor,
        body: Body,
    ) -> Result<(), Failure> {
        let uploads = self.url(image, "blobs/uploads/");
        let opened = self
            .send_authorized(image, &uploads, |url| self.http.post(url).header(CONTENT_LENGTH, 0))
            .await?;
        let location = opened.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        let location = location.and_then(|location| opened.url().join(location).ok());
        let mut url = location
            .ok_or_else(|| Failure::Unusable("the registry names no place for the upload".to_owned()))?;
        if self.transport == Transport::Https && url.scheme() != "https" {
            return Err(Failure::Unusable(
                "the registry names a place without TLS for the upload".to_owned(),
            ));
        }
        url.query_pairs_mut().append_pair("digest", &blob.digest);
        // The place may be on another server, which must not get the registry's credentials.
        let credentials = self.credentials.get(&url, image);
        let request =
            http.put(url).header(CONTENT_TYPE, "application/octet-stream").header(CONTENT_LENGTH, blob.size);
        let request = with_credentials(request.body(body), &credentials.unwrap_or(Login::Anonymous));
        accepted(request.send().await?, false).await.map(drop)
    }

    pub(in crate::image) async fn put_manifest(
        &self,
        image: &ImageReference,
        media_type: &str,
        document: &[u8],
    ) -> Result<(), Failure> {
        let url = self.url(image, &manifest_path(image));
        let request = |url| self.http.put(url).header(CONTENT_TYPE, media_type).body(document.to_vec());
        self.send_authorized(image, &url, request).await.map(drop)
    }
}
