//! Describes an archive without the content of its files, and compares archives by what a container would notice.
//!
//! The archives of 0.3.0 have no entry for their root, no owners, and only four modes. Their index is *coarse*.
//!
//! Invariant: each path of an index is relative and has no `..`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Read, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Component, Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use prost::Message;
use sha2::{Digest as _, Sha256};
use tar::{Archive, EntryType};

use crate::origin::{Mark, Origin, Unknown};
use crate::{MAX_BYTES, MAX_ENTRIES, MAX_SMALL_BYTES};

/// The name of an archive's first entry.
pub(crate) const ROOT: &str = ".";
/// The user name of an entry that gets the owner of the container which reads it.
pub(crate) const SUITS_READER: &str = "container";
/// The files with which people keep an otherwise empty folder in Git.
const MARKERS: [&str; 5] = [".gitkeep", ".gitignore", ".keep", ".empty", ".placeholder"];
/// Headers and padding come on top of the files.
const MAX_TAR_BYTES: u64 = MAX_BYTES + MAX_ENTRIES as u64 * 2048;
const MAX_ENCODED_BYTES: u64 = 256 << 20;

/// The root has the empty path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index(pub(crate) BTreeMap<PathBuf, Entry>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub content: Content,
    pub mode: u32,
    /// `None` stands for the user and the group of the container.
    pub owner: Option<(u32, u32)>,
    pub mark: Mark,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Folder,
    /// The first half of the SHA-256 of the file.
    File([u8; 16]),
    Symlink(PathBuf),
    /// Only a copy has sockets, pipes and devices.
    Special,
}

/// The way in which containers mount a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    ReadOnly,
    Writable,
}

impl Index {
    /// Reads a tar archive with gzip.
    pub fn of_archive(archive: impl Read) -> io::Result<Self> {
        Self::read(open(archive))
    }

    /// Like [`of_archive`](Self::of_archive), for one that fits into a config.
    pub fn of_small_archive(archive: &[u8]) -> io::Result<Self> {
        Self::read(Archive::new(GzDecoder::new(archive).take(MAX_SMALL_BYTES)))
    }

    fn read(mut archive: Archive<impl Read>) -> io::Result<Self> {
        let mut index = Self::default();
        for entry in archive.entries()? {
            let mut entry = entry?;
            let path = path_of(&entry)?;
            let header = entry.header().clone();
            let content = match header.entry_type() {
                EntryType::Directory => Content::Folder,
                EntryType::Regular => Content::of_file(&mut entry)?,
                EntryType::Symlink => Content::Symlink(entry.link_name()?.unwrap_or_default().into()),
                _ => return Err(invalid(&path, "is no file, folder or symlink")),
            };

            let has_owner = !index.is_coarse() || path == Path::new("");
            let owner = if has_owner && header.username_bytes() != Some(SUITS_READER.as_bytes()) {
                let id = |id: u64| u32::try_from(id).map_err(io::Error::other);
                Some((id(header.uid()?)?, id(header.gid()?)?))
            } else {
                None
            };
            let mark = Mark::parse(header.groupname().ok().flatten().unwrap_or_default());
            index.insert(path, Entry { content, mode: header.mode()? & 0o7777, owner, mark })?;
        }
        Ok(index)
    }

    pub(crate) fn insert(&mut self, path: PathBuf, entry: Entry) -> io::Result<()> {
        if self.0.len() >= MAX_ENTRIES {
            return Err(invalid(&path, "is one entry too many"));
        }
        if path == Path::new("") && entry.content != Content::Folder {
            return Err(invalid(&path, "must be a folder"));
        }
        let is_in_folder = |parent| self.0.get(parent).is_none_or(|parent| parent.content == Content::Folder);
        let next = self.0.range(path.clone()..).next().map(|(next, _)| next);
        let hides_another = next.is_some_and(|next| {
            *next == path || (entry.content != Content::Folder && next.starts_with(&path))
        });
        if hides_another || !path.ancestors().skip(1).all(is_in_folder) {
            return Err(invalid(&path, "is there twice, or is not in a folder"));
        }
        self.0.insert(path, entry);
        Ok(())
    }

    /// Adds the delivered entries that the sender has never had, so that none is dropped. They come from other
    /// checkouts, or are in a folder that the sender lacks. Returns the files among them.
    pub(crate) fn keep_unknown_to_sender(&mut self, delivered: &Self) -> Vec<PathBuf> {
        let missing = match self.0.len() {
            0 => vec![PathBuf::new()],
            _ if self.is_coarse() => Vec::new(),
            _ => Vec::from_iter(self.0.keys().filter(|path| self.lacks_folder(path, delivered)).cloned()),
        };
        let missing = Vec::from_iter(missing.into_iter().filter(|folder| !self.overwrites(folder)));
        let foreign = self.never_had(delivered, Unknown::Stays).into_iter();
        let foreign = foreign.filter_map(|path| delivered.0.get_key_value(path));

        let mut files = Vec::new();
        for (path, entry) in missing.iter().flat_map(|folder| delivered.within(folder)).chain(foreign) {
            if self.0.insert(path.clone(), entry.clone()).is_none() && entry.content != Content::Folder {
                files.push(path.clone());
            }
        }
        files
    }

