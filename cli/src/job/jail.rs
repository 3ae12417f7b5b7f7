//! The file system in memory that holds a job's project, and then becomes all that the job can see.

use std::fs;
use std::io;
use std::os::unix::fs::{chown, chroot};
use std::path::{Path, PathBuf};

use git::{GROUP, MAX_CHECKOUT_BYTES, USER};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Gid, Uid, setgid, setgroups, setuid};

use crate::input::confinement::CHECKOUT;

/// Every system has this folder, anybody may enter it, and git needs nothing in it. The mount hides it only from the job.
const MOUNT_POINT: &str = "/dev/shm";
const MAX_FILES: u32 = 100_000;
/// Large folders are packed here.
const TEMPORARY: &str = "var/tmp";
/// If memory runs out, the kernel should kill a job rather than the daemon or a task.
const OOM_SCORE_ADJUSTMENT: &str = "900";

pub struct Jail(());

impl Jail {
    /// The process must not have a second thread yet.
    pub fn create() -> io::Result<Self> {
        let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJUSTMENT);
        umask(Mode::S_IWGRP | Mode::S_IWOTH);

        unshare(CloneFlags::CLONE_NEWNS)?;
        mount::<str, _, str, str>(None, "/", None, MsFlags::MS_REC | MsFlags::MS_SLAVE, None)?;

        let flags = MsFlags::MS_NOEXEC | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let options = format!("size={MAX_CHECKOUT_BYTES},nr_inodes={MAX_FILES},mode=0755");
        mount(Some("checkout"), MOUNT_POINT, Some("tmpfs"), flags, Some(options.as_str()))?;

        let temporary = Path::new(MOUNT_POINT).join(TEMPORARY);
        fs::create_dir_all(&temporary)?;
        chown(temporary, Some(USER), Some(GROUP))?;
        Ok(Self(()))
    }

    /// The folder for the project, as it is seen from outside.
    pub fn checkout(&self) -> PathBuf {
        format!("{MOUNT_POINT}{CHECKOUT}").into()
    }

    /// The new root holds for all threads that share their working directory, and the new user for all.
    pub fn enter(self) -> io::Result<()> {
        chroot(MOUNT_POINT)?;
        std::env::set_current_dir(CHECKOUT)?;

        setgroups(&[])?;
        setgid(Gid::from_raw(GROUP))?;
        setuid(Uid::from_raw(USER))?;
        Ok(nix::sys::prctl::set_dumpable(false)?)
    }
}
