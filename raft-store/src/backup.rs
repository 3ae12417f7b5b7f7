//! Writes the whole state to one file that can be kept elsewhere, and reads it back to start a swarm from it.
//!
//! | head | magic 8, format 4, kind 1, zeros 3, time in s 8, salt 32, check 16; little-endian |
//! | --- | --- |
//! | rest | a snapshot file (`snapshot`), encrypted with a key that follows from head and passphrase |
//!
//! The key is Argon2id (RFC 9106: 64 MiB, 3 passes) of the passphrase, with everything before the check as its salt;
//! without a passphrase, of an empty one. So every byte is authenticated: a file that was cut short or altered is
//! refused, and a sealed file cannot be read without its passphrase. The check distinguishes a wrong passphrase from
//! damage.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use argon2::{Algorithm, Argon2, Params, Version};
use proto::snapshot_file::{SEALED, is_sealed};
use zeroize::Zeroizing;

use crate::error;
use crate::ids::{RaftId, Term};
use crate::options::Options;
use crate::raft::force_new_cluster::{self, InitialState};
use crate::raft_types::{SnapshotMeta, log_id, term};
use crate::state::machine::ReplicatedState;
use crate::state::tables::Tables;
use crate::storage::disk::{self, at};
use crate::storage::key::DataKey;
use crate::storage::snapshot::{self, LoadedSnapshot, Snapshots};
use crate::store::Store;
use crate::transaction::Transaction;
use crate::watch::View;

const MAGIC: &[u8; 8] = b"SWBACKUP";
const FORMAT: u32 = 1;
const SALT_BYTES: usize = 32;
const KEY_BYTES: usize = 32;
const CHECK_BYTES: usize = 16;
const SALTED_BYTES: usize = 16 + 8 + SALT_BYTES;
const HEAD_BYTES: usize = SALTED_BYTES + CHECK_BYTES;

const OPEN: u8 = 0;

/// The size of the buffer for copying a file.
const COPIED_BYTES: usize = 256 << 10;

/// KiB and passes of Argon2id: the second choice of RFC 9106, for machines with little memory. Unit tests derive many
/// keys, which need not be strong.
const MEMORY_KIB: u32 = if cfg!(test) { 64 } else { 64 << 10 };
const PASSES: u32 = 3;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the file is not a snapshot of a swarm")]
    Foreign,
    #[error(
        "the snapshot has format {found}, but this version reads format {FORMAT}: use the version that wrote it"
    )]
    Format { found: u32 },
    #[error("the snapshot is sealed: its passphrase is needed (--passphrase-file)")]
    Sealed,
    #[error("the snapshot is not sealed: try again without a passphrase")]
    Unsealed,
    #[error("the passphrase is not the one with which the snapshot was sealed; spaces at its ends count too")]
    Passphrase,
    #[error("the snapshot is damaged: it was cut short or altered")]
    Damaged,
    #[error("the snapshot holds no swarm")]
    Empty,
    #[error("cannot read or write the snapshot file")]
    Disk(#[from] disk::Error),
    #[error(transparent)]
    Content(snapshot::Error),
}

impl From<snapshot::Error> for Error {
    fn from(error: snapshot::Error) -> Self {
        match error {
            snapshot::Error::Damaged { .. } => Self::Damaged,
            snapshot::Error::Disk(error) => Self::Disk(error),
            other => Self::Content(other),
        }
    }
}

/// The contents of a backup file.
pub struct Backup {
    pub(crate) initial: InitialState,
    /// True if a passphrase was needed.
    pub sealed: bool,
    pub taken_at: SystemTime,
}

impl Backup {
    /// Returns the objects in the backup.
    pub fn view(&self) -> View {
        View::from(self.initial.state.tables.clone())
    }

    /// Writes a backup of `store`, sealed if the passphrase is not empty. It needs no space on the manager's disk.
    ///
    /// # Errors
    /// Writing to `out` fails.
    pub fn write(store: &Store, passphrase: &str, out: &mut dyn Write) -> io::Result<()> {
        Self::write_view(store, &store.view(), passphrase, out)
    }

