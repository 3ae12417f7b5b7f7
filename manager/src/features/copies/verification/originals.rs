//! Finds the specs that services had at the time of a backup, as far as the store still knows them.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{DataId, Revision, Service, ServiceSpec, UpdateState};
use raft_store::Tables;

/// `None` stands for the services outside of stacks.
pub(super) fn of_stack(view: &Tables, stack: Option<&str>, time: SystemTime) -> Vec<ServiceSpec> {
    if let Some(revision) = stack.and_then(|stack| replaced_revision(view, stack, time)) {
        return revision.spec.services.iter().map(|it| with_data(view, &it.spec, &revision.data)).collect();
    }

    view.services()
        .iter()
        .filter(|service| service.member_of() == stack && service.one_off.is_none())
        .filter(|service| !service.id.is_sandboxed())
        .map(|service| with_data(view, spec_at(service, time), &[]))
        .collect()
}

/// The revision that ran at that time, if another one has replaced it since.
fn replaced_revision<'a>(view: &'a Tables, stack: &str, time: SystemTime) -> Option<&'a Revision> {
    let stack = view.stacks().by_name(stack)?;
    let number = stack.history.iter().rfind(|revision| revision.created_at <= time)?.number;

    let revision = view.revisions().get(&stack.revision_id(number))?;
    (number != stack.revision()).then_some(&**revision)
}

/// A revision's specs only name their secrets and configs, whose versions are `recorded` beside them. The present
/// version stands in for one that is gone.
fn with_data(view: &Tables, spec: &ServiceSpec, recorded: &[DataId]) -> ServiceSpec {
    let mut spec = spec.clone();
    for reference in &mut Arc::make_mut(&mut spec.task).container.data_references {
        let mut versions = recorded
            .iter()
            .chain(std::iter::once(&reference.id))
            .filter_map(|id| view.data_objects().get(id));
        let own = versions.find(|it| it.spec.kind == reference.kind && it.name() == reference.name);

        if let Some(version) = own.or_else(|| view.data_objects().by_name(reference.kind, &reference.name)) {
            reference.id = version.id.clone();
            reference.file = reference.written_target().into();
        }
    }
    spec
}

/// Has a sentence for each secret or config of the spec whose version did not exist at that time.
pub(super) fn substitutes(view: &Tables, spec: &ServiceSpec, time: SystemTime) -> Vec<String> {
    let versions =
        spec.task.container.data_references.iter().filter_map(|it| view.data_objects().get(&it.id));
    versions
        .filter(|version| version.meta.created_at > time)
        .map(|it| {
            format!(
                "{} {} was used in a version that is newer than the backup",
                it.spec.kind.name(),
                it.name()
            )
        })
        .collect()
}

/// After a rollback, the previous spec is the one that has failed.
fn spec_at(service: &Service, time: SystemTime) -> &ServiceSpec {
    let is_newer = service.update_status.as_ref().is_some_and(|update| {
        update.started_at > Some(time)
            && matches!(update.state, UpdateState::Updating | UpdateState::Paused | UpdateState::Completed)
    });
    service.previous_spec.as_ref().filter(|_| is_newer).unwrap_or(&service.spec)
}
