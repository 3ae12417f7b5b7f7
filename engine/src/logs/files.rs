//! The files with a container's output: `json.log`, and after rotations `json.log.1` (the newest of them), `json.log.2`
//! and so on. A compressed one has `.gz` behind its number.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::read::GzDecoder;
use flate2::{Compression, GzBuilder};

/// The largest number of files that a reader has open. It leaves older ones out.
const MAX_FILES: usize = 1000;
const NAMES_PAUSE: Duration = Duration::from_millis(1);
const NAMES_ATTEMPTS: usize = 1000;

pub(crate) fn current(directory: &Path) -> PathBuf {
    directory.join("json.log")
}

fn rotated(directory: &Path, number: usize, is_compressed: bool) -> PathBuf {
    directory.join(format!("json.log.{number}{}", if is_compressed { ".gz" } else { "" }))
}

fn lock(directory: &Path) -> PathBuf {
    directory.join("lock")
}

/// The lock that the logger holds as long as it runs. The file contains its process id until it has finished.
pub(super) struct Lock(File);

impl Lock {
    /// Creates the directory, and waits for the logger of an earlier run.
    pub(super) fn acquire(directory: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        // A new file gets its name when it is locked, since readers take one without a lock for the end of the output.
        let path = lock(directory);
        let first_path = if path.exists() { path.clone() } else { directory.join("lock.new") };
        let file = File::options().create(true).append(true).open(&first_path)?;
        file.lock()?;
        file.set_len(0)?;
        // On a full disk the container runs all the same, and its logger is not watched.
        let _ = (&file).write_all(format!("{}\n", std::process::id()).as_bytes());
        std::fs::rename(first_path, path)?;
        Ok(Self(file))
    }

    /// Records that the logger has read the output to its end.
    pub(super) fn finish(self) {
        let _ = self.0.set_len(0);
    }
}

impl Drop for Lock {
    /// The kernel reports to followers that the file is closed, and only then releases a lock that is still held.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// The process id of a logger that runs or was killed. Loggers of 0.3 and earlier record none.
pub(super) fn unfinished_logger(directory: &Path) -> Option<i32> {
    std::fs::read_to_string(lock(directory)).ok()?.strip_suffix('\n')?.parse().ok()
}

/// Returns whether the logger has ended, or `None` if there was none yet.
pub(super) fn ended(directory: &Path) -> io::Result<Option<bool>> {
    let Some(file) = or_absent(File::open(lock(directory)))? else { return Ok(None) };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(true)),
        Err(TryLockError::WouldBlock) => Ok(Some(false)),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Locks the directory, so that no reader opens the files in the middle of a rotation. After a second it returns without
/// the lock, since the other process may be suspended.
pub(super) fn hold_names(directory: &Path, try_lock: fn(&File) -> Result<(), TryLockError>) -> Option<File> {
    let directory = File::open(directory).ok()?;
    for _ in 0..NAMES_ATTEMPTS {
        match try_lock(&directory) {
            Err(TryLockError::WouldBlock) => std::thread::sleep(NAMES_PAUSE),
            locked => return locked.ok().map(|()| directory),
        }
    }
    None
}

/// Gives each file the next number, and removes the one that would exceed `kept` rotated files.
pub(super) fn shift(directory: &Path, kept: usize) -> io::Result<()> {
    let form = |number| [false, true].into_iter().find(|form| rotated(directory, number, *form).exists());
    let existing = (1..=kept).map_while(|number| Some((number, form(number)?)));
    for (number, is_compressed) in Vec::from_iter(existing).into_iter().rev() {
        let path = rotated(directory, number, is_compressed);
        match number == kept {
            true => std::fs::remove_file(path)?,
            false => std::fs::rename(path, rotated(directory, number + 1, is_compressed))?,
        }
    }
    let away = match kept {
        0 => std::fs::remove_file(current(directory)),
        _ => std::fs::rename(current(directory), rotated(directory, 1, false)),
    };
    // The file may be missing, if a user has removed it or an earlier rotation has failed.
    or_absent(away).map(drop)
}

/// Replaces the file that was rotated last. The comment in gzip's header has the inode of the original, by which a
/// follower finds its place.
pub(super) fn compress(directory: &Path) -> io::Result<()> {
    let (path, unfinished) = (rotated(directory, 1, false), directory.join("compressing"));
    let mut original = File::open(&path)?;
    let header = GzBuilder::new().comment(original.metadata()?.ino().to_string());
    let mut encoder = header.write(File::create(&unfinished)?, Compression::fast());
    if let Err(error) = io::copy(&mut original, &mut encoder).and_then(|_| encoder.finish()?.sync_data()) {
        std::fs::remove_file(unfinished)?;
        return Err(error);
    }
    std::fs::rename(unfinished, rotated(directory, 1, true))?;
    std::fs::remove_file(path)
}

/// An open file, which reads as its records. It stays the same when it is rotated, compressed or removed.
pub(super) struct OpenFile {
    pub file: File,
    pub is_compressed: bool,
    inode: u64,
    /// The inode of the file from which this one was compressed.
    original: Option<u64>,
    /// The bytes of records that a compressed file leaves out. Only the first read decompresses them.
    skipped: u64,
    decoder: Option<Box<GzDecoder<File>>>,
}

impl OpenFile {
    fn open(path: &Path, is_compressed: bool) -> io::Result<Option<Self>> {
        let Some(file) = or_absent(File::open(path))? else { return Ok(None) };
        let original = || str::from_utf8(GzDecoder::new(&file).header()?.comment()?).ok()?.parse().ok();
        let (inode, original) = (file.metadata()?.ino(), is_compressed.then(original).flatten());
        Ok(Some(Self { file, is_compressed, inode, original, skipped: 0, decoder: None }))
    }

