//! The local database: what this node needs after a restart before a manager can be reached.
//!
//! It holds the node's tasks with their last statuses, its leases, the managers' addresses, and the directory of the
//! networks that the tasks use. It is read once at the start and written with each change. Changes that come together share a
//! transaction, and a change is on disk once [`Database::write`] has returned without an error. What could not be
//! written, since the disk was full for example, is written as soon as that is possible again.
//!
//! Invariant: no secret, config, registry credential, option of a volume or encryption key is written; managers send them
//! again after a restart.

mod damage;
mod error;
mod unwritten;

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use proto::Payload;
use proto::lease::SavedLease;
use proto::model::{LeaseId, TaskId, TaskStatus};
use proto::wire;
use redb::{ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableError};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

pub use error::Error;
use error::FORMAT_VERSION;
use unwritten::Unwritten;

type Table = TableDefinition<'static, &'static str, &'static [u8]>;

const TASKS: Table = TableDefinition::new("tasks");
const STATUSES: Table = TableDefinition::new("statuses");
const NODE: Table = TableDefinition::new("node");
const DIRECTORY: Table = TableDefinition::new("directory");
const LEASES: Table = TableDefinition::new("leases");

const MANAGERS: &str = "managers";
const UNDERLAY: &str = "underlay";
/// The files of 0.1 and 0.2 lack this record, and have format 1.
const FORMAT: &str = "format";

const FILE: &str = "tasks.db";

/// Calls of [`Database::write`] that share one transaction at most.
const MAX_BATCH: usize = 512;
/// The pauses before a file that could not be written is opened again.
const RETRY: ExponentialBuilder = backoff::between(Duration::from_secs(1), Duration::from_secs(10));

/// The contents of the database at the start.
#[derive(Debug, Default)]
pub struct SavedState {
    pub tasks: Vec<(wire::Task, Option<wire::TaskStatus>)>,
    pub managers: Vec<wire::WeightedPeer>,
    /// Address and port of this node's tunnels, as [`Change::Underlay`] wrote them.
    pub underlay: Option<String>,
    /// Keys with their values, as [`Change::Directory`] wrote them.
    pub directory: Vec<(String, Vec<u8>)>,
    pub leases: Vec<SavedLease>,
}

#[derive(Debug)]
pub enum Change {
    Task(Box<wire::Task>),
    Status(TaskId, Box<TaskStatus>),
    Remove(TaskId),
    Managers(Vec<wire::WeightedPeer>),
    Underlay(String),
    /// Keys with their new values; a key without a value is removed.
    Directory(Vec<(String, Option<Vec<u8>>)>),
    /// `None` removes the lease.
    Lease(LeaseId, Option<Box<SavedLease>>),
    /// Removes everything.
    Clear,
}

impl Change {
    /// The name of the change in failpoints.
    const fn kind(&self) -> &'static str {
        match self {
            Self::Task(_) => "task",
            Self::Status(..) => "status",
            Self::Remove(_) => "removal",
            Self::Managers(_) => "managers",
            Self::Underlay(_) => "underlay",
            Self::Directory(_) => "directory",
            Self::Lease(..) => "lease",
            Self::Clear => "nothing",
        }
    }
}

struct Write {
    changes: Vec<Change>,
    done: oneshot::Sender<Result<(), Error>>,
}

/// A handle of the task that writes the file.
#[derive(Debug, Clone)]
pub struct Database {
    writes: mpsc::UnboundedSender<Write>,
}

impl Database {
    /// Opens `<dir>/tasks.db`, which only its owner can read, and creates it if it is absent or damaged. The
    /// task that writes it ends once all clones of the database are dropped and everything is written.
    pub fn open(dir: &Path) -> Result<(Self, SavedState, JoinHandle<()>), Error> {
        let path = dir.join(FILE);
        let (file, saved) = match load(&path) {
            Err(error) if damage::is_damage(&error) => {
                damage::move_aside(&path, &error)?;
                load(&path)?
            }
            loaded => loaded?,
        };

        let (writes, received) = mpsc::unbounded_channel();
        let writer = Writer {
            path,
            file: FileState::Open(file),
            unwritten: Unwritten::default(),
            pauses: RETRY.build(),
        };
        Ok((Self { writes }, saved, TaskTracker::new().spawn(writer.run(received))))
    }

