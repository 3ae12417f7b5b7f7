//! Keeps the keys that the swarm trusts, and decides whether a release is signed with one of them.
//!
//! Invariant: a swarm that has a key never returns to having none.

use proto::capabilities::Capability;
use proto::model::{Cluster, Upgrade};
use proto::upgrade::{File, Proof, Source};
use raft_store::{Tables, Transaction};
use release::{Key, Signature, SignatureError};

use crate::error::Error;
use crate::rules::capabilities;

const MAX_KEYS: usize = 16;

pub(super) fn keys(view: &Tables) -> Vec<String> {
    view.cluster().map(|cluster| cluster.release_keys.clone()).unwrap_or_default()
}

fn parsed_keys(view: &Tables) -> Vec<Key> {
    keys(view).iter().filter_map(|key| key.parse().ok()).collect()
}

pub(super) fn add(tx: &mut Transaction, key: &str) -> Result<(), Error> {
    capabilities::check(tx, Capability::ReleaseKeys)?;
    let key = key
        .parse::<Key>()
        .map_err(|error| Error::Refused { field: "key".into(), reason: error.to_string() })?;
    let mut keys = parsed_keys(tx);

    if keys.contains(&key) {
        return Ok(());
    }
    if keys.len() >= MAX_KEYS {
        return Err(Error::Precondition(format!(
            "the swarm trusts {MAX_KEYS} keys already: remove one first"
        )));
    }

    keys.push(key);
    store(tx, &keys);
    Ok(())
}

/// `wanted` is a key or its id.
pub(super) fn remove(tx: &mut Transaction, wanted: &str) -> Result<(), Error> {
    let is_wanted = |key: &Key| key.id().is_spelled(wanted) || wanted.parse().as_ref() == Ok(key);
    let (removed, kept): (Vec<Key>, Vec<Key>) = parsed_keys(tx).into_iter().partition(is_wanted);

    if removed.is_empty() {
        return Err(Error::Precondition(
            "the swarm has no such key: see \"swarmctl swarm release-key ls\"".into(),
        ));
    }
    if kept.is_empty() {
        let reason = "without its last key, the swarm would trust any release: add another key first";
        return Err(Error::Precondition(reason.into()));
    }

    store(tx, &kept);
    Ok(())
}

fn store(tx: &mut Transaction, keys: &[Key]) {
    if let Some(cluster) = tx.cluster() {
        let release_keys = keys.iter().map(Key::to_string).collect();
        tx.update(Cluster { release_keys, ..Cluster::clone(cluster) });
    }
}

/// Returns the signature that the nodes must verify too. It is empty if the swarm has no key to verify it with yet.
pub(super) fn check(view: &Tables, index: &str, signature: &str) -> Result<String, Error> {
    if signature.is_empty() {
        let reason = "nodes install only signed releases, but there is no signature: use a signed release and swarmctl 0.5 \
                      or later";
        return Err(Error::Precondition(reason.into()));
    }
    let keys = parsed_keys(view);
    if keys.is_empty() {
        return Ok(String::new());
    }

    let verified = signature.parse::<Signature>().and_then(|signature| signature.verify(index, &keys));
    match verified {
        Ok(_) => Ok(signature.into()),
        Err(error @ SignatureError::ForeignKey(_)) => Err(Error::Precondition(format!(
            "{error}: if it is the maker's, run \"swarmctl swarm release-key add KEY\""
        ))),
        Err(error) => Err(Error::Precondition(error.to_string())),
    }
}

/// Describes a package for a node. The keys are the current ones, so removing a key stops the upgrade that rests on it.
pub(super) fn proven_package(view: &Tables, upgrade: &Upgrade, source: &Source) -> File {
    let proof = (!upgrade.signature.is_empty()).then(|| Proof {
        index: upgrade.index.clone(),
        signature: upgrade.signature.clone(),
        trusted_keys: keys(view),
    });
    File { proof, ..source.package.clone().unwrap_or_default() }
}
