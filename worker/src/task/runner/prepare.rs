//! Prepares a task: waits for its secrets and configs, then creates its network, and at the same time pulls its image and
//! creates its container.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use crate::task_network::sandbox_key;
use backon::{BackoffBuilder, ExponentialBuilder};
use engine::image::{PullPhase, PullProgress, RegistryAuth};
use engine::runtime::{ContainerConfig, HostEntry, RunningContainer, Status};
use engine::timed::timed;
use engine::{Verdict, network};
use proto::model::{Task, TaskCause, TaskState, TaskStatus};
use proto::with_causes;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until};

use super::{RunnerContext, data, files};
use crate::task::assigned::AssignedTask;
use crate::task::container::{self, Netns};
use crate::task::data::TaskData;
use crate::task::step::Failure;

/// Attempts to pull an image after errors that may pass. Then the task is rejected, and the managers try another node.
const PULL_ATTEMPTS: u32 = 5;
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(500), Duration::from_secs(4));
/// The least time between two reports of a pull's progress. Each report is an entry in the managers' log.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the permit to start the container. There is none if the container had to wait for its network, since other
/// tasks may start meanwhile.
///
/// `data` are those that have arrived so far. `is_left_over`: an earlier process or a [`preflight`] may have
/// created the container.
pub(super) async fn prepare(
    context: &RunnerContext,
    assigned: &AssignedTask,
    data: TaskData,
    is_left_over: bool,
) -> Result<Option<OwnedSemaphorePermit>, Failure> {
    let id = assigned.id().as_str();
    let config = container_config(context, assigned, data).await?;
    let has_secrets = !(config.secret_files.is_empty() && config.secret_env.is_empty());
    if is_left_over && (has_secrets || must_follow_predecessor(context, assigned).await) {
        remove_created(context, id).await?;
    }

    let (attached, is_attached) = watch::channel(false);
    let attaching = async {
        if assigned.has_sandbox() {
            timed(id, "network", attach(context, assigned)).await?;
        }
        attached.send_replace(true);
        Ok(())
    };
    let creating = async {
        for _ in 0..PULL_ATTEMPTS {
            let image = timed(id, "image", pull(context, assigned)).await?;
            let mut config = ContainerConfig { image, image_name: config.image.clone(), ..config.clone() };
            add_hosts_of_gateway(context, assigned, &mut config, is_attached.clone()).await;
            // A file server or a plugin may take minutes, in which other tasks must start. Such a task gets its permit later.
            let permit = if assigned.has_remote_volume() {
                None
            } else {
                timed(id, "turn", acquire_permit(context)).await
            };
            if timed(id, "create", create(context, &config)).await? {
                return Ok(permit.filter(|_| *is_attached.borrow()));
            }
        }
        Err(Failure::rejected("the image was removed each time before the container was created"))
    };
    let (permit, ()) = tokio::try_join!(creating, attaching)?;
    failpoint::reached("task: prepared");
    Ok(permit)
}

/// Returns whether the task's container can be created only after the previous task of its slot has ended.
pub(super) async fn must_follow_predecessor(context: &RunnerContext, assigned: &AssignedTask) -> bool {
    match &context.disk {
        _ if assigned.has_exclusive_resources() => true,
        Some(disk) => disk.keeps_image_files(&assigned.task).await,
        None => false,
    }
}

/// Finds the mistakes that [`prepare`] would find, as far as that needs no network and no plugin's volume.
/// The container that this leaves keeps the image in use, and never starts.
pub(super) async fn preflight(
    context: &RunnerContext,
    assigned: &AssignedTask,
    data: TaskData,
) -> Result<(), Failure> {
    let config = container_config(context, assigned, data).await?;
    check_ports(context, assigned).await?;
    let image = pull(context, assigned).await?;
    if assigned.task.spec.has_volume_of_plugin() {
        return Ok(());
    }

    let _permit = if assigned.has_remote_volume() { None } else { acquire_permit(context).await };
    create(context, &ContainerConfig { image, image_name: config.image.clone(), ..config }).await?;
    Ok(())
}

