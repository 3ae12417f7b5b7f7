//! Resolves the secrets and configs that a service names: each reference gets the id and the name of a version, and a
//! complete target.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{ContainerSpec, DataObject, DataReference, DataTarget, Service, ServiceSpec};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::{source_secrets, validate};

/// Returns whether the specs are the same apart from the versions of their secrets and configs.
pub(super) fn differ_in_versions_only(first: &ServiceSpec, second: &ServiceSpec) -> bool {
    let [first, second] = [first, second].map(|spec| {
        let mut spec = spec.clone();
        for reference in &mut Arc::make_mut(&mut spec.task).container.data_references {
            reference.id = "".into();
        }
        spec
    });
    first == second
}

/// `current` is the service before an update.
pub(super) fn resolve(
    tables: &Tables,
    spec: &mut ServiceSpec,
    current: Option<&Service>,
) -> Result<(), Error> {
    if spec.task.container.data_references.is_empty() {
        return source_secrets::check_service(tables, spec);
    }
    let known = KnownVersions::of(current);
    let container = &mut Arc::make_mut(&mut spec.task).container;
    for reference in &mut container.data_references {
        let version = known.choose(tables, reference)?;
        reference.id = version.id.clone();
        reference.name = version.name().into();
        reference.file = reference.written_target().into();
    }
    validate::data_targets(container)?;
    check_variables(tables, container)?;
    source_secrets::check_service(tables, spec)
}

/// The versions that a service has already.
#[derive(Default)]
struct KnownVersions<'a> {
    /// In its spec or in the previous one.
    all: BTreeSet<&'a str>,
    /// In its spec, and not pinned.
    followed: BTreeSet<&'a str>,
    pinned: BTreeSet<&'a str>,
}

impl<'a> KnownVersions<'a> {
    fn of(service: Option<&'a Service>) -> Self {
        let mut known = Self::default();
        let Some(service) = service else { return known };
        for reference in &service.spec.task.container.data_references {
            known.all.insert(reference.id.as_str());
            if reference.is_pinned { &mut known.pinned } else { &mut known.followed }
                .insert(reference.id.as_str());
        }
        let previous = service.previous_spec.iter().flat_map(|spec| &spec.task.container.data_references);
        known.all.extend(previous.map(|reference| reference.id.as_str()));
        known
    }

    fn choose<'t>(&self, tables: &'t Tables, reference: &DataReference) -> Result<&'t DataObject, Error> {
        let (kind, id, name) = (reference.kind, reference.id.as_str(), reference.name.as_str());
        let version = match id {
            "" => tables.data_objects().by_name(kind, name),
            id => tables.data_objects().get(&id.into()).filter(|version| version.spec.kind == kind),
        };
        let version =
            version.ok_or_else(|| Error::not_found(kind.name(), if id.is_empty() { name } else { id }))?;
        if !name.is_empty() && name != version.name() {
            let (kind, own) = (kind.name(), version.name());
            let remedy =
                format!("the {kind} with the id {id} has the name {own:?}: give the id or the name alone");
            return Err(Error::invalid(format!("spec.task.container.{kind}s"), name, remedy));
        }
        if !version.is_retired {
            return Ok(version);
        }
        let present = tables.data_objects().present_version(version);
        if self.all.contains(id) {
            // A service that begins to follow catches up.
            let is_unpinned = !reference.is_pinned && self.pinned.contains(id) && !self.followed.contains(id);
            return Ok(present.filter(|_| is_unpinned).unwrap_or(version));
        }
        let (kind, name, revision) = (kind.name(), version.name(), version.revision);
        Err(match present {
            Some(present) => Error::Precondition(format!(
                "version {revision} of {kind} {name:?} ({id}) has been replaced: use the current version, {}",
                present.id
            )),
            None => Error::not_found(kind, name),
        })
    }
}

fn check_variables(tables: &Tables, container: &ContainerSpec) -> Result<(), Error> {
    for reference in &container.data_references {
        if let DataTarget::Variable(variable) = reference.target()
            && let Some(version) = tables.data_objects().get(&reference.id)
        {
            let (kind, name) = (reference.kind.name(), &reference.name);
            validate::variable_value(variable, &version.spec).map_err(|why| Error::Refused {
                field: format!("spec.task.container.{kind}s"),
                reason: format!(
                    "{kind} {name:?} cannot be the environment variable {variable}, since {why}: use a file"
                ),
            })?;
        }
    }
    Ok(())
}
