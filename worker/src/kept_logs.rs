//! Keeps the logs of tasks that the managers have deleted. See `docs/internals/logs.md`.
//!
//! The directory of a log moves here with a record of its task, and stays until `retention` drops it.
//!
//! Invariant: each directory gets its record before it moves, so one without a record is a removal that was interrupted.

mod retention;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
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
use tokio::sync::{Notify, OnceCell};
use tokio::time::timeout;

use retention::{Index, MAX_AGE};

/// The folder below the data root.
const FOLDER: &str = "task-logs";
const RECORD: &str = "task";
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
    index: OnceCell<Mutex<Index>>,
    /// The time at which each stack was removed with its logs. Its tasks may end after that.
    removed_stacks: Mutex<BTreeMap<String, u64>>,
    grown: Notify,
}

impl KeptLogs {
    pub fn new(data_root: &Path) -> Self {
        Self(Arc::new(Shared {
            folder: data_root.join(FOLDER),
            index: OnceCell::new(),
            removed_stacks: Mutex::default(),
            grown: Notify::new(),
        }))
    }

    /// Takes over the log in `directory`, if it has any lines. The task's container must be gone.
    pub async fn keep(&self, task: &Task, has_failed: bool, directory: &Path) -> io::Result<()> {
        let Some(record) = Record::of(task, has_failed, directory).await? else { return Ok(()) };
        let index = self.index().await;

        let destination = self.directory(&record);
        fs::write(directory.join(RECORD), record.encode_to_vec()).await?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0.folder).await?;
        fs::rename(directory, destination).await?;

        let stack = record.stack().to_owned();
        index.lock().insert(record);
        let removed_at = self.0.removed_stacks.lock().get(&stack).copied();
        if let Some(time) = removed_at {
            self.remove_where(|log| log.stack() == stack && log.first_line_at <= time).await;
        }
        self.0.grown.notify_one();
        Ok(())
    }

    /// Returns the selected logs that may have lines in the query's time range, the one that begins first in front.
    pub async fn find(&self, selector: &KeptLogSelector, query: &LogQuery) -> Vec<Arc<Record>> {
        let is_wanted = |log: &&Arc<Record>| {
            selector.selects(&log.context)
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
        self.remove_where(|log| log.stack() == stack).await
    }

    pub async fn remove_all(&self) {
        self.remove_where(|_| true).await;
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
            self.delete(&surplus).await;

            let next_expiry = index.lock().time_to_expiry(now);
            let _ = timeout(next_expiry.unwrap_or(Duration::MAX), self.0.grown.notified()).await;
        }
    }

    async fn remove_where(&self, is_removed: impl Fn(&Record) -> bool) -> bool {
        let removed = self.index().await.lock().take_where(is_removed);
        self.delete(&removed).await;
        !removed.is_empty()
    }

    async fn delete(&self, logs: &[Arc<Record>]) {
        for log in logs {
            remove_directory(&self.directory(log)).await;
        }
    }

    async fn index(&self) -> &Mutex<Index> {
        self.0.index.get_or_init(|| load(&self.0.folder)).await
    }
}

impl Record {
    /// Returns `None` if nobody would look for the log later, or if it is empty.
    async fn of(task: &Task, has_failed: bool, directory: &Path) -> io::Result<Option<Self>> {
        let service = &task.service_annotations;
        if service.is_one_off() || task.service.is_sandboxed() {
            return Ok(None);
        }

        let time_of_line = async |tail| {
            let mut lines =
                logs::read(directory.to_owned(), LogQuery { tail, ..LogQuery::default() }, || false);
            lines.next().await.transpose().map(|line| line.map(|line| millis(line.time)))
        };
        let Some(first_line_at) = time_of_line(None).await? else { return Ok(None) };

        let former = FormerTask {
            stack: service.stack().unwrap_or_default().into(),
            service_name: service.name.clone(),
            slot: task.slot.0,
        };
        Ok(Some(Self {
            context: LogContext {
                service_id: task.service.to_string(),
                node_id: String::new(),
                task_id: task.id.to_string(),
                former: Some(former),
            },
            first_line_at,
            last_line_at: time_of_line(Some(1)).await?.unwrap_or(first_line_at),
            kept_at: millis(SystemTime::now()),
            bytes: disk_usage(directory).await?,
            has_failed,
        }))
    }

    fn stack(&self) -> &str {
        self.context.former.as_ref().map_or("", |former| &former.stack)
    }
}

async fn load(folder: &Path) -> Mutex<Index> {
    let mut index = Index::default();
    let Ok(mut entries) = fs::read_dir(folder).await else { return index.into() };

    while let Ok(Some(entry)) = entries.next_entry().await {
        let saved = fs::read(entry.path().join(RECORD)).await.unwrap_or_default();
        match Record::decode(&saved[..]) {
            Ok(record) if entry.file_name() == *record.context.task_id => index.insert(record),
            _ => remove_directory(&entry.path()).await,
        }
    }
    index.into()
}

async fn remove_directory(directory: &Path) {
    if let Err(error) = fs::remove_dir_all(directory).await
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove the log of a former task");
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
