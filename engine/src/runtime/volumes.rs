//! Turns the volumes of a container into mounts. [`Volumes`](crate::volume::Volumes) keeps the volumes themselves.
//!
//! An empty volume gets a copy of the image's files at its target, as in Docker.
//!
//! Invariant: no container starts with a partly filled volume. An interrupted copy is repeated.

pub(super) mod archive;
mod copy;

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MsFlags, mount};

use super::host_mounts::remove_mount_point;
use super::spec::BindMount;
use super::{Mount, MountKind, Relabel, VolumeOptions};
use crate::volume::{Held, Tree, VolumeSpec, digest};
use crate::{Error, records};

/// The beginning of the name of a file that exists while a volume is being filled.
pub(crate) const FILLING_MARK: &str = "filling";
/// The beginning of the name to which a subpath is bound.
const BOUND_SUBPATH: &str = "subpath-";

/// The way in which a container mounts a volume.
#[derive(Debug, Default)]
pub(super) struct VolumeMount {
    pub target: PathBuf,
    subpath: PathBuf,
    copy: bool,
    pub read_only: bool,
    pub relabel: Option<Relabel>,
}

/// The directory of a volume, and its mount in the container.
#[derive(Debug)]
pub(super) struct Volume {
    directory: PathBuf,
    /// A file that exists while the directory is being filled.
    mark: PathBuf,
    mount: VolumeMount,
}

/// The volumes of a container: those of its settings, and one without a name for each target that the image declares and no other
/// mount has.
pub(super) fn wanted(
    mounts: &[Mount],
    declared: &[PathBuf],
) -> Result<Vec<(VolumeSpec, VolumeMount)>, Error> {
    let mut wanted = Vec::new();
    for Mount { target, read_only, kind } in mounts {
        let MountKind::Volume { name, copy, options } = kind else { continue };
        let VolumeOptions { driver, driver_options: options, labels, subpath, relabel } = options.clone();
        if subpath.components().any(|part| !matches!(part, Component::Normal(_) | Component::CurDir)) {
            return Err(Error::config(
                "volume subpath",
                format!("{subpath:?}: subpath must be a relative path within the volume"),
            ));
        }
        let mount =
            VolumeMount { target: target.clone(), subpath, copy: *copy, read_only: *read_only, relabel };
        wanted.push((VolumeSpec { name: name.clone(), driver, options, labels }, mount));
    }
    for target in declared.iter().filter(|target| !mounts.iter().any(|mount| mount.target == **target)) {
        let mount = VolumeMount { target: target.clone(), copy: true, ..VolumeMount::default() };
        wanted.push((VolumeSpec::default(), mount));
    }
    Ok(wanted)
}

/// Removes the volumes without a name that version 0.1 has made in the directory of a container.
pub(super) fn remove_of_first_release(container: &Path) -> Result<(), Error> {
    let directory = container.join("volumes");
    match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", directory)(error)),
        _ => Ok(()),
    }
}

impl VolumeMount {
    pub(super) fn has_subpath(&self) -> bool {
        self.subpath != Path::new("")
    }

    pub(super) fn lacks_subpath(&self, held: &Held) -> bool {
        open_in(&held.files, &self.subpath, ResolveFlag::RESOLVE_BENEATH).is_err()
    }

    pub(super) fn of_whole(self, held: &Held) -> Volume {
        Volume { directory: held.files.clone(), mark: held.state.join(FILLING_MARK), mount: self }
    }

