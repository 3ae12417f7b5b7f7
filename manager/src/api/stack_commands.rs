//! The calls for a deployed stack that make no revision: stop, start, restart, and one-off tasks.

use proto::model::{ServiceId, TaskId};
use proto::stack::{
    CreateOneOffRequest, CreateOneOffResponse, DeployStackRequest, RenewOneOffRequest, RenewOneOffResponse,
    StackProgressRequest, StackProgressResponse, StackServicesRequest, StackServicesResponse,
};
use raft_store::Transaction;
use tonic::Status;

use super::request_id::RequestId;
use super::stacks::{Examined, examine};
use super::{Control, write};
use crate::error::{Error, status};
use crate::features::stacks;
use crate::rules::validate::limits;

/// Changes the named services of a stack, and returns those whose progress counts.
type Command = fn(&mut Transaction, &str, &[String]) -> Result<Vec<String>, Error>;

pub(super) async fn stop(
    api: &Control,
    id: RequestId,
    request: StackServicesRequest,
) -> Result<StackServicesResponse, Status> {
    let progress = execute(api, id, request, stacks::stop).await?;
    Ok(StackServicesResponse { progress: Some(StackProgressRequest { is_stop: true, ..progress }) })
}

pub(super) async fn start(
    api: &Control,
    id: RequestId,
    request: StackServicesRequest,
) -> Result<StackServicesResponse, Status> {
    Ok(StackServicesResponse { progress: Some(execute(api, id, request, stacks::start).await?) })
}

pub(super) async fn restart(
    api: &Control,
    id: RequestId,
    request: StackServicesRequest,
) -> Result<StackServicesResponse, Status> {
    Ok(StackServicesResponse { progress: Some(execute(api, id, request, stacks::restart).await?) })
}

pub(super) async fn progress(
    api: &Control,
    request: StackProgressRequest,
) -> Result<StackProgressResponse, Status> {
    limits::count("services", request.services.len())?;
    Ok(stacks::service_progress(&api.store.view(), &request, api.store.clock().now()))
}

pub(super) async fn create_one_off(
    api: &Control,
    RequestId(once): RequestId,
    mut request: CreateOneOffRequest,
) -> Result<CreateOneOffResponse, Status> {
    let id = ServiceId::from_random(once);
    let undeployed = request.undeployed.take();
    let create_undeployed = |tx: &mut Transaction, Examined { spec, data, premises }: &Examined| {
        stacks::create_undeployed_one_off(tx, &id, &request, spec, data, premises)
    };

    let mut examined = None;
    if let Some(undeployed) = undeployed {
        // The client's rights were checked for the outer name.
        let undeployed = DeployStackRequest { name: request.name.clone(), dry_run: false, ..undeployed };
        examined = Some(examine(api, undeployed, &|tx, it| create_undeployed(tx, it).map(drop)).await?);
    }

    let mut warnings = Vec::new();
    let created = write::once(&api.store, &api.actor, once, |tx, _| {
        if tx.service(&id).is_none() {
            warnings = match &examined {
                Some(examined) => create_undeployed(tx, examined)?,
                None => stacks::create_one_off(tx, &id, &request)?,
            };
        }
        Ok(())
    });
    created.await.map_err(status)?;
    Ok(CreateOneOffResponse { service_id: id.to_string(), warnings })
}

pub(super) async fn renew_one_off(
    api: &Control,
    request: RenewOneOffRequest,
) -> Result<RenewOneOffResponse, Status> {
    limits::length("released_task_id", &request.released_task_id)?;
    let id = ServiceId::from(request.service_id);
    let released_task = Some(request.released_task_id).filter(|task| !task.is_empty()).map(TaskId::from);

    api.store
        .update(&api.actor, |tx| stacks::renew_one_off(tx, &id, released_task.clone()))
        .await
        .map_err(status)?;
    Ok(RenewOneOffResponse {})
}

async fn execute(
    api: &Control,
    RequestId(once): RequestId,
    request: StackServicesRequest,
    command: Command,
) -> Result<StackProgressRequest, Status> {
    limits::count("services", request.services.len())?;
    // An outdated view could make a change look unnecessary.
    api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;

    let since = Some(api.store.clock().now().into());
    let mut services = Vec::new();
    let written = write::once(&api.store, &api.actor, once, |tx, _| {
        services = command(tx, &request.name, &request.services)?;
        Ok(())
    });
    written.await.map_err(status)?;
    Ok(StackProgressRequest { name: request.name, services, since, is_stop: false })
}
