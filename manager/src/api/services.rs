//! Creates, lists, changes and removes services.

pub(crate) mod rebalance;

use std::collections::HashSet;
use std::sync::Arc;

use proto::model::{Service, ServiceId, ServiceSpec, Task};
use proto::wire::list_services_request;
use proto::wire::update_service_request::Rollback;
use proto::wire::{
    CreateServiceRequest, CreateServiceResponse, GetServiceRequest, GetServiceResponse,
    ListServiceStatusesRequest, ListServiceStatusesResponse, ListServicesRequest, ListServicesResponse,
    RemoveServiceRequest, RemoveServiceResponse, UpdateServiceRequest, UpdateServiceResponse,
};
use raft_store::Tables;
use tonic::Status;

pub(super) use self::rebalance::rebalance;
use super::filter::{common, matches_any};
use super::legacy::Client;
use super::request_id::RequestId;
use super::{Control, page, write};
use crate::error::{Error, status};
use crate::features::stacks::{check_data_is_settled, check_may_start};
use crate::rules::edit;
use crate::rules::edit::data_guard::{self, Command, Findings, Guard};
use crate::rules::edit::service::protections::RouteTransition;
use crate::rules::edit::service::warnings;
use crate::rules::placement::reach;
use crate::rules::protections::{self, Loosening};
use crate::rules::tasks::count::service_status;
use crate::rules::validate::{self, limits};

/// The only runtime of tasks. Filters may ask for it.
pub(super) const RUNTIME: &str = "container";

pub(super) async fn get(
    api: &Control,
    client: Client,
    request: GetServiceRequest,
) -> Result<GetServiceResponse, Status> {
    let view = api.store.view();
    let service = find(&view, &request.service_id)?;
    Ok(GetServiceResponse { service: Some(client.service(service)) })
}

pub(super) async fn list(
    api: &Control,
    client: Client,
    request: ListServicesRequest,
) -> Result<ListServicesResponse, Status> {
    let view = api.store.view();
    let filters = request.filters.unwrap_or_default();
    let page = request.page.unwrap_or_default();
    let services = view.services().iter_from(page.start.as_str().into()).filter(|it| matches(&filters, it));
    let (services, next_page) = page::take(&page, services, |service| service.id.to_string());
    Ok(ListServicesResponse { services: services.iter().map(|it| client.service(it)).collect(), next_page })
}

pub(super) fn share(api: &Control, request: ListServicesRequest) -> Vec<Arc<Service>> {
    let filters = request.filters.unwrap_or_default();
    api.store.view().services().iter().filter(|service| matches(&filters, service)).cloned().collect()
}

fn matches(filters: &list_services_request::Filters, service: &Service) -> bool {
    common!(filters).matches(service.id.as_str(), service.name(), &service.spec.annotations.labels)
        && matches_any(&filters.runtimes, |runtime| runtime == RUNTIME)
}

pub(super) async fn create(
    api: &Control,
    RequestId(once): RequestId,
    request: CreateServiceRequest,
) -> Result<CreateServiceResponse, Status> {
    let spec = validate::service(request.spec)?;
    validate::setting_labels(&spec, None)?;
    edit::service::check_new(&spec, api.clock.now())?;
    let id = ServiceId::from_random(once);
    let twin = |tables: &Tables| {
        let other = tables.services().by_dns_name(&spec.annotations.name).find(|other| other.id != id)?;
        Some((other.id.clone().into(), other.name().to_owned()))
    };
    let mut route_warnings = Vec::new();
    let mut data_warnings = Vec::new();
    let created = write::once(&api.store, &api.actor, once, |tx, attempt| {
        if tx.service(&id).is_some() {
            return Ok(());
        }
        if let Some((_, name)) = twin(tx) {
            return Err(Error::Exists { kind: "service", name });
        }
        edit::service::create(tx, &id, &spec, attempt)?;
        data_warnings = check_data_stays(tx.base(), None, &spec, &[], Command::Create)?;
        route_warnings = RouteTransition::of_service(tx, &id).losses();
        Ok(())
    });
    created.await.map_err(status)?;
    write::yield_to_twin(&api.store, &api.actor, id.clone().into(), "service", twin).await?;
    failpoint::reached("api: service created");
    let view = api.store.view();
    let service = view.service(&id).map(|service| (&**service).into());
    Ok(CreateServiceResponse {
        service,
        warnings: [warnings::of(&view, &id), route_warnings, data_warnings].concat(),
    })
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
    let left_data = request.left_data;
    data_guard::check_names(&left_data)?;
    let spec = match rollback {
        Rollback::None => Some(validate::service(request.spec)?),
        Rollback::Previous => None,
    };

    let mut replaced = None;
    let mut route_warnings = Vec::new();
    let mut data_warnings = Vec::new();
    let updated = write::once(&api.store, &api.actor, rand::random(), |tx, attempt| {
        let current = &Arc::clone(find(tx, id.as_str())?);
        if !current.has_spec_of_version(version) {
            return Err(Error::OutOfSequence { kind: "service", id: id.to_string() });
        }
        if let Some(stack) = current.member_of() {
            check_data_is_settled(tx, stack)?;
            check_may_start(tx, current)?;
        }
        replaced = Some(Arc::clone(&current.spec));

        let kept = if let Some(mut spec) = spec.clone() {
            client.check_update(&current.spec)?;
            validate::setting_labels(&spec, Some(&current.spec))?;
            let is_named =
                |_: &_, loosening: Loosening| !request.may_be_deploy || loosening != Loosening::Removed;
            let kept = protections::keep(tx, &current.spec, &mut spec, is_named);
            edit::service::update(tx, current, &spec, attempt)?;
            kept.iter().map(|protection| protection.note(current.name())).collect()
        } else {
            edit::service::roll_back(tx, current, attempt)?
        };

        let arguments = format!("service rollback {}", current.name());
        let command = if spec.is_some() { Command::Update } else { Command::Rollback(&arguments) };
        let next = &find(tx, id.as_str())?.spec;
        data_warnings = check_data_stays(tx.base(), Some(&current.spec), next, &left_data, command)?;
        route_warnings = [kept, RouteTransition::of_service(tx, &id).warnings()].concat();
        Ok(())
    });
    updated.await.map_err(status)?;
    let service = api.store.view().service(&id).map(|service| client.service(service));
    let mut warnings = warnings::of(&api.store.view(), &id);
    warnings.extend(spec.as_ref().and_then(warnings::of_replicas));
    if let Some(before) = &replaced {
        warnings.extend(lost_settings(&api.store.view(), &id, before, rollback));
    }
    warnings.extend(route_warnings);
    warnings.extend(data_warnings);
    Ok(UpdateServiceResponse { service, warnings })
}

