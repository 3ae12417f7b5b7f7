//! Ties a source to its secrets. A source always uses their present versions.
//!
//! Invariant: no service has a source's secret, since the repository could then read it.

use proto::model::{DataKind, DataObject, ServiceSpec, Source};
use raft_store::Tables;

use crate::error::Error;

pub(crate) fn find<'a>(view: &'a Tables, name: &str) -> Result<&'a DataObject, Error> {
    let secret = view.data_objects().by_name(DataKind::Secret, name);
    secret.map(|secret| &**secret).ok_or_else(|| Error::not_found("secret", name))
}

pub(crate) fn content<'a>(view: &'a Tables, name: Option<&str>) -> Result<Option<&'a [u8]>, Error> {
    name.map(|name| Ok(&find(view, name)?.spec.data.expose()[..])).transpose()
}

pub(crate) fn users<'a>(view: &'a Tables, kind: DataKind, name: &'a str) -> impl Iterator<Item = &'a Source> {
    let sources = view.sources().iter().map(|source| &**source);
    sources
        .filter(move |source| kind == DataKind::Secret && source.spec.secrets.names().any(|own| own == name))
}

pub fn check_unused(view: &Tables, version: &DataObject) -> Result<(), Error> {
    let name = version.name();
    let Some(source) = users(view, version.spec.kind, name).next() else { return Ok(()) };

    Err(Error::Precondition(format!(
        "secret {name:?} is in use by the source of stack {stack}: give that another one with \"swarmctl stack follow \
         {stack}\"",
        stack = source.stack()
    )))
}

/// The references of `spec` have their names.
pub fn check_service(view: &Tables, spec: &ServiceSpec) -> Result<(), Error> {
    let of_tasks = spec.task.container.data_references.iter().map(|it| (it.kind, it.name.as_str()));
    let of_routes = spec.routes.iter().flat_map(|route| route.data_names());

    match of_tasks.chain(of_routes).find(|(kind, name)| users(view, *kind, name).next().is_some()) {
        Some((_, name)) => Err(Error::Precondition(format!(
            "secret {name:?} is for a stack's source alone: create another one for service {}",
            spec.annotations.name
        ))),
        None => Ok(()),
    }
}
