//! Checks out the newest commit of a remote, without its history.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, chown, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::error::Error;
use crate::process::Git;
use crate::remote::Remote;
use crate::{GROUP, USER};

const FETCH_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const LOCAL_TIMEOUT: Duration = Duration::from_secs(60);
const SUBMODULE_MODE: &[u8] = b"160000 ";

pub struct Checkout {
    pub commit: String,
    /// The submodules and the files in Git LFS. Nobody but root can read them, so that they do not pass for empty.
    pub omitted: Vec<PathBuf>,
}

impl Remote {
    /// Creates `folder` with the commit's files, which belong to root. Git's own data is beside it meanwhile.
    pub async fn check_out(&self, folder: &Path) -> Result<Checkout, Error> {
        let repository = folder.with_added_extension("git");
        for path in [folder, &repository] {
            fs::create_dir(path)?;
            chown(path, Some(USER), Some(GROUP))?;
        }
        let inside = |mut git: Git| {
            git.command.env("GIT_DIR", &repository).env("GIT_WORK_TREE", folder).current_dir(folder);
            git
        };
        let run = async |arguments: &[&str]| inside(Git::new()).run(arguments, LOCAL_TIMEOUT).await;

        run(&["init", "--quiet", "--template="]).await?;
        let address = self.address.to_string();
        let reference = self.reference.full_name();
        let fetch = [
            "fetch",
            "--quiet",
            "--depth=1",
            "--no-tags",
            "--no-recurse-submodules",
            "--",
            &address,
            &reference,
        ];
        inside(self.git("")?).run(&fetch, FETCH_TIMEOUT).await?;

        run(&["checkout", "--quiet", "--detach", "FETCH_HEAD"]).await.map_err(|error| match error {
            Error::Other(reason) => Error::BadCommit(reason),
            Error::TimedOut(_) => Error::TooLarge,
            error => error,
        })?;
        let commit = fs::read_to_string(repository.join("HEAD"))?.trim().into();

        let index = run(&["ls-files", "-z", "--stage"]).await?;
        let in_lfs = run(&["ls-files", "-z", ":(attr:filter=lfs)"]).await?;
        let submodules = entries(&index).filter(|entry| entry.starts_with(SUBMODULE_MODE));
        let submodules = submodules.filter_map(|entry| entry.splitn(2, |byte| *byte == b'\t').nth(1));
        let omitted = submodules.chain(entries(&in_lfs)).map(|name| PathBuf::from(OsStr::from_bytes(name)));
        let omitted = Vec::from_iter(omitted);

        fs::remove_dir_all(&repository)?;
        give_to_root(folder)?;
        omitted.iter().try_for_each(|name| lock(folder, name))?;
        Ok(Checkout { commit, omitted })
    }
}

fn entries(listing: &[u8]) -> impl Iterator<Item = &[u8]> {
    listing.split(|byte| *byte == 0).filter(|entry| !entry.is_empty())
}

/// Tasks get a project's files with their owners, which should be those of a clone that root has made.
fn give_to_root(folder: &Path) -> io::Result<()> {
    lchown(folder, Some(0), Some(0))?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            give_to_root(&entry.path())?;
        } else {
            lchown(entry.path(), Some(0), Some(0))?;
        }
    }
    Ok(())
}

/// This runs as root, so it must follow no link of the repository.
fn lock(folder: &Path, name: &Path) -> io::Result<()> {
    let path = folder.canonicalize()?.join(name);
    if path.canonicalize().is_ok_and(|real| real == path) {
        fs::set_permissions(path, Permissions::from_mode(0o000))?;
    }
    Ok(())
}
