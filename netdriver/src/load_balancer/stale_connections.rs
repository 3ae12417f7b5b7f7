//! Deletes tracked connections to backends that are gone, so that their next packet is translated again.
//!
//! The next UDP packet then goes to a backend that exists. The next TCP packet is answered by a reset, so that the
//! client notices at once. All other connections stay until the kernel deletes them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use imbl::ordset::DiffItem;

use super::merged_services::MergedServices;
use crate::desired::Service;
use crate::kernel::conntrack;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nfnetlink::BlockingSocket;

/// Deletes the connections to backends that `services` does not have, and returns how many. `pruned` are the services
/// for which this was last done: then only the addresses are looked at that have lost a backend since.
pub fn prune(
    socket: &mut BlockingSocket,
    pruned: Option<&MergedServices>,
    services: &MergedServices,
) -> Result<usize, NetlinkError> {
    let changed = pruned.map(|pruned| addresses_that_lost_backends(pruned, services));
    if changed.as_ref().map_or(services.is_empty(), BTreeSet::is_empty) {
        return Ok(0);
    }
    let is_concerned = |address: &IpAddr| match &changed {
        Some(changed) => changed.contains(address),
        None => services.get(address).is_some(),
    };
    conntrack::delete_all(socket, |connection| {
        let (destination, backend) = (connection.original.destination.ip(), connection.reply.source.ip());
        is_concerned(&destination)
            && !services.get(&destination).is_some_and(|service| has_backend(service, &backend))
    })
}

fn addresses_that_lost_backends(before: &MergedServices, now: &MergedServices) -> BTreeSet<IpAddr> {
    let removed = Arc::default();
    let changes = now.changes_since(before).into_iter();
    let concerned = changes.filter(|(_, (before, after))| {
        before.is_some_and(|before| has_lost_backend(before, after.unwrap_or(&removed)))
    });
    concerned.map(|(address, _)| address).collect()
}

/// Costs as much as the two differ.
pub fn has_lost_backend(before: &Service, after: &Service) -> bool {
    let mut changes = before.backends.diff(&after.backends).chain(before.leaving.diff(&after.leaving));
    changes.any(|change| matches!(change, DiffItem::Remove(backend) if !has_backend(after, backend)))
}

/// Returns whether connections to the backend may continue, which includes a leaving one.
fn has_backend(service: &Service, backend: &IpAddr) -> bool {
    service.backends.contains(backend) || service.leaving.contains(backend)
}
