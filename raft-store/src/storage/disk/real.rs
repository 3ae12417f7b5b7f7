//! Files of the operating system.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// An open file. It is `None` only while it is dropped.
#[derive(Debug)]
pub(crate) struct File(Option<fs::File>);

impl File {
    const fn new(file: fs::File) -> Self {
        Self(Some(file))
    }

    const fn open(&self) -> &fs::File {
        self.0.as_ref().expect("only `drop` takes the file")
    }

    pub(crate) fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.open().write_all_at(bytes, offset)
    }

    pub(crate) fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.open().read_exact_at(bytes, offset)
    }

    /// Makes the contents and the length durable, as fdatasync does.
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        self.open().sync_data()
    }

    pub(crate) fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.open().set_len(bytes)
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        self.open().metadata().map(|metadata| metadata.len())
    }
}

/// Closing a removed file frees its blocks, which waits for the disk. The last owner of a purged segment or a
/// replaced snapshot may be an async task, which must not wait.
impl Drop for File {
    fn drop(&mut self) {
        let is_removed = self.open().metadata().is_ok_and(|metadata| metadata.nlink() == 0);
        if is_removed && tokio::runtime::Handle::try_current().is_ok() {
            let file = self.0.take();
            // If no thread can be started, the file is closed here.
            let _ = std::thread::Builder::new().spawn(move || drop(file));
        }
    }
}

pub(crate) fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .truncate(true)
        .read(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .map(File::new)
}

pub(crate) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path).map(File::new)
}

pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)
}

pub(crate) fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path())).collect()
}

pub(crate) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    fs::File::open(dir)?.sync_all()
}
