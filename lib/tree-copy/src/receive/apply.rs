//! Applies the changes of one pass to a tree that nobody else writes to.
//!
//! Invariant: no sequence of changes touches anything outside the tree, or opens a device.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{Advice, AtFlags, FallocateFlags, FileType, Gid, Mode, OFlags, Timestamps, Uid};
use rustix::io::Errno;

use crate::disk::{self, MAX_SINGLE_SYNCS};
use crate::entry::{Attributes, Kind};
use crate::error::{Context, Error, Result};
use crate::path::TreePath;
use crate::protocol::{Change, Data, Sink};
use crate::tree::root::{Root, file_type};
use crate::tree::xattrs;

/// Writeback starts after this many consecutive bytes, so that little is left for the sync at the end.
const WRITEBACK_BYTES: u64 = 8 << 20;

pub struct Applier {
    root: Root,
    /// Resolves the targets of hard links.
    second_root: Root,
    open: Option<OpenFile>,
    unsynced: Unsynced,
}

enum Unsynced {
    Entries(Vec<(TreePath, OwnedFd)>),
    FileSystem,
}

impl Applier {
    pub fn new(tree: &Path) -> Result<Self> {
        let unsynced = Unsynced::Entries(Vec::new());
        Ok(Self { root: Root::open(tree)?, second_root: Root::open(tree)?, open: None, unsynced })
    }

    /// Makes all changes durable.
    pub fn sync(self) -> Result<()> {
        match self.unsynced {
            Unsynced::Entries(entries) => {
                entries.iter().try_for_each(|(path, entry)| rustix::fs::fsync(entry).context("sync", path))
            }
            Unsynced::FileSystem => self.root.sync_file_system(),
        }
    }

    fn remove(&mut self, path: &TreePath) -> Result<()> {
        if *path == TreePath::ROOT {
            return Err(Error::Protocol("the top folder cannot be replaced"));
        }
        let place = self.root.locate(path).context("remove", path)?;
        disk::remove(&place.path()).context("remove", path)
    }

    fn replace(&mut self, path: &TreePath, kind: &Kind) -> Result<()> {
        let mut created = self.create(path, kind);
        if created == Err(Errno::EXIST) {
            self.remove(path)?;
            created = self.create(path, kind);
        }
        created.context("create", path)
    }

