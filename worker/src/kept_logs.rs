//! Keeps the logs of tasks that the managers have deleted. See `docs/internals/logs.md`.
//!
//! The directory of a log moves here with a record of its task, and stays until `retention` drops it.
//!
//! Invariant: an error deletes no log here, and each deletion is logged. A log whose record cannot be read is shown to nobody,
//! because the record says who may read it, but it stays as long as any other.

mod retention;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use engine::logs::{self, LogQuery};
use futures_util::StreamExt as _;
use nix::sys::statvfs::statvfs;
use parking_lot::Mutex;
use prost::Message as _;
use proto::model::Task;
use proto::wire::{FormerTask, KeptLogSelector, LogContext};
use tokio::fs;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{Notify, OnceCell};
use tokio::time::timeout;

use retention::{Index, MAX_AGE};

/// The folder below the data root.
const FOLDER: &str = "task-logs";
const RECORD: &str = "task";
const STACK_REMOVED: &str = "its stack was removed with its logs";
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Describes one log. Times are milliseconds since 1970, by this node's clock.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(message, required, tag = 1)]
    pub context: LogContext,
    #[prost(uint64, tag = 2)]
    pub first_line_at: u64,
    #[prost(uint64, tag = 3)]
    pub last_line_at: u64,
    #[prost(uint64, tag = 4)]
    kept_at: u64,
    #[prost(uint64, tag = 5)]
    bytes: u64,
    #[prost(bool, tag = 6)]
    has_failed: bool,
}

#[derive(Clone)]
pub(crate) struct KeptLogs(Arc<Shared>);

struct Shared {
    folder: PathBuf,
    index: Mutex<Index>,
    /// It is set once the folder has been read without an error.
    loaded: OnceCell<()>,
    /// The time at which each stack was removed with its logs. Its tasks may end after that.
    removed_stacks: Mutex<BTreeMap<String, u64>>,
    grown: Notify,
}

impl KeptLogs {
    pub fn new(data_root: &Path) -> Self {
        Self(Arc::new(Shared {
            folder: data_root.join(FOLDER),
            index: Mutex::default(),
            loaded: OnceCell::new(),
            removed_stacks: Mutex::default(),
            grown: Notify::new(),
        }))
    }

    /// Takes over the log in `directory`, if it has any lines. The task's container must be gone.
    pub async fn keep(&self, task: &Task, has_failed: bool, directory: &Path) -> io::Result<()> {
        let Some(record) = Record::of(task, has_failed, directory).await else { return Ok(()) };
        let index = self.index().await;

        let destination = self.directory(&record);
        if let Err(error) = record.save(directory).await {
            tracing::warn!(task = %task.id, %error, "cannot write the record of a former task's log");
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0.folder).await?;
        fs::rename(directory, destination).await?;

        let stack = record.stack().to_owned();
        {
            // Another call may have read the folder since the rename.
            let mut index = index.lock();
            index.take_where(|log| log.context.task_id == record.context.task_id);
            index.insert(record);
        }
        let removed_at = self.0.removed_stacks.lock().get(&stack).copied();
        if let Some(time) = removed_at {
            self.remove_where(STACK_REMOVED, |log| log.stack() == stack && log.first_line_at <= time).await;
        }
        self.0.grown.notify_one();
        Ok(())
    }

    /// Returns the selected logs that may have lines in the query's time range, the one that begins first in front.
    pub async fn find(&self, selector: &KeptLogSelector, query: &LogQuery) -> Vec<Arc<Record>> {
        let is_wanted = |log: &&Arc<Record>| {
            log.is_known()
                && selector.selects(&log.context)
                && query.since.is_none_or(|since| millis(since) <= log.last_line_at)
                && query.until.is_none_or(|until| millis(until) >= log.first_line_at)
        };
        let mut found = Vec::from_iter(self.index().await.lock().iter().filter(is_wanted).cloned());
        found.sort_by_key(|log| log.first_line_at);
        found
    }

    pub fn directory(&self, log: &Record) -> PathBuf {
        self.0.folder.join(&log.context.task_id)
    }

    /// Also covers the stack's tasks that are still here. Returns whether there were any logs.
    pub async fn remove_stack(&self, stack: &str) -> bool {
        let now = millis(SystemTime::now());
        {
            let mut removed = self.0.removed_stacks.lock();
            removed.retain(|_, time| Duration::from_millis(now.saturating_sub(*time)) < MAX_AGE);
            removed.insert(stack.into(), now);
        }
        self.remove_where(STACK_REMOVED, |log| log.stack() == stack).await
    }

    pub async fn remove_all(&self) {
        self.remove_where("the node leaves the swarm", |_| true).await;
    }

    /// Keeps the logs within their limits. It wakes only when one is added or expires.
    pub async fn maintain(self) {
        loop {
            let index = self.index().await;
            let now = millis(SystemTime::now());
            let space = statvfs(&self.0.folder).map(|disk| retention::Space {
                size: disk.blocks() * disk.fragment_size(),
                free: disk.blocks_available() * disk.fragment_size(),
            });
            let surplus = index.lock().take_surplus(now, space.ok());
            for log in surplus {
                let is_old = retention::age(&log, now) >= MAX_AGE;
                self.delete(&log, if is_old { "it has expired" } else { "the kept logs exceed their limit" })
                    .await;
            }

            let next_expiry = index.lock().time_to_expiry(now);
            let _ = timeout(next_expiry.unwrap_or(Duration::MAX), self.0.grown.notified()).await;
        }
    }

