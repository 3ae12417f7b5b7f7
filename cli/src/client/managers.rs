//! Connects to any manager of a swarm with an access token, and to another one if that fails.
//!
//! Invariant: the token is sent only to a manager whose certificate is signed by the root that the token names.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::Uri;
use identity::{AccessToken, bootstrap, dial, tls};
use proto::account::WhoAmIRequest;
use proto::account::accounts_client::AccountsClient;
use proto::{ByteStream, Connector, with_causes};
use swarm_client::{Transport, with_token};
use tonic::Code;

use crate::output::warning::Lines;

/// Each manager is tried this long after the one before, so that a silent one costs little.
const STAGGER: Duration = Duration::from_millis(250);

/// The managers do not accept the token.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(String);

enum Failure {
    /// Another manager may work.
    Unusable(String),
    /// Every manager would say the same.
    Refused(String),
}

/// Also returns the manager that has answered first.
pub async fn connect(addrs: Vec<String>, token: AccessToken) -> Result<(Transport, String)> {
    let (stream, addr) = open_any(&addrs, &token).await?;
    let (mut first, swarm) = (Some(stream), Arc::new((addrs, token.clone())));
    let connector = Connector::new(move || {
        let (first, swarm) = (first.take(), Arc::clone(&swarm));
        async move {
            match first {
                Some(stream) => Ok(stream),
                None => open_any(&swarm.0, &swarm.1)
                    .await
                    .map(|(stream, _)| stream)
                    .map_err(anyhow::Error::reallocate_into_boxed_dyn_error_without_backtrace),
            }
        }
    });
    let endpoint = dial::endpoint(Uri::from_static("http://swarm-manager"), dial::Pings::On);
    Ok((with_token(connector.connect_lazily(&endpoint), &token.to_string()), addr))
}

async fn open_any(addrs: &[String], token: &AccessToken) -> Result<(Box<dyn ByteStream>, String)> {
    let mut attempts = FuturesUnordered::new();
    for (position, addr) in (0..).zip(addrs) {
        attempts.push(Box::pin(async move {
            tokio::time::sleep(STAGGER * position).await;
            open(addr, token).await.map(|stream| (stream, addr.clone()))
        }));
    }
    let mut reasons = Vec::new();
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(opened) => return Ok(opened),
            Err(Failure::Refused(reason)) => return Err(Refused(reason).into()),
            Err(Failure::Unusable(reason)) => reasons.push(reason),
        }
    }
    Err(anyhow!(Lines(reasons)))
}

/// A manager that is up but cut off from the others fails the first call, and is passed over.
async fn open(addr: &str, token: &AccessToken) -> Result<Box<dyn ByteStream>, Failure> {
    let config = tls::anonymous(&bootstrap::fetch_root(addr, token.root_digest()).await?)
        .map_err(bootstrap::Error::from)?;
    let mut accounts =
        AccountsClient::new(with_token(bootstrap::connect(addr, config.clone()).await?, &token.to_string()));
    accounts.who_am_i(WhoAmIRequest {}).await.map_err(|status| match status.code() {
        Code::Unauthenticated | Code::PermissionDenied | Code::ResourceExhausted => {
            Failure::Refused(status.message().into())
        }
        _ => Failure::Unusable(format!("manager {addr}: {}", dial::explain(&status))),
    })?;
    Ok(Box::new(dial::connect(addr, || config, tls::manager_name()).await.map_err(bootstrap::Error::from)?))
}

impl From<bootstrap::Error> for Failure {
    fn from(error: bootstrap::Error) -> Self {
        Self::Unusable(match error {
            bootstrap::Error::OtherSwarm { addr, .. } => format!(
                "{addr} has another root certificate than the token names, so the token was not sent: check the address, or \
                 create a new token if the root was rotated"
            ),
            error => with_causes(&error),
        })
    }
}
