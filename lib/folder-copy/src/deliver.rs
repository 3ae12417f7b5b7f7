//! Brings a copy to a new version of its folder, and remembers that version.
//!
//! Invariant: a delivery that was interrupted can be repeated, since a file that has its new content is no conflict.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::index::{self, Content, Index};
use crate::merge::{self, Plan, Preview};
use crate::pack::{Folder, LocalTree};
use crate::target::{Found, Target};

/// The file in the state that is locked during a delivery.
pub const LOCK: &str = "lock";
/// The index of the delivered version.
const DELIVERED: &str = "delivered";
/// The files of that version that a container had written first.
const ADOPTED: &str = "adopted";
/// The name of that version.
const VERSION: &str = "archive-digest";
/// The name of the version before it.
const PREVIOUS_VERSION: &str = "previous-digest";
/// The files that a version has dropped, in a folder for each delivery.
const REMOVED: &str = "removed";
/// 0.3.0 kept the delivered files themselves.
const UNPACKED: &str = "archive";
/// The files of the state that the next delivery depends on.
pub const STATE_FILES: [&str; 4] = [DELIVERED, ADOPTED, VERSION, PREVIOUS_VERSION];
const MAX_NAMED: usize = 5;
const MAX_SINGLE_FILE_INDEX_BYTES: u64 = 512;

