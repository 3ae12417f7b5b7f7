//! Copies a directory of an image into a volume.
//!
//! A container that runs may have the volume too, and replace any entry with a link at any moment. So each entry is
//! reached from the descriptor of its directory, and no link is followed.

use std::ffi::OsStr;
use std::fs::{File, Metadata, Permissions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat, renameat};
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, fstatat, mkdirat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{UnlinkatFlags, fchownat, symlinkat, unlinkat};

use super::path_of;
use crate::volume::digest;

/// A file that exists stays unless it is torn, since a container may have written it after an earlier
/// attempt, even from another node.
/// An entry that cannot be completed is removed, so a volume that refuses all owners stays empty.
pub(super) fn copy_directory(from: &Path, to: &File) -> io::Result<()> {
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let (source, name, metadata) = (entry.path(), entry.file_name(), entry.metadata()?);
        let there = match fstatat(to, &*name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Ok(there) => Some(there.st_mode),
            Err(Errno::ENOENT) => None,
            Err(errno) => return Err(errno.into()),
        };
        if there.is_some_and(|mode| (mode ^ metadata.mode()) & SFlag::S_IFMT.bits() != 0) {
            continue;
        }
        if metadata.is_dir() {
            if there.is_none() {
                mkdirat(to, &*name, Mode::S_IRWXU)?;
            }
            let copied = copy_directory(&source, &open(to, &name, OFlag::O_DIRECTORY)?);
            if copied.is_err() && there.is_none() {
                // It fails if the directory contains a file.
                let _ = unlinkat(to, &*name, UnlinkatFlags::RemoveDir);
            }
            copied?;
        } else if metadata.is_symlink() {
            if there.is_none() {
                symlinkat(&std::fs::read_link(&source)?, to, &*name)?;
            }
            let copied = copy_link_metadata(&metadata, to, &name);
            if copied.is_err() && there.is_none() {
                let _ = unlinkat(to, &*name, UnlinkatFlags::NoRemoveDir);
            }
            copied?;
        } else if metadata.is_file() && (there.is_none() || is_torn(&source, &metadata, to, &name)?) {
            copy_file(&source, &metadata, to, &name)?;
        }
    }
    copy_metadata(&from.metadata()?, to)
}

/// Returns whether a power cut has left an earlier copy short, or with zeros in the place of its content.
/// A container that writes to the file changes its modification time.
fn is_torn(source: &Path, metadata: &Metadata, to: &File, name: &OsStr) -> io::Result<bool> {
    let entry = open(to, name, OFlag::O_PATH)?;
    let found = entry.metadata()?;
    if !found.is_file() || found.modified()? != metadata.modified()? {
        return Ok(false);
    }

    let original = BufReader::new(File::open(source)?).bytes();
    let copy = BufReader::new(File::open(path_of(&entry))?).bytes();
    for (original, copied) in original.zip(copy) {
        let copied = copied?;
        if copied != original? {
            return Ok(copied == 0);
        }
    }
    Ok(found.len() < metadata.len())
}

/// The file gets its name when it is complete.
fn copy_file(source: &Path, metadata: &Metadata, to: &File, name: &OsStr) -> io::Result<()> {
    let part = format!(".swarmd-{}", digest(&[name.as_encoded_bytes()]));
    let discard = || _ = unlinkat(to, &*part, UnlinkatFlags::NoRemoveDir);
    discard();
    let mut file = open(to, OsStr::new(&part), OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL)?;
    let copied = io::copy(&mut File::open(source)?, &mut file).and_then(|_| copy_metadata(metadata, &file));
    copied.inspect_err(|_| discard())?;
    Ok(renameat(to, &*part, to, name)?)
}

fn open(directory: &File, name: &OsStr, flags: OFlag) -> io::Result<File> {
    let flags = flags | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    Ok(openat(directory, name, flags, Mode::S_IRUSR | Mode::S_IWUSR)?.into())
}

/// The owner is set before the permissions, since a new owner clears the set-user-id bits.
fn copy_metadata(metadata: &Metadata, to: &File) -> io::Result<()> {
    fchown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    to.set_permissions(Permissions::from_mode(metadata.mode() & 0o7777))?;
    // Python and make compare these times.
    to.set_modified(metadata.modified()?)
}

fn copy_link_metadata(metadata: &Metadata, directory: &File, name: &OsStr) -> io::Result<()> {
    let (user, group) = (metadata.uid().into(), metadata.gid().into());
    fchownat(directory, name, Some(user), Some(group), AtFlags::AT_SYMLINK_NOFOLLOW)?;
    let modified = TimeSpec::new(metadata.mtime(), metadata.mtime_nsec());
    Ok(utimensat(directory, name, &modified, &modified, UtimensatFlags::NoFollowSymlink)?)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{SystemTime, UNIX_EPOCH};

    use nix::fcntl::{RenameFlags, renameat2};

    use super::*;

    #[test]
    fn a_repeated_copy_adds_files_and_changes_none() {
        let [image, volume] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for (folder, name, text) in [(&image, "a", "image"), (&image, "b", "image"), (&volume, "a", "data")] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        copy_directory(image.path(), &File::open(volume.path()).unwrap()).unwrap();
        let read = |name| std::fs::read_to_string(volume.path().join(name)).unwrap();
        assert_eq!(["a", "b"].map(read), ["data", "image"]);
        assert_eq!(std::fs::read_dir(volume.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_repeated_copy_replaces_torn_files_but_none_that_a_container_has_emptied() {
        let [image, volume] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let write = |folder: &Path, text, modified| {
            std::fs::write(folder.join("a"), text).unwrap();
            File::open(folder.join("a")).unwrap().set_modified(modified).unwrap();
        };
        write(image.path(), "image", UNIX_EPOCH);

        for (found, modified, expected) in
            [("", UNIX_EPOCH, "image"), ("im\0\0\0", UNIX_EPOCH, "image"), ("", SystemTime::now(), "")]
        {
            write(volume.path(), found, modified);
            copy_directory(image.path(), &File::open(volume.path()).unwrap()).unwrap();
            assert_eq!(std::fs::read_to_string(volume.path().join("a")).unwrap(), expected);
        }
    }

    #[test]
    fn a_directory_that_is_swapped_with_a_link_does_not_lead_out_of_the_volume() {
        let root = tempfile::tempdir().unwrap();
        let [image, volume, outside] = ["image", "volume", "outside"].map(|name| root.path().join(name));
        for directory in [image.join("sub"), volume.join("sub"), outside.clone()] {
            std::fs::create_dir_all(directory).unwrap();
        }
        (0..20).for_each(|file| std::fs::write(image.join(format!("sub/{file}")), "x").unwrap());
        std::os::unix::fs::symlink(&outside, volume.join("link")).unwrap();
        let (volume, is_done) = (File::open(volume).unwrap(), AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    renameat2(&volume, "sub", &volume, "link", RenameFlags::RENAME_EXCHANGE).unwrap();
                }
            });
            // A copy fails if it meets the link at the wrong moment.
            (0..100).for_each(|_| drop(copy_directory(&image, &volume)));
            is_done.store(true, Ordering::Relaxed);
        });
        assert_eq!(std::fs::read_dir(outside).unwrap().count(), 0);
    }
}
