//! Preserves the contents of files with reflinks, on file systems that have them.
//!
//! A frozen pass then only clones the changed files, unless they are small, and compares the clones after the thaw.
//! That keeps the pause short.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::contents::Contents;
use super::survey::{Finding, Survey};
use crate::error::{Context, Result};
use crate::progress::Meter;

/// Returns whether the files of `tree` can have clones in `folder`.
pub fn are_possible(tree: &Path, folder: &Path) -> bool {
    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    device(tree) == device(folder)
        && tempfile::tempfile_in(folder).is_ok_and(|probe| temporary(&probe, folder).is_some())
}

/// Returns a clone without a name, if the file can be cloned.
pub fn temporary(file: &File, folder: &Path) -> Option<File> {
    let clone = tempfile::tempfile_in(folder).ok()?;
    rustix::fs::ioctl_ficlone(&clone, file).ok()?;
    Some(clone)
}

/// Clones of all files that a survey wants to read, by the numbers of their findings.
pub struct Clones(TempDir);

impl Clones {
    /// Returns `None` if any file cannot be cloned, as on btrfs after `chattr +C`.
    pub fn take(tree: &Path, work: &Path, survey: &mut Survey, meter: &Meter<'_>) -> Result<Option<Self>> {
        let clones = Self(TempDir::with_suffix_in(".clones", work).context("create a folder in", work)?);
        let mut contents = Contents::new(tree, survey)?;

        for (number, finding) in survey.findings()?.enumerate() {
            let (Finding::New(entry, stamp) | Finding::Suspect(entry, stamp)) = finding? else { continue };
            if entry.size == 0 {
                continue;
            }

            let file = contents.open(&entry.path, &stamp, meter)?;
            let clone = File::create_new(clones.path(number)).context("create a file in", work)?;
            if file.as_ref().is_some_and(|file| rustix::fs::ioctl_ficlone(&clone, file).is_err()) {
                return Ok(None);
            }
            contents.confirm(&entry.path, file.as_ref(), stamp)?;
        }
        Ok(Some(clones))
    }

    pub fn open(&self, number: usize) -> Result<File> {
        File::open(self.path(number)).context("open", self.path(number))
    }

    fn path(&self, number: usize) -> PathBuf {
        self.0.path().join(number.to_string())
    }
}
