//! Derives the job of a one-off task from a service, and renews its lease. See `docs/internals/task-model.md`.
//!
//! Invariant: the task gets no traffic that is meant for the service. It has none of its ports, routes, names or addresses.

mod files;
mod undeployed;

use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    Annotations, ContainerSpec, Driver, EndpointMode, HealthCheck, HealthTest, Mode, NameRule, ONE_OFF_LABEL,
    OneOff, Resources, RestartCondition, RestartPolicy, Service, ServiceId, ServiceSpec, TaskId, TaskSpec,
    UpdateConfig,
};
use proto::stack::CreateOneOffRequest;
use raft_store::Transaction;

use super::data_step::check_data_is_settled;
use super::{lifecycle, members};
use crate::error::Error;
use crate::rules::published_ports::Attempt;
use crate::rules::volumes::{project_files, slot_names};
use crate::rules::{capabilities, edit, validate};
pub use undeployed::create_undeployed_one_off;

/// The part of the job's id that its name ends with.
const NAME_SUFFIX_LENGTH: usize = 8;

/// Returns warnings for the user.
pub fn create_one_off(
    tx: &mut Transaction,
    id: &ServiceId,
    request: &CreateOneOffRequest,
) -> Result<Vec<String>, Error> {
    capabilities::check(tx, Capability::OneOffTasks)?;
    let origin = Arc::clone(members::service(tx, &request.name, &request.service)?);
    project_files::check_unreleased(tx, &origin.spec)
        .map_err(|reason| Error::Precondition(format!("service {} {reason}", origin.name())))?;
    create_job(tx, id, request, &origin.spec)?;

    let mut warnings = Vec::new();
    if origin.spec.at_most_one && !origin.is_stopped() {
        warnings.push(format!(
            "this task runs beside that of {}, in spite of at-most-one: \"swarmctl stack stop\" avoids that",
            origin.name()
        ));
    }
    Ok(warnings)
}

fn create_job(
    tx: &mut Transaction,
    id: &ServiceId,
    request: &CreateOneOffRequest,
    origin: &ServiceSpec,
) -> Result<(), Error> {
    check_data_is_settled(tx, &request.name)?;
    let mut spec = job_spec(origin, id, request);
    files::borrow(tx, &origin.annotations, &mut spec);
    let spec = validate::service(Some((&spec).into()))?;
    validate::runnable(&spec, None)?;
    edit::service::create(tx, id, &spec, Attempt { id: rand::random(), is_first: true })?;

    let job = Service::clone(tx.service(id).ok_or_else(|| Error::not_found("service", id))?);
    let one_off = OneOff {
        origin: origin.annotations.name.clone(),
        renewed_at: tx.now(),
        released_task: None,
        token: None,
    };
    tx.update(Service { one_off: Some(Box::new(one_off)), ..job.clone() });

    if !request.skip_dependencies {
        lifecycle::start_dependencies(tx, &request.name, vec![Arc::new(job)]);
    }
    Ok(())
}

/// Extends the lease, and lets `released_task` start unless another task was released before.
pub fn renew_one_off(
    tx: &mut Transaction,
    id: &ServiceId,
    released_task: Option<TaskId>,
) -> Result<(), Error> {
    let mut job = Service::clone(tx.service(id).ok_or_else(|| Error::not_found("one-off task", id))?);
    let one_off = job.one_off.as_mut().ok_or_else(|| Error::not_found("one-off task", id))?;

    one_off.renewed_at = tx.now();
    one_off.released_task = one_off.released_task.take().or(released_task);
    tx.update(job);
    Ok(())
}

fn job_spec(origin: &ServiceSpec, id: &ServiceId, request: &CreateOneOffRequest) -> ServiceSpec {
    let mut job = ServiceSpec {
        annotations: annotations(&origin.annotations, id, request),
        task: Arc::clone(&origin.task),
        mode: Mode::ReplicatedJob { max_concurrent: 0, completions: 1 },
        dependencies: if request.skip_dependencies { Vec::new() } else { origin.dependencies.clone() },
        volume_group: origin.volume_group.clone(),
        inbound: origin.inbound.clone(),

        // These are for services that keep running.
        update: UpdateConfig::default(),
        rollback: None,
        schedule: None,
        autoscale: None,
        rebalance_on_join: false,
        at_most_one: false,
        prefer_local: false,
        has_empty_limits: false,
        timeout: None,

        ports: Vec::new(),
        routes: Vec::new(),
        endpoint: EndpointMode::DnsRoundRobin,
    };

    let task = Arc::make_mut(&mut job.task);
    adapt_task(task, &origin.annotations.name);
    task.container.post_start.clear();
    task.container.pre_stop.clear();
    apply_overrides(&mut task.container, request);
    job
}

fn annotations(origin: &Annotations, id: &ServiceId, request: &CreateOneOffRequest) -> Annotations {
    let suffix = format!("-run-{}", String::from_iter(id.as_str().chars().rev().take(NAME_SUFFIX_LENGTH)));
    let prefix = String::from_iter(origin.name.chars().take(NameRule::SERVICE.max_length - suffix.len()));

    let mut annotations = Annotations { name: prefix + &suffix, labels: origin.labels.clone() };
    annotations.labels.insert(ONE_OFF_LABEL.into(), origin.name.clone());
    if let Some(terminal) = request.terminal.filter(|terminal| terminal.rows > 0 && terminal.columns > 0) {
        annotations.set_terminal_size(terminal.rows, terminal.columns);
    }
    annotations
}

fn adapt_task(task: &mut TaskSpec, service: &str) {
    task.restart = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    // The service's own task may have reserved most of the only node that has its data.
    task.reservations = Resources::default();
    // The output is for the client alone: it may be a dump of the database.
    task.log_driver = Some(Driver { name: "json-file".into(), ..Driver::default() });

    for attachment in &mut task.networks {
        attachment.aliases.clear();
        attachment.addresses.clear();
    }

    let container = &mut task.container;
    // Other tasks resolve a host name like an alias.
    container.hostname.clear();
    // The check is for the service's program, and would end any other.
    container.health_check =
        Some(Box::new(HealthCheck { test: HealthTest::Disabled, ..HealthCheck::default() }));

    for mount in &mut container.mounts {
        // The job's own name would lead to an empty volume.
        mount.source = slot_names::fill(&mount.source, ".Service.Name", service);
    }
    // The task gets the present versions, and keeps them if a deploy replaces them meanwhile.
    for reference in &mut container.data_references {
        reference.id = "".into();
        reference.is_pinned = true;
    }
}

fn apply_overrides(container: &mut ContainerSpec, request: &CreateOneOffRequest) {
    // As in Compose, the service's command is not meant for another entrypoint.
    if !request.entrypoint.is_empty() {
        container.command.clone_from(&request.entrypoint);
        container.args.clear();
    }
    if !request.command.is_empty() {
        container.args.clone_from(&request.command);
    }
    if !request.user.is_empty() {
        container.user.clone_from(&request.user);
    }
    if !request.dir.is_empty() {
        container.dir.clone_from(&request.dir);
    }

    for entry in &request.env {
        container.env.retain(|own| variable_name(own) != variable_name(entry));
        container.env.push(entry.clone());
    }

    container.tty = request.terminal.is_some();
    container.open_stdin = request.open_stdin;
}

fn variable_name(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(name, _)| name)
}
