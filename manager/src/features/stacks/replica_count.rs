//! Decides whether a deploy sets the number of replicas, or keeps the one that was set by hand or by the autoscaler.

use std::borrow::Cow;

use proto::model::ServiceSpec;
use raft_store::Tables;

/// The number of replicas that a project asks for. It is `None` if the service scales itself.
pub(super) fn replicas(spec: &ServiceSpec) -> Option<u64> {
    spec.mode.replicas().filter(|_| spec.autoscale.is_none())
}

/// Returns the spec with the number of replicas that the service will have, which may have been set by hand.
pub(super) fn as_scaled<'a>(tables: &Tables, wanted: &'a ServiceSpec) -> Cow<'a, ServiceSpec> {
    let name = &wanted.annotations.name;
    let stack = wanted.annotations.stack().and_then(|stack| tables.stacks().by_name(stack));
    let last_asked = stack.and_then(|stack| stack.rollout.steps.get(name)?.replicas);

    match tables.services().by_name(name).map(|service| &service.spec) {
        Some(stored) if stored.mode != wanted.mode && keeps_replicas(stored, wanted, last_asked) => {
            Cow::Owned(ServiceSpec { mode: stored.mode, ..wanted.clone() })
        }
        _ => Cow::Borrowed(wanted),
    }
}

/// `last_asked` is the number in the revision that was last applied to the service.
pub(super) fn keeps_replicas(stored: &ServiceSpec, wanted: &ServiceSpec, last_asked: Option<u64>) -> bool {
    let is_unchanged = replicas(stored).is_some() && replicas(wanted) == last_asked.or(Some(1));
    is_unchanged || (wanted.autoscale.is_some() && stored.mode.replicas().is_some())
}