    /// Binds the subpath to a place in `mounts`. Otherwise another container could replace it with a link before runc mounts it.
    pub(super) fn of_part(mut self, held: &Held, mounts: &Path, index: usize) -> Result<Volume, Error> {
        let part = open_in(&held.files, &self.subpath, ResolveFlag::RESOLVE_BENEATH).map_err(|error| {
            let reason = match error.kind() {
                io::ErrorKind::NotFound => "it does not exist; create it first".to_owned(),
                io::ErrorKind::CrossesDevices => {
                    "path concatenation escapes the base directory, since a link leads out of the volume"
                        .to_owned()
                }
                _ => error.to_string(),
            };
            Error::config(
                "volume subpath",
                format!("cannot access path {:?} of volume {}: {reason}", self.subpath, held.name),
            )
        })?;
        let directory = mounts.join(format!("{BOUND_SUBPATH}{index}"));
        remove_mount_point(&directory)?;
        bind(&part, &directory).map_err(Error::io("mount a part of a volume on", &directory))?;
        self.copy &= directory.is_dir();
        let mark =
            held.state.join(format!("{FILLING_MARK}-{}", digest(&[self.subpath.as_os_str().as_bytes()])));
        Ok(Volume { directory, mark, mount: self })
    }
}

pub(super) fn is_bound_subpath(source: &Path) -> bool {
    source.file_name().is_some_and(|name| name.as_bytes().starts_with(BOUND_SUBPATH.as_bytes()))
}

pub(super) fn bind(source: &File, target: &Path) -> io::Result<()> {
    const NONE: Option<&str> = None;
    match source.metadata()?.is_dir() {
        true => std::fs::create_dir(target)?,
        false => drop(File::create(target)?),
    }
    mount(Some(&path_of(source)), target, NONE, MsFlags::MS_BIND, NONE)?;
    // Otherwise the end of this mount would also unmount what is below its source.
    Ok(mount(NONE, target, NONE, MsFlags::MS_PRIVATE, NONE)?)
}

impl Volume {
    /// Creates the directory if it is missing, and fills it from `image`, the root directory of the image, if it is
    /// empty.
    pub(super) fn prepare(&self, image: Option<&Path>) -> Result<BindMount, Error> {
        let Self { directory, mount, .. } = self;
        if !directory.exists() {
            std::fs::create_dir_all(directory).map_err(Error::io("create volume", directory))?;
        }
        if let Some(image) = image.filter(|_| mount.copy) {
            self.fill(image).map_err(|error| self.explain_failed_fill(error))?;
        }
        Ok(BindMount::new(directory.clone(), mount.target.clone(), mount.read_only))
    }

    /// Returns whether [`prepare`](Self::prepare) needs the image.
    pub(super) fn needs_image(&self) -> bool {
        let is_empty =
            || std::fs::read_dir(&self.directory).map_or(true, |mut entries| entries.next().is_none());
        self.mount.copy && (is_empty() || self.mark.exists())
    }

    fn fill(&self, image: &Path) -> io::Result<()> {
        let lock =
            File::options().create(true).append(true).open(self.mark.with_file_name(folder_copy::LOCK))?;
        lock.lock()?;
        // Links are followed as in the container, so none leads out of the image.
        let opened = open_in(image, &self.mount.target, ResolveFlag::RESOLVE_IN_ROOT).ok();
        let is_directory = |opened: &File| opened.metadata().is_ok_and(|metadata| metadata.is_dir());
        let Some(opened) = opened.filter(|opened| is_directory(opened) && self.needs_image()) else {
            return Ok(());
        };

        File::create(&self.mark)?;
        records::sync_name(&self.mark)?;
        match self.copy_durably(&path_of(&opened).join(".")) {
            // Another attempt would fail too. Without the mark, the volume is taken as it is once it contains a file.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                std::fs::remove_file(&self.mark)?;
                Err(error)
            }
            Err(error) if error.kind() != io::ErrorKind::ReadOnlyFilesystem => Err(error),
            // A read-only device is taken as it is.
            _ => std::fs::remove_file(&self.mark).and_then(|()| records::sync_name(&self.mark)),
        }
    }

    /// Otherwise a power cut could leave empty files in a volume that counts as filled.
    fn copy_durably(&self, source: &Path) -> io::Result<()> {
        let target = File::open(&self.directory)?;
        copy::copy_directory(source, &target)?;

        // A subpath and the folder of a plugin have no place for the note.
        if self.directory.parent() == self.mark.parent() {
            Tree::of_volume(self.directory.clone()).note_filled()?;
        }

        failpoint::reached("volume: sync files");
        match std::fs::read_dir(source)?.next() {
            Some(_) => Ok(nix::unistd::syncfs(&target)?),
            None => Ok(()),
        }
    }

    fn explain_failed_fill(&self, error: io::Error) -> Error {
        if error.kind() != io::ErrorKind::PermissionDenied {
            return Error::io("fill volume", &self.directory)(error);
        }

        let target = self.mount.target.display();
        let reason = format!(
            "cannot copy the image's files at {target} into the empty volume: {error}; if it is a share that squashes \
             root, mount it with nocopy (volume-nocopy in --mount)"
        );
        Error::Volume { reason }
    }
}

