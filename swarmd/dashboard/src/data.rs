//! Reads the volumes, standbys, backups and operations that a user may see.

use std::collections::BTreeSet;

use proto::model::{Backup, BackupSchedule, VolumeOperation};
use proto::operation::Activity;
use proto::stats::Query;
use proto::{backup, operation, standby, volume};

use crate::api::{Result, missing, model};
use crate::visit::Visit;

pub struct Operation {
    pub stored: VolumeOperation,
    /// Such as "move of shop_db to node3".
    pub title: String,
    pub activity: Activity,
}

pub async fn volumes(visit: &Visit, query: Query) -> Result<volume::ListResponse> {
    let Query { stack, more_stacks, search, offset, limit, .. } = query;
    // Only the volumes of one page are worth a question to their nodes.
    let request = volume::ListRequest { stack, more_stacks, search, offset, limit, measure: limit > 0 };
    Ok(visit.api.volumes().list(request).await?.into_inner())
}

pub async fn volume(visit: &Visit, name: &str) -> Result<volume::Listed> {
    let is_wanted = |listed: &volume::Listed| listed.volume.as_ref().is_some_and(|volume| volume.id == name);
    let search = Query { search: name.into(), ..visit.scope() };

    // The search also finds longer names.
    let position = volumes(visit, search.clone()).await?.volumes.iter().position(is_wanted);
    let offset = position.ok_or_else(|| missing("volume", name))? as u32;
    let measured = volumes(visit, Query { offset, limit: 1, ..search }).await?;
    measured.volumes.into_iter().find(is_wanted).ok_or_else(|| missing("volume", name))
}

pub async fn standbys(visit: &Visit) -> Result<Vec<standby::Listed>> {
    let Query { stack, more_stacks, .. } = visit.scope();
    Ok(visit.api.standbys().list(standby::ListRequest { stack, more_stacks }).await?.into_inner().standbys)
}

/// A manager without a quorum cannot list it, which must not hide the rest of the page.
pub async fn history(visit: &Visit, volume: &str) -> operation::HistoryResponse {
    let request = operation::HistoryRequest { volume: volume.into(), until: None };
    visit.api.operations().history(request).await.map(tonic::Response::into_inner).unwrap_or_default()
}

/// The unfinished ones first, and then the newest.
pub async fn operations(visit: &Visit) -> Result<Vec<Operation>> {
    let Query { stack, more_stacks, .. } = visit.scope();
    let request = operation::ListRequest { stack, more_stacks, ids: Vec::new(), all: true };

    let mut operations = Vec::new();
    for listed in visit.api.operations().list(request).await?.into_inner().operations.into_iter().rev() {
        operations.push(Operation {
            stored: model(listed.operation.unwrap_or_default())?,
            title: listed.title,
            activity: listed.activity.unwrap_or_default(),
        });
    }
    operations.sort_by_key(|operation| operation.stored.state.has_ended());
    Ok(operations)
}

/// The newest first.
pub async fn backups(visit: &Visit, id_prefix: &str) -> Result<Vec<Backup>> {
    let request = backup::ListRequest { id_prefix: id_prefix.into(), ..in_scope(visit) };
    visit.api.backups().list(request).await?.into_inner().backups.into_iter().map(model).collect()
}

pub async fn schedules(visit: &Visit) -> Result<Vec<BackupSchedule>> {
    let list = visit.api.backups().list_schedules(in_scope(visit)).await?.into_inner();
    list.schedules.into_iter().map(model).collect()
}

/// A token for stacks sees none.
pub async fn targets(visit: &Visit) -> Result<Vec<backup::Target>> {
    if !visit.user.grant.is_for_whole_swarm() {
        return Ok(Vec::new());
    }
    Ok(visit.api.backups().list_targets(in_scope(visit)).await?.into_inner().targets)
}

/// The names of the targets that can take a new backup. A token for stacks knows them from its schedules.
pub async fn writable_targets(visit: &Visit) -> Result<BTreeSet<String>> {
    if !visit.user.grant.is_for_whole_swarm() {
        return Ok(schedules(visit).await?.into_iter().map(|schedule| schedule.spec.target).collect());
    }
    let writable = targets(visit).await?.into_iter().filter(|target| !target.is_read_only);
    Ok(writable.map(|target| target.name).collect())
}

fn in_scope(visit: &Visit) -> backup::ListRequest {
    let Query { stack, more_stacks, .. } = visit.scope();
    backup::ListRequest { stack, more_stacks, id_prefix: String::new() }
}
