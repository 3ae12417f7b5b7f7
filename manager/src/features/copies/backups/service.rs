//! Serves the calls about backups. Only those that test or reset a target, or restore several groups, run restic.

use proto::backup::*;
use proto::convert;
use proto::model::{
    BackupId, BackupOrigin, BackupScheduleId, BackupScope, BackupState, BackupTarget, PartState,
};
use raft_store::{Actor, Store, Transaction};
use tonic::{Request, Response, Status};

use super::restore_plan::{self, Order};
use super::target_setup::Setup;
use super::{coverage, inspection, records, restoring, retention, saving, schedules, targets};
use crate::error::{Error, status};
use crate::features::copies::operations::link::Link;
use crate::infra::caller;

type Answer<T> = Result<Response<T>, Status>;

pub struct Backups {
    pub store: Store,
    pub link: Link,
}

impl Backups {
    pub const MAX_MESSAGE_BYTES: usize = 256 << 10;

    fn setup(&self, actor: Actor) -> Setup<'_> {
        Setup { store: &self.store, link: &self.link, actor }
    }

    /// Each group is restored on its own, so a loss that only one of them meets would leave old data beside new.
    async fn check_storage(&self, order: &Order) -> Result<(), Status> {
        let view = self.store.view();
        let plan = restore_plan::plan(&view, order, self.store.clock().now());
        let Some(plan) = plan.ok().filter(|plan| plan.steps.len() > 1) else { return Ok(()) };

        let volumes = Vec::from_iter(plan.steps.iter().flat_map(|step| &step.names).map(|(name, _)| name));
        let Some(loss) = inspection::unrecorded_loss(&view, &plan.backup, &volumes).await else {
            return Ok(());
        };
        Err(Error::Precondition(format!(
            "{loss}, so nothing was restored: run \"swarmctl backup target check {}\", and then choose another backup",
            plan.backup.target
        ))
        .into())
    }

    async fn write<R: Send + Sync, T: Send>(
        &self,
        request: Request<R>,
        change: impl Fn(&mut Transaction, &R) -> Result<T, Error> + Send + Sync,
    ) -> Answer<T> {
        let actor = caller::actor(&request);
        let written = self.store.update(&actor, |tx| change(tx, request.get_ref()));
        written.await.map(Response::new).map_err(status)
    }
}

#[compile_once::async_trait]
impl backups_server::Backups for Backups {
    async fn add_target(&self, request: Request<AddTargetRequest>) -> Answer<AddTargetResponse> {
        let setup = self.setup(caller::actor(&request));
        Box::pin(setup.add(request.into_inner())).await.map(Response::new)
    }

