//! restic's commands on one repository.
//!
//! Reads take no lock, so they work on storage that is full or read-only. The caller must keep them apart from a prune.
//!
//! Each call costs about half a second of key derivation, so callers make as few as they can.

use std::cmp::Reverse;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use tokio::io::{AsyncRead, AsyncWrite};
use zeroize::Zeroizing;

use crate::complaints::Work;
use crate::error::{Error, ErrorKind};
use crate::key::{RecoveryKey, SWARM_REPOSITORY, backup_tag};
use crate::messages::{Message, OnProgress, Snapshot, Summary};
use crate::process::Call;
use crate::storage::Storage;
use crate::version::Version;

/// The limit for calls that transfer next to nothing. restic would wait much longer for a server that stays silent.
const SHORT_CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The kernel limits the length of a command line.
const FORGETS_PER_CALL: usize = 4096;

#[derive(Clone)]
pub struct Repository {
    storage: Storage,
    /// The folder of the recovery key.
    folder: String,
    name: String,
    password: Zeroizing<String>,
    cache: Option<PathBuf>,
}

impl Repository {
    pub fn open(storage: Storage, key: &RecoveryKey, name: &str) -> Self {
        Self::with_password(storage, key.folder(), name.into(), key.password(name))
    }

    /// Like [`open`](Self::open), for a caller that must not know the recovery key.
    pub fn with_password(storage: Storage, folder: String, name: String, password: String) -> Self {
        Self { storage, folder, name, password: password.into(), cache: None }
    }

    /// Lets restic keep encrypted copies of the repository's indexes in `folder`, for the next backup.
    #[must_use]
    pub fn with_cache(self, folder: &Path) -> Self {
        Self { cache: Some(folder.into()), ..self }
    }