    /// Returns once `changes` are on disk. After an error they are written later, unless the node stops before.
    pub async fn write(&self, changes: Vec<Change>) -> Result<(), Error> {
        if changes.is_empty() {
            return Ok(());
        }
        let (done, written) = oneshot::channel();
        self.writes.send(Write { changes, done }).map_err(|_| Error::Closed)?;
        written.await.map_err(|_| Error::Closed)?
    }
}

/// Fails only if `dir` has a database of a newer format.
pub fn check_format(dir: &Path) -> Result<(), Error> {
    let node = damage::contain(|| {
        let file = redb::Database::open(dir.join(FILE))?;
        records(&file.begin_read()?, NODE)
    });
    node.map_or(Ok(()), |node| refuse_newer_format(&node))
}

fn refuse_newer_format(node: &[(String, Vec<u8>)]) -> Result<(), Error> {
    let record = node.iter().find(|(key, _)| key == FORMAT);
    match record.and_then(|(_, value)| String::from_utf8_lossy(value).parse().ok()) {
        Some(format) if format > FORMAT_VERSION => Err(Error::NewerFormat { format }),
        _ => Ok(()),
    }
}

/// Opens the file, which only its owner can read, and creates it with its directory if it is absent.
fn open_file(path: &Path) -> Result<redb::Database, Error> {
    let io = |action, path: &Path| {
        let path = path.to_owned();
        move |source: io::Error| Error::Io { action, path, source: Arc::new(source) }
    };
    if let Some(dir) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(io("create", dir))?;
    }
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true).mode(0o600);
    options.open(path).map_err(io("create", path))?;
    Ok(redb::Database::create(path)?)
}

fn load(path: &Path) -> Result<(redb::Database, SavedState), Error> {
    damage::verify(path)?;
    damage::contain(|| {
        let file = open_file(path)?;
        let saved = read(&file)?;
        Ok((file, saved))
    })
}

/// Writes nothing, so that a node starts with a full disk.
fn read(file: &redb::Database) -> Result<SavedState, Error> {
    let read = file.begin_read()?;
    let node = records(&read, NODE)?;
    refuse_newer_format(&node)?;
    let mut statuses: BTreeMap<String, Vec<u8>> = records(&read, STATUSES)?.into_iter().collect();
    let mut saved = SavedState { directory: records(&read, DIRECTORY)?, ..SavedState::default() };
    for (id, task) in records(&read, TASKS)? {
        let status = statuses.remove(&id).map(|status| decode(&id, status)).transpose()?;
        saved.tasks.push((decode(&id, task)?, status));
    }
    for (id, lease) in records(&read, LEASES)? {
        saved.leases.push(decode(&id, lease)?);
    }
    for (key, value) in node {
        match key.as_str() {
            MANAGERS => saved.managers = decode::<wire::SessionMessage>(MANAGERS, value)?.managers,
            UNDERLAY => saved.underlay = Some(String::from_utf8_lossy(&value).into_owned()),
            _ => {}
        }
    }
    Ok(saved)
}

/// The records of a table, which is absent until it is first written.
fn records(read: &ReadTransaction, table: Table) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let table = match read.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut records = Vec::new();
    for entry in table.iter()? {
        let (key, value) = entry?;
        records.push((key.value().to_owned(), value.value().to_vec()));
    }
    Ok(records)
}

fn decode<M: Payload>(key: &str, bytes: Vec<u8>) -> Result<M, Error> {
    M::from_bytes(bytes.into()).map_err(|error| Error::Damaged { key: key.into(), reason: error.to_string() })
}