    /// Like [`write`](Self::write), for an earlier view of the store.
    ///
    /// # Errors
    /// Writing to `out` fails.
    pub fn write_view(store: &Store, view: &View, passphrase: &str, out: &mut dyn Write) -> io::Result<()> {
        let term = store.term();
        let now = store.now();
        let head = head(passphrase, now);
        let derived = DerivedKey::of(&head, passphrase);
        let state = ReplicatedState { tables: Tables::clone(view), ..ReplicatedState::default() };
        let last_log_id = Some(log_id(term, view.index()));
        let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
        out.write_all(&head)?;
        out.write_all(derived.check())?;
        snapshot::stream(&derived.key(), &meta, &state, out)
    }

    /// Reads a backup. `passphrase` is empty if there is none. `scratch` is a directory for the use of this call, which
    /// makes it and removes it.
    ///
    /// # Errors
    /// The file is no backup, is damaged, or was sealed with another passphrase.
    pub fn read(from: &mut impl Read, passphrase: &str, scratch: &Path) -> Result<Self, Error> {
        let head = read_head(from)?;
        match (is_sealed(&head), passphrase) {
            (true, "") => return Err(Error::Sealed),
            (false, given) if !given.is_empty() => return Err(Error::Unsealed),
            _ => {}
        }
        let (salted, found) = head.split_at(SALTED_BYTES);
        let derived = DerivedKey::of(salted, passphrase);
        if derived.check() != found {
            return Err(if is_sealed(&head) { Error::Passphrase } else { Error::Damaged });
        }
        let scratch = ScratchDir::make(scratch)?;
        let path = scratch.0.join(snapshot::file_name(&SnapshotMeta::default()));
        copy(from, &path).map_err(at(&path))?;
        let snapshots = Snapshots::new(&scratch.0, derived.key())?;
        let LoadedSnapshot { meta, state, .. } = snapshots.load(0..0)?.ok_or(Error::Damaged)?;
        if state.tables.cluster().is_none() {
            return Err(Error::Empty);
        }
        let term = meta.last_log_id.map_or(Term(0), |last| term(&last));
        let taken_at = taken_at(&head).ok_or(Error::Damaged)?;
        Ok(Self { initial: InitialState { state, term }, sealed: is_sealed(&head), taken_at })
    }
}

fn copy(from: &mut impl Read, path: &Path) -> io::Result<()> {
    let file = disk::create(path)?;
    let (mut chunk, mut offset) = (vec![0; COPIED_BYTES], 0);
    loop {
        let read = from.read(&mut chunk)?;
        if read == 0 {
            return Ok(());
        }
        file.write_all_at(&chunk[..read], offset)?;
        offset += read as u64;
    }
}

