//! Handles of processes that need not be children of this one.

use std::os::fd::OwnedFd;

use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::io::unix::AsyncFd;

/// The handle becomes readable when the process ends.
#[expect(
    deprecated,
    reason = "its successor is unsafe, for types that change their descriptor; OwnedFd does not"
)]
pub(crate) fn open(pid: u32) -> std::io::Result<AsyncFd<OwnedFd>> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(std::io::ErrorKind::InvalidInput)?;
    AsyncFd::new(pidfd_open(pid, PidfdFlags::NONBLOCK)?)
}
