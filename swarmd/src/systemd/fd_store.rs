//! Takes descriptors out of systemd's file descriptor store, which keeps descriptors open across a restart.
//!
//! Invariant: no function waits for systemd longer than [`TIMEOUT`].

use std::collections::BTreeMap;
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, io};

use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the stored descriptors by name. Call this only once, before any child process can inherit them.
pub fn receive() -> io::Result<BTreeMap<String, Vec<OwnedFd>>> {
    let mut received = BTreeMap::<_, Vec<_>>::new();
    for (number, name) in sd_notify::listen_fds_with_names()? {
        let descriptor = take_ownership(number)
            .inspect_err(|error| tracing::warn!(name, %error, "cannot take a descriptor from systemd"));
        received.entry(name).or_default().extend(descriptor.ok());
    }
    Ok(received)
}

/// Replaces the descriptor with a close-on-exec copy, since only unsafe code can own one by its number.
fn take_ownership(number: RawFd) -> io::Result<OwnedFd> {
    let copy = pidfd_open(getpid(), PidfdFlags::empty())
        .and_then(|this_process| pidfd_getfd(this_process, number, PidfdGetfdFlags::empty()));
    nix::unistd::close(number)?;
    Ok(copy?)
}

pub fn remove<'a>(names: impl IntoIterator<Item = &'a str>) -> io::Result<()> {
    let Some(connection) = Connection::to_systemd()? else { return Ok(()) };
    for name in names {
        connection.send(&format!("FDSTOREREMOVE=1\nFDNAME={name}"))?;
    }
    Ok(())
}

/// Unlike `sd_notify`, this gives up if systemd's queue stays full.
struct Connection {
    socket: UnixDatagram,
    deadline: Instant,
}

impl Connection {
    fn to_systemd() -> io::Result<Option<Self>> {
        env::var_os("NOTIFY_SOCKET").map(|path| Self::open(Path::new(&path), TIMEOUT)).transpose()
    }

    fn open(path: &Path, timeout: Duration) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(path)?;
        Ok(Self { socket, deadline: Instant::now() + timeout })
    }

    fn send(&self, message: &str) -> io::Result<()> {
        loop {
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }

            self.socket.set_write_timeout(Some(remaining))?;
            match self.socket.send(message.as_bytes()) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock) => {}
                sent => return sent.map(drop),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_systemd_that_reads_nothing_does_not_block_the_daemon() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let _systemd = UnixDatagram::bind(&path).unwrap();
        let connection = Connection::open(&path, Duration::from_millis(50)).unwrap();

        let error = std::iter::repeat_with(|| connection.send("FDSTOREREMOVE=1")).find_map(Result::err);

        assert_eq!(error.unwrap().kind(), io::ErrorKind::TimedOut);
    }

    /// Otherwise systemd could not execute the daemon any more.
    #[test]
    fn the_names_of_a_full_store_fit_in_one_environment_variable() {
        const MAX_ARG_STRLEN: usize = 128 * 1024;
        const LONGEST_SANDBOX_KEY: usize = 64;
        let unit = include_str!("../../../dist/swarmd.service");
        let capacity = unit.lines().find_map(|line| line.strip_prefix("FileDescriptorStoreMax=")).unwrap();

        let names = vec!["a".repeat(LONGEST_SANDBOX_KEY); capacity.parse().unwrap()];

        assert!(format!("LISTEN_FDNAMES={}", names.join(":")).len() < MAX_ARG_STRLEN);
    }
}
