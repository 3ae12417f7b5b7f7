//! Checks a token's change to a source.
//!
//! A source sends its secrets to a server of its maker's choice, so naming a secret there amounts to reading it.

use proto::model::{AccessRole, Grant};
use raft_store::{Change, Object, Tables};

use crate::infra::reconcile::versions;
use crate::rules::rights::{credentials, needs_role, outside_of_stack};
use crate::rules::source_secrets;

pub(super) fn check(tables: &Tables, grant: &Grant, change: &Change) -> Result<(), String> {
    let refuse = |what: &str| Err(needs_role(what, AccessRole::Admin, grant));

    let source = match versions(change, Object::as_source) {
        (Some(old), Some(new)) if old.spec == new.spec && old.is_of_admin == new.is_of_admin => return Ok(()),
        (Some(old), _) if old.is_of_admin => {
            return refuse(&format!(
                "an admin has set the source of stack {}, so changing or removing it",
                old.id
            ));
        }
        (_, Some(new)) => new,
        (_, None) => return Ok(()),
    };

    if source.spec.build_node.is_some() {
        return refuse("--build-on runs the repository's Dockerfiles as root on a node, which");
    }
    for name in source.spec.secrets.names() {
        let secret = source_secrets::find(tables, name).map_err(|error| error.to_string())?;
        if !grant.covers(secret.spec.annotations.stack()) {
            return Err(outside_of_stack(&format!("secret {name:?}"), grant));
        }
        if let Some(secret) = credentials::of_swarm(tables, secret) {
            return refuse(&format!("a source with {secret}"));
        }
    }
    Ok(())
}