/// The copy of a folder.
pub struct Delivery<'a> {
    pub files: &'a Path,
    /// A directory on the same file system, which no container can reach.
    pub state: &'a Path,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("both a task and the project have changed {}", name_some(.0))]
    Conflict(Vec<PathBuf>),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Delivery<'_> {
    /// Returns the name of the file, if the last delivery was a single file and no folder.
    pub fn single_file(&self) -> Option<PathBuf> {
        if self.state.join(DELIVERED).metadata().ok()?.len() > MAX_SINGLE_FILE_INDEX_BYTES {
            return None;
        }
        self.delivered().ok()?.single_file().map(Into::into)
    }

    /// Returns whether the last delivery was one of this version.
    pub fn has(&self, version: &str) -> bool {
        self.names(VERSION, version)
    }

    /// The [`STATE_FILES`] with their content, for a copy that moves elsewhere.
    pub fn export_state(&self) -> io::Result<Vec<(String, Vec<u8>)>> {
        let mut files = Vec::new();
        for name in STATE_FILES {
            match fs::read(self.state.join(name)) {
                Ok(content) => files.push((name.to_owned(), content)),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Err(_) if name == DELIVERED && self.state.join(UNPACKED).exists() => {
                    files.push((name.to_owned(), self.unpacked()?.encode()));
                }
                Err(_) => {}
            }
        }
        Ok(files)
    }

    fn names(&self, file: &str, version: &str) -> bool {
        fs::read_to_string(self.state.join(file)).is_ok_and(|named| named == version)
    }

    pub fn preview(&self, mut new: Index) -> io::Result<Preview> {
        let delivered = self.delivered()?;
        let retained = new.keep_unknown_to_sender(&delivered);
        let plan = merge::plan(&delivered, &self.adopted()?, &new, &Target::open(self.files)?)?;

        let mut preview = Preview { retained, ..plan.preview(&delivered) };
        preview.dropped.extend(preview.conflicts.extract_if(.., |path| new.overwrites(path)));
        Ok(preview)
    }

    /// The delivered files that a container has changed since.
    pub fn changed(&self) -> io::Result<Vec<PathBuf>> {
        let mut changed = Vec::new();
        for (path, entry) in self.delivered()?.0.into_iter().filter(|(_, it)| it.content != Content::Folder) {
            if matches!(Target::open(self.files)?.find(&path)?, Found::Entry(found) if found != entry.content)
            {
                changed.push(path);
            }
        }
        Ok(changed)
    }

    /// Some of the files that containers have added or changed, and that `new` does not have with the same content.
    pub fn written(&self, new: &Index) -> io::Result<Vec<PathBuf>> {
        let delivered = self.delivered()?;
        let target = Target::open(self.files)?;

        let mut written = Vec::new();
        let mut unread = target.entries(Path::new(""))?;
        while let Some(path) = unread.pop().filter(|_| written.len() < MAX_NAMED) {
            let has = |index: &Index, found: &Content| {
                index.0.get(&path).is_some_and(|entry| entry.content == *found)
            };
            match &target.find(&path)? {
                Found::Entry(Content::Folder) => unread.extend(target.entries(&path)?),
                Found::Entry(Content::Special) | Found::Nothing | Found::Obstacle(_) => {}
                Found::Entry(found) if has(&delivered, found) || has(new, found) => {}
                Found::Entry(_) => written.push(path),
            }
        }
        written.sort();
        Ok(written)
    }

    /// Reads `archive` twice. Entries without an owner get the `reader` as theirs.
    ///
    /// Conflicting files are set aside if the archive overwrites them, and on the return to the version before. That is the
    /// rollback of a failed deploy, whose task has written them, and nobody may be there to resolve a conflict.
    pub fn deliver(
        &self,
        version: &str,
        mut archive: impl io::Read + io::Seek,
        reader: (u32, u32),
    ) -> Result<(), Error> {
        let lock = File::options().create(true).append(true).open(self.state.join(LOCK))?;
        lock.lock()?;
        if self.has(version) {
            return Ok(());
        }

        let delivered = self.delivered()?;
        let mut new = Index::of_archive(&mut archive)?;
        new.keep_unknown_to_sender(&delivered);
        let target = Target::open(self.files)?;
        let removed = self.state.join(REMOVED).join(unique_name());
        let mut plan = merge::plan(&delivered, &self.adopted()?, &new, &target)?;
        let is_return = self.names(PREVIOUS_VERSION, version);
        if !plan.conflicts.is_empty() && plan.conflicts.iter().all(|path| is_return || new.overwrites(path)) {
            for path in &plan.conflicts {
                match target.find(path)? {
                    Found::Entry(Content::File(_)) => set_aside(path, &target, &removed)?,
                    Found::Entry(_) if new.overwrites(path) => set_aside(path, &target, &removed)?,
                    _ => {}
                }
            }
            plan = merge::plan(&delivered, &self.adopted()?, &new, &target)?;
        }
        if !plan.conflicts.is_empty() {
            return Err(Error::Conflict(plan.preview(&delivered).conflicts));
        }

        if !delivered.0.is_empty() {
            plan.spare_owners(&new, &target, reader.0)?;
        }

        // From here on, the copy is no longer that of the last version.
        if self.state.join(VERSION).metadata().is_ok_and(|file| file.len() > 0) {
            fs::rename(self.state.join(VERSION), self.state.join(PREVIOUS_VERSION))?;
        }
        File::create(self.state.join(VERSION))?;
        drop_entries(&plan, &delivered, &target, &removed)?;
        archive.rewind()?;
        write_entries(&plan, &new, &target, archive, reader)?;
        if new.is_coarse() && delivered.0.is_empty() {
            target.adjust(Path::new(""), reader, 0o755)?;
        }
        Ok(self.remember(version, &new, &plan.adopted, &lock)?)
    }

    fn delivered(&self) -> io::Result<Index> {
        match fs::read(self.state.join(DELIVERED)) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.unpacked(),
            encoded => self.decode(DELIVERED, &encoded?),
        }
    }

    fn adopted(&self) -> io::Result<Index> {
        match fs::read(self.state.join(ADOPTED)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Index::default()),
            encoded => self.decode(ADOPTED, &encoded?),
        }
    }

    fn decode(&self, file: &str, encoded: &[u8]) -> io::Result<Index> {
        Index::decode(encoded).map_err(|error| {
            io::Error::other(format!(
                "{} is damaged ({error}): delete it and deploy again, which overwrites no file that differs from the \
                 project's",
                self.state.join(file).display()
            ))
        })
    }

    /// The version that 0.3.0 has delivered, which is empty in a new copy.
    fn unpacked(&self) -> io::Result<Index> {
        let unpacked = self.state.join(UNPACKED);
        if !unpacked.exists() {
            return Ok(Index::default());
        }
        let archive = Folder::list(&LocalTree, &unpacked, &[], &[])?.pack(&LocalTree, Vec::new())?;
        let mut index = Index::of_archive(&archive[..])?;
        index.0.remove(Path::new(""));
        Ok(index)
    }

    fn remember(&self, version: &str, new: &Index, adopted: &Index, on_same_disk: &File) -> io::Result<()> {
        let partial = |name| self.state.join(name).with_extension("new");
        fs::write(partial(ADOPTED), adopted.encode())?;
        fs::write(partial(DELIVERED), new.encode())?;
        failpoint::reached("folder: sync index");
        // The index must not reach the disk before the entries that it lists.
        nix::unistd::syncfs(on_same_disk)?;
        fs::rename(partial(ADOPTED), self.state.join(ADOPTED))?;
        fs::rename(partial(DELIVERED), self.state.join(DELIVERED))?;
        File::open(self.state)?.sync_all()?;

        fs::write(self.state.join(VERSION), version)?;
        match fs::remove_dir_all(self.state.join(UNPACKED)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

fn drop_entries(plan: &Plan<'_>, delivered: &Index, target: &Target, removed: &Path) -> io::Result<()> {
    for path in &plan.drop {
        if delivered.0[*path].content == Content::Folder {
            target.remove_empty_folder(path)?;
        } else {
            set_aside(path, target, removed)?;
        }
    }
    Ok(())
}

fn set_aside(path: &Path, target: &Target, removed: &Path) -> io::Result<()> {
    let kept = removed.join(path);
    fs::create_dir_all(kept.parent().unwrap_or(removed))?;
    target.move_out(path, &kept)
}

fn unique_name() -> String {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros().to_string()
}

fn write_entries(
    plan: &Plan<'_>,
    new: &Index,
    target: &Target,
    archive: impl io::Read,
    reader: (u32, u32),
) -> io::Result<()> {
    let mut adjusted = plan.adjust.clone();
    let mut staging = target.stage()?;
    for entry in index::open(archive).entries()? {
        let mut entry = entry?;
        let Some(&path) = plan.write.get(&*index::path_of(&entry)?) else { continue };
        let wanted = &new.0[path];
        let owner = wanted.owner.unwrap_or(reader);

        match &wanted.content {
            Content::File(_) => {
                let modified =
                    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(entry.header().mtime()?));
                let modified = modified.filter(|_| !new.is_coarse()).unwrap_or_else(SystemTime::now);
                let kept = if plan.rewrite.contains(path) { target.access_of(path)? } else { None };
                let (owner, mode) = kept.unwrap_or((owner, wanted.mode));
                staging.write_file(path, &mut entry, owner, mode, modified)?;
            }
            Content::Symlink(to) => target.write_symlink(path, to, owner)?,
            Content::Folder | Content::Special => {
                target.create_folder(path)?;
                adjusted.push(path);
            }
        }
    }

    staging.commit()?;
    adjusted.into_iter().try_for_each(|path| {
        let wanted = &new.0[path];
        target.adjust(path, wanted.owner.unwrap_or(reader), wanted.mode)
    })
}

fn name_some(paths: &[PathBuf]) -> String {
    let named =
        Vec::from_iter(paths.iter().take(MAX_NAMED).map(|path| path.display().to_string())).join(", ");
    match paths.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
