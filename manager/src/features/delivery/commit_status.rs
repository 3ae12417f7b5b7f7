//! Sends the result of each sync to the forge, as the commit's status.
//!
//! It is one request, which is repeated a few times. Its failure is a problem of its own, and never that of the deploy.
//!
//! Invariant: a status says nothing about the swarm but the stack's name, since the repository may be public.

use std::sync::Arc;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use git::Address;
use http::header::CONTENT_TYPE;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::model::{GitSync, Source, SourceSpec, SyncState};
use proto::source::Forge;
use raft_store::{Kind, Store, Tables, Transaction};
use serde_json::{Value, json};

use super::sources::{self, RequestId};
use super::{known_commit, repository};
use crate::error::Error;
use crate::infra::operation::{Due, Executor, Progress};

/// They last for about two minutes, which covers the restart of a forge that the same commit has updated.
const RETRIES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(1)).with_max_times(7);

#[derive(Clone)]
pub struct CommitStatus(pub Store);

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Settings(#[from] Error),
    #[error("cannot reach {0}: {1}")]
    Unreachable(String, String),
    #[error("{0} has answered {1}")]
    Refused(String, http::StatusCode),
}

impl Failure {
    fn is_transient(&self) -> bool {
        match self {
            Self::Settings(_) => false,
            Self::Unreachable(..) => true,
            Self::Refused(_, status) => {
                status.is_server_error() || *status == http::StatusCode::TOO_MANY_REQUESTS
            }
        }
    }
}

impl Executor for CommitStatus {
    const NAME: &'static str = "commit status";
    const MAX_CONCURRENT: usize = 8;
    const WATCHES: &'static [Kind] = &[Kind::Source];

    type Id = RequestId;
    type State = (Arc<Source>, GitSync);
    type Output = ();
    type Error = Failure;

    fn list(&self, view: &Tables) -> Vec<(RequestId, Due)> {
        let due =
            |source: &Arc<Source>| Some((RequestId::new(source, unreported(source)?.request), Due::Now));
        view.sources().iter().filter_map(due).collect()
    }

    fn load(&self, view: &Tables, id: &RequestId) -> Option<Self::State> {
        let source = view.sources().get(&id.source)?;
        let sync = unreported(source).filter(|sync| sync.request == id.number)?;
        Some((Arc::clone(source), sync.clone()))
    }

    async fn attempt(&self, (source, sync): &Self::State, _: &Progress<'_>) -> Result<(), Failure> {
        let token = repository::forge_token(&self.0.view(), &source.spec)?;
        let (url, body) = request(&source.spec, source.stack(), sync)?;
        let unreachable = |error: reqwest::Error| {
            Failure::Unreachable(url.clone(), proto::root_cause(&error.without_url()).to_string())
        };
        let client = known_commit::client(&source.spec.ca_pem).map_err(unreachable)?;

        let send = || async {
            let request =
                client.post(&url).bearer_auth(token.expose()).header(CONTENT_TYPE, "application/json");
            let status = request.body(body.to_string()).send().await.map_err(unreachable)?.status();
            if status.is_success() { Ok(()) } else { Err(Failure::Refused(url.clone(), status)) }
        };
        Box::pin(send.retry(RETRIES).sleep(tokio::time::sleep).when(Failure::is_transient)).await
    }

    fn complete(&self, (source, _): &Self::State, (): &(), tx: &mut Transaction) {
        record(tx, source, None);
    }

    fn fail(&self, (source, _): &Self::State, failure: &Failure, tx: &mut Transaction) {
        record(tx, source, Some(failure.to_string()));
    }
}

fn unreported(source: &Source) -> Option<&GitSync> {
    let sync = source.last_sync.as_ref().filter(|_| source.spec.forge != Forge::None)?;
    let has_result = matches!(sync.state, SyncState::Deployed | SyncState::Unchanged | SyncState::Failed);
    (has_result && !sync.is_reported).then_some(sync)
}

fn record(tx: &mut Transaction, source: &Source, error: Option<String>) {
    sources::edit(tx, source.stack(), |source| {
        source.forge_error = error;
        source.last_sync.iter_mut().for_each(|sync| sync.is_reported = true);
    });
}

/// Returns the URL and the body that the forge documents.
fn request(spec: &SourceSpec, stack: &str, sync: &GitSync) -> Result<(String, Value), Error> {
    let address: Address = spec.url.parse().map_err(|reason: &str| Error::Precondition(reason.into()))?;
    let own_host =
        if address.scheme.is_web() { address.origin() } else { format!("https://{}", address.host) };
    let forge = spec.forge_url.as_deref().map_or(own_host.as_str(), |url| url.trim_end_matches('/'));

    // A forge may be served below a path, which the address of a repository then repeats.
    let path = address.path.strip_suffix(".git").unwrap_or(&address.path);
    let whole = format!("{own_host}/{path}");
    let repository = whole.strip_prefix(&format!("{forge}/")).unwrap_or(path);

    let commit = &sync.commit;
    let url = match spec.forge {
        Forge::Github if forge == "https://github.com" => {
            format!("https://api.github.com/repos/{repository}")
        }
        Forge::Github => format!("{forge}/api/v3/repos/{repository}"),
        Forge::Gitlab => {
            format!("{forge}/api/v4/projects/{}", utf8_percent_encode(repository, NON_ALPHANUMERIC))
        }
        Forge::Gitea | Forge::Forgejo | Forge::None => format!("{forge}/api/v1/repos/{repository}"),
    };

    let (state, description) = match sync.state {
        SyncState::Failed if spec.forge == Forge::Gitlab => ("failed", "The deploy has failed"),
        SyncState::Failed => ("failure", "The deploy has failed"),
        SyncState::Unchanged => ("success", "Nothing to deploy"),
        _ => ("success", "Deployed"),
    };
    let body = json!({ "state": state, "context": format!("swarmd/{stack}"), "description": description });
    Ok((format!("{url}/statuses/{commit}"), body))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn each_forge_gets_the_request_that_it_documents() {
        let failed = sources::new_sync(1, "abc", SyncState::Failed, SystemTime::UNIX_EPOCH);

        for (forge, url, forge_url, expected) in [
            (Forge::Github, "git@github.com:a/shop.git", "", "failure https://api.github.com/repos/a/shop"),
            (Forge::Github, "https://ghe.test/a/shop", "", "failure https://ghe.test/api/v3/repos/a/shop"),
            (
                Forge::Gitlab,
                "https://lab.test/a/b/shop.git",
                "",
                "failed https://lab.test/api/v4/projects/a%2Fb%2Fshop",
            ),
            (
                Forge::Gitea,
                "ssh://git@tea.test:22/a/shop",
                "http://web:3000/",
                "failure http://web:3000/api/v1/repos/a/shop",
            ),
            (
                Forge::Forgejo,
                "https://x.test/git/a/shop",
                "https://x.test/git",
                "failure https://x.test/git/api/v1/repos/a/shop",
            ),
        ] {
            let spec = proto::source::SourceSpec {
                url: url.into(),
                forge: forge.into(),
                forge_url: forge_url.into(),
                ..Default::default()
            };
            let (url, body) = request(&spec.try_into().unwrap(), "shop", &failed).unwrap();
            assert_eq!(
                format!("{} {url}", body["state"].as_str().unwrap()),
                format!("{expected}/statuses/abc")
            );
        }
    }
}
