//! Finds what a rollout undoes when it replaces the content of secrets and configs.

use std::collections::BTreeMap;

use htpasswd::Users;
use proto::model::{DataKind, DataObject, Stack};
use proto::stack::Change;
use raft_store::{Tables, Transaction};

use super::history;
use super::kind::Kind;
use crate::error::enumerate;

/// Marks the `changes` that overwrite a version made by hand. Returns warnings about users who regain access.
pub(super) fn review(tx: &Transaction, stack: &Stack, kind: Kind, changes: &mut [Change]) -> Vec<String> {
    let mut warnings = Vec::new();
    for change in changes {
        let Some((old, new)) = versions(tx, change) else { continue };

        let declared =
            declared_version(tx, stack, kind, old).filter(|declared| declared.spec.data != old.spec.data);
        if declared.is_some() {
            change.overwritten.push("content".into());
        }

        let earlier = if kind.is_rollback() { Some(new) } else { declared };
        warnings.extend(earlier.and_then(|earlier| regained_access(tx, earlier, old, new)));
    }
    warnings
}

/// Warns of the secrets that a rollback takes back. `arguments` repeat its command.
pub(super) fn older_secrets(tx: &Transaction, changes: &[Change], arguments: &str) -> Option<String> {
    let older = changes.iter().filter_map(|change| versions(tx, change)).map(|(_, version)| version);
    let secrets = older.filter(|version| version.spec.kind == DataKind::Secret);
    let names = Vec::from_iter(secrets.map(|version| version.name().to_owned()));

    let fact = match names.len() {
        0 => return None,
        1 => format!("secret {} returns to an older value", names[0]),
        _ => format!("the secrets {} return to older values", enumerate(&names)),
    };
    Some(format!(
        "{fact}, which a database or another server may no longer accept: \"swarmctl {arguments} --keep-secrets\" \
         rolls back with the present secrets instead"
    ))
}

/// The versions before and after a change of content.
fn versions<'a>(tx: &'a Transaction, change: &Change) -> Option<(&'a DataObject, &'a DataObject)> {
    let kind = [DataKind::Secret, DataKind::Config].into_iter().find(|kind| kind.name() == change.kind)?;
    let old: &DataObject = tx.base().data_objects().by_name(kind, &change.name)?;
    let new: &DataObject = tx.data_objects().by_name(kind, &change.name)?;
    (old.spec.data != new.spec.data).then_some((old, new))
}

/// The version of the same secret or config that the stack has last declared.
fn declared_version<'a>(
    tables: &'a Tables,
    stack: &'a Stack,
    kind: Kind,
    version: &DataObject,
) -> Option<&'a DataObject> {
    // An edit takes the changes made by hand into its revision, but the project still lacks them.
    let baseline =
        history::revisions(tables, stack).filter(|(_, status)| kind.is_rollback() || !status.is_edit);

    baseline
        .flat_map(|(revision, _)| &revision.data)
        .filter_map(|id| tables.data_objects().get(id))
        .find(|declared| declared.is_named(version.spec.kind, version.name()))
        .map(|declared| &**declared)
}

/// Only a user of the `earlier` version can regain access. The warning counts them, because their names are part of the secret.
fn regained_access(
    tables: &Tables,
    earlier: &DataObject,
    old: &DataObject,
    new: &DataObject,
) -> Option<String> {
    let is_list = |name: &str| new.is_named(DataKind::Secret, name);
    let (_, route) =
        tables.routes().iter().find(|(_, route)| route.access.basic_auth.as_deref().is_some_and(is_list))?;

    let parse = |version: &DataObject| Users::parse(version.spec.data.expose()).ok();
    let earlier = parse(earlier)?;
    let present = parse(old)?;
    let coming = parse(new)?;
    let [earlier, present] = [&earlier, &present].map(|users| BTreeMap::from_iter(users.iter()));

    let regains = |(name, hash): &(&str, _)| match present.get(name) {
        Some(current) => current != hash && earlier.get(name) == Some(hash),
        None => earlier.contains_key(name),
    };
    let users: String = match coming.iter().filter(regains).count() {
        0 => return None,
        1 => "1 user regains".into(),
        count => format!("{count} users regain"),
    };

    Some(format!(
        "{users} access to {location} with a login that secret {name} no longer had: correct the project's file \
         and deploy it, or run \"swarmctl secret update {name} FILE\" afterwards",
        location = route.location(),
        name = new.name()
    ))
}
