//! Saves the changes made by hand as a revision, so that a failed atomic deploy returns to them, and an edit keeps them.

use std::collections::BTreeMap;

use proto::model::{
    DataId, NetworkSpec, POLICY_OPTION, Revision, RolloutState, Service, Stack, StackService, StackSpec,
};
use raft_store::{Tables, Transaction};

use super::hand_changes::{self, Baseline};
use super::{history, kept_protections, members};
use crate::features::stacks::replica_count;

/// Describes the revision of a snapshot.
pub(super) const CHANGED_BY_HAND: &str = "changed by hand";

/// A revision, with what has been changed by hand since.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub spec: StackSpec,
    pub data: Vec<DataId>,
    state: RolloutState,
}

/// The revision to return to if nothing was changed by hand. It is 0 for a new stack.
pub(super) fn last_good(stack: &Stack) -> u64 {
    stack.deployed_revisions().next().unwrap_or(stack.revision())
}

impl Snapshot {
    /// Returns `None` if nothing was changed by hand. It runs before the deploy of `next` writes anything.
    pub fn take(tables: &Tables, stack: &Stack, next: &StackSpec) -> Option<Self> {
        let number = last_good(stack);
        let base: &Revision = tables.revisions().get(&stack.revision_id(number))?;
        let mut snapshot =
            Self { spec: base.spec.clone(), data: base.data.clone(), state: RolloutState::Failed };

        let existing = |name: &str| members::service(tables, stack.id.as_str(), name).ok();
        let mut coming = BTreeMap::from_iter(next.services.iter().map(|it| (it.name(), it)));
        for declared in &mut snapshot.spec.services {
            let wanted = coming.remove(declared.name());
            if let Some(actual) = existing(declared.name()) {
                keep_changes(tables, stack, declared, actual, wanted);
            }
        }

        // Otherwise the differences may come from a failed deploy, and the snapshot must not count as good.
        if stack.deployed_revisions().next() == Some(stack.revision()) {
            snapshot.state = RolloutState::Deployed;
            snapshot.spec.networks.iter_mut().for_each(|network| keep_default_policy(tables, network));
            snapshot.data.iter_mut().for_each(|id| keep_present_version(tables, id));

            // The rollback would take these for additions of the deploy, and remove them.
            let adopted = next.services.iter().map(StackService::name).filter(|it| coming.contains_key(it));
            snapshot
                .spec
                .services
                .extend(adopted.filter_map(existing).map(|it| history::by_names(tables, it)));
        }
        snapshot.differs_from(base).then_some(snapshot)
    }

    /// The stack's `current` revision with any changes by hand, even if its rollout has failed.
    pub fn of_current(tables: &Tables, stack: &Stack, current: &Revision) -> Self {
        let mut spec = current.spec.clone();
        for declared in &mut spec.services {
            if let Ok(actual) = members::service(tables, stack.id.as_str(), declared.name()) {
                keep_changes(tables, stack, declared, actual, None);
            }
        }
        spec.networks.iter_mut().for_each(|network| keep_default_policy(tables, network));

        let mut data = current.data.clone();
        data.iter_mut().for_each(|id| keep_present_version(tables, id));
        Self { spec, data, state: stack.rollout.state }
    }

    pub fn differs_from(&self, revision: &Revision) -> bool {
        self.spec != revision.spec || self.data != revision.data
    }

    /// Returns the number of the new revision.
    pub fn save(self, tx: &mut Transaction, stack: &mut Stack) -> u64 {
        history::add(tx, stack, self.spec, self.data, CHANGED_BY_HAND.into());
        history::set_state(stack, self.state);
        stack.revision()
    }
}

fn keep_changes(
    tables: &Tables,
    stack: &Stack,
    declared: &mut StackService,
    actual: &Service,
    wanted: Option<&StackService>,
) {
    let mut spec =
        kept_protections::without_manual(tables, &history::by_names(tables, actual).spec, &declared.spec);

    // A number of replicas that was set by hand lasts only while the revisions agree on theirs.
    let replicas = replica_count::replicas(&declared.spec);
    let is_agreed =
        replicas.is_some() && wanted.is_none_or(|it| replica_count::replicas(&it.spec) == replicas);
    if is_agreed && replica_count::replicas(&spec).is_some() {
        spec.mode = declared.spec.mode;
    }

    let changed = hand_changes::deviations(tables, declared, &spec);
    if !changed.is_empty()
        && !hand_changes::overwritten(tables, stack, actual, &changed, Baseline::AllRevisions).is_empty()
    {
        declared.spec = spec;
        declared.has_default_restart = false;
    }
}

/// If the revision names no default, `default_policies` brings the operator's back.
fn keep_default_policy(tables: &Tables, declared: &mut NetworkSpec) {
    if let Some(network) = tables.networks().by_name(&declared.annotations.name)
        && network.spec.annotations.stack() == declared.annotations.stack()
        && let Some(policy) = declared.driver.options.get_mut(POLICY_OPTION)
    {
        *policy = network.spec.default_policy().name().into();
    }
}

fn keep_present_version(tables: &Tables, id: &mut DataId) {
    if let Some(present) =
        tables.data_objects().get(id).and_then(|version| tables.data_objects().present_version(version))
    {
        id.clone_from(&present.id);
    }
}
