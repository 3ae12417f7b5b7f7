//! Opens the files that a survey has listed, in such a way that their stamps vouch for what is read.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::Errno;

use super::stamp::{Stamp, Trust};
use super::survey::{Phase, Survey};
use crate::disk::MAX_SINGLE_SYNCS;
use crate::error::{Context, Error, Result};
use crate::path::TreePath;
use crate::progress::Meter;
use crate::tree::root::{self, Root, unless_vanished};

const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Contents {
    root: Root,
    phase: Phase,
    /// Covers the files that have yet to be synced.
    unsynced: Trust,
}

impl Contents {
    /// A write to a mapped page changes the ctime only if the page is clean, so files are synced before they are
    /// read. The survey has noted all stamps by now, which lets one sync serve any number of files.
    pub fn new(tree: &Path, survey: &Survey) -> Result<Self> {
        let root = Root::open(tree)?;
        let mut unsynced = survey.trust;
        if survey.totals.syncs > MAX_SINGLE_SYNCS {
            root.sync_file_system()?;
            unsynced = Trust::Nothing;
        }
        Ok(Self { root, phase: survey.phase, unsynced })
    }

    /// Returns `None` if the file has vanished.
    pub fn open(&mut self, path: &TreePath, stamp: &Stamp, meter: &Meter<'_>) -> Result<Option<File>> {
        let file = loop {
            meter.tick()?;
            match self.root.locate(path).and_then(|place| place.open_file(OFlags::NONBLOCK)) {
                // The holder of a lease may be frozen, and a blocking call would then miss the deadline.
                Err(Errno::WOULDBLOCK) => std::thread::sleep(LEASE_POLL_INTERVAL),
                file => break unless_vanished(file).context("open", path)?,
            }
        };

        if let Some(file) = file.as_ref().filter(|_| self.unsynced.covers(stamp)) {
            file.sync_data().context("sync", path)?;
        }
        Ok(file)
    }

    /// Returns the stamp if the file still has it after being read. In the last pass it must.
    pub fn confirm(&self, path: &TreePath, file: Option<&File>, stamp: Stamp) -> Result<Option<Stamp>> {
        let stat = file.map(root::stat).transpose().context("inspect", path)?;
        let confirmed = stat.as_ref().map(Stamp::from).filter(|current| *current == stamp);
        if confirmed.is_none() && self.phase == Phase::Last {
            return Err(Error::NotStill { path: path.into() });
        }
        Ok(confirmed)
    }
}
