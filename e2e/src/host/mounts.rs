//! Gives a host a mount namespace in which `/srv` is a folder of its own.
//!
//! Everything else is the machine's file system, as on the other hosts. The namespace lasts while it is open here or a
//! process runs in it, so it needs no cleaning up.
//!
//! Invariant: no mount or unmount in the namespace reaches the machine.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};

use crate::clean;
use crate::netns::on_new_thread;

const NONE: Option<&str> = None;

#[derive(Debug)]
pub(super) struct MountNamespace(File);

impl MountNamespace {
    /// Creates a namespace that shows the folder `srv` at `/srv`.
    pub(super) fn create(srv: &Path) -> io::Result<Self> {
        fs::create_dir_all(srv)?;
        on_new_thread(|| Self::create_on_this_thread(srv))
    }

    fn create_on_this_thread(srv: &Path) -> io::Result<Self> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        // Under systemd the root is shared, and would pass the following changes on to the machine.
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;

        // Copies of other hosts' mounts would keep their namespaces and file systems in use.
        clean::unmount_all_labs();
        mount(Some(srv), "/srv", NONE, MsFlags::MS_BIND, NONE)?;

        File::open("/proc/thread-self/ns/mnt").map(Self)
    }

    /// Runs `work` on a thread in the namespace. Processes that it starts are in the namespace too.
    pub(super) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        on_new_thread(|| {
            self.enter().unwrap_or_else(|error| panic!("cannot enter a host's mount namespace: {error}"));
            work()
        })
    }

    fn enter(&self) -> io::Result<()> {
        // The kernel refuses a thread that shares its root and working directory with others.
        unshare(CloneFlags::CLONE_FS)?;
        Ok(setns(&self.0, CloneFlags::CLONE_NEWNS)?)
    }

    /// Returns a path by which another process can enter the namespace.
    pub(super) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }
}
