//! Lists a folder or a file, and packs it as a tar archive with gzip.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, EntryType, Header};

use crate::index::{ROOT, SUITS_READER};
use crate::origin::{Checkout, Mark, Origin};
use crate::{MAX_BYTES, MAX_ENTRIES, names};

/// The most that an entry takes in an archive beside its content, unless its name is very long.
const ENTRY_BYTES: u64 = 2048;
/// Larger folders are compressed quickly instead of well.
const QUICK_FROM_BYTES: u64 = 32 << 20;

/// The files from which a folder is packed.
pub trait Tree {
    /// Follows symlinks.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// Returns the paths in a folder, in any order. Follows no symlinks among them.
    fn entries(&self, folder: &Path) -> io::Result<Vec<(PathBuf, Metadata)>>;

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>>;

    /// Returns the path without symlinks. It need not exist.
    fn resolve(&self, path: &Path) -> PathBuf {
        path.into()
    }

    /// Returns the files in `folder` that Git tracks, by their paths from there.
    fn tracked_files(&self, _folder: &Path) -> Vec<PathBuf> {
        Vec::new()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub kind: Kind,
    pub mode: u32,
    /// The user and the group. `None` stands for those of the container.
    pub owner: Option<(u32, u32)>,
    /// Seconds since 1970.
    pub modified: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Folder,
    File {
        size_bytes: u64,
    },
    Symlink(PathBuf),
    /// A socket, a pipe or a device.
    Special,
}

/// The entries of an archive.
pub struct Folder {
    /// The root is the first, and a folder comes before its content.
    entries: Vec<Listed>,
    bytes: u64,
    /// The sockets, pipes and devices, which no archive has.
    pub skipped: Vec<PathBuf>,
}

struct Listed {
    /// In the archive.
    name: PathBuf,
    /// In the tree.
    path: PathBuf,
    metadata: Metadata,
    mark: Mark,
}

impl Metadata {
    /// A folder that does not exist yet.
    pub const NEW_FOLDER: Self = Self { kind: Kind::Folder, mode: 0o755, owner: None, modified: 0 };
}

impl Folder {
    /// Lists `root`. The archive of a file has one entry with the file's name.
    ///
    /// Paths of `needed` that do not exist become empty folders. The folders of `hollow` are listed without their content.
    ///
    /// # Errors
    /// A folder cannot be read, or the limits are passed, which gives [`ErrorKind::FileTooLarge`].
    pub fn list(tree: &dyn Tree, root: &Path, needed: &[&Path], hollow: &[&Path]) -> io::Result<Self> {
        let mut folder = Self { entries: Vec::new(), bytes: 0, skipped: Vec::new() };
        let metadata = match tree.metadata(root) {
            Err(error) if error.kind() == ErrorKind::NotFound => Metadata::NEW_FOLDER,
            found => found.map_err(|error| unreadable(root, &error))?,
        };
        if metadata.kind != Kind::Folder {
            folder.add(ROOT.into(), root.into(), Metadata::NEW_FOLDER)?;
            folder.add(root.file_name().unwrap_or_default().into(), root.into(), metadata)?;
            return Ok(folder);
        }

        let mut unread = vec![(root.to_owned(), metadata)];
        while let Some((path, metadata)) = unread.pop() {
            if metadata.kind == Kind::Folder {
                unread.extend(content(tree, &path, needed, hollow)?.into_iter().rev());
            }
            let name = path.strip_prefix(root).map_err(io::Error::other)?;
            let name = if path == root { ROOT.into() } else { name.to_owned() };
            folder.add(name, path, metadata)?;
        }
        Ok(folder)
    }

    fn add(&mut self, name: PathBuf, path: PathBuf, metadata: Metadata) -> io::Result<()> {
        match metadata.kind {
            Kind::Special => {
                self.skipped.push(path);
                return Ok(());
            }
            Kind::File { size_bytes } => self.bytes = self.bytes.saturating_add(size_bytes),
            Kind::Folder | Kind::Symlink(_) => {}
        }
        self.entries.push(Listed { name, path, metadata, mark: Mark::default() });

        if self.bytes > MAX_BYTES || self.entries.len() > MAX_ENTRIES {
            let reason = format!("it has more than {} GiB or {MAX_ENTRIES} files", MAX_BYTES >> 30);
            return Err(io::Error::new(ErrorKind::FileTooLarge, reason));
        }
        Ok(())
    }

    /// Records the origin of each entry, so that no other checkout takes away what only this one has.
    pub fn mark(&mut self, tree: &dyn Tree, checkout: &Checkout) {
        let Some((root, below)) = self.entries.split_first_mut() else { return };
        root.mark.overwrites = checkout.overwritten.iter().any(|path| root.path.starts_with(path));
        if root.metadata == Metadata::NEW_FOLDER {
            return;
        }
        root.mark.origin = Origin::Checkout(checkout.id);

        let files = if below.is_empty() { Vec::new() } else { tree.tracked_files(&root.path) };
        let tracked = BTreeSet::from_iter(files.iter().flat_map(|file| file.ancestors()));
        for entry in below {
            let is_everywhere = tracked.contains(&*entry.name) || entry.metadata == Metadata::NEW_FOLDER;
            let origin = if is_everywhere { Origin::Git } else { root.mark.origin };
            entry.mark = Mark { origin, overwrites: checkout.overwritten.contains(&entry.path) };
        }
    }

    /// Returns whether a marked folder has files that Git does not track.
    pub fn has_untracked_files(&self) -> bool {
        let mut files = self.entries.iter().filter(|entry| entry.metadata.kind != Kind::Folder);
        files.any(|file| matches!(file.mark.origin, Origin::Checkout(_)))
    }

