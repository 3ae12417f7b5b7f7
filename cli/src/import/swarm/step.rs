//! Moves the services of one step, or takes them back to Docker.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto::wire::{CreateServiceRequest, ServiceSpec};

use super::keeper::{self, Keepers};
use super::plan::{self, Planned};
use super::verdict::{self, ImageSource};
use super::{docker_service, incomplete};
use crate::client::idempotent;
use crate::import::api::service::Service;
use crate::import::api::task::Task;
use crate::import::placement::{Placed, Placement};
use crate::import::signals::Signals;
use crate::import::volumes::Copies;
use crate::import::{Import, Progress, find, helper, images, tasks};
use crate::output::warning::{note, warn};

/// The time for which the same tasks must run before their services count as moved.
const STABLE_FOR: Duration = Duration::from_secs(5);

/// The changes that a failed step takes back.
#[derive(Default)]
struct Done {
    phase: Phase,
    copies: Copies,
    keepers: Keepers,
}

#[derive(Default, PartialEq, Eq)]
enum Phase {
    /// Docker's services run.
    #[default]
    Preparing,
    /// Docker's services may be stopped.
    Copying,
    /// Tasks of this swarm may have written to the copies.
    Starting,
}

/// All services of `step` can move.
pub async fn run(import: &Import, signals: &mut Signals, step: &[Planned]) -> Result<()> {
    let mut done = Done::default();
    let Err(error) = Box::pin(advance(import, signals, step, &mut done)).await else {
        return Ok(());
    };

    if let Err(second) = signals.unless_ctrl_c(Box::pin(take_back(import, step, &done))).await {
        warn(format_args!("not everything was taken back; try --undo --no-copy-back: {second:#}"));
    }
    Err(error)
}

/// Removes this swarm's services with the names of Docker's `services`, and waits until their tasks have ended.
pub(super) async fn remove_ours(import: &Import, services: &[&Service]) -> Result<()> {
    let mut ours = Vec::new();
    for name in services.iter().map(|service| service.name()) {
        // The API also finds a service by a prefix of its id.
        if let Some(found) = find::<Service>(import.client.engine(), &["services", name]).await?
            && found.name() == name
        {
            ours.push(found.id);
        }
    }

    tasks::remove_services(import, &ours).await
}

/// No signal interrupts a request that stops or creates a service, since it could take effect after the step
/// was taken back.
async fn advance(import: &Import, signals: &mut Signals, step: &[Planned], done: &mut Done) -> Result<()> {
    let specs = signals.unless_stopped(Box::pin(prepare(import, step, done))).await?;

    let sources = Vec::from_iter(step.iter().map(|planned| &planned.source));
    done.phase = Phase::Copying;
    incomplete::mark(import, &sources).await?;
    stop_in_docker(import, step).await?;
    signals.unless_stopped(until_stopped(import, sources.iter().copied())).await?;
    signals.unless_stopped(Box::pin(done.copies.fill(import))).await?;
    incomplete::unmark(import, &sources).await?;

    done.phase = Phase::Starting;
    place(import, step).await?;
    let mut ours = Vec::new();
    for (planned, spec) in step.iter().zip(specs) {
        note(format_args!("starting {}", planned.name));
        ours.push(create(import, spec).await.with_context(|| format!("cannot create {}", planned.name))?);
    }
    let ours = Vec::from_iter(ours.iter().map(String::as_str));
    signals.unless_stopped(Box::pin(until_stable(import, step, &ours))).await
}

/// Does all that can be done while Docker's services run. Returns the specs of the new ones.
async fn prepare(import: &Import, step: &[Planned], done: &mut Done) -> Result<Vec<ServiceSpec>> {
    let mut specs = Vec::new();
    for planned in step {
        specs.push(spec_with_image(import, planned).await?);
    }

    let transfers = BTreeSet::from_iter(step.iter().flat_map(|planned| planned.data.transfers().cloned()));
    done.copies.prepare(import, &Vec::from_iter(transfers)).await?;
    protect_unnamed(import, step, &mut done.keepers).await?;
    Ok(specs)
}

async fn take_back(import: &Import, step: &[Planned], done: &Done) -> Result<()> {
    let services = Vec::from_iter(step.iter().map(|planned| &planned.source));
    if done.phase != Phase::Preparing {
        note("starting Docker's services again");
    }
    match done.phase {
        Phase::Preparing => done.keepers.remove(import).await?,
        Phase::Copying => start_in_docker(import, &services).await?,
        Phase::Starting => {
            remove_ours(import, &services).await?;
            return start_in_docker(import, &services).await;
        }
    }

    helper::clean_up(import).await?;
    done.copies.discard(import).await?;
    incomplete::unmark(import, &services).await
}

