//! Decides how a manager goes on if its log or its newest snapshot is damaged or missing.
//!
//! It lacks entries that it has acknowledged, so it must never vote as this member again. If the group has other
//! members, they have these entries: the damaged files are put aside, and the manager begins again as a new member
//! without data, which joins like any other. The only manager cannot do that. Its files stay as they are, and the error
//! says how to go on with what is left.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use proto::model::NodeId;
use proto::with_causes;

use super::force_new_cluster::{self, SalvagedState};
use crate::error::Error;
use crate::ids::RaftId;
use crate::options::Options;
use crate::raft_types::Members;
use crate::storage::disk;

/// Puts the files of a damaged member aside, so that a new member can be made in their place.
///
/// # Errors
/// No other member is known, or the files cannot be moved. Nothing was changed.
pub(crate) fn quarantine(options: &Options, damage: &Error) -> Result<(), Error> {
    let damage = with_causes(damage);
    let salvaged = force_new_cluster::salvage(&options.dir, options.seal.clone())?;
    if !salvaged.members.as_ref().is_some_and(|members| has_others(members, &options.node_id)) {
        return Err(Error::OnlyCopy { damage, remedy: remedy(&salvaged) });
    }
    let target = quarantine_dir(&options.dir);
    force_new_cluster::discard(&target)?;
    // A directory on a disk of its own cannot be moved.
    disk::rename(&options.dir, &target).map_err(|error| {
        let reason = with_causes(&error);
        let remedy = "demote this manager, and promote it again";
        Error::Raft(format!("{damage}, and the files cannot be put aside ({reason}): {remedy}"))
    })?;
    tracing::error!(
        damage,
        files = %target.display(),
        "this manager has lost a part of its state, and gets all of it from the other managers"
    );
    Ok(())
}

/// Removes the damaged files that were put aside.
pub(crate) fn remove_quarantined(dir: &Path) -> Result<(), Error> {
    force_new_cluster::discard(&quarantine_dir(dir))
}

/// The directory to which the files of a damaged member in `dir` are moved.
pub(crate) fn quarantine_dir(dir: &Path) -> PathBuf {
    dir.with_extension("damaged")
}

/// Returns whether a quorum needs a voter on another node than `own`. During a change of the voters, this member may be
/// the only one that has everything.
fn has_others(members: &Members, own: &NodeId) -> bool {
    let is_other = |id: &RaftId| members.get_node(id).is_some_and(|address| address.node_id != own.as_str());
    let configs = members.get_joint_config();
    !configs.is_empty() && configs.iter().all(|voters| voters.iter().any(is_other))
}

fn remedy(salvaged: &SalvagedState) -> String {
    let tables = &salvaged.initial.state.tables;
    let restore = "\"swarmctl swarm leave --force\", which stops this node's tasks and deletes the damaged state, and \
                   then \"swarmctl swarm snapshot restore <file>\"";
    if tables.cluster().is_none() {
        return format!("Nothing of the state can be read. To restore a backup, use {restore}");
    }
    let newest = tables.objects().map(|object| object.meta().updated_at).max();
    format!(
        "The state of {} can still be read; later changes ({} or more) are lost. To continue with that state, use \
         \"swarmctl swarm init --force-new-cluster\". If you have a newer backup, use {restore} instead",
        humantime::format_rfc3339_seconds(newest.unwrap_or(SystemTime::UNIX_EPOCH)),
        salvaged.lost
    )
}
