//! Creates the networks, secrets and configs of a revision, and makes new versions of those whose content has changed.

use proto::model::{
    DataId, DataObject, DataSpec, Effect, Meta, Network, NetworkId, NetworkSpec, POLICY_OPTION,
};
use raft_store::Transaction;

use super::members::check_owner;
use crate::edit;
use crate::error::Error;

/// As in Compose, a network of this name is used as it is if it is not the stack's own.
pub(super) fn ensure_network(tx: &mut Transaction, spec: &NetworkSpec) -> Result<Effect, Error> {
    let Some(network) = tx.network_by_name(&spec.annotations.name).cloned() else {
        edit::network::create(tx, NetworkId::from_random(rand::random()), spec.clone())?;
        return Ok(Effect::Create);
    };
    if network.spec.annotations.stack() != spec.annotations.stack() {
        return Ok(Effect::Keep);
    }
    // A project that names no subnet accepts any, such as the one that an import has kept.
    let ipam = if spec.ipam.is_empty() { &network.spec.ipam } else { &spec.ipam };
    let spec = &mut NetworkSpec { ipam: ipam.clone(), ..spec.clone() };
    let mut changed = network.spec.clone();
    changed.annotations = spec.annotations.clone();
    // Only the managers read this setting, when a container asks to join.
    changed.attachable = spec.attachable;
    // The default policy can change, and a project that names none keeps the operator's.
    if let Some(policy) =
        [&*spec, &network.spec].iter().find_map(|it| it.driver.options.get(POLICY_OPTION).cloned())
    {
        spec.driver.options.insert(POLICY_OPTION.into(), policy.clone());
        changed.driver.options.insert(POLICY_OPTION.into(), policy);
    }
    if changed != *spec {
        return Err(Error::Precondition(
            "the network exists with other settings, and these cannot change: give it another name, or remove the stack \
             first"
                .into(),
        ));
    }
    if network.spec == *spec {
        return Ok(Effect::Keep);
    }
    edit::policy::update_network(tx, Network { spec: changed, ..Network::clone(&network) })?;
    Ok(Effect::Update)
}

/// Returns the present version, which then has this spec. `earlier` is the version that a rollback brings back if it can, so
/// that tasks which still have it keep running.
pub(super) fn ensure_data(
    tx: &mut Transaction,
    spec: &DataSpec,
    earlier: Option<&DataId>,
) -> Result<(DataId, Effect), Error> {
    let present = tx.data_by_name(spec.kind, &spec.annotations.name).cloned();
    let stack = spec.annotations.stack();
    if let Some(present) = &present {
        check_owner(spec.kind.name(), &present.spec.annotations, stack)?;
        if present.spec.data == spec.data && present.spec.is_template == spec.is_template {
            if present.spec == *spec {
                return Ok((present.id.clone(), Effect::Keep));
            }
            tx.update(DataObject { spec: spec.clone(), ..DataObject::clone(present) });
            return Ok((present.id.clone(), Effect::Update));
        }
    }
    let has_same_origin =
        |earlier: &&_| present.as_ref().is_none_or(|it| tx.present_version(earlier) == Some(it));
    let version = match earlier.and_then(|id| tx.data_object(id)).map(|it| &**it).filter(has_same_origin) {
        Some(earlier) => DataObject { is_retired: false, ..earlier.clone() },
        None => new_version(spec, present.as_deref()),
    };
    let id = version.id.clone();
    let Some(present) = present else {
        edit::data::put(tx, version);
        return Ok((id, Effect::Create));
    };
    edit::data::replace(tx, &present, version, stack)?;
    Ok((id, Effect::Update))
}

fn new_version(spec: &DataSpec, present: Option<&DataObject>) -> DataObject {
    let id = DataId::from_random(rand::random());
    DataObject {
        origin: present.map_or(&id, |present| &present.origin).clone(),
        revision: present.map_or(1, |present| present.revision + 1),
        id,
        meta: Meta::default(),
        spec: spec.clone(),
        is_retired: false,
    }
}
