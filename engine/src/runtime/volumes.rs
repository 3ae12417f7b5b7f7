//! Local volumes: directories of this node that are created at their first use.
//!
//! A named volume stays until a user deletes it. A volume without a name is in the directory of its container and is
//! removed with it. An empty volume gets a copy of the image's files at its target, as in Docker.
//!
//! Invariant: no container starts with a partly filled volume. An interrupted copy is repeated.

mod copy;

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};

use super::spec::BindMount;
use super::{Error, Mount, MountKind};

/// The directory of a volume, and its mount in the container.
#[derive(Debug)]
pub(super) struct Volume {
    pub directory: PathBuf,
    pub target: PathBuf,
    pub copy: bool,
    read_only: bool,
}

/// Determines the directories of a container's volumes: those of its settings, and one without a name for each target
/// that the image declares and no other mount has.
pub(super) fn place(
    data_root: &Path,
    container: &Path,
    mounts: &[Mount],
    declared: &[PathBuf],
) -> Result<Vec<Volume>, Error> {
    let mut volumes = Vec::new();
    for mount in mounts {
        if let MountKind::Volume { name, copy, .. } = &mount.kind {
            let directory = match name {
                Some(name) => named(data_root, name)?,
                None => anonymous(container, volumes.len()),
            };
            volumes.push(Volume {
                directory,
                target: mount.target.clone(),
                copy: *copy,
                read_only: mount.read_only,
            });
        }
    }
    for target in declared.iter().filter(|target| !mounts.iter().any(|mount| mount.target == **target)) {
        let directory = anonymous(container, volumes.len());
        volumes.push(Volume { directory, target: target.clone(), copy: true, read_only: false });
    }
    Ok(volumes)
}

/// Removes the volumes of a container that have no name.
pub(super) fn remove_anonymous(container: &Path) -> Result<(), Error> {
    let directory = container.join("volumes");
    match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", directory)(error)),
        _ => Ok(()),
    }
}

fn named(data_root: &Path, name: &str) -> Result<PathBuf, Error> {
    let mut characters = name.chars();
    let first = characters.next().is_some_and(|first| first.is_ascii_alphanumeric());
    if !first || !characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c)) {
        let reason = format!("{name:?}: only letters, digits, '_', '.' and '-' are allowed");
        return Err(Error::config("volume name", reason));
    }
    Ok(data_root.join("volumes").join(name).join("_data"))
}

fn anonymous(container: &Path, index: usize) -> PathBuf {
    container.join("volumes").join(index.to_string()).join("_data")
}

impl Volume {
    /// Creates the directory if it is missing, and fills it from `image`, the root directory of the image, if it is
    /// empty.
    pub(super) fn prepare(&self, image: Option<&Path>) -> Result<BindMount, Error> {
        let directory = &self.directory;
        std::fs::create_dir_all(directory).map_err(Error::io("create volume", directory))?;
        if let Some(image) = image.filter(|_| self.copy) {
            self.fill(image).map_err(Error::io("fill volume", directory))?;
        }
        let access = if self.read_only { "ro" } else { "rw" };
        let options = vec!["rbind", "rprivate", access];
        Ok(BindMount { target: self.target.clone(), source: directory.clone(), options })
    }

    /// Returns whether [`prepare`](Self::prepare) needs the image.
    pub(super) fn needs_image(&self) -> bool {
        let empty = std::fs::read_dir(&self.directory).map_or(true, |mut entries| entries.next().is_none());
        self.copy && (empty || self.mark().exists())
    }

    /// A file that exists while the volume is being filled.
    fn mark(&self) -> PathBuf {
        self.directory.with_file_name("filling")
    }

    fn fill(&self, image: &Path) -> io::Result<()> {
        let lock = File::options().create(true).append(true).open(self.directory.with_file_name("lock"))?;
        lock.lock()?;
        let Some(opened) = open_beneath(image, &self.target).filter(|_| self.needs_image()) else {
            return Ok(());
        };
        let source = PathBuf::from(format!("/proc/self/fd/{}/.", opened.as_raw_fd()));
        File::create(self.mark())?;
        copy::copy_directory(&source, &File::open(&self.directory)?)?;
        std::fs::remove_file(self.mark())
    }
}

