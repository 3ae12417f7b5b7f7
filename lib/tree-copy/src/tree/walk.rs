//! Visits the entries of a tree in the order of their paths, and leaves out those that vanish meanwhile.

use std::path::Path;

use rustix::fs::{FileType, OFlags, Statx, StatxAttributes};
use rustix::io::{self, Errno};

use super::listing::Batch;
use super::root::{Place, Root, file_type, unless_vanished};
use super::xattrs;
use crate::entry::{Attributes, Entry, Kind};
use crate::error::{Context, Error, Result};
use crate::path::TreePath;
use crate::progress::{Meter, Observer};

/// The memory for the names in all open folders. A folder may take half of what its parents have left.
const LISTING_BYTES: usize = if cfg!(test) { 4 << 10 } else { 64 << 20 };
const MIN_BATCH_BYTES: usize = 2 << 10;

pub struct Walk {
    pub root: Root,
    start: Option<TreePath>,
    folders: Vec<(TreePath, Batch)>,
}

impl Walk {
    pub fn new(tree: &Path) -> Result<Self> {
        Ok(Self { root: Root::open(tree)?, start: Some(TreePath::ROOT), folders: Vec::new() })
    }

    /// Continues with this entry, and ends after the last one below it.
    pub fn restart_at(&mut self, top: TreePath) {
        self.folders.clear();
        self.start = Some(top);
    }

    pub fn next(&mut self) -> Result<Option<(TreePath, Statx)>> {
        while let Some(path) = self.next_path()? {
            let stat = unless_vanished(self.root.locate(&path).and_then(Place::stat));
            let Some(stat) = stat.context("inspect", &path)? else { continue };

            let is_top = path == TreePath::ROOT || self.root.single_file.is_some();
            if stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) && !is_top {
                return Err(unsupported(&path, "it is a mount point; unmount it first"));
            }
            if file_type(&stat) == FileType::Directory {
                self.list(path.clone(), b"")?;
            }
            return Ok(Some((path, stat)));
        }
        Ok(None)
    }

    fn next_path(&mut self) -> Result<Option<TreePath>> {
        while let Some((folder, batch)) = self.folders.last_mut() {
            if let Some(name) = batch.names.next() {
                return folder.join(&name).map(Some).map_err(|reason| unsupported(folder, reason));
            }
            if let Some((folder, Batch { next: Some(first), .. })) = self.folders.pop() {
                self.list(folder, &first)?;
            }
        }
        Ok(self.start.take())
    }

    fn list(&mut self, path: TreePath, first: &[u8]) -> Result<()> {
        if let Some(name) = &self.root.single_file {
            self.folders.push((path, Batch::of(name.as_encoded_bytes())));
            return Ok(());
        }

        let used: usize = self.folders.iter().map(|(_, batch)| batch.memory_bytes).sum();
        let max_bytes = (LISTING_BYTES.saturating_sub(used) / 2).max(MIN_BATCH_BYTES);

        let folder =
            self.root.locate(&path).and_then(|place| place.open(OFlags::DIRECTORY | OFlags::NOATIME));
        let batch = folder.and_then(|folder| Batch::read(folder, first, max_bytes));
        let batch = unless_vanished(batch).context("list", &path)?;
        self.folders.push((path, batch.unwrap_or_default()));
        Ok(())
    }

    /// Adds what `stat` does not tell about the latest entry. Returns `None` if it has vanished.
    pub fn describe(&mut self, path: &TreePath, stat: &Statx) -> Result<Option<Entry>> {
        if self.root.single_file.is_some() && *path == TreePath::ROOT {
            // The file's real folder is no part of the tree, so its changes must not count.
            let attributes = Attributes { mode: 0o700, ..Attributes::default() };
            return Ok(Some(Entry {
                path: TreePath::ROOT,
                kind: Kind::Folder,
                attributes,
                size: 0,
                allocated: 0,
            }));
        }

        let place = self.root.locate(path);
        let details = place.and_then(|place| Ok((kind(place, stat)?, xattrs::read(&place.path())?)));
        let (kind, xattrs) = match unless_vanished(details) {
            Ok(Some(details)) => details,
            Ok(None) => {
                // A folder may come back, and its entries must not appear without it.
                self.folders.pop_if(|(folder, _)| folder == path);
                return Ok(None);
            }
            Err(Errno::TOOBIG) => return Err(unsupported(path, "its extended attributes are too large")),
            Err(error) => return Err(error).context("inspect", path),
        };

        let attributes = Attributes {
            owner: stat.stx_uid,
            group: stat.stx_gid,
            mode: stat.stx_mode & 0o7777,
            accessed: stat.stx_atime.into(),
            modified: stat.stx_mtime.into(),
            xattrs,
        };
        let size = if kind == Kind::File { stat.stx_size } else { 0 };
        Ok(Some(Entry { path: path.clone(), kind, attributes, size, allocated: allocated(stat) }))
    }
}

fn kind(place: Place<'_>, stat: &Statx) -> io::Result<Kind> {
    let device = rustix::fs::makedev(stat.stx_rdev_major, stat.stx_rdev_minor);
    Ok(match file_type(stat) {
        FileType::Directory => Kind::Folder,
        FileType::RegularFile => Kind::File,
        FileType::Symlink => match rustix::fs::readlinkat(place.folder, place.name, Vec::new()) {
            // Another kind of entry has replaced the symlink.
            Err(Errno::INVAL) => return Err(Errno::NOENT),
            target => Kind::Symlink(target?.into_bytes()),
        },
        FileType::Fifo => Kind::Fifo,
        FileType::Socket => Kind::Socket,
        FileType::CharacterDevice => Kind::CharacterDevice(device),
        FileType::BlockDevice => Kind::BlockDevice(device),
        FileType::Unknown => return Err(Errno::NOTSUP),
    })
}

/// The length of a file without its holes.
fn allocated(stat: &Statx) -> u64 {
    match file_type(stat) {
        FileType::RegularFile => stat.stx_size.min(stat.stx_blocks * 512),
        _ => 0,
    }
}

fn unsupported(path: &TreePath, reason: &str) -> Error {
    Error::Unsupported { path: path.into(), reason: reason.to_owned() }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Includes the top folder.
    pub entries: u64,
    /// The contents of all files, without holes.
    pub bytes: u64,
}

impl Usage {
    pub(crate) fn count(&mut self, stat: &Statx) {
        self.entries += 1;
        // Each name of a file accounts for its share.
        self.bytes += allocated(stat) / u64::from(stat.stx_nlink.max(1));
    }
}

pub fn measure(tree: &Path, observer: &dyn Observer) -> Result<Usage> {
    let mut walk = Walk::new(tree)?;
    let mut meter = Meter::new(observer);
    let mut usage = Usage::default();

    while let Some((_, stat)) = walk.next()? {
        usage.count(&stat);
        meter.progress.entries += 1;
        meter.tick()?;
    }
    Ok(usage)
}