    async fn list_targets(&self, _: Request<ListRequest>) -> Answer<ListTargetsResponse> {
        let view = self.store.view();
        let targets = view
            .backup_targets()
            .iter()
            .map(|it| Target { recovery_key: String::new(), ..Target::from(&**it) });
        let mut targets = Vec::from_iter(targets);
        targets.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(ListTargetsResponse { targets }))
    }

    async fn get_recovery_key(&self, request: Request<NameRequest>) -> Answer<RecoveryKey> {
        let key = targets::find(&self.store.view(), &request.get_ref().name)?.recovery_key.expose().clone();
        Ok(Response::new(RecoveryKey { key }))
    }

    async fn update_target(&self, request: Request<UpdateTargetRequest>) -> Answer<Done> {
        let setup = self.setup(caller::actor(&request));
        Box::pin(setup.update(request.into_inner())).await?;
        Ok(Response::new(Done {}))
    }

    async fn remove_target(&self, request: Request<NameRequest>) -> Answer<Done> {
        self.write(request, |tx, request| targets::remove(tx, &request.name).map(|()| Done {})).await
    }

    async fn check_target(&self, request: Request<NameRequest>) -> Answer<CheckTargetResponse> {
        let setup = self.setup(caller::actor(&request));
        Box::pin(setup.check(&request.get_ref().name)).await.map(Response::new)
    }

    async fn reset_target(&self, request: Request<NameRequest>) -> Answer<ResetTargetResponse> {
        let setup = self.setup(caller::actor(&request));
        Box::pin(setup.reset(&request.get_ref().name)).await.map(Response::new)
    }

    async fn set_schedule(&self, request: Request<SetScheduleRequest>) -> Answer<SetScheduleResponse> {
        self.write(request, set_schedule).await
    }

    async fn list_schedules(&self, request: Request<ListRequest>) -> Answer<ListSchedulesResponse> {
        let view = self.store.view();
        let stacks = chosen_stacks(request.get_ref());
        let is_chosen = |scope: &BackupScope| {
            stacks.is_empty()
                || coverage::stack_of(&view, scope).is_some_and(|stack| stacks.iter().any(|it| it == stack))
        };

        let schedules = view.backup_schedules().iter().filter(|schedule| is_chosen(&schedule.scope));
        Ok(Response::new(ListSchedulesResponse {
            schedules: schedules.map(|it| Schedule::from(&**it)).collect(),
        }))
    }

    async fn remove_schedule(&self, request: Request<NameRequest>) -> Answer<Done> {
        self.write(request, remove_schedule).await
    }

    async fn create(&self, request: Request<CreateRequest>) -> Answer<Backup> {
        self.write(request, create).await
    }

    async fn list(&self, request: Request<ListRequest>) -> Answer<Catalog> {
        let view = self.store.view();
        let stacks = chosen_stacks(request.get_ref());

        let mut backups = view.backups().newest_first();
        backups.retain(|backup| backup.id.as_str().starts_with(&request.get_ref().id_prefix));
        let visible = backups.into_iter().filter_map(|backup| records::within(backup, &stacks));
        Ok(Response::new(Catalog { backups: visible.map(|backup| records::dated(&view, &backup)).collect() }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Answer<Done> {
        self.write(request, remove).await
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Answer<RestoreResponse> {
        let stacks = Vec::from_iter(caller::grant(&request).stacks);
        let order = order(request.get_ref(), stacks)?;
        if !request.get_ref().dry_run {
            Box::pin(self.check_storage(&order)).await?;
        }
        self.write(request, |tx, request| restore(tx, &order, request.dry_run)).await
    }
}

fn set_schedule(tx: &mut Transaction, request: &SetScheduleRequest) -> Result<SetScheduleResponse, Error> {
    let scope = BackupScope::from(request.scope.clone());
    let spec = request.spec.clone().unwrap_or_default();
    targets::find_writable(tx, &spec.target)?;

    let omissions = coverage::plan(tx, &scope)?.omissions;
    let warnings = omissions.iter().filter_map(|part| match &part.state {
        PartState::Failed(reason) => Some(format!("{} will fail: {reason}", part.volume)),
        _ => part.omission().or_else(|| part.gap()),
    });

    let now = tx.now();
    let id = schedules::set(tx, scope, spec.try_into()?, None, now)?;
    let stored = tx.backup_schedules().get(&id);
    let loss = stored.and_then(|schedule| retention::warning(tx.base(), &id, &schedule.spec));
    Ok(SetScheduleResponse {
        schedule: stored.map(|schedule| Schedule::from(&**schedule)),
        warnings: warnings.chain(loss).collect(),
    })
}

fn remove_schedule(tx: &mut Transaction, request: &NameRequest) -> Result<Done, Error> {
    let id = BackupScheduleId::from(request.name.as_str());
    tx.backup_schedules().get(&id).ok_or_else(|| Error::not_found("backup schedule", &id))?;
    tx.remove(&id);
    Ok(Done {})
}

fn create(tx: &mut Transaction, request: &CreateRequest) -> Result<Backup, Error> {
    let id = BackupId::from_random(rand::random());
    let draft = saving::draft(id, request.scope.clone().into(), &request.target, tx.now());
    let backup = saving::start(tx, draft)?;
    Ok(records::dated(tx, &backup))
}

fn remove(tx: &mut Transaction, request: &RemoveRequest) -> Result<Done, Error> {
    let backup = records::find(tx, &request.backup)?.clone();
    let target = targets::find_writable(tx, &backup.target)?.clone();
    if backup.state == BackupState::Running || records::is_in_use(tx, &backup.id) {
        return Err(records::busy(&backup));
    }
    if backup.origin == BackupOrigin::Imported && !request.force {
        let reason = "it came with its target, and another swarm may rely on it: add --force";
        return Err(Error::Precondition(format!("backup {}: {reason}", backup.id.short())));
    }

    records::mark_for_removal(tx, &backup.id, "\"swarmctl backup rm\" has asked for it");
    // The user need not wait out the backoff of an earlier failure.
    tx.update(BackupTarget { prune_failure: None, ..target });
    Ok(Done {})
}

fn order(request: &RestoreRequest, stacks: Vec<String>) -> Result<Order, Error> {
    let given = |value: &str| (!value.is_empty()).then(|| value.to_owned());
    Ok(Order {
        backup: given(&request.backup),
        scope: request.scope.clone().into(),
        into: given(&request.into).map(Into::into),
        node: given(&request.node).map(Into::into),
        keep: convert::duration("keep", request.keep)?,
        stacks,
    })
}

fn restore(tx: &mut Transaction, order: &Order, is_dry_run: bool) -> Result<RestoreResponse, Error> {
    let plan = restore_plan::plan(tx, order, tx.now())?;

    let mut operation_ids = Vec::new();
    if !is_dry_run {
        for step in &plan.steps {
            operation_ids
                .push(restoring::start(tx, &plan.backup, &step.names, &step.node, order.keep)?.into());
        }
    }
    Ok(RestoreResponse {
        backup_id: plan.backup.id.into(),
        effects: plan.effects,
        replaces_data: plan.replaces_data,
        operation_ids,
    })
}

fn chosen_stacks(request: &ListRequest) -> Vec<String> {
    request.more_stacks.iter().chain([&request.stack]).filter(|name| !name.is_empty()).cloned().collect()
}
