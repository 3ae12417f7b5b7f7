//! Waits for the first write to blank volumes. All tasks share one inotify instance, since a user may have only 128.

use std::collections::BTreeSet;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::broadcast::{self, Receiver};

/// A waiter that misses events looks at its files again.
const MAX_QUEUED_EVENTS: usize = 256;
/// The kernel reports lost events under this number.
const OVERFLOW: i32 = -1;

pub(super) struct Writes {
    inotify: AsyncFd<OwnedFd>,
    /// The waiter that reads an event passes it to all.
    fired: broadcast::Sender<i32>,
}

/// The watches of one waiter.
pub(super) struct Watches {
    numbers: BTreeSet<i32>,
    fired: Receiver<i32>,
}

impl Writes {
    #[expect(
        deprecated,
        reason = "its successor is unsafe, and an `OwnedFd` cannot be closed behind its back"
    )]
    pub(super) fn new() -> io::Result<Self> {
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let inotify = AsyncFd::with_interest(inotify, Interest::READABLE)?;
        Ok(Self { inotify, fired: broadcast::Sender::new(MAX_QUEUED_EVENTS) })
    }

    pub(super) fn watches(&self) -> Watches {
        Watches { numbers: BTreeSet::new(), fired: self.fired.subscribe() }
    }

    /// A watch ends with its first event, so a busy volume costs nothing.
    pub(super) fn watch(&self, watches: &mut Watches, path: &Path) -> io::Result<()> {
        let writes = WatchFlags::CREATE | WatchFlags::MODIFY | WatchFlags::MOVED_TO | WatchFlags::DELETE;
        watches.numbers.insert(inotify::add_watch(&self.inotify, path, writes | WatchFlags::ONESHOT)?);
        Ok(())
    }

    /// Returns when one of the watches may have fired.
    pub(super) async fn until_fired(&self, mut watches: Watches) {
        loop {
            tokio::select! {
                biased;
                fired = watches.fired.recv() => match fired {
                    Ok(number) if number != OVERFLOW && !watches.numbers.contains(&number) => {}
                    _ => return,
                },
                read = self.inotify.async_io(Interest::READABLE, |inotify| self.pass_on(inotify)) => {
                    if read.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Reads at least one event, and all that came with it.
    fn pass_on(&self, inotify: &OwnedFd) -> io::Result<()> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        loop {
            // The caller is a receiver itself.
            let _ = self.fired.send(events.next()?.wd());
            if events.is_buffer_empty() {
                return Ok(());
            }
        }
    }
}
