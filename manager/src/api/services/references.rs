//! Resolves the secrets and configs that a service names: each reference gets the id and the name of a version, and a
//! complete target.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::model::{DataKind, DataObject, DataTarget, Service, ServiceSpec, data_references};
use proto::wire::{ContainerSpec, FileTarget, config_reference, secret_reference};
use raft_store::Tables;

use crate::error::Error;
use crate::validate;

const DEFAULT_MODE: u32 = 0o444;

/// A reference of either kind that can be changed.
pub(in crate::api) struct Reference<'a> {
    kind: DataKind,
    pub id: &'a mut String,
    name: &'a mut String,
    pub is_pinned: &'a mut bool,
    /// `None` for a config of the runtime, which `validate` refuses.
    file: Option<&'a mut FileTarget>,
}

/// Returns the secrets of the container, then its configs. One without a target gets an empty one.
pub(in crate::api) fn of(container: &mut ContainerSpec) -> impl Iterator<Item = Reference<'_>> {
    let empty = || FileTarget { mode: DEFAULT_MODE, ..FileTarget::default() };
    let secrets = container.secrets.iter_mut().map(move |secret| {
        let target = secret.target.get_or_insert_with(|| secret_reference::Target::File(empty()));
        let secret_reference::Target::File(file) = target;
        Reference {
            kind: DataKind::Secret,
            id: &mut secret.secret_id,
            name: &mut secret.secret_name,
            is_pinned: &mut secret.pinned,
            file: Some(file),
        }
    });
    let configs = container.configs.iter_mut().map(move |config| Reference {
        kind: DataKind::Config,
        id: &mut config.config_id,
        name: &mut config.config_name,
        is_pinned: &mut config.pinned,
        file: match config.target.get_or_insert_with(|| config_reference::Target::File(empty())) {
            config_reference::Target::File(file) => Some(file),
            config_reference::Target::Runtime(_) => None,
        },
    });
    secrets.chain(configs)
}

/// Returns whether the specs are the same apart from the versions of their secrets and configs.
pub(super) fn differ_in_versions_only(first: &ServiceSpec, second: &ServiceSpec) -> bool {
    let [first, second] = [first, second].map(|spec| {
        let mut spec = spec.clone();
        of(&mut Arc::make_mut(&mut spec.task).container).for_each(|reference| reference.id.clear());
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
    if data_references(&spec.task.container).next().is_none() {
        return Ok(());
    }
    let known = KnownVersions::of(current);
    let container = &mut Arc::make_mut(&mut spec.task).container;
    for reference in of(container) {
        let version = known.choose(tables, &reference)?;
        (*reference.id, *reference.name) = (version.id.to_string(), version.name().into());
        let Some(FileTarget { name, uid, gid, .. }) = reference.file else { continue };
        for (field, default) in [(name, version.name()), (uid, "0"), (gid, "0")] {
            if field.is_empty() {
                *field = default.into();
            }
        }
    }
    validate::data_targets(container)?;
    check_variables(tables, container)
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
        for reference in data_references(&service.spec.task.container) {
            known.all.insert(reference.id);
            if reference.is_pinned { &mut known.pinned } else { &mut known.followed }.insert(reference.id);
        }
        let previous = service.previous_spec.iter().flat_map(|spec| data_references(&spec.task.container));
        known.all.extend(previous.map(|reference| reference.id));
        known
    }

    fn choose<'t>(&self, tables: &'t Tables, reference: &Reference<'_>) -> Result<&'t DataObject, Error> {
        let (kind, id, name) = (reference.kind, reference.id.as_str(), reference.name.as_str());
        let version = match id {
            "" => tables.data_by_name(kind, name),
            id => tables.data_object(&id.into()).filter(|version| version.spec.kind == kind),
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
        let present = tables.present_version(version);
        if self.all.contains(id) {
            // A service that begins to follow catches up.
            let is_unpinned =
                !*reference.is_pinned && self.pinned.contains(id) && !self.followed.contains(id);
            return Ok(present.filter(|_| is_unpinned).unwrap_or(version));
        }
        let (kind, name, revision) = (kind.name(), version.name(), version.revision);
        Err(match present {
            Some(present) => Error::Precondition(format!(
                "version {revision} of {kind} {name:?} ({id}) has been replaced: use the present one, {}",
                present.id
            )),
            None => Error::not_found(kind, name),
        })
    }
}

fn check_variables(tables: &Tables, container: &ContainerSpec) -> Result<(), Error> {
    for reference in data_references(container) {
        if let DataTarget::Variable(variable) = reference.target()
            && let Some(version) = tables.data_object(&reference.id.into())
        {
            let (kind, name) = (reference.kind.name(), reference.name);
            validate::variable_value(variable, &version.spec).map_err(|why| Error::Refused {
                field: format!("spec.task.container.{kind}s"),
                reason: format!("{kind} {name:?} cannot be the variable {variable}, since {why}: use a file"),
            })?;
        }
    }
    Ok(())
}