    /// The clone shares its position with the original.
    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { file: self.file.try_clone()?, decoder: None, ..*self })
    }

    /// Sets the position, in bytes of records.
    pub(super) fn start_at(&mut self, offset: u64) -> io::Result<()> {
        (self.skipped, self.decoder) = (offset, None);
        self.file.seek(SeekFrom::Start(offset)).map(drop)
    }

    fn decompress(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(decoder) = &mut self.decoder {
            return decoder.read(buffer);
        }
        self.file.rewind()?;
        let decoder = self.decoder.insert(Box::new(GzDecoder::new(self.file.try_clone()?)));
        io::copy(&mut decoder.as_mut().take(self.skipped), &mut io::sink())?;
        decoder.read(buffer)
    }
}

impl Read for OpenFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_compressed {
            return self.file.read(buffer);
        }
        match self.decompress(buffer) {
            // A damaged file ends early, so that the later ones can still be read.
            Err(error) if error.raw_os_error().is_none() => Ok(0),
            read => read,
        }
    }
}

/// Opens all files, the newest first.
pub(super) fn open_all(directory: &Path) -> io::Result<Vec<OpenFile>> {
    open_until(directory, |_| false)
}

/// Opens the files that were begun after `known`, the newest first.
pub(super) fn open_newer(directory: &Path, known: &OpenFile) -> io::Result<Vec<OpenFile>> {
    match or_absent(current(directory).metadata())? {
        // No newer file can have the inode of one that is open.
        Some(newest) if newest.ino() != known.inode => {
            open_until(directory, |file| file.inode == known.inode || file.original == Some(known.inode))
        }
        _ => Ok(Vec::new()),
    }
}

fn open_until(directory: &Path, is_known: impl Fn(&OpenFile) -> bool) -> io::Result<Vec<OpenFile>> {
    let _names = hold_names(directory, File::try_lock_shared);
    let mut found = Vec::from_iter(OpenFile::open(&current(directory), false)?);
    for number in 1..MAX_FILES {
        // The original is removed only when the compressed file has its name.
        let file = match OpenFile::open(&rotated(directory, number, false), false)? {
            None => OpenFile::open(&rotated(directory, number, true), true)?,
            plain => plain,
        };
        let Some(file) = file.filter(|file| !is_known(file)) else { break };
        // A logger of version 0.1 rotates without the lock, so a file may appear twice.
        if !found.iter().any(|opened| opened.inode == file.inode) {
            found.push(file);
        }
    }
    Ok(found)
}

fn or_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