    pub(crate) fn overwrites(&self, path: &Path) -> bool {
        path.ancestors().any(|above| self.0.get(above).is_some_and(|entry| entry.mark.overwrites))
    }

    /// Returns the entries of `earlier` that the sender of this version has never had, with the folders above them.
    pub(crate) fn never_had<'a>(&self, earlier: &'a Self, unknown: Unknown) -> BTreeSet<&'a Path> {
        let Some(Origin::Checkout(sender)) = self.0.get(Path::new("")).map(|root| root.mark.origin) else {
            return BTreeSet::new();
        };
        let is_foreign = |origin| match origin {
            Origin::Unknown => unknown == Unknown::Stays,
            Origin::Git => false,
            Origin::Checkout(other) => other != sender,
        };
        let has_room = |path: &Path| {
            path.ancestors()
                .all(|above| self.0.get(above).is_none_or(|entry| entry.content == Content::Folder))
        };

        let lacking = earlier.0.iter().filter(|(path, _)| !self.0.contains_key(*path));
        let foreign = lacking
            .filter(|(path, it)| is_foreign(it.mark.origin) && has_room(path) && !self.overwrites(path));
        let with_folders = foreign.flat_map(|(path, _)| path.ancestors());
        with_folders.filter(|path| !self.0.contains_key(*path) && earlier.0.contains_key(*path)).collect()
    }

    /// The files of a read-only folder that this version lacks only because it comes from another checkout.
    pub fn lacks_files_of(&self, earlier: &Self) -> Vec<PathBuf> {
        let paths = self.never_had(earlier, Unknown::Goes).into_iter();
        paths.filter(|path| earlier.0[*path].content != Content::Folder).map(PathBuf::from).collect()
    }

    /// A fresh checkout has a folder whose content Git ignores either not at all, or with nothing but a marker.
    fn lacks_folder(&self, folder: &Path, delivered: &Self) -> bool {
        let is_marker = |path: &Path| MARKERS.iter().any(|marker| path.ends_with(marker));
        let is_bare = |index: &Self| {
            index.within(folder).all(|(path, it)| it.content == Content::Folder || is_marker(path))
        };
        let is_folder = |index: &Self| index.0.get(folder).is_some_and(|it| it.content == Content::Folder);

        let is_marked = || MARKERS.iter().any(|marker| self.0.contains_key(&folder.join(marker)));
        self.within(folder).all(|(_, entry)| entry.is_placeholder())
            || (is_bare(self) && is_marked() && is_folder(delivered) && !is_bare(delivered))
    }

    /// The archive of a single file has it in a placeholder.
    pub(crate) fn single_file(&self) -> Option<&Path> {
        let root = self.0.get(Path::new(""))?;
        let (name, last) = self.0.last_key_value()?;
        (self.0.len() == 2 && root.is_placeholder() && last.content != Content::Folder).then_some(name)
    }

    /// The entry with this path, and all entries below it.
    fn within<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = (&'a PathBuf, &'a Entry)> {
        self.0.range(path.to_owned()..).take_while(move |(inner, _)| inner.starts_with(path))
    }

    pub fn is_coarse(&self) -> bool {
        !self.0.contains_key(Path::new(""))
    }

    /// Returns whether a container would find the same in both. Checkouts differ in their times, and often in their owner and
    /// their umask, which mean nothing for a file that everybody can read and nobody can write.
    ///
    /// `other` is the newer one. It differs if it overwrites more.
    pub fn means_the_same(&self, other: &Self, access: Access) -> bool {
        if other.0.iter().any(|(path, entry)| entry.mark.overwrites && !self.overwrites(path)) {
            return false;
        }
        if self.is_coarse() || other.is_coarse() {
            return self.coarse_entries().eq(other.coarse_entries());
        }
        self.significant_entries(access).eq(other.significant_entries(access))
    }

    /// Returns the first path whose owner or mode differs, if `other` is another checkout of the same files.
    pub fn differs_only_in_access<'a>(&'a self, other: &Self, access: Access) -> Option<&'a Path> {
        let sender = |index: &Self| index.0.get(Path::new("")).map(|root| root.mark.origin);
        if self.0.len() != other.0.len() || sender(self) == sender(other) {
            return None;
        }

        let pairs = || self.significant_entries(access).zip(other.significant_entries(access));
        let has_same_files = pairs().all(|(old, new)| old.0 == new.0 && old.1.content == new.1.content);
        pairs().find(|(old, new)| has_same_files && old != new).map(|((path, _), _)| path)
    }

    /// A digest that is the same for indexes which mean the same, as `sha256:…`.
    pub fn digest(&self, access: Access) -> String {
        let mut hash = Sha256::new();
        for (path, mut entry) in self.significant_entries(access) {
            entry.mark.overwrites = access == Access::Writable && self.0[path].mark.overwrites;
            hash.update(Record::new(path, &entry).encode_length_delimited_to_vec());
        }
        hash.finalize().iter().fold("sha256:".into(), |text, byte| format!("{text}{byte:02x}"))
    }

    fn significant_entries(&self, access: Access) -> impl Iterator<Item = (&Path, Entry)> {
        self.0.iter().map(move |(path, entry)| {
            let mut entry = Entry { mark: Mark::default(), ..entry.clone() };
            let is_public = entry.mode & 0o7004 == 0o004;
            if access == Access::ReadOnly && is_public {
                entry.mode &= !0o222;
                entry.owner = None;
            }
            (&**path, entry)
        })
    }

    /// Keeps of each mode only whether the entry is private and whether it is executable.
    fn coarse_entries(&self) -> impl Iterator<Item = (&Path, &Content, bool, bool)> {
        let below_root = self.0.iter().filter(|(path, _)| *path != Path::new(""));
        below_root.map(|(path, Entry { content, mode, .. })| {
            (&**path, content, mode & 0o077 == 0, mode & 0o100 != 0)
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let records = self.0.iter().map(|(path, entry)| Record::new(path, entry));
        let written = encoder.write_all(&Records { records: records.collect() }.encode_to_vec());
        written.and_then(|()| encoder.finish()).expect("writing to memory does not fail")
    }

    pub fn decode(encoded: &[u8]) -> io::Result<Self> {
        let mut plain = Vec::new();
        GzDecoder::new(encoded).take(MAX_ENCODED_BYTES).read_to_end(&mut plain)?;

        // Each record is checked before the next one takes any memory.
        let mut index = Self::default();
        let mut rest = &plain[..];
        while let [RECORD_KEY, record @ ..] = rest {
            rest = record;
            let (path, entry) = Record::decode_length_delimited(&mut rest)?.into_entry()?;
            index.insert(path, entry)?;
        }
        if rest.is_empty() { Ok(index) } else { Err(io::Error::other("the index is damaged")) }
    }
}

impl Entry {
    /// Returns whether this is a folder that the sender did not have.
    fn is_placeholder(&self) -> bool {
        self.content == Content::Folder && self.owner.is_none()
    }
}

impl Content {
    pub fn of_file(file: &mut impl Read) -> io::Result<Self> {
        let mut hash = Sha256::new();
        let mut buffer = [0; 16 << 10];
        while let length @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..length]);
        }
        Ok(Self::File(hash.finalize()[..16].try_into().expect("a digest has 32 bytes")))
    }
}

