//! Pulls the image of a task that may move here, so that the pull is no part of its downtime.

use std::convert::Infallible;

use engine::copies::{Error, Job};
use engine::image::{PullProgress, RegistryAuth};
use proto::copy::Pull;
use proto::copy::progress::Phase;
use tokio::sync::watch;

use super::{Answer, Commands, refusal};

pub(super) async fn pull(commands: &Commands, command: Pull, job: &Job) -> Answer {
    let Pull { image, options, swarm_image } = command;
    let auth = RegistryAuth::parse(&options.unwrap_or_default().registry_auth).map_err(refusal)?;
    let (progress, changes) = watch::channel(PullProgress::default());
    let pulling = async {
        if swarm_image.is_empty() {
            return commands.containers.pull(&image, auth.as_ref(), &progress).await;
        }
        let name = image.split('@').next().unwrap_or_default();
        commands.containers.pull_from_swarm(&format!("{name}@{swarm_image}"), &progress).await
    };

    job.enter(Phase::Pulling);
    tokio::select! {
        pulled = pulling => Ok(pulled.map(|_| None).map_err(Error::from)?),
        never = forward(changes, job) => match never {},
    }
}

async fn forward(mut changes: watch::Receiver<PullProgress>, job: &Job) -> Infallible {
    while changes.changed().await.is_ok() {
        let pull = changes.borrow_and_update();
        job.progress.send_modify(|progress| {
            progress.done_bytes = pull.done_bytes;
            progress.total_bytes = pull.total_bytes;
        });
    }
    std::future::pending().await
}
