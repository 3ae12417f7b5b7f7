//! Reads the pipes of a container in its logger.
//!
//! A node has a logger for each container, so a logger uses a single thread until a client attaches.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::live::Broadcast;
use super::{LogSource, lines};

/// The thread that accepts clients needs much less than the default.
const STACK_BYTES: usize = 128 << 10;

/// The silence after which a sink tries again to report lost lines.
const RETRY_MS: u16 = 2000;

/// The destination of a container's lines.
pub(super) trait Sink {
    fn write(&self, source: LogSource, text: &[u8]);
    fn has_unreported_loss(&self) -> bool;
    fn report_loss(&self);
}

pub(super) struct Pipe {
    source: LogSource,
    file: File,
    lines: lines::Buffer,
}

impl Pipe {
    /// Does not wait for a writer, which may have ended already.
    pub(super) fn open(source: LogSource, path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
        Ok(Self { source, file, lines: lines::Buffer::default() })
    }
}

/// Passes the output to the attached clients, and its lines to `sink`, until all pipes have ended.
pub(super) fn copy(
    mut pipes: Vec<Pipe>,
    broadcast: Option<&Arc<Broadcast>>,
    sink: &impl Sink,
) -> io::Result<()> {
    let read = |Pipe { source, file, lines }: &mut Pipe| {
        lines.read(Tee { source: *source, file, broadcast }, |text| sink.write(*source, text))
    };
    // `poll` does not report the end of a named pipe whose writer had left before it was opened.
    pipes.retain_mut(read);
    let mut unserved = broadcast;
    while !pipes.is_empty() {
        let listener = unserved.map(|broadcast| broadcast.listener());
        let timeout = if sink.has_unreported_loss() { RETRY_MS.into() } else { PollTimeout::NONE };
        let readable = wait(pipes.iter().map(|pipe| pipe.file.as_fd()).chain(listener), timeout)?;
        if !readable.contains(&true) {
            sink.report_loss();
        }

        let mut readable = readable.into_iter();
        pipes.retain_mut(|pipe| readable.next() != Some(true) || read(pipe));
        if let Some(broadcast) = unserved.take_if(|_| readable.next() == Some(true)) {
            let served = Arc::clone(broadcast);
            if std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || served.serve()).is_err() {
                // The container would die of its next write if the logger ended.
                broadcast.accept();
                unserved = Some(broadcast);
            }
        }
    }
    Ok(())
}

/// Returns for each descriptor whether it has input or has ended.
fn wait<'a>(
    descriptors: impl Iterator<Item = BorrowedFd<'a>>,
    timeout: PollTimeout,
) -> io::Result<Vec<bool>> {
    let mut polled = Vec::from_iter(descriptors.map(|descriptor| PollFd::new(descriptor, PollFlags::POLLIN)));
    match poll(&mut polled, timeout) {
        Ok(_) | Err(Errno::EINTR) => Ok(polled.iter().map(|polled| polled.any().unwrap_or(true)).collect()),
        Err(error) => Err(error.into()),
    }
}

/// Sends all that is read from a pipe to the attached clients.
struct Tee<'a> {
    source: LogSource,
    file: &'a File,
    broadcast: Option<&'a Arc<Broadcast>>,
}

impl Read for Tee<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        if let Some(broadcast) = self.broadcast.filter(|_| length > 0) {
            broadcast.send(self.source, &buffer[..length]);
        }
        Ok(length)
    }
}