pub(crate) fn open(archive: impl Read) -> Archive<impl Read> {
    Archive::new(GzDecoder::new(archive).take(MAX_TAR_BYTES))
}

pub(crate) fn path_of(entry: &tar::Entry<'_, impl Read>) -> io::Result<PathBuf> {
    confined(&entry.path()?)
}

fn confined(path: &Path) -> io::Result<PathBuf> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    parts
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(invalid(path, "leads out of the folder")),
        })
        .collect()
}

fn invalid(path: &Path, reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{path:?} in the archive {reason}"))
}

/// The byte before each of the [`Records`].
const RECORD_KEY: u8 = 1 << 3 | 2;

/// The stored form of an index.
#[derive(Message)]
struct Records {
    #[prost(message, repeated, tag = 1)]
    records: Vec<Record>,
}

/// A record with neither a hash nor a target is a folder.
#[derive(Message)]
struct Record {
    #[prost(bytes, tag = 1)]
    path: Vec<u8>,
    #[prost(bytes, optional, tag = 2)]
    hash: Option<Vec<u8>>,
    #[prost(bytes, optional, tag = 3)]
    target: Option<Vec<u8>>,
    #[prost(uint32, tag = 4)]
    mode: u32,
    #[prost(uint32, optional, tag = 5)]
    user: Option<u32>,
    #[prost(uint32, optional, tag = 6)]
    group: Option<u32>,
    #[prost(string, tag = 7)]
    mark: String,
}

impl Record {
    fn new(path: &Path, entry: &Entry) -> Self {
        let (user, group) = entry.owner.unzip();
        let path = path.as_os_str().as_bytes().into();
        let record = Self { path, mode: entry.mode, user, group, mark: entry.mark.text(), ..Self::default() };
        match &entry.content {
            Content::File(hash) => Self { hash: Some(hash.into()), ..record },
            Content::Symlink(target) => Self { target: Some(target.as_os_str().as_bytes().into()), ..record },
            Content::Folder | Content::Special => record,
        }
    }

    fn into_entry(self) -> io::Result<(PathBuf, Entry)> {
        let path = confined(&PathBuf::from(OsString::from_vec(self.path)))?;
        let content = match (self.hash, self.target) {
            (Some(hash), _) => Content::File(hash[..].try_into().map_err(io::Error::other)?),
            (None, Some(target)) => Content::Symlink(OsString::from_vec(target).into()),
            (None, None) => Content::Folder,
        };
        Ok((
            path,
            Entry {
                content,
                mode: self.mode,
                owner: self.user.zip(self.group),
                mark: Mark::parse(&self.mark),
            },
        ))
    }
}
