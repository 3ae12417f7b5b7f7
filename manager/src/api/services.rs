//! Creates, lists, changes and removes services.

mod attachment;
mod job;
mod rebalance;
mod references;
mod task_limit;
mod volumes;
mod warnings;

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Service, ServiceId, ServiceSpec, Task, TaskState, UpdateState, UpdateStatus};
use proto::wire::list_service_statuses_response::ServiceStatus;
use proto::wire::update_service_request::Rollback;
use proto::wire::{
    CreateServiceRequest, CreateServiceResponse, GetServiceRequest, GetServiceResponse,
    ListServiceStatusesRequest, ListServiceStatusesResponse, ListServicesRequest, ListServicesResponse,
    RemoveServiceRequest, RemoveServiceResponse, UpdateServiceRequest, UpdateServiceResponse,
};
use raft_store::{Tables, Transaction};
use tonic::Status;

pub(super) use self::rebalance::rebalance;
use super::clients::Client;
use super::filter::{common, matches_any};
use super::request_id::RequestId;
use super::{Control, task_policy, write};
use crate::error::{Error, status};
use crate::loops::orchestrator;
use crate::validate::{self, limits};
use crate::{capabilities, published_ports};

/// The only runtime of tasks. Filters may ask for it.
pub(super) const RUNTIME: &str = "container";

pub(super) async fn get(
    api: &Control,
    client: Client,
    request: GetServiceRequest,
) -> Result<GetServiceResponse, Status> {
    let view = api.store.view();
    let service = find(&view, &request.service_id)?;
    Ok(GetServiceResponse { service: Some(client.service(service)?) })
}

pub(super) async fn list(
    api: &Control,
    client: Client,
    request: ListServicesRequest,
) -> Result<ListServicesResponse, Status> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let services = view.services().filter(|service| {
        common!(filters).matches(service.id.as_str(), service.name(), &service.spec.annotations.labels)
            && matches_any(&filters.runtimes, |runtime| runtime == RUNTIME)
    });
    // A service that the client cannot read is left out, unless the client has asked for it by name.
    let shown = services.map(|service| client.service(service));
    let shown = shown.filter(|shown| shown.is_ok() || !filters.names.is_empty());
    Ok(ListServicesResponse { services: shown.collect::<Result<_, _>>()? })
}

pub(super) async fn create(
    api: &Control,
    RequestId(once): RequestId,
    request: CreateServiceRequest,
) -> Result<CreateServiceResponse, Status> {
    let spec = validate::service(request.spec)?;
    validate::runnable(&spec, None)?;
    job::check_schedule(&spec, None, api.clock.now())?;
    let id = ServiceId::from_random(once);
    let twin = |tables: &Tables| {
        let other = tables.services_by_dns_name(&spec.annotations.name).find(|other| other.id != id)?;
        Some((other.id.clone().into(), other.name().to_owned()))
    };
    let created = write::once(&api.store, once, |tx, attempt| {
        if tx.service(&id).is_some() {
            return Ok(());
        }
        if let Some((_, name)) = twin(tx) {
            return Err(Error::Exists { kind: "service", name });
        }
        let spec = resolve(tx, &id, &spec, None)?;
        task_policy::check_service(tx, &spec.task)?;
        task_limit::check(tx, &spec, None)?;
        let job_status = job::created(&spec, tx.now());
        let endpoint = published_ports::publish(tx, &id, &spec, None, attempt)?;
        tx.create(Service {
            id: id.clone(),
            meta: Default::default(),
            spec: Arc::new(spec),
            spec_version: 1,
            spec_written_after: tx.index(),
            previous_spec: None,
            endpoint,
            update_status: None,
            job_status,
            rebalance_status: None,
        });
        Ok(())
    });
    created.await.map_err(status)?;
    write::yield_to_twin(&api.store, id.clone().into(), "service", twin).await?;
    failpoint::reached("api: service created");
    let view = api.store.view();
    let service = view.service(&id).map(|service| (&**service).into());
    Ok(CreateServiceResponse { service, warnings: warnings::of(&view, &id) })
}

pub(super) async fn update(
    api: &Control,
    client: Client,
    request: UpdateServiceRequest,
) -> Result<UpdateServiceResponse, Status> {
    let rollback = Rollback::try_from(request.rollback)
        .map_err(|_| Error::invalid("rollback", request.rollback, "none or previous is needed"))?;
    let version = request.service_version.unwrap_or_default().index;
    let id = ServiceId::from(request.service_id);
    let spec = match rollback {
        Rollback::None => Some(validate::service(request.spec)?),
        Rollback::Previous => None,
    };
    let updated = write::once(&api.store, rand::random(), |tx, attempt| {
        let current = &Arc::clone(find(tx, id.as_str())?);
        if !current.has_spec_of_version(version) {
            return Err(Error::OutOfSequence { kind: "service", id: id.to_string() });
        }
        let service = match &spec {
            Some(spec) => {
                client.check_update(&current.spec)?;
                with_spec(tx, current, spec)?
            }
            None => with_previous_spec(tx, current)?,
        };
        task_policy::check_service(tx, &service.spec.task)?;
        task_limit::check(tx, &service.spec, Some(current))?;
        let endpoint = published_ports::publish(tx, &id, &service.spec, Some(current), attempt)?;
        tx.update(Service { endpoint, ..service });
        Ok(())
    });
    updated.await.map_err(status)?;
    let service = api.store.view().service(&id).and_then(|service| client.service(service).ok());
    Ok(UpdateServiceResponse { service, warnings: warnings::of(&api.store.view(), &id) })
}

