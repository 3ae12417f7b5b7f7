//! Begins the rollouts of stacks, and shows how far they are.

use proto::model::{DataSpec, Source, StackSpec, clean_path};
use proto::stack::{
    DataRollbackRequest, DeployStackRequest, FoundVolume, GetRevisionRequest, GetRevisionResponse,
    ListStacksRequest, ListStacksResponse, RemoveStackRequest, RemoveStackResponse, RollBackStackRequest,
    RolloutResponse, SetEnvironmentRequest,
};
use proto::volume::Holding;
use raft_store::{Transaction, View};
use tonic::{Code, Status};

use super::legacy::Client;
use super::{Control, write};
use crate::error::{Error, status};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::operations::room;
use crate::features::stacks::queue::{self, Admission, Turn};
use crate::features::stacks::volumes::folders;
use crate::features::stacks::{self, Options, Outcome, Premises};
use crate::features::volumes::removal;
use crate::rules::edit::data_guard;
use crate::rules::edit::service::protections::RouteTransition;
use crate::rules::validate;

/// A valid request, with what the nodes have said about its data.
pub(super) struct Examined {
    pub spec: StackSpec,
    pub data: Vec<DataSpec>,
    pub premises: Premises,
}

pub(super) async fn deploy(
    api: &Control,
    client: Client,
    request: DeployStackRequest,
) -> Result<RolloutResponse, Status> {
    let name = request.name.clone();
    let project = request.project.clone();
    // A source has waited for its turn before its job began.
    let turn = Turn::of(request.ticket.filter(|_| api.ticket.is_none()), request.force);
    let is_named_after_directory = request.is_named_after_directory;

    let timeout = proto::convert::duration("timeout", request.timeout).map_err(Error::from)?;
    timeout.map_or(Ok(()), |timeout| validate::limits::timeout("timeout", timeout))?;
    let options =
        Options { prune: request.prune, atomic: request.atomic, checkpoint: request.checkpoint, timeout };

    let deploy = |tx: &mut Transaction, Examined { spec, data, premises }: &Examined| {
        stacks::check_name(tx, &name, spec, project.as_ref())?;
        if is_named_after_directory {
            stacks::check_directory(tx, &name, spec, &premises.inactive_services)?;
        }
        client.check_deploy(tx, &name, spec)?;

        let deploy = |tx: &mut Transaction| stacks::deploy(tx, &name, spec, data, options, premises);
        match &api.ticket {
            Some(ticket) => ticket.redeem(tx, &name, deploy),
            None => deploy(tx),
        }
    };

    let examined = examine(api, request, &|tx, examined| deploy(tx, examined).map(drop)).await?;
    if examined.premises.is_dry_run {
        let mut tx = trial(api);
        let mut outcome = deploy(&mut tx, &examined)?;
        if let Err(reason) = api.actor.review(&mut tx) {
            outcome.refusals.push(reason);
        }
        outcome.warnings.extend(leaves_git(api, &mut tx, &name));
        return Ok(response(outcome));
    }
    begin(api, &name, turn, &|tx| deploy(tx, &examined)).await
}