/// Opens the directory `target` of the image, if there is one. Links are followed as in the container, so none leads out of the image.
fn open_beneath(image: &Path, target: &Path) -> Option<OwnedFd> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let root = File::open(image).ok()?;
    // The kernel asks for another attempt if anything on the machine was mounted or renamed meanwhile.
    std::iter::repeat_with(|| openat2(&root, target, how))
        .find(|opened| !matches!(opened, Err(Errno::EAGAIN)))?
        .ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn mount(name: Option<&str>, target: &str) -> Mount {
        let kind =
            MountKind::Volume { name: name.map(str::to_owned), copy: true, options: Default::default() };
        Mount { target: target.into(), read_only: false, kind }
    }

    #[test]
    fn volumes_with_and_without_names_have_their_directories() {
        let mounts = [mount(Some("db"), "/db"), mount(None, "/tmp/x")];
        let declared = ["/db".into(), "/cache".into()];
        let volumes = place(Path::new("/data"), Path::new("/c"), &mounts, &declared).unwrap();
        let directories: Vec<_> = volumes.iter().map(|volume| volume.directory.to_str().unwrap()).collect();
        assert_eq!(directories, ["/data/volumes/db/_data", "/c/volumes/1/_data", "/c/volumes/2/_data"]);
        for name in ["", "../x", "a/b", ".a"] {
            assert!(
                place(Path::new("/d"), Path::new("/c"), &[mount(Some(name), "/v")], &[]).is_err(),
                "{name}"
            );
        }
    }

    #[test]
    fn concurrent_containers_find_a_filled_volume_even_after_a_crash() {
        let root = tempfile::tempdir().unwrap();
        let image = root.path().join("image");
        std::fs::create_dir_all(image.join("www")).unwrap();
        for file in 0..200 {
            std::fs::write(image.join(format!("www/{file}")), "x").unwrap();
        }
        let volume = || place(root.path(), &image, &[mount(Some("www"), "/www")], &[]).unwrap().remove(0);
        let count = || {
            let bound = volume().prepare(volume().needs_image().then_some(image.as_path())).unwrap();
            std::fs::read_dir(bound.source).unwrap().count()
        };
        std::thread::scope(|scope| {
            let containers: Vec<_> = (0..4).map(|_| scope.spawn(count)).collect();
            containers.into_iter().for_each(|container| assert_eq!(container.join().unwrap(), 200));
        });
        // The state after swarmd was killed.
        let directory = volume().directory;
        (100..200).for_each(|file| std::fs::remove_file(directory.join(file.to_string())).unwrap());
        File::create(volume().mark()).unwrap();
        assert_eq!(count(), 200);
        // A file that a container has removed is not copied again.
        std::fs::remove_file(directory.join("0")).unwrap();
        assert_eq!(count(), 199);
    }

    #[test]
    fn an_empty_volume_is_filled_once() {
        let root = tempfile::tempdir().unwrap();
        let image = root.path().join("image");
        std::fs::create_dir_all(image.join("www/sub")).unwrap();
        std::fs::write(image.join("www/sub/a"), "a").unwrap();
        std::os::unix::fs::symlink("sub/a", image.join("www/link")).unwrap();
        std::os::unix::fs::symlink("/etc", image.join("evil")).unwrap();
        std::os::unix::fs::symlink("/www/sub", image.join("linked")).unwrap();
        File::open(image.join("www/sub/a")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        let volume = |target: &str| {
            let mounts = [mount(Some(target), &format!("/{target}"))];
            let mut volumes = place(root.path(), &image, &mounts, &[]).unwrap();
            let bound = volumes.remove(0).prepare(Some(&image)).unwrap();
            bound.source
        };
        let www = volume("www");
        assert_eq!(std::fs::read(www.join("link")).unwrap(), b"a");
        std::fs::remove_file(www.join("link")).unwrap();
        volume("www");
        assert!(!www.join("link").exists());
        assert_eq!(std::fs::read_dir(volume("evil")).unwrap().count(), 0);
        assert_eq!(volume("linked").join("a").metadata().unwrap().mtime(), 0);
    }
}
