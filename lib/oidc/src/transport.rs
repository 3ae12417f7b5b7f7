//! Sends requests to the provider: only over HTTPS, without redirects, and limited in time and size.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use openidconnect::http::Response;
use openidconnect::url::{Host, Url};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, Request};

use crate::error::{Error, root_cause};

const TIMEOUT: Duration = Duration::from_secs(6);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Returns whether the URL uses HTTPS, or plain HTTP that does not leave the machine.
pub fn is_secure(url: &Url) -> bool {
    match (url.scheme(), url.host()) {
        ("https", Some(_)) | ("http", Some(Host::Domain("localhost"))) => true,
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    }
}

pub(crate) struct Transport(Client);

impl Transport {
    pub fn new(issuer: &Url, ca_pem: &str) -> reqwest::Result<Self> {
        let mut builder = Client::builder()
            .https_only(issuer.scheme() == "https")
            .redirect(Policy::none())
            .timeout(TIMEOUT)
            .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")));

        // Plain HTTP must also work on a machine without root certificates.
        if !ca_pem.is_empty() || issuer.scheme() == "http" {
            builder = builder.tls_certs_only(Certificate::from_pem_bundle(ca_pem.as_bytes())?);
        }
        proxy_env::configure(builder)?.build().map(Self)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Error> {
        let url = request.uri().to_string();
        let unreachable = |cause| Error::Unreachable { url: url.clone(), cause };

        let request = Request::try_from(request).map_err(|error| unreachable(root_cause(&error)))?;
        if !is_secure(request.url()) {
            return Err(Error::Insecure(url));
        }

        let response = self.0.execute(request).await.map_err(|error| match root_cause(&error) {
            // reqwest passes on only the text of rustls's error.
            cause if cause.contains("certificate") => Error::Untrusted { url: url.clone(), cause },
            cause => unreachable(cause),
        })?;
        if response.status().is_server_error() {
            return Err(unreachable(response.status().to_string()));
        }

        let (head, body) = Response::from(response).into_parts();
        match Limited::new(body, MAX_RESPONSE_BYTES).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes().into())),
            Err(error) => Err(unreachable(root_cause(&*error))),
        }
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = Error;
    type Future = BoxFuture<'c, Result<HttpResponse, Error>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
