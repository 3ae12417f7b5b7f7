//! Decides how long a standby keeps what its refreshes replace. See `docs/internals/standbys.md#history`.

use proto::capabilities::Capability;
use proto::model::{CopyId, HistoryPolicy, NodeId, Standby};
use raft_store::Tables;

use super::groups;
use crate::error::Error;
use crate::rules::capabilities;

/// Returns `None` if the standby keeps no history.
pub fn of(view: &Tables, standby: &Standby) -> Option<HistoryPolicy> {
    check_supported(view, &standby.node).ok()?;

    // A history outlasts the setting that asked for its standby.
    let asked = groups::of(view, &standby.anchor).map(|group| group.policy.history);
    let promised = standby.history.as_ref().map(|history| history.policy);
    asked.or(promised).filter(|policy| !policy.keep.is_zero())
}

pub fn of_copy(view: &Tables, id: &CopyId) -> Option<HistoryPolicy> {
    of(view, view.standbys().get(id)?)
}

pub fn check_supported(view: &Tables, node: &NodeId) -> Result<(), Error> {
    capabilities::check(view, Capability::VolumeHistory)?;
    let node = view.node(node).ok_or_else(|| Error::not_found("node", node))?;
    if node.can(Capability::VolumeHistory) {
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "node {} runs {}, which keeps no history of a standby: upgrade it",
        node.name(),
        node.software()
    )))
}