    async fn remove_where(&self, reason: &str, is_removed: impl Fn(&Record) -> bool) -> bool {
        let removed = self.index().await.lock().take_where(is_removed);
        for log in &removed {
            self.delete(log, reason).await;
        }
        !removed.is_empty()
    }

    async fn delete(&self, log: &Record, reason: &str) {
        let task = &log.context.task_id;
        match fs::remove_dir_all(self.directory(log)).await {
            Ok(()) => tracing::info!(task, reason, "deleted the log of a former task"),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(task, %error, "cannot delete the log of a former task"),
        }
    }

    /// After an error, the index has what could be read, and the next call reads the folder again.
    async fn index(&self) -> &Mutex<Index> {
        if let Err(error) = self.0.loaded.get_or_try_init(|| self.load()).await {
            tracing::warn!(folder = %self.0.folder.display(), %error, "cannot read all logs of former tasks");
        }
        &self.0.index
    }

    async fn load(&self) -> io::Result<()> {
        let mut entries = match fs::read_dir(&self.0.folder).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };

        let mut found = Vec::new();
        let mut outcome = Ok(());
        while let Some(entry) = entries.next_entry().await? {
            let directory = entry.path();
            match Record::read(&directory).await {
                Ok(Some(record)) => {
                    found.push(record);
                    continue;
                }
                Ok(None) => {
                    tracing::warn!(directory = %directory.display(), "a former task's log has no intact record");
                }
                Err(error) => outcome = Err(error),
            }
            found.push(Record::unknown(&directory).await);
        }

        let mut index = self.0.index.lock();
        index.take_where(|log| !log.is_known());
        let indexed = BTreeSet::from_iter(index.iter().map(|log| log.context.task_id.clone()));
        for log in found.into_iter().filter(|log| !indexed.contains(&log.context.task_id)) {
            index.insert(log);
        }
        outcome
    }
}

impl Record {
    /// Returns `None` if nobody would look for the log later, or if it is empty.
    async fn of(task: &Task, has_failed: bool, directory: &Path) -> Option<Self> {
        let service = &task.service_annotations;
        if service.is_one_off() || task.service.is_sandboxed() {
            return None;
        }

        // A log that cannot be read now may have lines of any time.
        let now = millis(SystemTime::now());
        let time_of_line = async |tail, fallback| {
            let mut lines =
                logs::read(directory.to_owned(), LogQuery { tail, ..LogQuery::default() }, || false);
            lines.next().await.map(|line| line.map_or(fallback, |line| millis(line.time)))
        };
        let first_line_at = time_of_line(None, 0).await?;

        let former = FormerTask {
            stack: service.stack().unwrap_or_default().into(),
            service_name: service.name.clone(),
            slot: task.slot.0,
        };
        Some(Self {
            context: LogContext {
                service_id: task.service.to_string(),
                node_id: String::new(),
                task_id: task.id.to_string(),
                former: Some(former),
            },
            first_line_at,
            last_line_at: time_of_line(Some(1), now).await.unwrap_or(first_line_at),
            kept_at: now,
            bytes: disk_usage(directory).await.unwrap_or_default(),
            has_failed,
        })
    }

    /// Stands in for a record that cannot be read, so that the log expires and counts towards the limits.
    async fn unknown(directory: &Path) -> Self {
        let task_id = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let changed = fs::metadata(directory).await.and_then(|metadata| metadata.modified());
        let kept_at = millis(changed.unwrap_or_else(|_| SystemTime::now()));
        Self {
            context: LogContext { task_id, ..LogContext::default() },
            first_line_at: kept_at,
            last_line_at: kept_at,
            kept_at,
            bytes: disk_usage(directory).await.unwrap_or_default(),
            has_failed: false,
        }
    }

    /// Returns `None` if the record is missing or damaged.
    async fn read(directory: &Path) -> io::Result<Option<Self>> {
        let saved = match fs::read(directory.join(RECORD)).await {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            saved => saved?,
        };
        let is_own = |record: &Self| directory.file_name() == Some(record.context.task_id.as_ref());
        Ok(Self::decode(&saved[..]).ok().filter(is_own))
    }

    /// The record is on disk afterwards, so that no power cut leaves an empty one in a directory that has moved.
    async fn save(&self, directory: &Path) -> io::Result<()> {
        let mut file = fs::File::create(directory.join(RECORD)).await?;
        file.write_all(&self.encode_to_vec()).await?;
        file.flush().await?;
        file.sync_all().await
    }

    const fn is_known(&self) -> bool {
        self.context.former.is_some()
    }

    fn stack(&self) -> &str {
        self.context.former.as_ref().map_or("", |former| &former.stack)
    }
}

async fn disk_usage(directory: &Path) -> io::Result<u64> {
    let mut blocks = fs::metadata(directory).await?.blocks();
    let mut entries = fs::read_dir(directory).await?;
    while let Some(entry) = entries.next_entry().await? {
        blocks += entry.metadata().await?.blocks();
    }
    Ok(blocks * BLOCK_BYTES)
}

fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}
