//! Reaches the data of a stopped service, through the container of a one-off task that never starts.

use std::path::Path;

use anyhow::{Result, ensure};
use proto::model::{Mount, Service, Task};
use proto::stack::CreateOneOffRequest;

use crate::client::{Client, resolve};
use crate::command::stack::run::job::Job;

/// `wanted` is a service, or its first slot.
pub async fn find(client: &Client, wanted: &str) -> Option<Service> {
    let name = wanted.strip_suffix(".1").unwrap_or(wanted);
    resolve::find_optional::<Service>(client, name).await.ok()?.filter(Service::is_stopped)
}

/// Runs `work` with a task that has the service's data at `path`.
pub async fn with_mounts(
    client: &Client,
    service: &Service,
    path: &str,
    work: impl AsyncFnOnce(&Task) -> Result<()>,
) -> Result<()> {
    let container = &service.spec.task.container;
    let above = container.mounts.iter().filter(|mount| Path::new(path).starts_with(&mount.target));
    let is_shared = |mount: &Mount| !mount.source.is_empty() || container.has_project_files_at(&mount.target);
    ensure!(
        above.max_by_key(|mount| mount.target.len()).is_some_and(is_shared),
        "service {} is stopped, so only its named volumes, folders and host paths can be reached: {path} is in none",
        service.name()
    );

    let request = CreateOneOffRequest {
        name: service.member_of().unwrap_or_default().into(),
        service: service.name().into(),
        skip_dependencies: true,
        ..CreateOneOffRequest::default()
    };
    let job = Job::create(client, request).await?;
    let ended = tokio::select! {
        ended = async { work(&job.until_prepared().await?).await } => ended,
        ended = job.keep_alive() => ended,
    };
    job.remove().await;
    ended
}
