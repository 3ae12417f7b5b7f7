//! The side copies on this node's disks: a record and a folder for each.
//!
//! The caller holds the claim of a side copy that it changes.
//!
//! Invariant: the record is written first and removed last, so no folder is ever unknown.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use proto::copy::SideCopyState;
use proto::with_causes;
use serde::{Deserialize, Serialize};

use super::live::Live;
use super::metadata;
use super::{Error, SideCopyRef};
use crate::records;

/// The volume's files, within the folder of a side copy.
pub(super) const DATA: &str = "data";
/// The folder of the tree with the volume's metadata, and that tree.
pub(super) const META_FOLDER: &str = "meta";
pub(super) const META: &str = "meta/data";
/// The folder in which a sender keeps its index of each side copy on another node.
const OUTGOING: &str = "outgoing";
/// Nobody tells the source that a copy on another node is gone. An index is only a cache, so it simply expires.
const INDEX_LIFETIME: Duration = Duration::from_hours(8 * 24);

#[derive(Clone)]
pub(super) struct Store {
    root: PathBuf,
}

/// One complete state of a side copy.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Generation {
    /// It is never 0.
    pub number: u64,
    pub taken_at: SystemTime,
}

#[derive(Serialize, Deserialize)]
struct Record {
    copy: SideCopyRef,
    /// `None`: the folder lies beside this record.
    area: Option<PathBuf>,
    was_live: bool,
    /// The generation of data that was set aside, until its trees are first opened. A swap only renames.
    unsealed: Option<Generation>,
}

/// A side copy that has a record. Its folder may not exist.
pub(super) struct Stored {
    pub folder: PathBuf,
    record: Record,
    record_path: PathBuf,
}

impl Generation {
    pub fn random(taken_at: SystemTime) -> Self {
        Self { number: rand::random::<u64>().max(1), taken_at }
    }

    pub fn of_tree(tree: tree_copy::Generation) -> Option<Self> {
        Some(Self { number: tree.id.parse().ok()?, taken_at: tree.taken_at })
    }

    pub fn for_tree(self) -> tree_copy::Generation {
        tree_copy::Generation { id: self.number.to_string(), taken_at: self.taken_at }
    }
}

impl Store {
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// `None` unless the side copy has a folder.
    pub fn find(&self, copy: &SideCopyRef) -> Result<Option<Stored>, Error> {
        Ok(self.load_or_assume(copy)?.filter(|stored| stored.folder.exists()))
    }

    /// The folders of the two trees, in the order of [`Stored::open`]. They may not exist.
    pub fn tree_folders(&self, copy: &SideCopyRef) -> Result<[PathBuf; 2], Error> {
        let stored = self.load(&self.record_path(copy))?;
        let folder = stored.map_or_else(|| self.root.join(copy.key()), |stored| stored.folder);
        Ok([folder.clone(), folder.join(META_FOLDER)])
    }

    /// Includes the remains of side copies, so that their owner removes those too.
    pub fn list(&self) -> Vec<Stored> {
        let is_record = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "json");
        let warn = |error: &Error| tracing::warn!(error = with_causes(error), "skipping a copy of a volume");
        entries(&self.root)
            .filter(is_record)
            .filter_map(|path| self.load(&path).inspect_err(warn).ok()?)
            .collect()
    }

    /// Creates the side copy unless it exists.
    pub fn ensure(&self, copy: &SideCopyRef, live: &Live) -> Result<Stored, Error> {
        if let Some(stored) = self.find(copy)? {
            return Ok(stored);
        }
        let stored = self.record(copy, live, None)?;
        ensure_private(&stored.folder)?;
        Ok(stored)
    }

    /// Records a side copy whose folder a swap will make out of the live data.
    pub fn announce(&self, copy: &SideCopyRef, live: &Live, generation: Generation) -> Result<Stored, Error> {
        self.record(copy, live, Some(generation))
    }

    pub fn remove(&self, copy: &SideCopyRef) -> Result<(), Error> {
        let Some(stored) = self.load_or_assume(copy)? else { return Ok(()) };
        remove_tree(&stored.staging())?;
        remove_tree(&stored.trash())?;

        if stored.folder.exists() {
            // Otherwise a crash could leave a generation that lacks files.
            let renamed = fs::rename(&stored.folder, stored.trash());
            renamed
                .and_then(|()| records::sync_name(&stored.folder))
                .map_err(Error::io("remove", &stored.folder))?;
            failpoint::reached("copy: delete files");
            remove_tree(&stored.trash())?;
        }
        fs::remove_file(&stored.record_path).map_err(Error::io("remove", &stored.record_path))
    }

    /// The sender's folder for a side copy on another node.
    pub fn outgoing(&self, copy: &SideCopyRef) -> Result<PathBuf, Error> {
        let folder = self.root.join(OUTGOING).join(copy.key());
        ensure_private(&folder)?;
        let touched = File::open(&folder).and_then(|folder| folder.set_modified(SystemTime::now()));
        touched.map_err(Error::io("write", &folder))?;
        Ok(folder)
    }

    pub fn expire_outgoing(&self) {
        let age = |folder: &Path| folder.metadata().ok()?.modified().ok()?.elapsed().ok();
        for folder in entries(&self.root.join(OUTGOING)).filter(|folder| age(folder) > Some(INDEX_LIFETIME)) {
            // The next call tries again.
            let _ = remove_tree(&folder);
        }
    }

    fn record(&self, copy: &SideCopyRef, live: &Live, unsealed: Option<Generation>) -> Result<Stored, Error> {
        ensure_private(&self.root)?;
        ensure_private(&live.area)?;

        let area = (live.area != self.root).then(|| live.area.clone());
        let stored = self.stored(Record { copy: copy.clone(), area, was_live: unsealed.is_some(), unsealed });
        stored.save()?;
        Ok(stored)
    }

    /// A damaged record must keep its side copy from neither a refresh nor its removal.
    fn load_or_assume(&self, copy: &SideCopyRef) -> Result<Option<Stored>, Error> {
        let path = self.record_path(copy);
        if !records::is_damaged(&path) {
            return self.load(&path);
        }
        let stored = self.stored(Record { copy: copy.clone(), area: None, was_live: false, unsealed: None });
        stored.save()?;
        Ok(Some(stored))
    }

    fn load(&self, path: &Path) -> Result<Option<Stored>, Error> {
        match fs::read(path).and_then(|text| Ok(serde_json::from_slice(&text)?)) {
            Ok(record) => Ok(Some(self.stored(record))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io("read", path)(error)),
        }
    }

    fn stored(&self, record: Record) -> Stored {
        let folder = record.area.as_ref().unwrap_or(&self.root).join(record.copy.key());
        Stored { folder, record_path: self.record_path(&record.copy), record }
    }

    fn record_path(&self, copy: &SideCopyRef) -> PathBuf {
        self.root.join(copy.key()).with_extension("json")
    }
}

