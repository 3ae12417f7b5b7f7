//! Builds the image of a project's service on the machine of the daemon.
//!
//! Invariant: the digest of a build's input does not depend on who computes it, or in which folder.

mod context;
pub(crate) mod ignore;

use anyhow::{Context as _, Result, ensure};
use docker_json::answer::image::Message;
use futures_util::stream;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use translate::{Build, BuildSource};

use crate::client::engine_api::EngineApi;
use crate::input::registry_auth;
use crate::output::warning::{Lines, note};
use context::{Context, DOCKERFILE};

/// The lines of a failed build that are shown although the user wants no progress.
const LAST_LINES: usize = 20;

/// Reads the whole context.
pub fn input_digest(build: &Build) -> Result<String> {
    let mut hash = Sha256::new();
    hash.update(serde_json::to_vec(&build.parameters)?);
    match &build.source {
        BuildSource::Folder { folder, dockerfile, ignore_file } => {
            Context::list(folder, dockerfile, ignore_file)?.hash(&mut hash)?;
        }
        BuildSource::Remote { url, dockerfile } => hash.update(serde_json::to_vec(&[url, dockerfile])?),
    }
    Ok(hash.finalize().iter().fold("sha256:".into(), |text, byte| format!("{text}{byte:02x}")))
}

/// Gives the result the name `image`.
pub async fn run(build: &Build, api: &EngineApi, image: &str, is_quiet: bool) -> Result<()> {
    let request = api.post(&["build"]).query("t", image).header("X-Registry-Config", &registry_auth::all());
    let request = build.parameters.iter().fold(request, |request, (name, value)| request.query(name, value));
    let answer = match &build.source {
        BuildSource::Remote { url, dockerfile } => {
            request.query("remote", url).query("dockerfile", dockerfile).send().await?
        }
        BuildSource::Folder { folder, dockerfile, ignore_file } => {
            let context = Context::list(folder, dockerfile, ignore_file)?;
            let (sender, mut parts) = mpsc::channel(1);
            let request = request
                .query("dockerfile", DOCKERFILE)
                .archive(stream::poll_fn(move |task| parts.poll_recv(task)));
            // After an error, the archive must not end as if it were complete.
            let packing = async {
                let writer = sender.clone();
                tokio::task::spawn_blocking(move || context.pack(writer)).await??;
                drop(sender);
                anyhow::Ok(())
            };
            tokio::try_join!(biased; request.send(), packing)?.0
        }
    };
    let mut unseen = Vec::new();
    let show = |message: Message| {
        for line in message.stream.lines() {
            if is_quiet { unseen.push(line.to_owned()) } else { note(format_args!("  {line}")) }
        }
        unseen.drain(..unseen.len().saturating_sub(LAST_LINES));
        ensure!(message.error.is_empty(), Lines([&unseen[..], &[message.error]].concat()));
        Ok(())
    };
    answer.for_each_line(show).await.with_context(|| format!("cannot build {image}"))
}