    fn create(&mut self, path: &TreePath, kind: &Kind) -> rustix::io::Result<()> {
        let place = self.root.locate(path)?;
        let node = |kind, device| rustix::fs::mknodat(place.folder, place.name, kind, Mode::empty(), device);

        match kind {
            Kind::Folder => rustix::fs::mkdirat(place.folder, place.name, Mode::RWXU),
            Kind::File => {
                let file = place.open(OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
                self.open = Some(OpenFile::new(path.clone(), file.into()));
                Ok(())
            }
            Kind::Symlink(target) => rustix::fs::symlinkat(&target[..], place.folder, place.name),
            Kind::HardLink(first) => {
                self.unsynced = Unsynced::FileSystem;
                let first = self.second_root.locate(first)?;
                rustix::fs::linkat(first.folder, first.name, place.folder, place.name, AtFlags::empty())
            }
            Kind::Fifo => node(FileType::Fifo, 0),
            Kind::Socket => node(FileType::Socket, 0),
            Kind::CharacterDevice(device) => node(FileType::CharacterDevice, *device),
            Kind::BlockDevice(device) => node(FileType::BlockDevice, *device),
        }
    }

    fn open(&mut self, path: TreePath) -> Result<()> {
        let file = self.root.locate(&path).and_then(|place| place.open_file(OFlags::WRONLY));
        let file = file.context("open", &path)?;
        self.open = Some(OpenFile::new(path, file));
        Ok(())
    }

    fn edit(&mut self, edit: impl FnOnce(&mut OpenFile) -> io::Result<()>) -> Result<()> {
        let open = self.open.as_mut().ok_or(Error::Protocol("no file is open"))?;
        edit(open).context("write", &open.path)
    }

    /// The order matters: a new owner clears setuid bits and capabilities, and an ACL changes the mode.
    fn finish(&mut self, path: &TreePath, attributes: &Attributes) -> Result<()> {
        let written = self.open.take();
        let place = self.root.locate(path).context("inspect", path)?;
        let stat = place.stat().context("inspect", path)?;
        let kind = file_type(&stat);

        if stat.stx_uid != attributes.owner || stat.stx_gid != attributes.group {
            let owner = Some(Uid::from_raw_unchecked(attributes.owner));
            let group = Some(Gid::from_raw_unchecked(attributes.group));
            rustix::fs::chownat(place.folder, place.name, owner, group, AtFlags::SYMLINK_NOFOLLOW)
                .context("set the owner of", path)?;
        }
        xattrs::write(&place.path(), &attributes.xattrs, path)?;
        if kind != FileType::Symlink {
            let mode = Mode::from_raw_mode(attributes.mode.into());
            rustix::fs::chmodat(place.folder, place.name, mode, AtFlags::empty())
                .context("set the mode of", path)?;
        }
        let times = Timestamps {
            last_access: attributes.accessed.into(),
            last_modification: attributes.modified.into(),
        };
        rustix::fs::utimensat(place.folder, place.name, &times, AtFlags::SYMLINK_NOFOLLOW)
            .context("set the times of", path)?;

        let can_be_synced = matches!(kind, FileType::RegularFile | FileType::Directory);
        match &mut self.unsynced {
            Unsynced::Entries(entries) if can_be_synced && entries.len() < MAX_SINGLE_SYNCS => {
                // Only the descriptor that has written is sure to learn of a failed writeback.
                let entry = written.map_or_else(|| place.open(OFlags::RDONLY), |open| Ok(open.file.into()));
                entries.push((path.clone(), entry.context("open", path)?));
            }
            unsynced => *unsynced = Unsynced::FileSystem,
        }
        Ok(())
    }
}

impl Sink for Applier {
    fn apply(&mut self, change: Change, data: Data<'_>) -> Result<()> {
        failpoint::reached("tree-copy: change");
        match change {
            Change::Remove(path) => self.remove(&path),
            Change::Create(path, kind) => self.replace(&path, &kind),
            Change::Open(path) => self.open(path),
            Change::Resize(size) => self.edit(|open| open.file.set_len(size)),
            Change::Write { offset } => self.edit(|open| open.write(offset, data)),
            Change::PunchHole { offset, length } => self.edit(|open| open.punch_hole(offset, length)),
            Change::Finish(path, attributes) => self.finish(&path, &attributes),
        }
    }

    fn reflink(&mut self, file: &File) -> bool {
        self.open.as_ref().is_some_and(|open| rustix::fs::ioctl_ficlone(&open.file, file).is_ok())
    }
}

struct OpenFile {
    path: TreePath,
    file: File,
    /// The latest consecutive writes, whose writeback has not been started.
    dirty: Range<u64>,
}

impl OpenFile {
    fn new(path: TreePath, file: File) -> Self {
        Self { path, file, dirty: 0..0 }
    }

    fn write(&mut self, offset: u64, data: Data<'_>) -> io::Result<()> {
        if data.clone.is_some_and(|clone| self.share(clone, offset, data.bytes.len())) {
            return Ok(());
        }
        self.file.write_all_at(data.bytes, offset)?;

        // This advice starts the writeback of dirty pages, and leaves them in the cache. It drops clean pages,
        // which a task may soon want, so it is given only for ranges that were written as a whole.
        let start = if offset == self.dirty.end { self.dirty.start } else { offset };
        self.dirty = start..offset + data.bytes.len() as u64;
        let length = self.dirty.end - start;
        if length >= WRITEBACK_BYTES {
            rustix::fs::fadvise(&self.file, start, NonZeroU64::new(length), Advice::DontNeed)?;
            self.dirty.start = self.dirty.end;
        }
        Ok(())
    }

    /// Makes a reflink to a range of `clone`, and returns whether that has worked.
    fn share(&self, clone: &File, offset: u64, length: usize) -> bool {
        let mut from = offset;
        let mut to = offset;
        rustix::fs::copy_file_range(clone, Some(&mut from), &self.file, Some(&mut to), length) == Ok(length)
    }

    fn punch_hole(&self, offset: u64, length: u64) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(rustix::fs::fallocate(&self.file, flags, offset, length)?)
    }
}