impl Stored {
    pub fn copy(&self) -> &SideCopyRef {
        &self.record.copy
    }

    /// The name of the folder while a swap assembles it.
    pub fn staging(&self) -> PathBuf {
        self.folder.with_extension("staging")
    }

    /// The name of the folder while it is deleted.
    pub fn trash(&self) -> PathBuf {
        self.folder.with_extension("trash")
    }

    /// Opens the trees of the files and of the metadata, which finishes or discards their journals.
    pub fn open(&mut self) -> Result<[tree_copy::SideCopy; 2], Error> {
        let files = tree_copy::SideCopy::open(&self.folder)?;
        let metadata = tree_copy::SideCopy::open(&self.folder.join(META_FOLDER))?;
        let mut trees = [files, metadata];

        if let Some(generation) = self.record.unsealed.take() {
            trees.iter_mut().try_for_each(|tree| tree.seal(&generation.for_tree()))?;
            self.save()?;
        }
        Ok(trees)
    }

    /// Makes the files show their generation, and fails if there is none.
    pub fn settle(&mut self) -> Result<Generation, Error> {
        self.generation()?.ok_or_else(|| self.copy().missing())?;
        self.open()?;
        self.generation()?.ok_or_else(|| self.copy().missing())
    }

    /// `None` if the side copy is incomplete.
    fn generation(&self) -> Result<Option<Generation>, Error> {
        if !self.folder.join(DATA).exists() {
            return Ok(None);
        }
        if self.record.unsealed.is_some() {
            return Ok(self.record.unsealed);
        }

        let files = tree_copy::SideCopy::peek(&self.folder)?;
        let metadata = tree_copy::SideCopy::peek(&self.folder.join(META_FOLDER))?;
        Ok(files.filter(|files| Some(files) == metadata.as_ref()).and_then(Generation::of_tree))
    }

    /// A side copy that cannot be read counts as incomplete.
    pub fn state(&self) -> SideCopyState {
        let generation = self.generation().unwrap_or_default();
        let description = metadata::describe(&self.folder.join(META)).unwrap_or_default();
        SideCopyState {
            copy: Some(self.copy().into()),
            generation: generation.map_or(0, |generation| generation.number),
            taken_at: generation.map(|generation| generation.taken_at.into()),
            size_bytes: 0,
            duplicate_bytes: 0,
            was_live: self.record.was_live,
            path: self.folder.join(DATA).display().to_string(),
            is_file: description.is_some_and(|description| description.is_file),
        }
    }

    /// Like [`state`](Self::state), but walks the files for their size.
    pub fn measured_state(&self) -> SideCopyState {
        let size_bytes = tree_copy::measure(&self.folder.join(DATA), &()).map_or(0, |usage| usage.bytes);
        let duplicate_bytes = if tree_copy::can_clone(&self.folder) { 0 } else { size_bytes };
        SideCopyState { size_bytes, duplicate_bytes, ..self.state() }
    }

    fn save(&self) -> Result<(), Error> {
        write_json(&self.record_path, &self.record)
    }
}

pub(super) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let text = serde_json::to_vec(value).map_err(io::Error::from);
    text.and_then(|text| records::write_atomically(path, &text)).map_err(Error::io("write", path))
}

/// Creates a directory for root alone. On a shared file system, somebody else may have taken the name first.
pub(super) fn ensure_private(path: &Path) -> Result<(), Error> {
    let ensured = match path.symlink_metadata() {
        Ok(found) if found.is_dir() && found.uid() == nix::unistd::geteuid().as_raw() => Ok(()),
        Ok(_) => Err(io::Error::other("it exists, and is not a directory that root owns")),
        Err(_) => {
            DirBuilder::new().recursive(true).mode(0o700).create(path).and_then(|()| records::sync_name(path))
        }
    };
    ensured.map_err(Error::io("create", path))
}

/// Succeeds if there is no such directory.
pub(super) fn remove_tree(path: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", path)(error)),
        _ => Ok(()),
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
