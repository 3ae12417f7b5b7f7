//! Holds back the passes of a side copy until its whole group commits.
//!
//! A journal is a folder of numbered passes. To prepare, each copy adds its next state, an empty *marker*, and a
//! list of the group's markers. The group has committed once any marker is set. A copy sets all of them before
//! it replays, so that the others learn the outcome even after it has been removed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::apply::Applier;
use crate::disk::{self, unless_missing};
use crate::entry::Xattrs;
use crate::error::{Context, Result};
use crate::frame::{self, Frames};
use crate::history::History;
use crate::path::TreePath;
use crate::protocol::{Sink, State};
use crate::spool::{self, Spool};
use crate::tree::xattrs;

const GROUP: &str = "group";

#[derive(Debug)]
pub struct Journal {
    folder: PathBuf,
}

impl Journal {
    pub fn of(side_copy: &Path) -> Self {
        Self { folder: side_copy.join("journal") }
    }

    pub fn next_state(&self) -> PathBuf {
        self.folder.join("state")
    }

    /// The point and the step that the commit adds to the copy's history.
    pub fn history(&self) -> History {
        History::of(&self.folder)
    }

    /// Each commit has a random number, which makes its markers unique.
    pub fn marker(&self, commit: u128) -> PathBuf {
        self.folder.join(format!("{commit:032x}.marker"))
    }

    fn files(&self, extension: &str) -> Result<Vec<PathBuf>> {
        let mut files = disk::list(&self.folder)?;
        files.retain(|path| path.extension().is_some_and(|found| found == extension));
        files.sort();
        Ok(files)
    }

    pub fn add_pass(&self) -> Result<Spool> {
        disk::ensure_folder(&self.folder)?;
        let path = self.folder.join(format!("{:010}.pass", self.files("pass")?.len()));
        Ok(Spool::new(Frames::create(&path)?, &self.folder))
    }

    /// Fails if the file system cannot store these attributes. During the replay it would be too late.
    pub fn probe(&self, path: &TreePath, xattrs: &Xattrs) -> Result<()> {
        if xattrs.is_empty() {
            return Ok(());
        }
        let probe = self.folder.join("probe");
        disk::ensure_folder(&probe)?;
        xattrs::write(&probe, xattrs, path)
    }

    pub fn prepare(&self, state: &State, commit: u128, markers: &[OsString]) -> Result<()> {
        failpoint::reached("tree-copy: prepare");
        disk::ensure_folder(&self.folder)?;
        frame::save(&self.next_state(), state)?;
        frame::save(&self.folder.join(GROUP), &markers)?;
        File::create_new(self.marker(commit)).context("create a file in", &self.folder)?;
        disk::sync(&self.folder)
    }

    /// Includes this journal's own marker even if the list is damaged.
    fn markers(&self) -> Result<BTreeSet<PathBuf>> {
        let listed: Vec<OsString> = frame::load(&self.folder.join(GROUP))?.unwrap_or_default();
        Ok(listed.into_iter().map(PathBuf::from).chain(self.files("marker")?).collect())
    }

    /// Commits all journals that were prepared with this one. A marker is set by its length, which needs no space.
    pub fn commit(&self) -> Result<()> {
        for path in self.markers()? {
            failpoint::reached("tree-copy: commit");
            let marker = unless_missing(File::options().write(true).open(&path)).context("open", &path)?;
            if let Some(marker) = marker {
                marker.set_len(1).and_then(|()| marker.sync_all()).context("write", &path)?;
            }
        }
        Ok(())
    }

    /// Returns whether the group has committed, and this copy has yet to take its next state.
    pub fn is_due(&self) -> Result<bool> {
        if !self.next_state().try_exists().context("inspect", &self.folder)? {
            return Ok(false);
        }
        // Another copy may set this one's marker and remove its own meanwhile, so this one's is read again last.
        for path in self.markers()?.into_iter().chain(self.files("marker")?) {
            let marker = unless_missing(fs::metadata(&path)).context("inspect", &path)?;
            if marker.is_some_and(|marker| marker.len() > 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A pass can be repeated only until the next one starts, so each is durably removed before then.
    pub fn replay(&self, tree: &Path) -> Result<()> {
        for pass in self.files("pass")? {
            disk::sync(&self.folder)?;
            let mut applier = Applier::new(tree)?;
            spool::replay(Frames::open(&pass)?, |change, data| applier.apply(change, data))?;
            applier.sync()?;

            failpoint::reached("tree-copy: replay");
            fs::remove_file(&pass).context("remove", &pass)?;
        }
        Ok(())
    }

    pub fn discard(&self) -> Result<()> {
        // No crash may leave a journal that is due, but lacks some of its passes.
        if self.is_due()? {
            fs::remove_file(self.next_state()).context("remove", self.next_state())?;
            disk::sync(&self.folder)?;
        }
        disk::remove(&self.folder).context("remove", &self.folder)
    }
}
