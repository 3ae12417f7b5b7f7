//! Keeps a stack's token from bringing back a login that an admin has taken out of a route's list of users.
//!
//! The names and hashes are part of a secret, so a limit has only digests of them, and a refusal only counts them.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use htpasswd::{Hash, Users};
use proto::model::{AccessRole, DataKind, DataObject, Grant, PolicyLimitId};
use raft_store::{Tables, Transaction};
use ring::digest::{SHA256, digest};

use super::{can_limit_routes, edit, routes, service_id};
use crate::rules::rights::refusal::needs_role;

const MAX_REVOKED_LOGINS: usize = 1000;

/// Records what the transaction does to the secret of which `version` is one version.
pub(crate) fn record(tx: &mut Transaction, version: &DataObject) {
    let name = version.name();
    if version.spec.kind != DataKind::Secret || version.spec.annotations.stack().is_none() {
        return;
    }

    let guarded =
        tx.base().routes().iter().filter(|(_, route)| route.access.basic_auth.as_deref() == Some(name));
    let guarded = Vec::from_iter(guarded.map(|(service, route)| (service.name().to_owned(), route.clone())));
    let revoked = |tables: &Tables| {
        tables.policy_limits().get(&id(name)).map(|limit| limit.revoked_logins.clone()).unwrap_or_default()
    };
    let earlier = revoked(tx);
    if earlier.is_empty() && (guarded.is_empty() || !can_limit_routes(tx)) {
        return;
    }

    let old = users(tx.base(), name);
    let new = users(tx, name);
    edit(tx, id(name), |limit| match (old, new) {
        (Some(old), Some(new)) => follow(&mut limit.revoked_logins, &old, &new),
        _ => limit.revoked_logins.clear(),
    });

    if revoked(tx).iter().any(|digest| !earlier.contains(digest)) {
        for (service, route) in guarded {
            edit(tx, service_id(&service), |limit| routes::pin_users(&mut limit.routes, &route));
        }
    }
}

fn follow(revoked: &mut Vec<String>, old: &Users, new: &Users) {
    let granted = BTreeSet::from_iter(new.iter().flat_map(|(name, hash)| digests(name, hash)));
    revoked.retain(|digest| !granted.contains(digest));

    let taken = old.iter().flat_map(|(name, hash)| digests(name, hash));
    for digest in taken.filter(|digest| !granted.contains(digest)) {
        if !revoked.contains(&digest) {
            revoked.push(digest);
        }
    }
    revoked.drain(..revoked.len().saturating_sub(MAX_REVOKED_LOGINS));
}

/// Checks the secret of which `version` is one version. A login that it has already may stay.
pub(crate) fn check(
    before: &Tables,
    after: &Tables,
    grant: &Grant,
    version: &DataObject,
) -> Result<(), String> {
    let name = version.name();
    let Some(limit) = before.policy_limits().get(&id(name)) else { return Ok(()) };
    let Some(new) = users(after, name).filter(|_| !grant.is_for_whole_swarm()) else { return Ok(()) };

    let old = users(before, name);
    let present = BTreeMap::from_iter(old.iter().flat_map(Users::iter));
    let added = new.iter().filter(|(user, hash)| present.get(user) != Some(hash));
    let is_revoked = |digest: &String| limit.revoked_logins.contains(digest);

    let logins = match added.filter(|(user, hash)| digests(user, hash).iter().any(is_revoked)).count() {
        0 => return Ok(()),
        1 => "1 login".into(),
        count => format!("{count} logins"),
    };
    let what = format!(
        "an admin has removed or replaced {logins} that the new version of secret {name} has: ask the admin \
         which, and deploy a list without it, since bringing a login back"
    );
    Err(needs_role(&what, AccessRole::Admin, grant))
}

fn users(tables: &Tables, secret: &str) -> Option<Users> {
    Users::parse(tables.data_objects().by_name(DataKind::Secret, secret)?.spec.data.expose()).ok()
}

/// One digest stands for the user, and one for the user with this password.
fn digests(name: &str, hash: &Hash) -> [String; 2] {
    let login = [name.as_bytes(), b":", hash.checksum()].concat();
    [name.as_bytes(), &login].map(|text| BASE64_STANDARD_NO_PAD.encode(digest(&SHA256, text)))
}

fn id(secret: &str) -> PolicyLimitId {
    format!("secret/{}", secret.to_ascii_lowercase()).into()
}