/// Returns a warning for each loss that the user has confirmed. No node is asked, so only the store tells what holds data.
fn check_data_stays(
    view: &Tables,
    current: Option<&ServiceSpec>,
    next: &ServiceSpec,
    left_data: &[String],
    command: Command<'_>,
) -> Result<Vec<String>, Error> {
    if current.is_none_or(|current| current.task.placement != next.task.placement) {
        reach::check(view, next)?;
    }

    let guard = Guard { view, findings: &Findings::default() };
    let losses = current.map_or_else(|| guard.creation(next), |current| guard.update(current, next));
    data_guard::verdict(losses, left_data, command).map_err(Error::Precondition)
}

/// Compares the service with the spec that a request has replaced. An update of a stack's service may be a
/// deploy by Docker's client. Any other update changes only what its user has named, but a route is
/// replaced with all its options.
fn lost_settings(view: &Tables, id: &ServiceId, before: &ServiceSpec, rollback: Rollback) -> Vec<String> {
    let Some(service) = view.service(id) else { return Vec::new() };
    let losses = edit::service::protections::lost(before, &service.spec).into_iter();
    if rollback != Rollback::Previous && service.member_of().is_none() {
        return losses.filter(|loss| loss.setting == "routes").map(|loss| loss.warning).collect();
    }

    let dropped = warnings::of_dropped_settings(before, &service.spec).filter(|_| rollback == Rollback::None);
    losses.map(|loss| loss.warning).chain(dropped).collect()
}

/// The control loops then stop and remove the tasks of the service.
pub(super) async fn remove(
    api: &Control,
    request: RemoveServiceRequest,
) -> Result<RemoveServiceResponse, Status> {
    let removed = api.store.update(&api.actor, |tx| {
        let id = find(tx, &request.service_id)?.id.clone();
        tx.remove(&id);
        RouteTransition::of_service(tx, &id).check_removal()
    });
    Ok(RemoveServiceResponse { warnings: removed.await.map_err(status)? })
}

pub(super) async fn statuses(
    api: &Control,
    request: ListServiceStatusesRequest,
) -> Result<ListServiceStatusesResponse, Status> {
    let view = api.store.view();
    limits::count("services", surplus_ids(&view, &request.services))?;
    let statuses = request.services.into_iter().map(|id| service_status(&view, id));
    Ok(ListServiceStatusesResponse { statuses: statuses.collect() })
}

/// Counts the ids that are repeated or unknown. A request may name all services, however many there are.
fn surplus_ids(tables: &Tables, ids: &[String]) -> usize {
    let known: HashSet<&String> =
        ids.iter().filter(|id| tables.service(&id.as_str().into()).is_some()).collect();
    ids.len() - known.len()
}

fn find<'a>(tables: &'a Tables, id: &str) -> Result<&'a Arc<Service>, Error> {
    tables.service(&id.into()).ok_or_else(|| Error::not_found("service", id))
}

/// Returns whether the task runs as the current spec of its service says.
pub(super) fn is_up_to_date(tables: &Tables, task: &Task) -> bool {
    let service = tables.service(&task.service);
    service.is_some_and(|service| task.is_current_for(service))
}
