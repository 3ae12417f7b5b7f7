//! Stops a project's containers, copies its volumes and deploys it, or else starts the containers again.

use anyhow::{Result, bail};
use compose::Project;
use proto::stack::Stack;

use super::record::Record;
use super::survey::Ready;
use super::{container, image, stack};
use crate::command::stack::deploy;
use crate::import::copy_back::Copied;
use crate::import::placement::Placement;
use crate::import::signals::Signals;
use crate::import::volumes::Copies;
use crate::import::{Import, helper};
use crate::output::warning::{note, warn};
use crate::progress::WaitOptions;
use crate::units;

/// The changes that a failed move takes back.
#[derive(Default)]
struct Done {
    phase: Phase,
    copies: Copies,
}

#[derive(Default, PartialEq, Eq)]
enum Phase {
    /// Docker's containers run.
    #[default]
    Preparing,
    /// Docker's containers may be stopped.
    Copying,
    /// Tasks of this swarm may have written to the copies.
    Deploying,
}

pub async fn run(import: &Import, signals: &mut Signals, project: &Project, mut ready: Ready) -> Result<()> {
    let copied = ready
        .plan
        .transfers
        .iter()
        .map(|it| Copied { docker_name: it.docker_name.clone(), name: it.name.clone() });
    let record = Record {
        project: ready.request.name.clone(),
        containers: ready.plan.containers.clone(),
        volumes: copied.collect(),
    };

    let mut done = Done::default();
    let Err(error) = Box::pin(advance(import, signals, project, &mut ready, &record, &mut done)).await else {
        return Ok(());
    };

    if let Err(second) = signals.unless_ctrl_c(Box::pin(take_back(import, &record, &done))).await {
        warn(format_args!("not everything was taken back; try --undo --no-copy-back: {second:#}"));
    }
    Err(error)
}

/// A signal does not interrupt the stop or the request to deploy. The daemons would finish either behind the
/// back of `take_back`.
async fn advance(
    import: &Import,
    signals: &mut Signals,
    project: &Project,
    ready: &mut Ready,
    record: &Record,
    done: &mut Done,
) -> Result<()> {
    signals.unless_stopped(Box::pin(prepare(import, ready, &mut done.copies))).await?;

    done.phase = Phase::Copying;
    record.store(import).await?;
    container::stop_all(import, &record.containers).await?;
    signals.unless_stopped(Box::pin(done.copies.fill(import))).await?;

    done.phase = Phase::Deploying;
    record.mark_copied(import).await?;
    for data in &ready.plan.placed {
        let placement = Placement { data: data.clone(), machine: ready.machine.clone() };
        placement.record(import, &record.project).await?;
    }

    note(format_args!("deploying stack {}", record.project));
    let answer = Box::pin(deploy::send(&import.client, project, ready.request.clone())).await?;
    signals.unless_stopped(Box::pin(until_deployed(import, answer.stack))).await
}

async fn prepare(import: &Import, ready: &mut Ready, copies: &mut Copies) -> Result<()> {
    let services = ready.request.spec.iter_mut().flat_map(|spec| &mut spec.services);
    let tasks = services.map(|service| service.spec.get_or_insert_default().task.get_or_insert_default());
    Box::pin(image::fetch_all(import, tasks.zip(&ready.images).collect())).await?;

    copies.prepare(import, &Vec::from_iter(ready.plan.transfers.iter().cloned())).await
}

async fn until_deployed(import: &Import, begun: Option<Stack>) -> Result<()> {
    let rollout = WaitOptions::default().wait_for_rollout(&import.client, begun);
    match tokio::time::timeout(import.timeout, rollout).await {
        Ok(outcome) => outcome,
        Err(_) => bail!("after {} (--timeout), the stack does not run", units::exact(import.timeout)),
    }
}

async fn take_back(import: &Import, record: &Record, done: &Done) -> Result<()> {
    if done.phase == Phase::Deploying {
        note(format_args!("removing stack {}", record.project));
        stack::remove(import, &record.project).await?;
        record.unmark_copied(import).await?;
    }

    if done.phase != Phase::Preparing {
        note("starting Docker's containers again");
        container::start_all(import, &record.containers).await?;
        record.remove(import).await?;
    }

    helper::clean_up(import).await?;
    if done.phase == Phase::Deploying {
        record.warn_of_copies();
        return Ok(());
    }
    done.copies.discard(import).await
}