/// `change` is what the caller does with the result. Nodes are asked only if the client may do that.
pub(super) async fn examine(
    api: &Control,
    request: DeployStackRequest,
    change: &(dyn Fn(&mut Transaction, &Examined) -> Result<(), Error> + Sync),
) -> Result<Examined, Status> {
    #[rustfmt::skip]
    let DeployStackRequest {
        name, spec, secrets, configs, dry_run, found_volumes, folders, client_node_id, creatable_paths,
        inactive_services, inactive_resources, awaits_result, denied_images, left_data, is_import,
        // These are the caller's.
        prune: _, atomic: _, checkpoint: _, project: _, ticket: _, force: _, timeout: _,
        is_named_after_directory: _,
    } = request;
    validate::stack_name(&name)?;
    let spec = validate::stack_spec(&name, spec.unwrap_or_default())?;
    let data = validate::stack_data(&name, secrets, configs)?;
    validate::stack_folders(&folders, &creatable_paths)?;
    data_guard::check_names(&left_data)?;
    validate::limits::count("denied_images", denied_images.len())?;
    for text in denied_images.keys().chain(denied_images.values()) {
        validate::limits::length("denied_images", text)?;
    }

    let premises = Premises {
        folders,
        client_node: Some(client_node_id).filter(|id| !id.is_empty()).map(Into::into),
        creatable_paths: creatable_paths.iter().map(|path| clean_path(path)).collect(),
        inactive_services: inactive_services.into_iter().collect(),
        inactive_resources: inactive_resources.unwrap_or_default(),
        denied_images,
        awaits_result,
        is_dry_run: dry_run,
        is_from_git: api.ticket.is_some(),
        is_import,
        left_data,
        ..Premises::default()
    };

    let view = current_view(api).await?;
    let Settled { spec, data, changes } = settle(&view, &name, spec, data, &premises).await?;
    if let Some(path) = changes.absent.first().filter(|_| premises.is_from_git) {
        let reason = format!("a service mounts {path}, which the repository does not have: commit it");
        return Err(Error::Precondition(reason).into());
    }
    let questions = stacks::volumes::questions(&view, &name, &spec, &premises, &changes.indexes);

    let mut examined = Examined { spec, data, premises: Premises { warnings: changes.warnings, ..premises } };
    examined.premises.survey = survey(api, &view, &questions, &|tx| change(tx, &examined)).await;
    add_found_volumes(&mut examined.premises.survey, found_volumes);
    Ok(examined)
}

pub(super) async fn roll_back(
    api: &Control,
    request: RollBackStackRequest,
) -> Result<RolloutResponse, Status> {
    let RollBackStackRequest { name, revision: number, force, left_data, keep_secrets } = request;
    let roll_back =
        |tx: &mut Transaction, premises: &Premises| stacks::roll_back(tx, &name, number, premises);

    let premises = Premises { left_data, keeps_secrets: keep_secrets, ..Premises::default() };
    let premises = examine_revision(api, &name, number, premises, &roll_back).await?;
    begin(api, &name, Turn::of(None, force), &|tx| roll_back(tx, &premises)).await
}

pub(super) async fn plan_rollback(
    api: &Control,
    request: RollBackStackRequest,
) -> Result<RolloutResponse, Status> {
    let RollBackStackRequest { name, revision: number, force: _, left_data, keep_secrets } = request;
    let roll_back =
        |tx: &mut Transaction, premises: &Premises| stacks::roll_back(tx, &name, number, premises);

    let premises = Premises { left_data, keeps_secrets: keep_secrets, ..Premises::default() };
    let premises = examine_revision(api, &name, number, premises, &roll_back).await?;
    plan(api, &|tx| roll_back(tx, &premises))
}

pub(super) async fn roll_back_with_data(
    api: &Control,
    request: DataRollbackRequest,
) -> Result<RolloutResponse, Status> {
    let DataRollbackRequest { name, revision: number, dry_run, force, left_data, keep_secrets, consume } =
        request;
    let roll_back =
        |tx: &mut Transaction, premises: &Premises| stacks::roll_back_with_data(tx, &name, number, premises);

    let premises = Premises {
        left_data,
        keeps_secrets: keep_secrets,
        consumes_checkpoint: consume,
        ..Premises::default()
    };
    let premises = examine_revision(api, &name, number, premises, &roll_back).await?;
    if let Some(link) = api.link.as_ref().filter(|_| !consume) {
        // The user is asked about the room only for a rollback that could otherwise begin.
        plan(api, &|tx| roll_back(tx, &premises))?;

        let view = api.store.view();
        let copies = stacks::checkpoint_copies(&view, &name, number, api.store.clock().now());
        Box::pin(room::check(link, &view, &copies)).await.map_err(room::Shortage::question)?;
    }

    if dry_run {
        return plan(api, &|tx| roll_back(tx, &premises));
    }
    begin(api, &name, Turn::of(None, force), &|tx| roll_back(tx, &premises)).await
}

