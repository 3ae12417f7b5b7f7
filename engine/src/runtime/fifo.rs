//! The named pipes through which containerd's shim copies the input and output of processes.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::stat::Mode;
use tokio::net::unix::pipe;

use crate::Error;

/// The shim opens its end of an input in the background, so it may be a moment late. The pauses for that double, from the
/// first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LAST_PAUSE: Duration = Duration::from_secs(4);

/// The name is removed on drop. The ends that are open go on working.
pub(super) struct Fifo(PathBuf);

impl Fifo {
    pub(super) fn create(path: PathBuf) -> Result<Self, Error> {
        create(&path).map(|()| Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// The path as containerd takes it; empty if there is no pipe.
    pub(super) fn address(fifo: Option<&Self>) -> String {
        fifo.map(|fifo| fifo.0.to_string_lossy().into_owned()).unwrap_or_default()
    }

    pub(super) fn open_receiver(&self) -> Result<pipe::Receiver, Error> {
        pipe::OpenOptions::new().open_receiver(&self.0).map_err(Error::io("open", &self.0))
    }

    /// Opens both ends, so that a reader does not see the end of the pipe before the real writer has come.
    pub(super) fn hold_open(&self) -> Result<pipe::Receiver, Error> {
        pipe::OpenOptions::new().read_write(true).open_receiver(&self.0).map_err(Error::io("open", &self.0))
    }
}

impl Drop for Fifo {
    fn drop(&mut self) {
        // The pipe may have been removed with its container.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Replaces a pipe that an earlier run or an earlier swarmd has left.
pub(super) fn create(path: &Path) -> Result<(), Error> {
    let _ = std::fs::remove_file(path);
    let made = nix::unistd::mkfifo(path, Mode::S_IRUSR | Mode::S_IWUSR);
    made.map_err(|errno| Error::io("create", path)(errno.into()))
}

/// Waits for the reader, since data would be lost if this end were closed before the other is open.
pub(super) async fn open_sender(path: &Path) -> io::Result<pipe::Sender> {
    let mut pause = FIRST_PAUSE;
    loop {
        match pipe::OpenOptions::new().open_sender(path) {
            Err(error) if error.raw_os_error() == Some(Errno::ENXIO as i32) && pause < LAST_PAUSE => {}
            opened => return opened,
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
}
