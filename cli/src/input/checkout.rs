//! Identifies the project's directory on this machine, and asks Git which of its files every clone has.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result};
use folder_copy::Checkout;
use sha2::{Digest as _, Sha256};

use super::confinement;

/// The id stays when the directory is renamed. A fresh clone gets another one, even at the same path.
pub fn identify(directory: &Path, overwritten: &[PathBuf]) -> Result<Checkout> {
    let metadata = directory.metadata().with_context(|| format!("cannot read {}", directory.display()))?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let digest = Sha256::digest(format!("{} {}", metadata.ino(), created.unwrap_or_default().as_nanos()));
    let id = u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"));

    let in_project = |path: &PathBuf| {
        let whole = PathBuf::from(proto::model::clean_path(&directory.join(path).to_string_lossy()));
        whole.symlink_metadata().with_context(|| {
            format!(
                "--overwrite {}: the project has no such path; to remove a file, name its folder",
                path.display()
            )
        })?;
        Ok(whole)
    };
    Ok(Checkout { id, overwritten: overwritten.iter().map(in_project).collect::<Result<_>>()? })
}

/// Without Git or a repository, no file is tracked. That errs on the side of keeping files.
pub fn tracked_files(folder: &Path) -> Vec<PathBuf> {
    if confinement::is_job() {
        return confinement::all_files(folder);
    }
    if !folder.ancestors().any(|above| above.join(".git").exists()) {
        return Vec::new();
    }

    // A repository's settings could name a program to run as its monitor.
    let mut git = Command::new("git");
    git.args(["-c", "core.fsmonitor=false", "ls-files", "-z", "--recurse-submodules"]).current_dir(folder);
    let listing = git.stdin(Stdio::null()).output().map(|output| output.stdout).unwrap_or_default();

    let names = listing.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    names.map(|name| OsStr::from_bytes(name).into()).collect()
}