    /// Creates the repository unless it exists, in which case no key is derived.
    pub async fn init(&self) -> Result<(), Error> {
        Version::installed().await?;
        if self.name != SWARM_REPOSITORY {
            self.check_mounted().await?;
        }

        match short(self.call(&["init"], None)?).await {
            Err(error) if error.kind != ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    /// Like [`init`](Self::init), for a repository that holds no backups yet.
    ///
    /// An interrupted `init` leaves a key behind, and restic 0.14 then adds a second one. Only one of them fits the
    /// config, and restic tries the one that the storage lists first. Such a repository counts as damaged.
    pub async fn create(&self) -> Result<(), Error> {
        self.init().await?;
        match self.list("keys").await?.len() {
            1 => Ok(()),
            count => Err(Error::new(ErrorKind::Damaged, format!("it has {count} keys instead of one"))),
        }
    }

    /// Saves these entries of `folder`. Naming them from there keeps their owners, which `backup .` would lose.
    pub async fn backup(
        &self,
        folder: &Path,
        entries: &[&str],
        tags: &[&str],
        progress: &OnProgress<'_>,
    ) -> Result<Summary, Error> {
        // restic skips a missing entry with only a warning.
        for path in entries.iter().map(|entry| folder.join(entry)) {
            let missing = |error| Error::new(ErrorKind::Incomplete, format!("{}: {error}", path.display()));
            tokio::fs::symlink_metadata(&path).await.map_err(missing)?;
        }

        let call = || {
            let mut call = self.backup_call(tags)?;
            call.command.current_dir(folder).arg("--").args(entries);
            Ok(call)
        };
        self.write(call, progress).await?.ok_or_else(no_summary)
    }

    /// Saves one file that is on no disk.
    pub async fn backup_bytes(&self, file_name: &str, bytes: &[u8], tags: &[&str]) -> Result<Summary, Error> {
        let call = || {
            let mut call = self.backup_call(tags)?;
            // Unlike a pipe, a file cannot end early and leave a truncated snapshot.
            let input = File::open(call.private_file(bytes)?)?;
            call.command.args(["--stdin", "--stdin-filename", file_name]).stdin(input);
            Ok(call)
        };
        self.write(call, &|_| {}).await?.ok_or_else(no_summary)
    }

    /// Saves a stream as one file. If the stream fails, there is no snapshot.
    pub async fn backup_stream(
        &self,
        file_name: &str,
        input: impl AsyncRead + Send + Unpin,
        tags: &[&str],
    ) -> Result<Summary, Error> {
        self.check_mounted().await?;
        // A stream cannot be read again after meeting a stale lock.
        short(self.call(&["unlock"], None)?).await?;

        let mut call = self.backup_call(tags)?;
        call.command.args(["--stdin", "--stdin-filename", file_name]);
        call.stop_signal = Signal::INT;
        let feeding = call.feed(input)?;
        let ((), summary) = tokio::try_join!(feeding, follow(call, &|_| {}))?;
        summary.ok_or_else(no_summary)
    }

    /// Lists the newest first.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>, Error> {
        self.check_mounted().await?;
        let output = self.long(self.call(&["snapshots", "--no-lock"], None)?).await?;

        let snapshots: Option<Vec<Snapshot>> = serde_json::from_slice(&output).map_err(io::Error::other)?;
        let mut snapshots = snapshots.unwrap_or_default();
        snapshots.sort_by_key(|snapshot| Reverse(snapshot.order()));
        Ok(snapshots)
    }

    /// Much cheaper than [`snapshots`](Self::snapshots), which downloads each one.
    pub async fn snapshot_ids(&self) -> Result<Vec<String>, Error> {
        self.list("snapshots").await
    }

    /// Checks that the storage has every file that a snapshot needs. It reads the folders, but not the files' data.
    pub async fn check(&self) -> Result<(), Error> {
        self.check_mounted().await?;
        let cache = tempfile::tempdir()?;
        self.long(self.call(&["check", "--no-lock"], Some(cache.path()))?).await.map(drop)
    }

    pub async fn dump(&self, snapshot: &str, file_name: &str) -> Result<Vec<u8>, Error> {
        self.check_mounted().await?;
        self.call(&["dump", "--no-lock", "--", snapshot, file_name], None)?.output().await
    }

    pub async fn dump_into(
        &self,
        snapshot: &str,
        file_name: &str,
        output: impl AsyncWrite + Send + Unpin,
    ) -> Result<(), Error> {
        self.check_mounted().await?;
        self.call(&["dump", "--no-lock", "--", snapshot, file_name], None)?.output_into(output).await
    }

    /// Writes a snapshot's entries into a folder. Only restic 0.16 and later report their progress.
    pub async fn restore(&self, snapshot: &str, into: &Path, progress: &OnProgress<'_>) -> Result<(), Error> {
        self.check_mounted().await?;
        let version = Version::installed().await?;
        let restores_holes = version >= Version::RESTORES_HOLES;

        // An earlier cache could hide damage in the storage.
        let cache = tempfile::tempdir()?;
        let mut call = self.call(&["restore", "--no-lock", "--target"], Some(cache.path()))?;
        call.work = Work::Restore(into.display().to_string());
        call.command.arg(into).args(restores_holes.then_some("--sparse"));
        if version >= Version::EXCLUDES_ATTRIBUTES {
            // A label belongs to its machine, and SELinux would not let restic remove it.
            call.command.arg("--exclude-xattr=security.selinux");
        }
        call.command.args(["--", snapshot]);
        follow(call, progress).await?;

        #[cfg(target_os = "linux")]
        if !restores_holes {
            crate::holes::punch(into).await?;
        }
        Ok(())
    }

    /// Deletes these snapshots, and all data that no other one needs.
    pub async fn forget(&self, snapshots: &[&str]) -> Result<(), Error> {
        let cache = tempfile::tempdir()?;
        let mut batches = snapshots.chunks(FORGETS_PER_CALL);
        let last = batches.next_back();
        for batch in batches {
            let arguments = [&["forget", "--"], batch].concat();
            self.write(|| self.call(&arguments, Some(cache.path())), &|_| {}).await?;
        }

        // An earlier call may have been killed between its two halves.
        let arguments =
            last.map_or_else(|| vec!["prune"], |batch| [&["forget", "--prune", "--"], batch].concat());
        self.write(|| self.call(&arguments, Some(cache.path())), &|_| {}).await.map(drop)
    }

    /// Forgets the snapshots that have the [tag](backup_tag) of one of these backups.
    pub async fn forget_backups(&self, ids: &[String]) -> Result<(), Error> {
        let mut snapshots = match self.snapshots().await {
            // The backups have failed before they could create the repository.
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(()),
            result => result?,
        };

        snapshots.retain(|snapshot| ids.iter().any(|id| snapshot.has_tag(&backup_tag(id))));
        let doomed = Vec::from_iter(snapshots.iter().map(|snapshot| snapshot.id.as_str()));
        self.forget(&doomed).await
    }

    /// Makes a call that locks the repository, and clears stale locks if they are in its way.
    async fn write(
        &self,
        call: impl Fn() -> io::Result<Call>,
        progress: &OnProgress<'_>,
    ) -> Result<Option<Summary>, Error> {
        self.check_mounted().await?;
        let attempt = || async {
            let mut call = call()?;
            call.stop_signal = Signal::INT;
            follow(call, progress).await
        };

        match attempt().await {
            Err(error) if error.kind == ErrorKind::Locked => {
                short(self.call(&["unlock"], None)?).await?;
                attempt().await
            }
            result => result,
        }
    }

    /// Returns the ids of the repository's files of one kind.
    async fn list(&self, kind: &str) -> Result<Vec<String>, Error> {
        self.check_mounted().await?;
        let output = self.long(self.call(&["list", kind, "--no-lock"], None)?).await?;
        Ok(String::from_utf8_lossy(&output).lines().map(Into::into).collect())
    }

    /// Makes a call whose time grows with the repository. It has no limit while the storage answers short calls.
    async fn long(&self, call: Call) -> Result<Vec<u8>, Error> {
        let probe = || async { short(self.call(&["cat", "config", "--no-lock"], None)?).await };
        while_answering(call.output(), probe).await
    }

    /// The mount of a dead file server hangs.
    async fn check_mounted(&self) -> Result<(), Error> {
        in_time(self.storage.location().check_mounted(&self.folder)).await
    }

    fn backup_call(&self, tags: &[&str]) -> io::Result<Call> {
        let mut call = self.call(&["backup", "--host=swarmd"], self.cache.as_deref())?;
        call.work = Work::Backup;
        call.command.args(tags.iter().map(|tag| format!("--tag={tag}")));
        Ok(call)
    }

    fn call(&self, arguments: &[&str], cache: Option<&Path>) -> io::Result<Call> {
        let mut call = Call::new("restic");
        self.storage.configure(&mut call, &format!("{}/{}", self.folder, self.name))?;
        match cache {
            Some(folder) => call.command.arg("--cache-dir").arg(folder),
            None => call.command.arg("--no-cache"),
        };

        call.command.env("RESTIC_PASSWORD", &*self.password).env("RESTIC_PROGRESS_FPS", "4");
        call.command.arg("--json").args(arguments);
        Ok(call)
    }
}

async fn short(call: Call) -> Result<Vec<u8>, Error> {
    in_time(call.output()).await
}

async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let silent = |_| Error::new(ErrorKind::Unreachable, "no answer within two minutes");
    tokio::time::timeout(SHORT_CALL_TIMEOUT, work).await.map_err(silent)?
}