/// The control loops then stop and remove the tasks of the service.
pub(super) async fn remove(
    api: &Control,
    request: RemoveServiceRequest,
) -> Result<RemoveServiceResponse, Status> {
    let removed = api.store.update(|tx| {
        let id = find(tx, &request.service_id)?.id.clone();
        tx.remove(id);
        Ok(())
    });
    removed.await.map_err(status)?;
    Ok(RemoveServiceResponse {})
}

pub(super) async fn statuses(
    api: &Control,
    request: ListServiceStatusesRequest,
) -> Result<ListServiceStatusesResponse, Status> {
    limits::count("services", request.services.len())?;
    let view = api.store.view();
    let statuses = request.services.into_iter().map(|id| service_status(&view, id));
    Ok(ListServiceStatusesResponse { statuses: statuses.collect() })
}

fn service_status(tables: &Tables, service_id: String) -> ServiceStatus {
    let id = ServiceId::from(service_id.as_str());
    let service = tables.service(&id);
    let desired_tasks = service.map_or(0, |service| orchestrator::desired_tasks(tables, service));
    let present_run = service.and_then(|service| service.job_status.as_ref()).map(|job| job.iteration);
    let mut status = ServiceStatus { service_id, desired_tasks, running_tasks: 0, completed_tasks: 0 };
    for task in tables.tasks_by_service(&id) {
        match (task.status.state, task.desired) {
            (TaskState::Running, TaskState::Running | TaskState::Complete) => status.running_tasks += 1,
            (TaskState::Complete, _) if present_run == Some(task.job_iteration) => {
                status.completed_tasks += 1;
            }
            _ => {}
        }
    }
    status
}

fn find<'a>(tables: &'a Tables, id: &str) -> Result<&'a Arc<Service>, Error> {
    tables.service(&id.into()).ok_or_else(|| Error::not_found("service", id))
}

fn with_spec(tx: &Transaction, current: &Service, spec: &ServiceSpec) -> Result<Service, Error> {
    if spec.annotations.name != current.name() {
        let remedy = format!("a service keeps its name, which is {:?}", current.name());
        return Err(Error::invalid("spec.annotations.name", &spec.annotations.name, remedy));
    }
    if std::mem::discriminant(&spec.mode) != std::mem::discriminant(&current.spec.mode) {
        let remedy = format!(
            "a service keeps its mode, which is {}: create another service",
            current.spec.mode.name()
        );
        return Err(Error::invalid("spec.mode", spec.mode.name(), remedy));
    }
    validate::runnable(spec, Some(&current.spec))?;
    job::check_schedule(spec, Some(&current.spec), tx.now())?;
    let spec = resolve(tx, &current.id, spec, Some(current))?;
    if spec == *current.spec {
        return Ok(Service {
            update_status: resume(current.update_status.as_ref(), tx.now()),
            ..current.clone()
        });
    }
    let job_status = job::updated(current, &spec, tx.now());
    let mut next = Service { job_status, ..current.with_spec(Arc::new(spec)) };
    // `docker stack deploy` writes new secrets and configs first, and then the service. A rollback must undo both.
    let only_data_changed =
        |proven: &&Arc<ServiceSpec>| references::differ_in_versions_only(proven, &current.spec);
    if let Some(proven) = unproven_since(tx, current).filter(only_data_changed) {
        next.previous_spec = Some(Arc::clone(proven));
    }
    Ok(next)
}

/// Returns the previous spec if the update from it has not succeeded yet.
pub(super) fn unproven_since<'a>(tables: &Tables, service: &'a Service) -> Option<&'a Arc<ServiceSpec>> {
    let is_unproven = match service.update_status.as_ref().map(|status| status.state) {
        Some(state) => matches!(state, UpdateState::Updating | UpdateState::Paused),
        None => !service.spec.mode.is_job() && orchestrator::is_updating(tables, service),
    };
    service.previous_spec.as_ref().filter(|_| is_unproven)
}

/// Checks the spec against the other objects, and gives it the ids of those that it names. `current` is the service before
/// an update.
fn resolve(
    tables: &Tables,
    id: &ServiceId,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<ServiceSpec, Error> {
    let replaced = current.map(|service| &*service.spec);
    capabilities::check_service(tables, spec, replaced)?;
    volumes::check(tables, id, spec, replaced)?;
    attachment::check_mode(tables, spec, replaced)?;
    let mut spec = attachment::resolve(tables, id, spec)?;
    references::resolve(tables, &mut spec, current)?;
    Ok(spec)
}

/// A paused update continues when the user sends the same spec again.
fn resume(status: Option<&UpdateStatus>, now: SystemTime) -> Option<UpdateStatus> {
    let status = status?;
    match status.state {
        UpdateState::Paused => None,
        UpdateState::RollbackPaused => Some(rollback_started(now)),
        _ => Some(status.clone()),
    }
}

fn rollback_started(now: SystemTime) -> UpdateStatus {
    let message = "manually requested rollback".into();
    UpdateStatus { state: UpdateState::RollbackStarted, started_at: Some(now), completed_at: None, message }
}

fn with_previous_spec(tx: &Transaction, current: &Service) -> Result<Service, Error> {
    let no_previous =
        || Error::Precondition(format!("service {:?} has no previous spec to go back to", current.name()));
    let previous = current.previous_spec.clone().ok_or_else(no_previous)?;
    Ok(Service {
        // A job has no rolling updates, so nothing would end this one.
        update_status: current.job_status.is_none().then(|| rollback_started(tx.now())),
        job_status: job::rolled_back(current, &previous, tx.now()),
        ..current.with_spec(previous)
    })
}

/// Returns whether the task runs as the current spec of its service says.
pub(super) fn is_up_to_date(tables: &Tables, task: &Task) -> bool {
    let service = tables.service(&task.service);
    service.is_some_and(|service| task.is_current_for(service))
}
