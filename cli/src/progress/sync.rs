//! Waits for the request of a source: for its job, for its rollout, and for its result.

use anyhow::{Context as _, Result, anyhow, bail};
use proto::model::{GitSync, Source, SyncState, short_commit};
use proto::source::{ListRequest, SourceStatus};
use tokio::time::{Instant, sleep};

use super::rollout::{MAX_OUTAGE, is_outage};
use super::{POLL_PERIOD, SLOW_POLL_PERIOD};
use crate::client::{Answer as _, Client, explain};
use crate::output::warning::Lines;

pub async fn find(client: &Client, stack: &str) -> Result<Option<SourceStatus>> {
    Ok(client.sources().list(ListRequest { stack: stack.into() }).await.answer()?.sources.pop())
}

/// `requested` is the source as the command has left it. Returns the sync of its request.
pub(super) async fn until_job_ends(client: &Client, requested: &Source) -> Result<(Source, GitSync)> {
    let number = requested.request.as_ref().map(|request| request.number);
    // After a change of managers, the one that answers may not have the request yet.
    let has_ended = |source: &Source| {
        Some(source.meta.version) >= number && source.request.as_ref().map(|request| request.number) != number
    };
    let source = until(client, requested, has_ended).await?;

    match (source.last_sync.clone().filter(|sync| Some(sync.request) == number), &source.fault) {
        (Some(sync), _) => Ok((source, sync)),
        (None, Some(fault)) => bail!("{fault}"),
        (None, None) => bail!(
            "a newer command or commit has taken the place of this one: see \"swarmctl stack follow ls\""
        ),
    }
}

/// The rollout has ended. This lets the next command see the result.
pub(super) async fn until_recorded(client: &Client, source: &Source, request: u64) -> Result<()> {
    until(client, source, |source| source.rolling_sync().is_none_or(|sync| sync.request != request))
        .await
        .map(drop)
}

/// Fails if the job has.
pub(super) fn check(source: &Source, sync: &GitSync) -> Result<()> {
    match &source.failure {
        Some(failure) if sync.state == SyncState::Failed && sync.rollout.is_none() => {
            let lines = Lines(failure.reason.lines().map(String::from).collect());
            Err(anyhow!(lines).context(format!("commit {}", short_commit(&sync.commit))))
        }
        _ => Ok(()),
    }
}

async fn until(client: &Client, earlier: &Source, is_done: impl Fn(&Source) -> bool) -> Result<Source> {
    let stack = earlier.stack();
    let mut last_answer = Instant::now();

    loop {
        let mut listed = match Box::pin(client.sources().list(ListRequest { stack: stack.into() })).await {
            Ok(answer) => answer.into_inner().sources,
            Err(status) if is_outage(&status) && last_answer.elapsed() < MAX_OUTAGE => {
                sleep(SLOW_POLL_PERIOD).await;
                continue;
            }
            Err(status) => return Err(explain(status)),
        };
        last_answer = Instant::now();

        let source = listed.pop().and_then(|status| status.source);
        let source = Source::try_from(
            source.with_context(|| format!("stack {stack} no longer follows a repository"))?,
        )?;
        if is_done(&source) {
            return Ok(source);
        }
        sleep(POLL_PERIOD / 2).await;
    }
}
