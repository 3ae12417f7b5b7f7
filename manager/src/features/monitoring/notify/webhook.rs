//! Sends messages and heartbeats over HTTP.
//!
//! The body of a response is never read: it may be endless, or repeat the URL.

use std::time::Duration;

use http::StatusCode;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;

use super::message::Message;

const TIMEOUT: Duration = Duration::from_secs(15);
/// ntfy turns a text of more than 4,096 bytes into an attachment.
const MAX_NTFY_BYTES: usize = 4000;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot reach the receiver: {}", proto::root_cause(.0))]
    Unreachable(reqwest::Error),
    #[error("the receiver redirects with {0}: add the target with its final URL")]
    Redirected(StatusCode),
    #[error("the receiver has answered {status}")]
    Refused { status: StatusCode, retry_after: Option<Duration> },
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        Self::Unreachable(error.without_url())
    }
}

pub async fn post_json(url: Url, body: &Value) -> Result<(), Error> {
    send(client(&url)?.post(url).header(CONTENT_TYPE, "application/json").body(body.to_string())).await
}

/// Without `wait`, Discord reports success even for a message that it does not save.
pub async fn post_to_discord(mut url: Url, body: &Value) -> Result<(), Error> {
    add_unless_given(&mut url, "wait", "true");
    post_json(url, body).await
}

/// The title is a parameter, since a header cannot hold every character.
pub async fn publish_to_ntfy(mut url: Url, message: Message<'_>) -> Result<(), Error> {
    add_unless_given(&mut url, "title", &message.title());
    add_unless_given(&mut url, "priority", if message.is_critical() { "high" } else { "default" });

    let request = client(&url)?.post(url).header(CONTENT_TYPE, "text/plain; charset=utf-8");
    send(request.body(message.text(MAX_NTFY_BYTES))).await
}

pub async fn ping(url: Url) -> Result<(), Error> {
    send(client(&url)?.get(url)).await
}

fn add_unless_given(url: &mut Url, name: &str, value: &str) {
    if url.query_pairs().all(|(given, _)| given != name) {
        url.query_pairs_mut().append_pair(name, value);
    }
}

/// A redirect would take the message to a host that the admin has not chosen.
fn client(url: &Url) -> Result<Client, Error> {
    let builder = Client::builder()
        .redirect(Policy::none())
        .timeout(TIMEOUT)
        .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")));

    // Plain HTTP must also work on a machine without root certificates.
    let builder = if url.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
    Ok(proxy_env::configure(builder)?.build()?)
}

async fn send(request: RequestBuilder) -> Result<(), Error> {
    let response = request.send().await?;
    let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());

    match response.status() {
        status if status.is_success() => Ok(()),
        status if status.is_redirection() => Err(Error::Redirected(status)),
        status => Err(Error::Refused { status, retry_after: seconds.map(Duration::from_secs) }),
    }
}
