//! Reads and changes a copy while a container may replace any of its entries with a symlink.
//!
//! Invariant: each entry is reached from the descriptor of its folder, and no symlink is followed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;

use crate::index::Content;

/// The name of a symlink until it is complete.
const PARTIAL: &str = ".swarmd-incoming";
/// The folder with the new files until they are durable.
const STAGING: &str = ".swarmd-staging";

pub(crate) struct Target(File);

#[derive(PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    /// This path above the entry is no folder.
    Obstacle(PathBuf),
    Entry(Content),
}

/// An entry's folder, held open, and its name there.
struct Place<'a> {
    folder: File,
    name: &'a OsStr,
}

impl Target {
    pub fn open(root: &Path) -> io::Result<Self> {
        File::open(root).map(Self)
    }

    pub fn find(&self, path: &Path) -> io::Result<Found> {
        let place = match self.locate(path)? {
            Ok(place) => place,
            Err(found) => return Ok(found),
        };
        let entry = match place.open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Found::Nothing),
            opened => opened?,
        };

        Ok(Found::Entry(match entry.metadata()?.file_type() {
            kind if kind.is_dir() => Content::Folder,
            kind if kind.is_file() => Content::of_file(&mut File::open(path_of(&entry))?)?,
            kind if kind.is_symlink() => Content::Symlink(fs::read_link(place.path())?),
            _ => Content::Special,
        }))
    }

    /// Returns `None` if there is no such entry.
    pub fn owner_of(&self, path: &Path) -> io::Result<Option<(u32, u32)>> {
        Ok(self.metadata(path)?.map(|metadata| (metadata.uid(), metadata.gid())))
    }

    /// The owner and the permissions. Returns `None` if the entry is no file.
    pub fn access_of(&self, path: &Path) -> io::Result<Option<((u32, u32), u32)>> {
        let file = self.metadata(path)?.filter(Metadata::is_file);
        Ok(file.map(|metadata| ((metadata.uid(), metadata.gid()), metadata.mode() & 0o7777)))
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        Ok(self.locate(path)?.ok().and_then(|place| place.path().symlink_metadata().ok()))
    }

    /// Returns whether the folder and everything in it are among `paths`.
    pub fn holds_only(&self, folder: &Path, paths: &BTreeSet<&Path>) -> io::Result<bool> {
        if !paths.contains(folder) {
            return Ok(false);
        }
        let opened = self.place(folder)?.open()?;
        for entry in fs::read_dir(path_of(&opened))? {
            let entry = entry?;
            let path = folder.join(entry.file_name());
            let is_listed = if entry.file_type()?.is_dir() {
                self.holds_only(&path, paths)?
            } else {
                paths.contains(&*path)
            };
            if !is_listed {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the paths in a folder of the copy. It has none if it is no folder.
    pub fn entries(&self, folder: &Path) -> io::Result<Vec<PathBuf>> {
        let opened = self.place(folder)?.open()?;
        if !opened.metadata()?.is_dir() {
            return Ok(Vec::new());
        }
        fs::read_dir(path_of(&opened))?.map(|entry| Ok(folder.join(entry?.file_name()))).collect()
    }

    /// Creates the folders on the way too.
    pub fn create_folder(&self, path: &Path) -> io::Result<()> {
        if let Some(parent) = path.parent()
            && self.find(path)? == Found::Nothing
        {
            self.create_folder(parent)?;
            let place = self.place(path)?;
            fs::create_dir(place.path())?;
            fs::set_permissions(path_of(&place.open()?), Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    /// Discards the files that an interrupted delivery has staged.
    pub fn stage(&self) -> io::Result<Staging<'_>> {
        let place = self.place(Path::new(STAGING))?;
        let _ = fs::remove_dir_all(place.path());
        fs::DirBuilder::new().mode(0o700).create(place.path())?;
        Ok(Staging { target: self, folder: place.open()?, paths: Vec::new() })
    }

    pub fn write_symlink(&self, path: &Path, target: &Path, (user, group): (u32, u32)) -> io::Result<()> {
        self.create_folder(path.parent().unwrap_or(path))?;
        let place = self.place(path)?;
        let partial = place.path().with_file_name(PARTIAL);
        // It is there only after a crash.
        let _ = fs::remove_file(&partial);
        symlink(target, &partial)?;
        lchown(&partial, Some(user), Some(group))?;
        fs::rename(&partial, place.path())
    }

    /// Does nothing if the entry has gone, or is neither a file nor a folder.
    pub fn adjust(&self, path: &Path, owner: (u32, u32), mode: u32) -> io::Result<()> {
        let Ok(place) = self.locate(path)? else { return Ok(()) };
        match place.open() {
            Ok(entry) if entry.metadata().is_ok_and(|it| it.is_file() || it.is_dir()) => {
                set_access(&entry, owner, mode)
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Moves a file or symlink out of the copy.
    pub fn move_out(&self, path: &Path, to: &Path) -> io::Result<()> {
        fs::rename(self.place(path)?.path(), to)
    }

    /// A folder with content stays.
    pub fn remove_empty_folder(&self, path: &Path) -> io::Result<()> {
        match fs::remove_dir(self.place(path)?.path()) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::ResourceBusy) =>
            {
                Ok(())
            }
            removed => removed,
        }
    }

    fn place<'a>(&self, path: &'a Path) -> io::Result<Place<'a>> {
        let moved = |_| io::Error::other(format!("a container has changed the folder of {path:?} meanwhile"));
        self.locate(path)?.map_err(moved)
    }

    /// The inner error says why the entry's folder is not there.
    fn locate<'a>(&self, path: &'a Path) -> io::Result<Result<Place<'a>, Found>> {
        let mut folder = self.0.try_clone()?;
        let mut reached = PathBuf::new();
        for name in path.parent().into_iter().flatten() {
            reached.push(name);
            let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            folder = match openat(&folder, name, flags, Mode::empty()) {
                Ok(opened) => opened.into(),
                Err(Errno::ENOENT) => return Ok(Err(Found::Nothing)),
                Err(Errno::ENOTDIR | Errno::ELOOP) => return Ok(Err(Found::Obstacle(reached))),
                Err(errno) => return Err(errno.into()),
            };
        }
        Ok(Ok(Place { folder, name: path.file_name().unwrap_or(".".as_ref()) }))
    }
}

/// New files, which get their names once one sync has made them all durable. Otherwise a power cut would
/// leave empty files, which count as changed by a container.
pub(crate) struct Staging<'a> {
    target: &'a Target,
    folder: File,
    /// Each staged file is named after its position in this list.
    paths: Vec<&'a Path>,
}