/// Like [`examine`], for the target of a rollback.
async fn examine_revision(
    api: &Control,
    name: &str,
    number: u64,
    mut premises: Premises,
    roll_back: &(dyn Fn(&mut Transaction, &Premises) -> Result<Outcome, Error> + Sync),
) -> Result<Premises, Status> {
    data_guard::check_names(&premises.left_data)?;

    let view = current_view(api).await?;
    if let Some(revision) =
        view.stacks().by_name(name).and_then(|stack| view.revisions().get(&stack.revision_id(number)))
    {
        let versions = revision.data.iter().filter_map(|id| view.data_objects().get(id));
        let data = versions.map(|version| version.spec.clone()).collect();
        let mut spec = revision.spec.clone();
        stacks::volumes::keep_in_rollback(&view, name, &mut spec);

        let Settled { spec, changes, .. } = settle(&view, name, spec, data, &premises).await?;
        let questions = stacks::volumes::questions(&view, name, &spec, &premises, &changes.indexes);
        premises.survey = survey(api, &view, &questions, &|tx| roll_back(tx, &premises).map(drop)).await;
    }
    Ok(premises)
}

pub(super) async fn set_environment(
    api: &Control,
    request: SetEnvironmentRequest,
) -> Result<RolloutResponse, Status> {
    current_view(api).await?;

    let mut answer = RolloutResponse::default();
    let begun = write::once(&api.store, &api.actor, rand::random(), |tx, _| {
        answer = stacks::set_environment(tx, &request)?;
        answer.warnings.extend(leaves_git(api, tx, &request.name));
        Ok(())
    });
    begun.await.map_err(status)?;
    Ok(answer)
}

pub(super) async fn get_revision(
    api: &Control,
    request: GetRevisionRequest,
) -> Result<GetRevisionResponse, Status> {
    let number = Some(request.revision).filter(|number| *number > 0);
    Ok(stacks::read_revision(&api.store.view(), &request.name, number)?)
}

pub(super) async fn remove(
    api: &Control,
    request: RemoveStackRequest,
) -> Result<RemoveStackResponse, Status> {
    let RemoveStackRequest { ref name, remove_volumes, ref kept_volumes } = request;
    validate::limits::count("kept_volumes", kept_volumes.len())?;
    if remove_volumes {
        removal::check(&current_view(api).await?, &api.actor, api.store.clock().now(), &request)?;
    }

    let mut warnings = Vec::new();
    let removed = write::once(&api.store, &api.actor, rand::random(), |tx, _| {
        warnings = queue::removal_warnings(tx, name);
        let source = tx.sources().by_stack(name);
        warnings.extend(source.map(|source| format!("stack {name} no longer follows {}", source.spec.url)));
        warnings.extend(RouteTransition::of_stack(&stacks::after_removal(tx, name), name).check_removal()?);
        match stacks::remove(tx, name) {
            // The volumes outlive their stack.
            Err(Error::NotFound { .. }) if remove_volumes && tx.volumes().by_owner(name).next().is_some() => {
            }
            removed => removed?,
        }
        Ok(())
    });
    let removed = removed.await.map_err(status);

    match removed {
        Ok(()) if remove_volumes => {
            let volumes = removal::run(&api.store, &api.actor, &api.surveyor, &request).await?;
            let logs = stacks::logs::remove(&api.store.view(), &api.surveyor, name).await;
            warnings.extend(volumes.into_iter().chain(logs.warning));
        }
        // The logs outlive their stack too.
        Err(missing) if remove_volumes && missing.code() == Code::NotFound => {
            let logs = stacks::logs::remove(&api.store.view(), &api.surveyor, name).await;
            if !logs.has_found_logs {
                return Err(missing);
            }
        }
        removed => removed?,
    }
    Ok(RemoveStackResponse { warnings })
}

pub(super) async fn list(api: &Control, request: ListStacksRequest) -> Result<ListStacksResponse, Status> {
    let view = api.store.view();
    if request.name.is_empty() {
        let stacks = view.stacks().iter().map(|stack| (&**stack).into()).collect();
        return Ok(ListStacksResponse { stacks, ..Default::default() });
    }
    Ok(view.stacks().by_name(&request.name).map_or_else(Default::default, |stack| ListStacksResponse {
        stacks: vec![(&**stack).into()],
        progress: stacks::progress(&view, stack, api.store.clock().now()),
        busy_with: queue::busy_with(&view, stack).unwrap_or_default(),
    }))
}

type Change<'a, T> = dyn Fn(&mut Transaction) -> Result<T, Error> + Sync + 'a;

/// A request with the files that count. See [`folders::settle`].
struct Settled {
    spec: StackSpec,
    data: Vec<DataSpec>,
    changes: folders::Changes,
}

