//! The parts of the driver. Each brings one piece of the kernel to its desired state, and owns the lock and the cache for it.
//!
//! A new process starts with empty caches and reads the kernel. After an error, a part clears its cache.
//!
//! Rules against deadlocks: a sandbox is locked before any network. A caller that locks several networks does so for
//! reading only, in the order of their keys.

pub(crate) mod data_path;
mod device_filter;
pub(crate) mod encryption_filter;
pub(crate) mod firewall;
mod firewalld;
pub(crate) mod gateway;
pub(crate) mod ip_forwarding;
mod ipsec;
pub(crate) mod local_networks;
pub(crate) mod metadata;
pub(crate) mod network;
pub(crate) mod policy;
pub(crate) mod ports;
pub(crate) mod sandbox;

use std::collections::BTreeSet;

use nix::errno::Errno;

use crate::error::Error;
use crate::kernel::state::KernelState;
use crate::key::{NetworkKey, SandboxKey};
use crate::namespaces::handle::NetnsHandles;
use crate::plan::{Change, LinkChange, plan};
use crate::report::Outcome;
use crate::{apply, name};

/// The networks and sandboxes that one call covers.
#[derive(Default)]
pub(crate) struct Covered {
    pub networks: BTreeSet<NetworkKey>,
    pub sandboxes: BTreeSet<SandboxKey>,
    /// True if the whole node is covered, so that leftovers can be recognised.
    pub all: bool,
    /// True if there are networks that the call does not know, although it covers the whole node.
    pub spares_networks: bool,
    /// The same for sandboxes.
    pub spares_sandboxes: bool,
}

fn validate_key(field: &'static str, key: &str) -> Result<(), Error> {
    if name::is_key(key) {
        return Ok(());
    }
    let allowed = "1 to 64 characters of a-z A-Z 0-9 . _ - are allowed, the first no dot";
    Err(Error::Invalid { field, value: key.to_owned(), allowed })
}

/// Replaces the kernel's "operation not supported" for a new device by an error that names the kind that it lacks.
fn name_missing_kind(mut outcome: Outcome) -> Outcome {
    for error in &mut outcome.errors {
        if let Error::Action { action, cause } = error
            && cause.errno() == Some(Errno::EOPNOTSUPP)
            && let Change::Link { name, change: LinkChange::Create { link, .. } } = &action.change
            && !link.kind.name().is_empty()
        {
            *error = Error::KindUnsupported { name: name.clone(), kind: link.kind.name().to_owned() };
        }
    }
    outcome
}

pub(crate) async fn plan_and_apply(
    handles: &mut NetnsHandles<'_>,
    wanted: &KernelState,
    found: &KernelState,
) -> Outcome {
    apply::apply(handles, plan(wanted, found)).await
}