/// Replaces the task's container, which has ended, by a new one from the same image. The task keeps its sandbox, so
/// this needs neither a manager nor a registry.
pub(super) async fn recreate(
    context: &RunnerContext,
    assigned: &AssignedTask,
    data: TaskData,
) -> Result<(), Failure> {
    let id = assigned.id().as_str();
    let config = container_config(context, assigned, data).await?;
    let image = context.containers.inspect(id).await?.ok_or_else(Failure::lost)?.image;

    let mut config = ContainerConfig { image, image_name: config.image.clone(), ..config };
    add_hosts_of_gateway(context, assigned, &mut config, watch::channel(true).1).await;
    context.containers.remove(id).await?;
    match create(context, &config).await? {
        true => Ok(()),
        false => Err(Failure::failed("task: its image was removed before it could be restarted")),
    }
}

async fn container_config(
    context: &RunnerContext,
    assigned: &AssignedTask,
    data: TaskData,
) -> Result<ContainerConfig, Failure> {
    let config = container::config(assigned, &context.node, netns(context, assigned).await);
    // The spec is checked before anything is pulled.
    let config = config.map_err(|error| Failure::rejected(error.to_string()))?;
    let mut config = Box::pin(data::add(context, assigned, data, config)).await?;
    Box::pin(files::provide(context, &assigned.task, &mut config)).await?;
    join_namespaces(context, assigned, &mut config).await?;
    Ok(config)
}

async fn join_namespaces(
    context: &RunnerContext,
    assigned: &AssignedTask,
    config: &mut ContainerConfig,
) -> Result<(), Failure> {
    let Some(id) = assigned.process_owner() else { return Ok(()) };
    let Some(Status::Running { pid }) = context.containers.inspect(id.as_str()).await?.map(|it| it.status)
    else {
        return Err(Failure::rejected(format!("task {id}, whose namespace it shares, has ended")));
    };

    let owner = RunningContainer { id: id.to_string(), pid };
    let container = &assigned.task.spec.container;
    config.pid_of = container.pid.service().map(|_| owner.clone());
    config.ipc_of = container.ipc.service().map(|_| owner);
    Ok(())
}

async fn netns(context: &RunnerContext, assigned: &AssignedTask) -> Netns {
    if let Some(owner) = assigned.network_owner().or(assigned.has_sandbox().then_some(assigned.id())) {
        return Netns::Sandbox(context.networks.sandbox_path(&sandbox_key(owner)));
    }
    Netns::Node { nameservers: context.networks.resolver().node_servers() }
}

/// Removes a container that was never started. Its secrets may have ended with the process that created it,
/// and after a [`preflight`] its `/etc/hosts` is incomplete.
async fn remove_created(context: &RunnerContext, id: &str) -> Result<(), Failure> {
    let mut pauses = RETRY.build();
    loop {
        let removed = match context.containers.inspect(id).await {
            Ok(Some(container)) if container.status == Status::Created => context.containers.remove(id).await,
            other => other.map(drop),
        };
        match removed {
            Err(error) if error.verdict() == Verdict::Retry => backoff::sleep(&mut pauses).await,
            removed => return Ok(removed?),
        }
    }
}

/// Completes `/etc/hosts` with the addresses on the gateway bridge: this node's, and the task's own if it is on no network.
/// A task that needs one waits until it is attached, since the addresses are chosen then.
async fn add_hosts_of_gateway(
    context: &RunnerContext,
    assigned: &AssignedTask,
    config: &mut ContainerConfig,
    mut is_attached: watch::Receiver<bool>,
) {
    let (names, is_own) = (container::names_of_node(assigned), assigned.is_only_outbound());
    if (names.is_empty() && !is_own) || is_attached.wait_for(|is_attached| *is_attached).await.is_err() {
        return;
    }
    if is_own && let Some(address) = context.networks.outbound_address(&sandbox_key(assigned.id())).await {
        // The first entry has the host name.
        config.hosts[0].address = address;
    }
    if !names.is_empty() {
        config
            .hosts
            .extend(context.networks.gateway_address().await.map(|address| HostEntry { address, names }));
    }
}

/// Waits for the permit to create or start a container; none once the node stops.
pub(super) async fn acquire_permit(context: &RunnerContext) -> Option<OwnedSemaphorePermit> {
    context.starts.clone().acquire_owned().await.ok()
}

