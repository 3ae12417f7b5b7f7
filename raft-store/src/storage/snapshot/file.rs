//! Reads and writes the frames of a snapshot file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Error;
use crate::host::random;
use crate::storage::disk::{self, File, at};
use crate::storage::key::{DataKey, KeyRing};

pub(crate) const FORMAT: u32 = 1;
const MAGIC: &[u8; 8] = b"SWSNAP\0\0";
const HEAD_BYTES: u64 = 12;
const FRAME_HEAD_BYTES: usize = 8;

/// The size of the frames that are written at once.
const WRITE_BYTES: usize = 1 << 20;

/// A finished snapshot. The file is removed when this is dropped, unless the snapshot was kept.
#[derive(Debug)]
pub struct SnapshotFile {
    path: PathBuf,
    file: Arc<File>,
    temporary: bool,
    /// The keys to read the file, even after the store has removed them.
    keys: Arc<KeyRing>,
    /// The epoch of the data key of the file, or an earlier one.
    epoch: u64,
}

impl SnapshotFile {
    pub(super) fn open(path: &Path, key: &DataKey) -> Result<Self, Error> {
        let file = disk::open(path).map_err(at(path))?;
        let keys = key.pinned();
        let (epoch, keys) = (keys.oldest_epoch(), copied(&keys));
        Ok(Self { path: path.into(), file: Arc::new(file), temporary: false, keys, epoch })
    }

    pub(crate) const fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(super) fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    pub(super) fn rename(mut self, to: &Path) -> Result<Self, Error> {
        disk::rename(&self.path, to)?;
        self.temporary = false;
        let (file, keys) = (self.file.clone(), self.keys.clone());
        Ok(Self { path: to.into(), file, temporary: false, keys, epoch: self.epoch })
    }

    /// Returns the nonce of the first frame. It identifies this file, since another snapshot of the same state has
    /// another one.
    pub(crate) fn id(&self) -> Result<[u8; seal::NONCE_BYTES], Error> {
        let mut id = [0; seal::NONCE_BYTES];
        self.file.read_exact_at(&mut id, HEAD_BYTES + FRAME_HEAD_BYTES as u64).map_err(at(&self.path))?;
        Ok(id)
    }

    pub(crate) fn reader(&self) -> Result<Reader, Error> {
        let mut head = [0; HEAD_BYTES as usize];
        if !read_whole(&self.file, &self.path, &mut head, 0)? || head[..8] != *MAGIC {
            return Err(Error::Damaged { path: self.path.clone(), frame: 0 });
        }
        let found = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
        if found != FORMAT {
            return Err(Error::Format { path: self.path.clone(), found });
        }
        let (path, file, key) = (self.path.clone(), self.file.clone(), self.keys.clone());
        Ok(Reader { path, file, key, frame: 0, offset: HEAD_BYTES })
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        if self.temporary {
            // If the removal fails, the next start repeats it.
            let _ = disk::remove(&self.path);
        }
    }
}

/// Copies the keys, so that this use of them does not count as a file in progress.
fn copied(keys: &KeyRing) -> Arc<KeyRing> {
    Arc::new(keys.clone())
}

/// Returns the data that authenticates the position of a frame.
fn purpose(frame: u64, last: bool) -> [u8; 16] {
    let mut purpose = *b"snapshot________";
    purpose[7] = u8::from(last);
    purpose[8..].copy_from_slice(&frame.to_le_bytes());
    purpose
}

/// Turns chunks into the bytes of a snapshot file.
pub(super) struct Encoder {
    key: Arc<KeyRing>,
    frame: u64,
    /// The bytes that are not written yet.
    pending: Vec<u8>,
}

impl Encoder {
    pub(super) fn new(key: &DataKey) -> Self {
        Self { key: key.pinned(), frame: 0, pending: [&MAGIC[..], &FORMAT.to_le_bytes()].concat() }
    }

    /// Writes the chunks to `out` as a whole file.
    pub(super) fn stream(
        mut self,
        chunks: impl Iterator<Item = Vec<u8>>,
        out: &mut dyn io::Write,
    ) -> io::Result<()> {
        for chunk in chunks {
            self.put(&chunk, false);
            out.write_all(&self.pending)?;
            self.pending.clear();
        }
        self.put(&[], true);
        out.write_all(&self.pending)
    }

