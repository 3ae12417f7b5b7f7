//! Decides when an entry's metadata proves that it has not changed.
//!
//! An index keeps a stamp only if every later write must change it. That takes a file system that is known to
//! work so, a ctime in the past, and a sync between noting the stamp and reading the file.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, Statx, StatxFlags};
use serde::{Deserialize, Serialize};

use crate::entry::Time;
use crate::error::{Context, Result};
use crate::tree::root::{self, Inode};

/// Covers timestamps of whole seconds, a step of the clock that [`Origin`] misses, and writes in progress.
pub const SETTLING_TIME: Duration = Duration::from_millis(if cfg!(test) { 20 } else { 3000 });

/// The longest time for which a stalled disk is expected to hold back a write.
const MAX_STALL_SECONDS: i64 = 300;

/// ext4, XFS and btrfs change the ctime at the first write to a clean mapped page. tmpfs, for one, does not.
const TRUSTED_FILE_SYSTEMS: [u32; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];

/// From Linux 6.8 on, this asks for a mount id that is never reused.
const MNT_ID_UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    inode: Inode,
    size: u64,
    changed: Time,
}

impl From<&Statx> for Stamp {
    fn from(stat: &Statx) -> Self {
        Self { inode: root::inode(stat), size: stat.stx_size, changed: stat.stx_ctime.into() }
    }
}

/// The circumstances in which stamps were noted. In any others they mean nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// A power cut can keep a write, and lose its ctime.
    boot_id: String,
    mount_id: u64,
    /// This changes when the clock is set, after which a ctime can occur again.
    boot_time: Option<String>,
    top_folder: Inode,
    created: Time,
}

impl Origin {
    pub fn observe(tree: &Path) -> Result<Self> {
        let wanted = StatxFlags::INO | StatxFlags::BTIME | StatxFlags::MNT_ID | MNT_ID_UNIQUE;
        let stat = rustix::fs::statx(CWD, tree, AtFlags::empty(), wanted).context("inspect", tree)?;
        let read = |path: &str| fs::read_to_string(path).context("read", path);

        Ok(Self {
            boot_id: read("/proc/sys/kernel/random/boot_id")?,
            mount_id: stat.stx_mnt_id,
            boot_time: read("/proc/stat")?
                .lines()
                .find_map(|line| line.strip_prefix("btime "))
                .map(String::from),
            top_folder: root::inode(&stat),
            created: stat.stx_btime.into(),
        })
    }
}

/// The stamps of a pass that the index may keep.
#[derive(Clone, Copy, Debug)]
pub enum Trust {
    Nothing,
    SettledAt(Time),
}

impl Trust {
    pub fn observe(tree: &Path, work: &Path) -> Result<Self> {
        let file_system = rustix::fs::statfs(tree).context("inspect", tree)?;
        if !TRUSTED_FILE_SYSTEMS.contains(&(file_system.f_type as u32)) {
            return Ok(Self::Nothing);
        }

        // A new file tells the time by the same clock as the stamps.
        let probe = tempfile::tempfile_in(work).context("create a file in", work)?;
        Ok(Self::SettledAt(root::stat(probe).context("inspect", work)?.stx_ctime.into()))
    }

    pub fn covers(self, stamp: &Stamp) -> bool {
        match self {
            Self::Nothing => false,
            Self::SettledAt(now) => {
                now.as_nanos() - stamp.changed.as_nanos() > SETTLING_TIME.as_nanos() as i128
            }
        }
    }
}

/// The ctimes, in seconds, of the files that a pass reads again although their stamps match.
///
/// An asynchronous direct write sets the ctime when it is submitted, and a sync does not wait for it. So an earlier
/// pass may have read the old block under the new stamp.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Recheck {
    start: i64,
    end: i64,
}

impl Recheck {
    /// Continues with the stamps that have become older than any stall.
    pub fn advance(self, trust: Trust) -> Self {
        match trust {
            Trust::Nothing => self.postpone(),
            Trust::SettledAt(now) => Self { start: self.end, end: now.seconds - MAX_STALL_SECONDS },
        }
    }

    pub fn postpone(self) -> Self {
        Self { start: self.end, ..self }
    }

    pub fn includes(self, stamp: &Stamp) -> bool {
        (self.start..self.end).contains(&stamp.changed.seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_rechecked_once_and_never_in_a_last_pass() {
        let time = |seconds| Time { seconds, nanoseconds: 0 };
        let live = |seconds| Trust::SettledAt(time(seconds));
        let stamp = Stamp { inode: (1, 1), size: 0, changed: time(1000) };

        let mut recheck = Recheck::default();
        let verdicts = [live(1010), Trust::Nothing, live(1400), Trust::Nothing, live(1500)].map(|trust| {
            recheck = recheck.advance(trust);
            recheck.includes(&stamp)
        });
        assert_eq!(verdicts, [false, false, true, false, false]);
    }

    #[test]
    fn recent_and_future_stamps_are_distrusted() {
        let trust = Trust::SettledAt(Time { seconds: 100, nanoseconds: 1000 });
        let stamp = |seconds| Stamp { inode: (1, 1), size: 0, changed: Time { seconds, nanoseconds: 0 } };
        assert_eq!([90, 100, 110].map(|seconds| trust.covers(&stamp(seconds))), [true, false, false]);
    }
}
