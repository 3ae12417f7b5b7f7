//! Reads a revision for clients, which show it as a Compose file.

use std::sync::Arc;

use proto::model::{DataKind, DataObject, Revision, Stack, StackService, StackSpec};
use proto::stack::GetRevisionResponse;
use raft_store::Tables;

use super::hand_changes::{self, Baseline};
use super::history;
use super::members::{self, Members};
use crate::error::Error;

/// Without a number, it reads the current revision, or the services that Docker's client has deployed.
pub fn read_revision(tables: &Tables, name: &str, number: Option<u64>) -> Result<GetRevisionResponse, Error> {
    let Some(stack) = tables.stacks().by_name(name).filter(|stack| !stack.history.is_empty()) else {
        let members = Members::of(tables, name);
        if members.is_empty() || number.is_some() {
            return Err(Error::not_found("stack", name));
        }
        return Ok(response(history::as_running(tables, &members), &members.data));
    };

    let number = number.unwrap_or(stack.revision());
    let revision = history::find(tables, stack, number)?;
    let data = Vec::from_iter(revision.data.iter().filter_map(|id| tables.data_objects().get(id)).cloned());

    let mut response = response(revision.spec.clone(), &data);
    if number == stack.revision() && !stack.rollout.is_in_progress() {
        response.hand_changes = hand_changes(tables, stack, revision);
    }
    Ok(response)
}

/// One phrase for each object that differs from the `current` revision. No rollout may be in progress.
pub(super) fn hand_changes(tables: &Tables, stack: &Stack, current: &Revision) -> Vec<String> {
    let services = current.spec.services.iter().filter_map(|it| changed_service(tables, stack, it));
    let data = current.data.iter().filter_map(|id| changed_data(tables, tables.data_objects().get(id)?));
    services.chain(data).collect()
}

fn response(mut spec: StackSpec, data: &[Arc<DataObject>]) -> GetRevisionResponse {
    for service in &mut spec.services {
        Arc::make_mut(&mut service.spec.task).container.registry_auth = None;
    }

    let versions = |kind| {
        let of_kind = data.iter().filter(|version| version.spec.kind == kind);
        of_kind.map(|version| (version.name().to_owned(), version.revision)).collect()
    };
    GetRevisionResponse {
        spec: Some((&spec).into()),
        secrets: versions(DataKind::Secret),
        configs: versions(DataKind::Config),
        hand_changes: Vec::new(),
    }
}

fn changed_service(tables: &Tables, stack: &Stack, declared: &StackService) -> Option<String> {
    let name = declared.name();
    let actual = members::service(tables, stack.id.as_str(), name).ok()?;

    let deviations = hand_changes::deviations(tables, declared, &history::by_names(tables, actual).spec);
    let settings = hand_changes::overwritten(tables, stack, actual, &deviations, Baseline::AllRevisions);
    (!settings.is_empty()).then(|| format!("service {name}: {}", settings.join(", ")))
}

fn changed_data(tables: &Tables, declared: &DataObject) -> Option<String> {
    let present = tables.data_objects().present_version(declared).filter(|it| it.id != declared.id)?;
    Some(format!("{} {}: version {}", present.spec.kind.name(), present.name(), present.revision))
}