    fn put(&mut self, chunk: &[u8], last: bool) {
        let body = self.key.seal(&purpose(self.frame, last), chunk);
        let length = u32::try_from(body.len()).expect("chunks are bounded far below 4 GiB");
        let checksum = crc32fast::hash(&body);
        self.frame += 1;
        self.pending.extend_from_slice(&length.to_le_bytes());
        self.pending.extend_from_slice(&checksum.to_le_bytes());
        self.pending.extend_from_slice(&body);
    }
}

pub(crate) struct Writer {
    /// The new file, which is removed unless it is finished.
    target: SnapshotFile,
    encoder: Encoder,
    /// The offset at which the pending bytes will be written.
    offset: u64,
}

impl Writer {
    pub(super) fn create(dir: &Path, key: &DataKey) -> Result<Self, Error> {
        let path = dir.join(format!("snapshot-{:016x}.tmp", random::<u64>()));
        let file = Arc::new(disk::create(&path).map_err(at(&path))?);
        let encoder = Encoder::new(key);
        let (keys, epoch) = (copied(&encoder.key), encoder.key.epoch());
        let target = SnapshotFile { path, file, temporary: true, keys, epoch };
        Ok(Self { target, encoder, offset: 0 })
    }

    /// Returns the epoch of the data key that encrypts the file.
    pub(crate) fn epoch(&self) -> u64 {
        self.target.epoch
    }

    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        self.encoder.put(chunk, false);
        if self.encoder.pending.len() < WRITE_BYTES { Ok(()) } else { self.write() }
    }

    /// Finishes the file, which is durable once this returns.
    pub(crate) fn finish(mut self) -> Result<SnapshotFile, Error> {
        self.encoder.put(&[], true);
        self.write()?;
        disk::sync(&self.target.file, &self.target.path).map_err(at(&self.target.path))?;
        Ok(self.target)
    }

    fn write(&mut self) -> Result<(), Error> {
        let pending = &mut self.encoder.pending;
        self.target.file.write_all_at(pending, self.offset).map_err(at(&self.target.path))?;
        self.offset += pending.len() as u64;
        pending.clear();
        Ok(())
    }
}

pub(crate) struct Reader {
    path: PathBuf,
    file: Arc<File>,
    key: Arc<KeyRing>,
    frame: u64,
    offset: u64,
}

impl Reader {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the next chunk, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let damaged = || Error::Damaged { path: self.path.clone(), frame: self.frame };
        let body = self.body()?.ok_or_else(damaged)?;
        self.offset += (FRAME_HEAD_BYTES + body.len()) as u64;
        let chunk = self.key.open(&purpose(self.frame, false), &body);
        if chunk.is_none() && self.key.open(&purpose(self.frame, true), &body).is_none() {
            return Err(damaged());
        }
        self.frame += 1;
        Ok(chunk)
    }

    /// Returns the contents of the next frame, or `None` if it is damaged.
    fn body(&self) -> Result<Option<Vec<u8>>, disk::Error> {
        let mut head = [0; FRAME_HEAD_BYTES];
        if !read_whole(&self.file, &self.path, &mut head, self.offset)? {
            return Ok(None);
        }
        let [length, checksum] =
            [0, 4].map(|i| u32::from_le_bytes([head[i], head[i + 1], head[i + 2], head[i + 3]]));
        let end = self.offset + FRAME_HEAD_BYTES as u64 + u64::from(length);
        if end > self.file.len().map_err(at(&self.path))? {
            return Ok(None);
        }
        let mut body = vec![0; length as usize];
        let offset = self.offset + FRAME_HEAD_BYTES as u64;
        let is_whole = read_whole(&self.file, &self.path, &mut body, offset)?;
        Ok((is_whole && crc32fast::hash(&body) == checksum).then_some(body))
    }
}

/// Returns whether the file is long enough. After any other error it may be sound, and a later attempt may succeed.
fn read_whole(file: &File, path: &Path, bytes: &mut [u8], offset: u64) -> Result<bool, disk::Error> {
    match file.read_exact_at(bytes, offset) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(at(path)(error)),
        read => Ok(read.is_ok()),
    }
}
