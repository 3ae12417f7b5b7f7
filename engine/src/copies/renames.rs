//! Carries out a list of renames as a whole, across errors, crashes and power cuts.
//!
//! Every source exists from the start until its own rename, and each rename is on disk before the next. So
//! the last source that is missing shows how far a list has come.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Error;
use super::store::write_json;
use crate::records;

#[derive(Serialize, Deserialize)]
pub(super) struct Rename {
    pub from: PathBuf,
    pub to: PathBuf,
}

/// The file with the list that is under way.
pub(super) struct RenameLog(Mutex<PathBuf>);

impl RenameLog {
    pub fn new(path: PathBuf) -> Self {
        Self(Mutex::new(path))
    }

    pub fn run(&self, renames: &[Rename]) -> Result<(), Error> {
        let log = self.0.lock();
        finish(&log)?;
        if renames.is_empty() {
            return Ok(());
        }

        for Rename { from, .. } in renames {
            from.symlink_metadata().map_err(Error::io("find", from))?;
        }
        failpoint::reached("swap: log");
        write_json(&log, &renames)?;
        finish(&log)
    }

    pub fn finish_pending(&self) -> Result<(), Error> {
        finish(&self.0.lock())
    }
}

/// The log stays only if its list can be neither completed nor reversed.
fn finish(log: &Path) -> Result<(), Error> {
    let renames: Vec<Rename> = match fs::read(log).and_then(|text| Ok(serde_json::from_slice(&text)?)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.map_err(Error::io("read", log))?,
    };

    let outcome = renames[count_done(&renames)..].iter().try_for_each(|step| rename(&step.from, &step.to));
    if outcome.is_err() {
        renames[..count_done(&renames)].iter().rev().try_for_each(|step| rename(&step.to, &step.from))?;
    }

    failpoint::reached("swap: done");
    fs::remove_file(log).and_then(|()| records::sync_name(log)).map_err(Error::io("remove", log))?;
    outcome
}

fn count_done(renames: &[Rename]) -> usize {
    renames.iter().rposition(|step| !exists(&step.from) && exists(&step.to)).map_or(0, |last| last + 1)
}

fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    if exists(to) {
        return Err(Error::io("create", to)(io::Error::from(ErrorKind::AlreadyExists)));
    }
    failpoint::reached("swap: rename");
    let renamed = fs::rename(from, to).and_then(|()| [to, from].into_iter().try_for_each(records::sync_name));
    renamed.map_err(Error::io("rename", from))
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replaces `a` and `b` with their new versions. Each file contains its first name.
    fn swaps(root: &Path) -> Vec<Rename> {
        let steps = [("a", "old-a"), ("new-a", "a"), ("b", "old-b"), ("new-b", "b")];
        let prepare = |(from, to): (&str, &str)| {
            fs::write(root.join(from), from).unwrap();
            Rename { from: root.join(from), to: root.join(to) }
        };
        steps.map(prepare).into()
    }

    fn contents(root: &Path, names: [&str; 4]) -> [String; 4] {
        names.map(|name| fs::read_to_string(root.join(name)).unwrap())
    }

    #[test]
    fn a_list_is_finished_after_a_crash_at_any_step() {
        for done in 0..=4 {
            let root = tempfile::tempdir().unwrap();
            let log = root.path().join("log");
            let renames = swaps(root.path());
            write_json(&log, &renames).unwrap();
            renames[..done].iter().for_each(|step| fs::rename(&step.from, &step.to).unwrap());

            RenameLog::new(log.clone()).finish_pending().unwrap();

            assert_eq!(contents(root.path(), ["a", "b", "old-a", "old-b"]), ["new-a", "new-b", "a", "b"]);
            assert!(!log.exists());
        }
    }

    #[test]
    fn an_error_reverses_the_list_and_overwrites_nothing() {
        let root = tempfile::tempdir().unwrap();
        let renames = swaps(root.path());
        fs::write(root.path().join("old-b"), "other").unwrap();

        RenameLog::new(root.path().join("log")).run(&renames).unwrap_err();

        assert_eq!(contents(root.path(), ["a", "b", "new-a", "old-b"]), ["a", "b", "new-a", "other"]);
    }
}