/// Writes the file until all handles of the database are dropped.
struct Writer {
    path: PathBuf,
    file: FileState,
    unwritten: Unwritten,
    pauses: ExponentialBackoff,
}

enum FileState {
    Open(redb::Database),
    /// After an error, the file has to be opened again before it accepts anything.
    Closed,
    /// The file was damaged while in use. Nothing is saved until the next start, which would take a file with only the
    /// later changes for complete.
    MovedAside,
}

impl Writer {
    /// Takes a thread only while it writes, since paused time stands still for as long as blocking work runs.
    async fn run(mut self, mut writes: mpsc::UnboundedReceiver<Write>) {
        while let Some(batch) = self.next_batch(&mut writes).await {
            let Ok(writer) = spawn_blocking(move || self.write_batch(batch)).await else { return };
            self = writer;
        }
        let _ = spawn_blocking(move || self.close()).await;
    }

    fn write_batch(mut self, batch: Vec<Write>) -> Self {
        let (changes, waiting): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|write| (write.changes, write.done)).unzip();
        changes.into_iter().flatten().for_each(|change| self.unwritten.add(change));

        let written = self.write();
        for done in waiting {
            // The caller may have been cancelled.
            let _ = done.send(written.clone());
        }
        self
    }

    fn close(mut self) {
        if !self.unwritten.is_empty() {
            // Whoever has sent the changes knows the error.
            let _ = self.write();
        }

        // Closing the file writes to it. The next start deals with any damage.
        let _ = damage::contain(|| {
            drop(self.file);
            Ok(())
        });
    }

    /// Returns the changes that have arrived. While something is unwritten, it returns after a pause even if there are
    /// none. `None` means that all handles are dropped.
    async fn next_batch(&mut self, writes: &mut mpsc::UnboundedReceiver<Write>) -> Option<Vec<Write>> {
        let mut batch = Vec::new();
        let receiving = writes.recv_many(&mut batch, MAX_BATCH);
        let received = if self.unwritten.is_empty() {
            Some(receiving.await)
        } else {
            timeout(backoff::next(&mut self.pauses), receiving).await.ok()
        };
        (received != Some(0)).then_some(batch)
    }

    fn write(&mut self) -> Result<(), Error> {
        let file = std::mem::replace(&mut self.file, FileState::Closed);
        self.file = match damage::contain(|| self.commit(file)) {
            Err(error) if damage::is_damage(&error) => {
                damage::move_aside(&self.path, &error)?;
                FileState::MovedAside
            }
            committed => committed?,
        };

        self.unwritten = Unwritten::default();
        self.pauses = RETRY.build();
        Ok(())
    }

    fn commit(&self, state: FileState) -> Result<FileState, Error> {
        match state {
            FileState::Open(file) => self.unwritten.commit(&file).map(|()| FileState::Open(file)),
            FileState::Closed => {
                let file = open_file(&self.path)?;
                self.unwritten.commit(&file)?;
                tracing::info!("the local database can be written again, and all pending changes are saved");
                Ok(FileState::Open(file))
            }
            FileState::MovedAside => Ok(FileState::MovedAside),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::time::SystemTime;

    use proto::model::TaskState;

    use super::*;

    fn with_credentials(id: &str) -> wire::Task {
        let registry_auth = "c2VjcmV0LXBhc3N3b3Jk".to_owned();
        let pull_options = Some(wire::container_spec::PullOptions { registry_auth });
        let container = wire::ContainerSpec { pull_options, ..Default::default() };
        let runtime = Some(wire::task_spec::Runtime::Container(Box::new(container)));
        let spec = Some(wire::TaskSpec { runtime, ..Default::default() });
        wire::Task { id: id.into(), spec, ..Default::default() }
    }

    #[tokio::test]
    async fn the_format_is_written_and_a_newer_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (database, _, writer) = Database::open(dir.path()).unwrap();
        database.write(vec![Change::Clear]).await.unwrap();
        drop(database);
        writer.await.unwrap();
        check_format(dir.path()).unwrap();

        let file = open_file(&dir.path().join(FILE)).unwrap();
        let write = file.begin_write().unwrap();
        assert_eq!(write.open_table(NODE).unwrap().insert(FORMAT, &b"2"[..]).unwrap().unwrap().value(), b"1");
        write.commit().unwrap();
        drop(file);
        for refused in [check_format(dir.path()), Database::open(dir.path()).map(drop)] {
            assert!(matches!(refused, Err(Error::NewerFormat { format: 2 })), "{refused:?}");
        }
    }

    #[tokio::test]
    async fn everything_but_credentials_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (database, saved, writer) = Database::open(dir.path()).unwrap();
        assert!(saved.tasks.is_empty());
        let status = TaskStatus::new(TaskState::Starting, "starting", SystemTime::UNIX_EPOCH);
        let changes = vec![
            Change::Task(Box::new(with_credentials("t1"))),
            Change::Task(Box::new(with_credentials("t2"))),
            Change::Status("t2".into(), Box::new(status)),
            Change::Underlay("192.0.2.1 4789".into()),
            Change::Directory(vec![("a".into(), Some(vec![1])), ("b".into(), Some(vec![2]))]),
        ];
        database.write(changes).await.unwrap();
        let removal = Change::Directory(vec![("a".into(), None)]);
        database.write(vec![Change::Remove("t1".into()), removal]).await.unwrap();
        drop(database);
        writer.await.unwrap();

        let path = dir.path().join("tasks.db");
        let bytes = fs::read(&path).unwrap();
        assert!(!bytes.windows(20).any(|window| window == b"c2VjcmV0LXBhc3N3b3Jk"));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

        let (_database, saved, _writer) = Database::open(dir.path()).unwrap();
        let [(task, Some(status))] = saved.tasks.as_slice() else { panic!("{saved:?}") };
        assert_eq!((task.id.as_str(), status.state()), ("t2", wire::TaskState::Starting));
        assert_eq!(saved.underlay.as_deref(), Some("192.0.2.1 4789"));
        assert_eq!(saved.directory, [("b".to_owned(), vec![2])]);
    }

    /// Returns the number of tasks that the database had before.
    async fn save_tasks(dir: &Path, count: usize) -> usize {
        let (database, saved, writer) = Database::open(dir).unwrap();
        let tasks =
            (0..count).map(|number| Change::Task(Box::new(with_credentials(&format!("task{number}")))));
        database.write(tasks.collect()).await.unwrap();

        drop(database);
        writer.await.unwrap();
        saved.tasks.len()
    }

    #[tokio::test]
    async fn a_damaged_file_yields_all_tasks_or_is_moved_aside() {
        const PAGE: usize = 4096;
        const TASKS: usize = 200;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        save_tasks(dir.path(), TASKS).await;
        let intact = fs::read(&path).unwrap();

        let used = (0..intact.len()).step_by(PAGE).filter(|start| intact[*start] != 0);
        let parts = used.flat_map(|start| [start..start + PAGE, start + 40..start + 80]);
        let mut files = Vec::from([1, 100, PAGE, intact.len() / 2].map(|length| intact[..length].to_vec()));
        for part in parts.chain([0..intact.len(), PAGE..intact.len()]) {
            for byte in [0, 1, 0xff] {
                let mut file = intact.clone();
                file[part.clone()].fill(byte);
                files.push(file);
            }
        }

        for (case, file) in files.iter().enumerate() {
            fs::write(&path, file).unwrap();
            check_format(dir.path()).unwrap();

            let found = save_tasks(dir.path(), 1).await;
            let was_moved = fs::remove_file(path.with_added_extension("damaged")).is_ok();
            assert_eq!(found, if was_moved { 0 } else { TASKS }, "case {case}");
        }
    }
}