impl<'a> Staging<'a> {
    pub fn write_file(
        &mut self,
        path: &'a Path,
        content: &mut impl Read,
        owner: (u32, u32),
        mode: u32,
        modified: SystemTime,
    ) -> io::Result<()> {
        let mut file = File::create_new(self.staged(self.paths.len()))?;
        self.paths.push(path);

        set_access(&file, owner, 0o600)?;
        io::copy(content, &mut file)?;
        file.set_modified(modified)?;
        set_access(&file, owner, mode)
    }

    pub fn commit(self) -> io::Result<()> {
        failpoint::reached("folder: sync files");
        nix::unistd::syncfs(&self.target.0)?;

        for (position, path) in self.paths.iter().enumerate() {
            self.target.create_folder(path.parent().unwrap_or(path))?;
            fs::rename(self.staged(position), self.target.place(path)?.path())?;
        }
        Ok(())
    }

    fn staged(&self, position: usize) -> PathBuf {
        path_of(&self.folder).join(position.to_string())
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        // The next delivery tries again.
        let _ = fs::remove_dir_all(path_of(&self.target.0).join(STAGING));
    }
}

impl Place<'_> {
    /// For calls that do not follow a symlink at the end of a path.
    fn path(&self) -> PathBuf {
        path_of(&self.folder).join(self.name)
    }

    /// Opens the entry without reading it, even if it is a symlink or a pipe.
    fn open(&self) -> io::Result<File> {
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        Ok(openat(&self.folder, self.name, flags, Mode::empty())?.into())
    }
}

/// The owner comes first, since a new owner clears the set-user-id bits.
fn set_access(entry: &File, (user, group): (u32, u32), mode: u32) -> io::Result<()> {
    let metadata = entry.metadata()?;
    if (metadata.uid(), metadata.gid()) != (user, group) {
        std::os::unix::fs::chown(path_of(entry), Some(user), Some(group))?;
    }
    fs::set_permissions(path_of(entry), Permissions::from_mode(mode))
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
