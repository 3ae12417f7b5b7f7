//! Finds what a rollout undoes when it replaces the content of secrets and configs.

use std::collections::BTreeMap;

use htpasswd::Users;
use proto::model::{DataKind, DataObject, Stack};
use proto::stack::Change;
use raft_store::{Tables, Transaction};

use super::history;
use super::kind::Kind;

/// Marks the `changes` that overwrite a version made by hand. Returns warnings about users who regain access.
pub(super) fn review(tx: &Transaction, stack: &Stack, kind: Kind, changes: &mut [Change]) -> Vec<String> {
    let mut warnings = Vec::new();
    for change in changes {
        let Some((old, new)) = versions(tx, change) else { continue };

        let is_by_hand = is_made_by_hand(tx, stack, kind, old);
        if is_by_hand {
            change.overwritten.push("content".into());
        }
        if is_by_hand || kind.is_rollback() {
            warnings.extend(regained_access(tx, old, new));
        }
    }
    warnings
}

/// The versions before and after a change of content.
fn versions<'a>(tx: &'a Transaction, change: &Change) -> Option<(&'a DataObject, &'a DataObject)> {
    let kind = [DataKind::Secret, DataKind::Config].into_iter().find(|kind| kind.name() == change.kind)?;
    let old: &DataObject = tx.base().data_objects().by_name(kind, &change.name)?;
    let new: &DataObject = tx.data_objects().by_name(kind, &change.name)?;
    (old.spec.data != new.spec.data).then_some((old, new))
}

fn is_made_by_hand(tables: &Tables, stack: &Stack, kind: Kind, version: &DataObject) -> bool {
    // An edit takes the changes made by hand into its revision, but the project still lacks them.
    let baseline =
        history::revisions(tables, stack).filter(|(_, status)| kind.is_rollback() || !status.is_edit);

    baseline
        .flat_map(|(revision, _)| &revision.data)
        .filter_map(|id| tables.data_objects().get(id))
        .find(|declared| declared.is_named(version.spec.kind, version.name()))
        .is_some_and(|declared| declared.spec.data != version.spec.data)
}

/// The warning only counts the users, because their names are part of the secret.
fn regained_access(tables: &Tables, old: &DataObject, new: &DataObject) -> Option<String> {
    let is_list = |name: &str| new.is_named(DataKind::Secret, name);
    let (_, route) =
        tables.routes().iter().find(|(_, route)| route.access.basic_auth.as_deref().is_some_and(is_list))?;

    let present = Users::parse(old.spec.data.expose()).ok()?;
    let coming = Users::parse(new.spec.data.expose()).ok()?;
    let logins = BTreeMap::from_iter(present.iter());

    let users: String = match coming.iter().filter(|(name, hash)| logins.get(name) != Some(hash)).count() {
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
