//! Wakes the followers of a log when its files change.
//!
//! The process has one instance of inotify, since a user may have only 128 and containers that run as root count too.
//! Its thread starts with the first follower and lasts as long as the process. If the kernel grants no watch, followers
//! poll.

use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::sync::watch;

const POLL: Duration = Duration::from_millis(100);
/// The kernel reports that a killed logger has closed its lock file a moment before it releases the lock. So a follower
/// looks again after each of these pauses.
const AFTER_CLOSE: [Duration; 3] =
    [Duration::from_millis(20), Duration::from_millis(500), Duration::from_secs(10)];

static INOTIFY: LazyLock<Option<Arc<Inotify>>> = LazyLock::new(Inotify::start);

/// The changes in a directory and in its parent. The directory may not exist yet.
pub struct Changes {
    directory: PathBuf,
    own: Option<Watch>,
    parent: Option<Watch>,
    /// The number of pauses of [`AFTER_CLOSE`] that have passed.
    pauses: usize,
}

impl Changes {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, own: None, parent: None, pauses: 0 }
    }

    /// Returns when something may have changed since the last call has returned. It can be cancelled.
    pub async fn next(&mut self) {
        let parent = self.directory.parent().unwrap_or(&self.directory);
        match (ensure(&mut self.parent, parent), ensure(&mut self.own, &self.directory)) {
            // A new watch has missed the changes before it.
            (Ok(true), _) | (_, Ok(true)) => return,
            (Ok(false), Ok(false) | Err(Errno::NOENT)) => {}
            _ => return tokio::time::sleep(POLL).await,
        }
        let pause = AFTER_CLOSE.get(self.pauses).copied();
        tokio::select! {
            is_close = changed(&mut self.own) => if is_close { self.pauses = 0 },
            _ = changed(&mut self.parent) => {}
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => self.pauses += 1,
        }
    }
}

/// Returns whether the watch is new.
fn ensure(watch: &mut Option<Watch>, directory: &Path) -> Result<bool, Errno> {
    if watch.is_some() {
        return Ok(false);
    }
    *watch = Some(INOTIFY.as_ref().ok_or(Errno::NOSYS)?.watch(directory)?);
    Ok(true)
}

/// Returns whether a file that was open for writing has been closed.
async fn changed(slot: &mut Option<Watch>) -> bool {
    let Some(watch) = slot else { return std::future::pending().await };
    if watch.closes.changed().await.is_err() {
        // The directory was removed.
        *slot = None;
        return false;
    }
    let closes = *watch.closes.borrow_and_update();
    std::mem::replace(&mut watch.seen_closes, closes) != closes
}

struct Inotify {
    descriptor: OwnedFd,
    /// Each change marks the channel of its watch. The value counts the closed files.
    watches: Mutex<HashMap<i32, Watched>>,
}

#[derive(Default)]
struct Watched {
    closes: watch::Sender<u64>,
    followers: usize,
}

struct Watch {
    inotify: Arc<Inotify>,
    id: i32,
    closes: watch::Receiver<u64>,
    seen_closes: u64,
}

impl Inotify {
    fn start() -> Option<Arc<Self>> {
        let started =
            inotify::init(CreateFlags::CLOEXEC).map_err(std::io::Error::from).and_then(|descriptor| {
                let inotify = Arc::new(Self { descriptor, watches: Mutex::default() });
                let shared = inotify.clone();
                std::thread::Builder::new()
                    .name("log-changes".to_owned())
                    .spawn(move || shared.dispatch())?;
                Ok(inotify)
            });
        started.inspect_err(|error| tracing::warn!(%error, "cannot use inotify: followers of logs poll")).ok()
    }

    fn watch(self: &Arc<Self>, directory: &Path) -> Result<Watch, Errno> {
        let events = WatchFlags::MODIFY
            | WatchFlags::CREATE
            | WatchFlags::DELETE
            | WatchFlags::MOVED_TO
            | WatchFlags::CLOSE_WRITE;
        // All followers of a directory get the same id, so the last one must not remove it meanwhile.
        let mut watches = self.watches.lock();
        let id = inotify::add_watch(&self.descriptor, directory, events | WatchFlags::MASK_ADD)?;
        let watched = watches.entry(id).or_default();
        watched.followers += 1;
        let seen_closes = *watched.closes.borrow();
        Ok(Watch { inotify: self.clone(), id, closes: watched.closes.subscribe(), seen_closes })
    }

    fn dispatch(&self) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(&self.descriptor, &mut buffer);
        loop {
            let (id, flags) = match events.next() {
                Ok(event) => (event.wd(), event.events()),
                Err(_) => {
                    std::thread::sleep(POLL);
                    (0, ReadFlags::QUEUE_OVERFLOW)
                }
            };
            let mut watches = self.watches.lock();
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                watches.values().for_each(|watched| watched.closes.send_modify(|closes| *closes += 1));
            } else if flags.contains(ReadFlags::IGNORED) {
                watches.remove(&id);
            } else if let Some(watched) = watches.get(&id) {
                watched
                    .closes
                    .send_modify(|closes| *closes += u64::from(flags.contains(ReadFlags::CLOSE_WRITE)));
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut watches = self.inotify.watches.lock();
        let Some(watched) = watches.get_mut(&self.id) else { return };
        watched.followers -= 1;
        if watched.followers == 0 {
            watches.remove(&self.id);
            // The directory may have been removed a moment ago, and the watch with it.
            let _ = inotify::remove_watch(&self.inotify.descriptor, self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_wakes_a_follower_that_has_no_timer() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("log");
        std::fs::create_dir(&directory).unwrap();
        let (mut changes, mut other) = (Changes::new(directory.clone()), Changes::new(directory.clone()));
        changes.next().await;
        other.next().await;
        drop(other);
        changes.pauses = AFTER_CLOSE.len();
        assert!(futures_util::FutureExt::now_or_never(changes.next()).is_none());
        std::fs::write(directory.join("json.log"), "x").unwrap();
        tokio::time::timeout(Duration::from_secs(30), changes.next()).await.unwrap();
        let id = changes.own.as_ref().unwrap().id;
        drop(changes);
        assert!(!INOTIFY.as_ref().unwrap().watches.lock().contains_key(&id));
    }
}