async fn spec_with_image(import: &Import, planned: &Planned) -> Result<ServiceSpec> {
    let (mut spec, source) = verdict::service_spec(import, planned).await?;
    if source == ImageSource::DockersManager {
        let task = spec.task.get_or_insert_default();
        let image = task.container_mut().image.clone();
        let copied = images::copy(import, &image, task).await;
        copied.with_context(|| format!("cannot copy the image of {}", planned.name))?;
    }
    Ok(spec)
}

async fn protect_unnamed(import: &Import, step: &[Planned], keepers: &mut Keepers) -> Result<()> {
    for planned in step {
        for (machine, endangered) in &planned.data.endangered {
            keepers.add(import, &planned.source, machine, endangered).await?;
        }
    }

    // A new container has other volumes, which no keeper holds.
    for planned in step.iter().filter(|planned| !planned.data.endangered.is_empty()) {
        let tasks = tasks::of_services(&import.docker, &[&planned.source.id]).await?;
        let are_known =
            tasks.iter().filter_map(Task::container_id).all(|id| planned.data.seen_containers.contains(id));
        ensure!(are_known, "Docker has replaced a task of {} meanwhile: try again", planned.name);
    }
    Ok(())
}

async fn stop_in_docker(import: &Import, step: &[Planned]) -> Result<()> {
    for planned in step {
        note(format_args!("stopping {} in Docker", planned.name));
        docker_service::stop(&import.docker, &planned.source, &planned.data.way_back(&planned.spec)).await?;
    }
    Ok(())
}

async fn until_stopped(import: &Import, services: impl Iterator<Item = &Service>) -> Result<()> {
    let ids = Vec::from_iter(services.map(|service| service.id.as_str()));
    import.until(async || Ok(tasks::all_ended(tasks::of_services(&import.docker, &ids).await?.iter()))).await
}

pub(super) async fn start_in_docker(import: &Import, services: &[&Service]) -> Result<()> {
    let mut stopped = Vec::new();
    for service in services {
        stopped.push(import.docker.get(&["services", &service.id]).json().await?);
    }
    stopped.retain(docker_service::is_stopped);

    // Docker would start a second writer beside a task that is still stopping. A lost node must not keep the
    // rest down.
    if let Err(error) = until_stopped(import, stopped.iter()).await {
        warn(format_args!("{error:#}"));
    }
    for service in &stopped {
        docker_service::start(&import.docker, service).await?;
    }

    for service in &stopped {
        if docker_service::restores_unnamed(service) {
            keeper::hand_back(import, service).await?;
        } else {
            keeper::warn_of_kept(import, service).await?;
        }
    }
    Ok(())
}

async fn place(import: &Import, step: &[Planned]) -> Result<()> {
    let named = plan::named_transfers(step);
    for transfer in named.iter().filter(|transfer| plan::is_only_copy(&transfer.name, &named)) {
        let placement =
            Placement { data: Placed::Named(transfer.name.clone()), machine: transfer.machine.clone() };
        placement.record(import, "").await?;
    }

    for planned in step {
        for placement in planned.data.placements(&planned.spec) {
            placement.record(import, planned.spec.stack().unwrap_or_default()).await?;
        }
    }
    Ok(())
}

/// Returns the id.
async fn create(import: &Import, spec: ServiceSpec) -> Result<String> {
    let request = CreateServiceRequest { spec: Some(spec) };
    let created =
        idempotent::send(request, async |request| import.client.control().create_service(request).await);
    Ok(created.await?.service.unwrap_or_default().id)
}

/// Tasks may fail for a while: Docker's services have no order, so an application may start before its
/// database.
async fn until_stable(import: &Import, step: &[Planned], ids: &[&str]) -> Result<()> {
    let mut seen = BTreeSet::new();
    let mut seen_since = Instant::now();

    let is_stable = async || {
        let tasks = tasks::of_services(import.client.engine(), ids).await?;
        let running = tasks.iter().filter(|task| task.is_running());
        let now = BTreeSet::from_iter(running.clone().map(|task| task.id.clone()));
        if now != seen {
            seen = now;
            seen_since = Instant::now();
        }

        for (planned, id) in step.iter().zip(ids) {
            let is_own = |task: &&Task| task.service_id == *id;
            // This swarm may have fewer nodes.
            let wanted = if planned.spec.is_global() { planned.running.min(1) } else { planned.running };
            let count = running.clone().filter(is_own).count();
            if count < wanted {
                let trouble = tasks::trouble(tasks.iter().filter(is_own));
                return Ok(Progress::Waiting(format!(
                    "{count} of the {wanted} tasks of {} run{trouble}",
                    planned.name
                )));
            }
        }

        if seen_since.elapsed() < STABLE_FOR {
            return Ok(Progress::Waiting(format!("tasks still restart{}", tasks::trouble(tasks.iter()))));
        }
        Ok(Progress::Done(()))
    };
    import.until(is_stable).await
}
