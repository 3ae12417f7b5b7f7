//! Resolves paths below the top folder of a tree.
//!
//! Each step opens one name in an open folder, and follows no symlink. No step goes up. So neither a symlink
//! nor a rename leads out of the tree, and paths may be longer than `PATH_MAX`.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Statx, StatxFlags};
use rustix::io::{self, Errno};

use crate::error::{Context, Result};
use crate::path::TreePath;

pub struct Root {
    path: PathBuf,
    top: File,
    /// The name of the only entry, if the tree is a single file. `top` is then the file's folder.
    pub single_file: Option<OsString>,
    /// The parent of the latest path, which the next path most often shares.
    parent: Option<(TreePath, OwnedFd)>,
}

impl Root {
    /// Refuses a path with a symlink, since a task may be able to replace the tree or a folder above it.
    pub fn open(path: &Path) -> Result<Self> {
        let is_file = path.symlink_metadata().context("open", path)?.is_file();
        let single_file = path.file_name().filter(|_| is_file).map(OsString::from);
        let folder = path.parent().filter(|_| is_file).unwrap_or(path);

        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let top = rustix::fs::openat2(CWD, folder, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS);
        Ok(Self { path: path.to_owned(), top: top.context("open", path)?.into(), single_file, parent: None })
    }

    pub fn locate<'a>(&'a mut self, path: &'a TreePath) -> io::Result<Place<'a>> {
        let wanted = path.parent();
        let folder = match self.parent.take() {
            Some((parent, folder)) if parent == wanted => folder,
            _ => self.descend(&wanted)?,
        };

        let (_, folder) = &*self.parent.insert((wanted, folder));
        Ok(Place { folder: folder.as_fd(), name: path.name() })
    }

    fn descend(&self, path: &TreePath) -> io::Result<OwnedFd> {
        path.names().try_fold(io::fcntl_dupfd_cloexec(&self.top, 0)?, |folder, name| {
            Place { folder: folder.as_fd(), name }.open(OFlags::PATH | OFlags::DIRECTORY)
        })
    }

    /// Fails if any write to the file system has failed since the tree was opened.
    pub fn sync_file_system(&self) -> Result<()> {
        rustix::fs::syncfs(&self.top).context("sync", &self.path)?;
        // On ext4 without a journal, `syncfs` writes the last metadata after it has flushed the disk's cache.
        self.top.sync_all().context("sync", &self.path)
    }
}

/// A name in an open folder.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub folder: BorrowedFd<'a>,
    pub name: &'a OsStr,
}

impl Place<'_> {
    pub fn stat(self) -> io::Result<Statx> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
        rustix::fs::statx(self.folder, self.name, flags, StatxFlags::BASIC_STATS)
    }

    pub fn open(self, flags: OFlags) -> io::Result<OwnedFd> {
        rustix::fs::openat(self.folder, self.name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
    }

    /// Opens a regular file. Any other kind counts as missing, since even opening a device can have effects.
    pub fn open_file(self, flags: OFlags) -> io::Result<File> {
        let handle = self.open(OFlags::PATH)?;
        if file_type(&stat(&handle)?) != FileType::RegularFile {
            return Err(Errno::NOENT);
        }

        let flags = flags | OFlags::NOATIME | OFlags::CLOEXEC;
        Ok(rustix::fs::open(proc_path(handle.as_fd()), flags, Mode::empty())?.into())
    }

    /// A path for calls that take no descriptor. They must not follow a symlink at its end.
    pub fn path(self) -> PathBuf {
        proc_path(self.folder).join(self.name)
    }
}

pub fn proc_path(descriptor: BorrowedFd<'_>) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into()
}

pub fn stat(file: impl AsFd) -> io::Result<Statx> {
    rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS)
}

pub fn file_type(stat: &Statx) -> FileType {
    FileType::from_raw_mode(stat.stx_mode.into())
}

/// The device and the number of an inode. Each subvolume of btrfs is a device with numbers of its own.
pub type Inode = (u64, u64);

pub fn inode(stat: &Statx) -> Inode {
    (rustix::fs::makedev(stat.stx_dev_major, stat.stx_dev_minor), stat.stx_ino)
}

/// Returns `None` if the entry, or a folder above it, has been removed or replaced.
pub fn unless_vanished<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        result => result.map(Some),
    }
}
