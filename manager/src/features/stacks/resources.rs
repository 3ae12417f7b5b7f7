//! Creates the networks, secrets and configs of a revision, and makes new versions of those whose content has changed.

use proto::model::{
    DataId, DataObject, DataSpec, Effect, Meta, Network, NetworkId, NetworkSpec, POLICY_OPTION,
};
use raft_store::{Tables, Transaction};

use super::members::check_owner;
use crate::error::Error;
use crate::rules::edit;

/// As in Compose, a network of this name is used as it is if it is not the stack's own.
pub(super) fn ensure_network(tx: &mut Transaction, spec: &NetworkSpec) -> Result<Effect, Error> {
    let mut spec = spec.clone();
    let is_explicit = spec.annotations.labels.remove(NetworkSpec::EXPLICIT_LABEL).is_some();

    let Some(network) = tx.networks().by_name(&spec.annotations.name).cloned() else {
        edit::network::create(tx, NetworkId::from_random(rand::random()), spec)?;
        return Ok(Effect::Create);
    };
    if network.spec.annotations.stack() != spec.annotations.stack() {
        return Ok(Effect::Keep);
    }

    // A project that names no subnet accepts any, such as the one that an import has kept.
    if spec.ipam.is_empty() {
        spec.ipam.clone_from(&network.spec.ipam);
    }
    // Neither a client nor a revision of release 0.3 closes a network again.
    let is_open_by_default = spec.is_attachable_by_default() && !is_explicit;
    spec.attachable |= is_open_by_default && network.spec.attachable;

    let mut changed = network.spec.clone();
    changed.annotations = spec.annotations.clone();
    // Only the managers read this setting, when a container asks to join.
    changed.attachable = spec.attachable;
    // The default policy can change, and stays if the spec names none: see `default_policies`.
    if let Some(policy) =
        [&spec, &network.spec].iter().find_map(|it| it.driver.options.get(POLICY_OPTION).cloned())
    {
        spec.driver.options.insert(POLICY_OPTION.into(), policy.clone());
        changed.driver.options.insert(POLICY_OPTION.into(), policy);
    }
    if changed != spec {
        return Err(Error::Precondition(
            "the network exists with other settings, and these cannot change: give it another name, or remove the stack \
             first"
                .into(),
        ));
    }
    if network.spec == spec {
        return Ok(Effect::Keep);
    }

    edit::policy::update_network(tx, Network { spec: changed, ..Network::clone(&network) })?;

    // The project need not have changed for this, so it gets a warning instead: see `opened_networks`.
    let is_only_opened =
        is_open_by_default && NetworkSpec { attachable: true, ..network.spec.clone() } == spec;
    Ok(if is_only_opened { Effect::Keep } else { Effect::Update })
}

/// Returns a warning for each existing network that the transaction makes attachable.
pub(super) fn opened_networks(tx: &Transaction, specs: &[NetworkSpec]) -> Vec<String> {
    let is_attachable = |tables: &Tables, name: &str| Some(tables.networks().by_name(name)?.spec.attachable);
    let names = specs.iter().map(|spec| spec.annotations.name.as_str());

    names
        .filter(|name| is_attachable(tx.base(), name) == Some(false) && is_attachable(tx, name) == Some(true))
        .map(|name| {
            format!(
                "network {name} becomes attachable, so containers can join it: \"attachable: false\" keeps it closed"
            )
        })
        .collect()
}

/// Returns the present version, which then has this spec. `earlier` is the version that a rollback brings back if it can, so
/// that tasks which still have it keep running.
pub(super) fn ensure_data(
    tx: &mut Transaction,
    spec: &DataSpec,
    earlier: Option<&DataId>,
) -> Result<(DataId, Effect), Error> {
    let present = tx.data_objects().by_name(spec.kind, &spec.annotations.name).cloned();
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
    let has_same_origin = |earlier: &&_| {
        present.as_ref().is_none_or(|it| tx.data_objects().present_version(earlier) == Some(it))
    };
    let version =
        match earlier.and_then(|id| tx.data_objects().get(id)).map(|it| &**it).filter(has_same_origin) {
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