/// An outdated view could make a change look unnecessary.
async fn current_view(api: &Control) -> Result<View, Status> {
    api.store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(api.store.view())
}

fn trial(api: &Control) -> Transaction {
    Transaction::trial_on(api.store.view(), api.store.clock().now())
}

async fn settle(
    view: &View,
    stack: &str,
    mut spec: StackSpec,
    mut data: Vec<DataSpec>,
    premises: &Premises,
) -> Result<Settled, Status> {
    let view = view.clone();
    let stack = stack.to_owned();
    let folders = premises.folders.clone();
    let settling = tokio::task::spawn_blocking(move || {
        let changes = folders::settle(&view, &stack, &mut spec, &mut data, &folders)?;
        Ok(Settled { spec, data, changes })
    });
    settling.await.map_err(|error| Status::internal(error.to_string()))?
}

/// A token must learn nothing about paths and volumes that it may not mount, so nodes are asked only if it may make the change.
async fn survey(api: &Control, view: &View, questions: &Questions, change: &Change<'_, ()>) -> Survey {
    let tried = || {
        let mut tx = trial(api);
        change(&mut tx).ok().map(|()| tx)
    };
    if questions.is_empty() || !api.actor.permits(&tried) {
        return Survey::default();
    }
    api.surveyor.ask(view, questions).await
}

/// swarmctl 0.3 looks on the nodes itself, which also reaches those that answer no surveys.
fn add_found_volumes(survey: &mut Survey, found: Vec<FoundVolume>) {
    for FoundVolume { name, node_id } in found {
        let report = survey.reports.entry(node_id.into()).or_default();
        report.volumes.entry(name).or_insert_with(|| Holding { exists: true, ..Holding::default() });
    }
}

async fn begin(
    api: &Control,
    name: &str,
    turn: Turn,
    rollout: &Change<'_, Outcome>,
) -> Result<RolloutResponse, Status> {
    let try_out = |trial: &mut Transaction| {
        rollout(trial)?;
        api.actor.review(trial).map_err(Error::Denied)
    };

    let mut answer = RolloutResponse::default();
    let begun = write::once(&api.store, &api.actor, rand::random(), |tx, _| {
        answer = match queue::admit(tx, name, turn, &try_out)? {
            Admission::Now => response(rollout(tx)?),
            Admission::Later(waits_for) => RolloutResponse { waits_for, ..RolloutResponse::default() },
        };
        answer.warnings.extend(leaves_git(api, tx, name));
        Ok(())
    });
    begun.await.map_err(status)?;
    Ok(answer)
}

/// Warns a person whose request has taken a stack away from its repository. A sync that still waits must not undo that.
fn leaves_git(api: &Control, tx: &mut Transaction, name: &str) -> Option<String> {
    let source = tx.sources().by_stack(name).filter(|_| api.ticket.is_none())?;
    let stack = tx.stacks().by_name(name)?;
    let is_same_revision =
        tx.base().stacks().by_name(name).is_some_and(|it| it.revision() == stack.revision());
    if is_same_revision || stacks::runs_last_commit(tx, stack) {
        return None;
    }

    if source.request.is_some() {
        tx.update(Source { request: None, ..Source::clone(source) });
    }
    Some(format!(
        "stack {name} follows Git, and gets no commits while it differs: \"swarmctl stack sync {name}\" returns to Git"
    ))
}

/// Answers like [`begin`], but writes nothing.
fn plan(api: &Control, rollout: &Change<'_, Outcome>) -> Result<RolloutResponse, Status> {
    let mut tx = trial(api);
    let outcome = rollout(&mut tx)?;
    api.actor.review(&mut tx).map_err(Error::Denied)?;
    Ok(response(outcome))
}

fn response(outcome: Outcome) -> RolloutResponse {
    let Outcome { changes, mut warnings, refusals, stack, is_first, volumes, decisions } = outcome;
    let would_be_refused = !refusals.is_empty();
    warnings.extend(refusals.iter().map(|reason| format!("the deploy would be refused: {reason}")));

    RolloutResponse {
        changes,
        warnings,
        stack: Some((&stack).into()),
        is_first,
        volumes,
        decisions,
        would_be_refused,
        waits_for: String::new(),
    }
}