/// Does `work`, and gives up only if a probe in between cannot reach the storage.
async fn while_answering<T, P: Future<Output = Result<Vec<u8>, Error>>>(
    work: impl Future<Output = Result<T, Error>>,
    probe: impl Fn() -> P,
) -> Result<T, Error> {
    let silence = async {
        loop {
            tokio::time::sleep(SHORT_CALL_TIMEOUT / 2).await;
            match probe().await {
                Err(error) if error.kind == ErrorKind::Unreachable => return error,
                Ok(_) | Err(_) => {}
            }
        }
    };
    tokio::select! {
        result = Box::pin(work) => result,
        error = Box::pin(silence) => Err(error),
    }
}

/// Reports a call's progress, and returns its summary if it is a backup.
async fn follow(call: Call, progress: &OnProgress<'_>) -> Result<Option<Summary>, Error> {
    let mut result = None;
    let on_line = |line: &[u8]| {
        match Message::parse(line) {
            Some(Message::Status(status)) => progress(status),
            Some(Message::Summary(summary)) => result = Some(summary),
            None => {}
        }
        Ok(())
    };
    call.run(on_line).await?;
    Ok(result)
}

fn no_summary() -> Error {
    Error::new(ErrorKind::Other, "it has reported no snapshot")
}

#[cfg(test)]
mod tests;