async fn check_ports(context: &RunnerContext, assigned: &AssignedTask) -> Result<(), Failure> {
    if let Some(taken) = context.networks.find_taken_port(&assigned.network).await {
        return Err(Failure::rejected(taken.describe(&context.node.description.hostname)));
    }
    Ok(())
}

async fn attach(context: &RunnerContext, assigned: &AssignedTask) -> Result<(), Failure> {
    check_ports(context, assigned).await?;
    failpoint::reached("task: attach");
    let attached = context.networks.attach(sandbox_key(assigned.id()), assigned.network.clone()).await;
    failpoint::reached("task: attached");
    attached.map_err(|error| match error {
        // The node can still run the tasks of other networks, so it is not avoided as a whole.
        network::Error::Driver { .. } => {
            Failure::rejected(format!("node {}: {error}", context.node.description.hostname))
        }
        _ => Failure { cause: TaskCause::Node, ..Failure::rejected(error.to_string()) },
    })
}

async fn pull(context: &RunnerContext, assigned: &AssignedTask) -> Result<String, Failure> {
    failpoint::reached("task: pull");
    let spec = &assigned.task.spec.container;
    let auth = spec.registry_auth.as_ref().map_or("", |auth| auth.expose());
    let auth = RegistryAuth::parse(auth).map_err(|error| Failure::rejected(with_causes(&error)))?;
    let (progress, receiver) = watch::channel(PullProgress::default());
    let pulling = pull_with_retries(context, &assigned.task, auth.as_ref(), &progress);
    tokio::select! {
        pulled = pulling => pulled,
        never = report_progress(context, assigned, receiver) => match never {},
    }
}

async fn pull_with_retries(
    context: &RunnerContext,
    task: &Task,
    auth: Option<&RegistryAuth>,
    progress: &watch::Sender<PullProgress>,
) -> Result<String, Failure> {
    let mut pauses = RETRY.build();
    let (mut left, image) = (PULL_ATTEMPTS, &task.spec.container.image);
    loop {
        let pulled = match &task.swarm_image {
            Some(digest) => {
                let name = image.split('@').next().unwrap_or_default();
                context.containers.pull_from_swarm(&format!("{name}@{digest}"), progress).await
            }
            None => context.containers.pull(image, auth, progress).await,
        };
        let error = match pulled {
            Ok(resolved) => return Ok(resolved.reference),
            Err(error) => error,
        };
        left -= 1;
        match error.verdict() {
            Verdict::Retry if left > 0 => backoff::sleep(&mut pauses).await,
            Verdict::Reject | Verdict::Fail | Verdict::Retry => return Err(error.into()),
        }
    }
}

/// Reports the progress of a pull that takes longer than [`REPORT_INTERVAL`].
async fn report_progress(
    context: &RunnerContext,
    assigned: &AssignedTask,
    mut progress: watch::Receiver<PullProgress>,
) -> Infallible {
    let mut next = Instant::now() + REPORT_INTERVAL;
    loop {
        sleep_until(next).await;
        if progress.changed().await.is_err() {
            return std::future::pending().await;
        }
        let latest = progress.borrow_and_update().clone();
        if latest.phase != PullPhase::Done {
            let message = format!("preparing: image {latest}");
            let status = TaskStatus::new(TaskState::Preparing, &message, SystemTime::now());
            let err = latest.waits_for.unwrap_or_default();
            context.statuses.report(assigned.id(), TaskStatus { err, ..status });
        }
        next = Instant::now() + REPORT_INTERVAL;
    }
}

/// Returns false if the image was removed after its pull.
async fn create(context: &RunnerContext, config: &ContainerConfig) -> Result<bool, Failure> {
    let mut pauses = RETRY.build();
    loop {
        let error = match context.containers.create(config).await {
            // An earlier attempt has created the container, and its answer was lost.
            Ok(()) | Err(engine::Error::Exists { .. }) => return Ok(true),
            Err(engine::Error::NoSuchImage { .. }) => return Ok(false),
            Err(error) => error,
        };
        match error.verdict() {
            Verdict::Retry => backoff::sleep(&mut pauses).await,
            Verdict::Reject | Verdict::Fail => return Err(error.into()),
        }
    }
}
