//! Lists secrets and configs with their users, and without their data.

use proto::model::{DataKind, DataObject, DataTarget, PROJECT_FILES_LABEL, Service};
use proto::stats::data_summary::User;
use proto::stats::{DataList, DataSummary, Query, Severity};
use raft_store::Tables;

use super::query::Selection;
use crate::error::Error;
use crate::features::monitoring::problems::Snapshot;
use crate::rules::routes::acme_secrets;
use crate::rules::{backup_credentials, source_secrets};

const MAX_USERS: usize = 50;

pub(super) fn secrets(snapshot: &Snapshot, query: &Query) -> Result<DataList, Error> {
    list(&snapshot.tables, query, DataKind::Secret)
}

pub(super) fn configs(snapshot: &Snapshot, query: &Query) -> Result<DataList, Error> {
    list(&snapshot.tables, query, DataKind::Config)
}

fn list(tables: &Tables, query: &Query, kind: DataKind) -> Result<DataList, Error> {
    let selection = Selection::new(query)?;
    let selected = tables.data_objects().by_kind(kind).filter(|object| {
        selection.has_stack_of(&object.spec.annotations) && selection.has(object.id.as_str(), object.name())
    });

    let (page, total) =
        selection.page(selected.collect(), |object| (Severity::Idle, object.name().to_owned()));
    let objects = page.into_iter().map(|object| summary(object, users(tables, &selection, object))).collect();
    Ok(DataList { objects, total })
}

fn summary(object: &DataObject, users: Vec<User>) -> DataSummary {
    let annotations = &object.spec.annotations;
    DataSummary {
        id: object.id.to_string(),
        name: annotations.name.clone(),
        stack: annotations.stack().unwrap_or_default().into(),
        version: object.revision,
        updated_at: Some(object.meta.updated_at.into()),
        total_users: users.len() as u32,
        users: users.into_iter().take(MAX_USERS).collect(),
        project_path: annotations.labels.get(PROJECT_FILES_LABEL).cloned().unwrap_or_default(),
    }
}

fn users(tables: &Tables, selection: &Selection<'_>, object: &DataObject) -> Vec<User> {
    let is_visible = |service: &Service| selection.has_stack_of(&service.spec.annotations);
    let follower = |service: &str, purpose| User {
        service: service.into(),
        purpose,
        version: object.revision,
        is_pinned: false,
    };
    let mut users = Vec::new();

    for (service, reference) in
        tables.data_usage().references_to(object).filter(|(service, _)| is_visible(service))
    {
        let purpose = match reference.target() {
            DataTarget::File(path) => format!("file {}", path.display()),
            DataTarget::Variable(name) => format!("environment variable {name}"),
            DataTarget::Archive(path) => format!("files at {path}"),
        };
        let version = tables.data_objects().get(&reference.id).map_or(0, |version| version.revision);
        users.push(User { service: service.name().into(), purpose, version, is_pinned: reference.is_pinned });
    }

    for (service, route) in tables.routes().iter().filter(|(service, _)| is_visible(service)) {
        if route.data_names().any(|named| named == (object.spec.kind, object.name())) {
            users.push(follower(service.name(), format!("route {}", route.location())));
        }
    }

    let sources = source_secrets::users(tables, object.spec.kind, object.name());
    for source in sources.filter(|source| {
        selection.is_whole_swarm() || object.spec.annotations.stack() == Some(source.stack())
    }) {
        users.push(follower("", format!("source of stack {}", source.stack())));
    }

    if selection.is_whole_swarm() {
        let targets = backup_credentials::users(tables, object);
        users.extend(targets.map(|target| follower("", format!("backup target {}", target.name))));

        if acme_secrets::is_used(tables, object) {
            users.push(follower("", "orders of certificates".into()));
        }
        if tables.cluster().is_some_and(|cluster| cluster.spec.proxy.uses(object)) {
            users.push(follower("", "default certificate".into()));
        }
    }
    users.sort_by(|a, b| a.service.cmp(&b.service));
    users
}
