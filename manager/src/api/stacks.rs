//! Begins the rollouts of stacks, and shows how far they are.

use proto::stack::{
    DeployStackRequest, ListStacksRequest, ListStacksResponse, RemoveStackRequest, RemoveStackResponse,
    RollBackStackRequest, RolloutResponse,
};
use raft_store::Transaction;
use tonic::Status;

use super::{Control, write};
use crate::error::{Error, status};
use crate::stacks::{self, FoundVolumes, Options, Outcome};
use crate::validate;

pub(super) async fn deploy(api: &Control, request: DeployStackRequest) -> Result<RolloutResponse, Status> {
    let DeployStackRequest { name, spec, secrets, configs, prune, atomic, dry_run, found_volumes, project } =
        request;
    validate::stack_name(&name)?;
    let spec = validate::stack_spec(&name, spec.unwrap_or_default())?;
    let data = validate::stack_data(&name, secrets, configs)?;
    let mut found = FoundVolumes::new();
    for volume in found_volumes {
        found.entry(volume.name.into()).or_default().push(volume.node_id.into());
    }
    let deploy = |tx: &mut Transaction| {
        stacks::check_name(tx, &name, &spec, project.as_ref())?;
        stacks::place_found_volumes(tx, &spec, &found)?;
        stacks::deploy(tx, &name, &spec, &data, Options { prune, atomic })
    };
    if dry_run {
        api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
        return Ok(response(deploy(&mut Transaction::trial_on(api.store.view(), api.store.clock().now()))?));
    }
    begin(api, &deploy).await
}

pub(super) async fn roll_back(
    api: &Control,
    request: RollBackStackRequest,
) -> Result<RolloutResponse, Status> {
    begin(api, &|tx| stacks::roll_back(tx, &request.name, request.revision, None)).await
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveStackRequest,
) -> Result<RemoveStackResponse, Status> {
    write::once(&api.store, rand::random(), |tx, _| stacks::remove(tx, &request.name))
        .await
        .map_err(status)?;
    Ok(RemoveStackResponse {})
}

pub(super) async fn list(api: &Control, request: ListStacksRequest) -> Result<ListStacksResponse, Status> {
    let view = api.store.view();
    if request.name.is_empty() {
        let stacks = view.stacks().map(|stack| (&**stack).into()).collect();
        return Ok(ListStacksResponse { stacks, ..Default::default() });
    }
    Ok(view.stack(&request.name).map_or_else(Default::default, |stack| ListStacksResponse {
        stacks: vec![(&**stack).into()],
        progress: stacks::progress(&view, stack, api.store.clock().now()),
    }))
}

async fn begin(
    api: &Control,
    rollout: &(dyn Fn(&mut Transaction) -> Result<Outcome, Error> + Sync),
) -> Result<RolloutResponse, Status> {
    // An outdated view could make a change look unnecessary.
    api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let mut answer = RolloutResponse::default();
    let begun = write::once(&api.store, rand::random(), |tx, _| {
        answer = response(rollout(tx)?);
        Ok(())
    });
    begun.await.map_err(status)?;
    Ok(answer)
}

fn response(Outcome { changes, warnings, stack, is_first }: Outcome) -> RolloutResponse {
    RolloutResponse { changes, warnings, stack: Some((&stack).into()), is_first }
}