fn head(passphrase: &str, now: SystemTime) -> [u8; SALTED_BYTES] {
    let mut head = [0; SALTED_BYTES];
    head[..8].copy_from_slice(MAGIC);
    head[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    head[12] = if passphrase.is_empty() { OPEN } else { SEALED };
    let taken = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    head[16..24].copy_from_slice(&taken.as_secs().to_le_bytes());
    head[24..].copy_from_slice(&rand::random::<[u8; SALT_BYTES]>());
    head
}

fn read_head(from: &mut impl Read) -> Result<[u8; HEAD_BYTES], Error> {
    let mut head = [0; HEAD_BYTES];
    from.read_exact(&mut head).map_err(|_| Error::Foreign)?;
    if head[..8] != *MAGIC {
        return Err(Error::Foreign);
    }
    let found = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
    if found != FORMAT {
        return Err(Error::Format { found });
    }
    Ok(head)
}

/// `None` for a time that cannot be printed. Anybody can make a valid file that is not sealed.
fn taken_at(head: &[u8]) -> Option<SystemTime> {
    const YEAR_10000: u64 = 253_402_300_800;
    let seconds = u64::from_le_bytes(*head[16..].first_chunk()?);
    (seconds < YEAR_10000).then(|| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
}

/// The encryption key and the check, derived from the passphrase.
struct DerivedKey(Zeroizing<[u8; KEY_BYTES + CHECK_BYTES]>);

impl DerivedKey {
    fn of(salted: &[u8], passphrase: &str) -> Self {
        let mut derived = Zeroizing::new([0; KEY_BYTES + CHECK_BYTES]);
        let params = Params::new(MEMORY_KIB, PASSES, 1, Some(derived.len()));
        let params = params.expect("these are within the bounds of RFC 9106");
        let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let hashed = argon.hash_password_into(passphrase.as_bytes(), salted, &mut derived[..]);
        hashed.expect("salt and output have lengths that RFC 9106 allows");
        Self(derived)
    }

    fn key(&self) -> DataKey {
        DataKey::of(self.0.first_chunk().expect("the key comes first"))
    }

    fn check(&self) -> &[u8] {
        &self.0[KEY_BYTES..]
    }
}

/// A temporary directory, removed with its contents when this is dropped.
struct ScratchDir(PathBuf);

impl ScratchDir {
    fn make(path: &Path) -> Result<Self, Error> {
        let scratch = Self(path.into());
        scratch.remove();
        disk::create_dir(path)?;
        Ok(scratch)
    }

    fn remove(&self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::error!(path = %self.0.display(), %error, "a temporary directory cannot be removed: remove it by hand");
        }
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        self.remove();
    }
}

impl Store {
    /// Makes a group of this member alone from a backup, in place of the contents of the directory.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn restore(
        options: &Options,
        backup: Backup,
        change: impl FnOnce(&mut Transaction, RaftId),
    ) -> Result<(), error::Error> {
        force_new_cluster::create_group(options, backup.initial, change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Actor;
    use crate::fixtures::cluster;

    async fn written(passphrase: &str) -> (tempfile::TempDir, Vec<u8>) {
        let store = Store::in_memory();
        let create = |tx: &mut Transaction| {
            tx.create(cluster());
            Ok::<_, std::convert::Infallible>(())
        };
        store.update(&Actor::System, create).await.unwrap();
        let (dir, mut out) = (tempfile::tempdir().unwrap(), Vec::new());
        Backup::write(&store, passphrase, &mut out).unwrap();
        (dir, out)
    }

    fn read(dir: &tempfile::TempDir, bytes: &[u8], passphrase: &str) -> Result<Backup, Error> {
        let read = Backup::read(&mut &bytes[..], passphrase, &dir.path().join("scratch"));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "temporary files are left");
        read
    }

    #[tokio::test]
    async fn a_backup_is_read_only_with_its_passphrase() {
        for passphrase in ["", "correct horse"] {
            let (dir, bytes) = written(passphrase).await;
            let backup = read(&dir, &bytes, passphrase).unwrap();
            assert_eq!((backup.initial.term, backup.sealed), (Term(1), !passphrase.is_empty()));
            assert_eq!(backup.view().cluster().unwrap().id, cluster().id);
            let name = cluster().spec.annotations.name;
            assert!(!bytes.windows(name.len()).any(|window| window == name.as_bytes()));
        }
        let (dir, bytes) = written("correct horse").await;
        assert!(matches!(read(&dir, &bytes, ""), Err(Error::Sealed)));
        assert!(matches!(read(&dir, &bytes, "wrong horse"), Err(Error::Passphrase)));
        let (dir, bytes) = written("").await;
        assert!(matches!(read(&dir, &bytes, "any"), Err(Error::Unsealed)));
    }

    #[tokio::test]
    async fn truncated_and_altered_backups_are_refused() {
        let (dir, bytes) = written("").await;
        for length in [0, 7, HEAD_BYTES - 1] {
            assert!(matches!(read(&dir, &bytes[..length], ""), Err(Error::Foreign)), "{length}");
        }
        for length in [HEAD_BYTES, HEAD_BYTES + 20, bytes.len() / 2, bytes.len() - 1] {
            assert!(matches!(read(&dir, &bytes[..length], ""), Err(Error::Damaged)), "{length}");
        }
        let altered = |at: usize| {
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            read(&dir, &altered, "")
        };
        assert!(matches!(altered(0), Err(Error::Foreign)));
        assert!(matches!(altered(8), Err(Error::Format { .. })));
        // The format of the snapshot file follows its magic number, and is read before the frames are checked.
        let inner_format = HEAD_BYTES + 8..HEAD_BYTES + 12;
        for at in 13..bytes.len() {
            let refused = altered(at);
            if inner_format.contains(&at) {
                assert!(matches!(refused, Err(Error::Content(snapshot::Error::Format { .. }))), "{at}");
            } else {
                assert!(matches!(refused, Err(Error::Damaged)), "{at}");
            }
        }
    }

    #[test]
    fn a_time_beyond_the_calendar_is_refused() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 31);
        assert_eq!(taken_at(&head("", time)), Some(time));
        assert_eq!(taken_at(&head("", time + Duration::from_secs(1 << 40))), None);
        assert_eq!(taken_at(&[0xff; HEAD_BYTES]), None);
    }
}