/// Opens `path` without reading it. `confinement` keeps it within `root`.
pub(super) fn open_in(root: &Path, path: &Path, confinement: ResolveFlag) -> io::Result<File> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(confinement | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let root = File::open(root)?;
    loop {
        match openat2(&root, path, how) {
            // The kernel asks for another attempt if anything on the machine was mounted or renamed meanwhile.
            Err(Errno::EAGAIN) => {}
            opened => return Ok(opened?.into()),
        }
    }
}

pub(super) fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn volume_at(root: &Path, name: &str) -> Volume {
        let state = root.join("volumes").join(name);
        let mount = VolumeMount { target: Path::new("/").join(name), copy: true, ..VolumeMount::default() };
        mount.of_whole(&Held { name: name.to_owned(), files: state.join("_data"), state })
    }

    #[test]
    fn the_image_adds_volumes_at_free_targets_and_a_subpath_stays_within() {
        let mount = |subpath: &str| {
            let options = VolumeOptions { subpath: subpath.into(), ..VolumeOptions::default() };
            let kind = MountKind::Volume { name: Some("db".into()), copy: true, options };
            [Mount { target: "/db".into(), read_only: false, kind }]
        };
        let found = wanted(&mount("./a/b"), &["/db".into(), "/cache".into()]).unwrap();
        let found = found.iter().map(|(spec, mount)| (spec.name.as_deref(), mount.target.to_str().unwrap()));
        assert_eq!(Vec::from_iter(found), [(Some("db"), "/db"), (None, "/cache")]);
        for subpath in ["/a", "..", "a/../../b"] {
            assert!(wanted(&mount(subpath), &[]).is_err(), "{subpath}");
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
        let volume = || volume_at(root.path(), "www");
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
        File::create(volume().mark).unwrap();
        assert_eq!(count(), 200);
        // A file that a container has removed is not copied again.
        std::fs::remove_file(directory.join("0")).unwrap();
        assert_eq!(count(), 199);
    }

    #[test]
    fn a_share_that_squashes_root_stays_empty_and_works_once_it_has_a_file() {
        let root = tempfile::tempdir().unwrap();
        let image = root.path().join("image");
        let volume = volume_at(root.path(), "www");
        std::fs::create_dir_all(image.join("www/sub/empty")).unwrap();
        std::fs::create_dir_all(&volume.directory).unwrap();
        for folder in volume.directory.ancestors().take(4) {
            std::os::unix::fs::chown(folder, Some(65534), None).unwrap();
        }

        // With another user for files, this thread may not change owners, like root on such a share.
        let before = nix::unistd::setfsuid(65534.into());
        let refused = volume.prepare(Some(&image));
        nix::unistd::setfsuid(before);

        assert!(refused.unwrap_err().to_string().contains("nocopy"));
        assert_eq!(std::fs::read_dir(&volume.directory).unwrap().count(), 0);
        std::fs::write(volume.directory.join("file"), "").unwrap();
        assert!(!volume.needs_image());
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
        let volume = |name: &str| volume_at(root.path(), name).prepare(Some(&image)).unwrap().source;
        let www = volume("www");
        assert_eq!(std::fs::read(www.join("link")).unwrap(), b"a");
        std::fs::remove_file(www.join("link")).unwrap();
        volume("www");
        assert!(!www.join("link").exists());
        assert_eq!(std::fs::read_dir(volume("evil")).unwrap().count(), 0);
        assert_eq!(volume("linked").join("a").metadata().unwrap().mtime(), 0);
    }
}
