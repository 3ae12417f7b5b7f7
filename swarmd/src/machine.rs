//! Tells this machine from a copy of it: both have the same data on disk, and claim to be the same node.
//!
//! The id of the machine is below `--exec-root`, where nothing survives a reboot, so a cloned machine gets another one.

use std::path::Path;

use proto::model::id;

/// Returns the id of this machine, which stays the same when `swarmd` restarts.
pub fn id(exec_root: &Path) -> String {
    let path = exec_root.join("machine-id");
    let new = id::encode(rand::random());
    let is_intact =
        |known: &String| known.len() == new.len() && known.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if let Some(known) = std::fs::read_to_string(&path).ok().filter(is_intact) {
        return known;
    }

    if let Err(error) = std::fs::write(&path, &new) {
        tracing::warn!(%error, path = %path.display(), "cannot keep the id of this machine until the next start");
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_keeps_its_id_and_a_copy_gets_another_one() {
        let (machine, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let first = id(machine.path());
        assert_eq!(id(machine.path()), first);
        assert_ne!(id(copy.path()), first);
    }
}