    /// Returns whether this is a marked folder as a fresh clone has it, and does not ask to replace the deployed one.
    pub fn is_of_fresh_clone(&self) -> bool {
        let is_plain = |root: &Listed| root.mark.origin != Origin::Unknown && !root.mark.overwrites;
        self.entries.first().is_some_and(is_plain) && !self.has_untracked_files()
    }

    /// The most bytes that the archive has without its compression.
    pub fn unpacked_bytes(&self) -> u64 {
        self.bytes + self.entries.len() as u64 * ENTRY_BYTES
    }

    /// The same files give the same bytes.
    pub fn pack<Out: Write>(&self, tree: &dyn Tree, out: Out) -> io::Result<Out> {
        let level = if self.bytes < QUICK_FROM_BYTES { Compression::default() } else { Compression::fast() };
        let mut builder = Builder::new(GzEncoder::new(out, level));
        for Listed { name, path, metadata, mark } in &self.entries {
            let mut header = header(metadata)?;
            header.set_groupname(&mark.text())?;
            match &metadata.kind {
                Kind::Symlink(target) => builder.append_link(&mut header, name, target)?,
                Kind::File { size_bytes } => {
                    let mut file =
                        tree.open(path).map_err(|error| unreadable(path, &error))?.take(*size_bytes);
                    builder.append_data(&mut header, name, &mut file)?;
                    if file.limit() > 0 {
                        return Err(io::Error::other(format!(
                            "{} has shrunk while it was read",
                            path.display()
                        )));
                    }
                }
                Kind::Folder | Kind::Special => builder.append_data(&mut header, name, io::empty())?,
            }
        }
        builder.into_inner()?.finish()
    }
}

/// The entries of one folder, in the order of their names.
fn content(
    tree: &dyn Tree,
    folder: &Path,
    needed: &[&Path],
    hollow: &[&Path],
) -> io::Result<Vec<(PathBuf, Metadata)>> {
    if hollow.contains(&folder) {
        return Ok(Vec::new());
    }
    let mut entries = match tree.entries(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| unreadable(folder, &error))?,
    };

    let steps = needed.iter().filter_map(|path| path.ancestors().find(|step| step.parent() == Some(folder)));
    for step in steps {
        // On macOS, it may be listed in another spelling.
        if entries.iter().all(|(path, _)| path != step) && tree.metadata(step).is_err() {
            entries.push((step.into(), Metadata::NEW_FOLDER));
        }
    }
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(entries)
}

fn header(metadata: &Metadata) -> io::Result<Header> {
    let (kind, size) = match metadata.kind {
        Kind::File { size_bytes } => (EntryType::Regular, size_bytes),
        Kind::Symlink(_) => (EntryType::Symlink, 0),
        Kind::Folder | Kind::Special => (EntryType::Directory, 0),
    };
    let (user, group) = metadata.owner.unwrap_or_default();

    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(metadata.mode & 0o7777);
    header.set_uid(user.into());
    header.set_gid(group.into());
    header.set_mtime(metadata.modified);
    if metadata.owner.is_none() {
        header.set_username(SUITS_READER)?;
    }
    Ok(header)
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
}

/// The files of this machine.
pub struct LocalTree;

impl Tree for LocalTree {
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        describe(path, &path.metadata()?)
    }

    fn entries(&self, folder: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
        let described =
            |entry: fs::DirEntry| Ok((entry.path(), describe(&entry.path(), &entry.metadata()?)?));
        fs::read_dir(folder)?.map(|entry| described(entry?)).collect()
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(path)?))
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        match (path.canonicalize(), path.parent().zip(path.file_name())) {
            (Ok(real), _) => names::composed(real),
            (Err(_), Some((parent, name))) => self.resolve(parent).join(name),
            (Err(_), None) => path.into(),
        }
    }
}

fn describe(path: &Path, metadata: &fs::Metadata) -> io::Result<Metadata> {
    let kind = match metadata.file_type() {
        kind if kind.is_dir() => Kind::Folder,
        kind if kind.is_file() => Kind::File { size_bytes: metadata.len() },
        kind if kind.is_symlink() => Kind::Symlink(fs::read_link(path)?),
        _ => Kind::Special,
    };
    let owner = Some((metadata.uid(), metadata.gid()));
    Ok(Metadata { kind, mode: metadata.mode(), owner, modified: metadata.mtime().try_into().unwrap_or(0) })
}

/// Files in memory, by their paths. They belong to root, and everybody may read them.
impl<Text: AsRef<str>> Tree for BTreeMap<&str, Text> {
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let folder = Metadata { owner: Some((0, 0)), ..Metadata::NEW_FOLDER };
        match self.iter().find(|(file, _)| Path::new(file).starts_with(path)) {
            Some((file, text)) if Path::new(file) == path => Ok(Metadata {
                kind: Kind::File { size_bytes: text.as_ref().len() as u64 },
                mode: 0o644,
                ..folder
            }),
            Some(_) => Ok(folder),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    fn entries(&self, folder: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
        let steps =
            self.keys().filter_map(|file| Path::new(file).ancestors().find(|it| it.parent() == Some(folder)));
        let steps = BTreeSet::from_iter(steps);
        steps.into_iter().map(|path| Ok((path.to_owned(), self.metadata(path)?))).collect()
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        let text = path.to_str().and_then(|path| self.get(path)).ok_or(ErrorKind::NotFound)?;
        Ok(Box::new(text.as_ref().as_bytes()))
    }
}
