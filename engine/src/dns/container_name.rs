//! Resolves the names that Compose gives to containers, such as `shop-api-1`, to the tasks of a stack.
//!
//! The names are derived from each query. As aliases, they would be a part of the task's spec, and cost an entry for each task.

use std::net::IpAddr;

use proto::model::{ServiceId, TaskId};

use crate::endpoints::{Endpoint, NameOwner, NetworkEndpoints};

/// The first version of Compose used the underscore.
const SEPARATORS: [char; 2] = ['-', '_'];

/// Returns the addresses of `<stack>-<service>-<slot>`, or `None` if the network has no such service. `name` is in lower case.
pub fn addresses(endpoints: &NetworkEndpoints, name: &str, asking: &TaskId) -> Option<Vec<IpAddr>> {
    let (prefix, slot) = name.rsplit_once(SEPARATORS)?;
    slot.parse::<u64>().ok()?;

    // The names of both the stack and the service may contain a separator.
    let service = prefix
        .match_indices(SEPARATORS)
        .find_map(|(position, _)| find_service(endpoints, &prefix[..position], &prefix[position + 1..]))?;
    let in_slot = || endpoints.of_service(service).filter(|(_, endpoint)| slot_of(endpoint) == Some(slot));

    // During an update, a slot may have two tasks. A container has its name before it is healthy.
    let chosen = in_slot()
        .find(|(task, _)| *task == asking)
        .or_else(|| in_slot().find(|(_, endpoint)| endpoint.ready))
        .or_else(|| in_slot().find(|(_, endpoint)| endpoint.starting));
    Some(chosen.map(|(_, endpoint)| endpoint.peer.addresses.clone()).unwrap_or_default())
}

/// `key` is the service's name in the project. It is also an alias, which finds a service whose full name had to be shortened.
fn find_service<'a>(endpoints: &'a NetworkEndpoints, stack: &str, key: &str) -> Option<&'a ServiceId> {
    let is_in_stack = |owner| endpoints.stack(owner).is_some_and(|own| own.eq_ignore_ascii_case(stack));

    for name in [&format!("{stack}_{key}"), key] {
        for owner in endpoints.name_owners(name) {
            if let NameOwner::Service(service) = owner
                && is_in_stack(owner)
            {
                return Some(service);
            }
        }
    }
    None
}

/// The name of a task is `<service>.<slot>.<task id>`.
fn slot_of(endpoint: &Endpoint) -> Option<&str> {
    endpoint.task_name.rsplit('.').nth(1)
}
