//! Fills a volume from an archive, such as a folder of a Compose project.
//!
//! A copy of the unpacked files stays beside the volume, to tell whether a container has changed them. The archive is unpacked
//! into that copy, which no container can reach, and only then copied into the volume.
//!
//! Invariant: a volume whose files a container has changed is never overwritten.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::Path;

use flate2::read::GzDecoder;
use proto::model::MAX_UNPACKED_BYTES;
use tar::{Archive, EntryType};

use super::copy::copy_directory;
use crate::volume::{Held, digest};

/// `archive` is a tar archive with gzip. Its files get this owner and the current time.
pub(in crate::runtime) fn fill(volume: &Held, archive: &[u8], owner: (u32, u32)) -> io::Result<()> {
    let [lock, copy, record, mark] =
        ["lock", "archive", "archive-digest", "unpacking"].map(|name| volume.state.join(name));
    fs::create_dir_all(&volume.files)?;
    let lock = File::options().create(true).append(true).open(lock)?;
    lock.lock()?;
    let (digest, was_interrupted) = (digest(&[archive]), mark.exists());
    if !was_interrupted && fs::read_to_string(&record).is_ok_and(|last| last == digest) {
        return Ok(());
    }
    fs::create_dir_all(&copy)?;
    if !was_interrupted && !has_same_files(&copy, &volume.files)? {
        tracing::warn!(
            volume = volume.name,
            "the volume keeps its files, since a container has changed them"
        );
        return Ok(());
    }
    File::create(&mark)?;
    File::open(&volume.state)?.sync_all()?;
    clear(&copy)?;
    unpack(archive, &copy)?;
    fs::set_permissions(&copy, fs::Permissions::from_mode(0o755))?;
    set_owner(&copy, owner)?;
    clear(&volume.files)?;
    copy_directory(&copy, &File::open(&volume.files)?)?;
    fs::write(&record, digest)?;
    // After a power cut, incomplete files would count as changed by a container.
    nix::unistd::syncfs(&lock)?;
    fs::remove_file(&mark)?;
    File::open(&volume.state)?.sync_all()
}

fn unpack(archive: &[u8], directory: &Path) -> io::Result<()> {
    let mut archive = Archive::new(GzDecoder::new(archive).take(MAX_UNPACKED_BYTES));
    archive.set_preserve_mtime(false);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let is_plain = matches!(
            entry.header().entry_type(),
            EntryType::Regular | EntryType::Directory | EntryType::Symlink
        );
        if !is_plain || !entry.unpack_in(directory)? {
            let name = entry.path()?.display().to_string();
            return Err(io::Error::other(format!(
                "{name:?} in the archive is no file, folder or symlink within it"
            )));
        }
    }
    Ok(())
}

fn set_owner(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    lchown(path, Some(user), Some(group))?;
    if path.symlink_metadata()?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| set_owner(&entry?.path(), (user, group)))?;
    }
    Ok(())
}

/// Compares names, types, sizes and modification times. Owners and modes do not count, since many entrypoints set them.
fn has_same_files(copy: &Path, volume: &Path) -> io::Result<bool> {
    let mut missing = fs::read_dir(copy)?.count();
    for entry in fs::read_dir(volume)? {
        let entry = entry?;
        let (path, found) = (copy.join(entry.file_name()), entry.metadata()?);
        let Ok(original) = path.symlink_metadata() else { return Ok(false) };
        let stamp = |file: &fs::Metadata| (file.len(), file.mtime(), file.mtime_nsec());
        let is_same = original.file_type() == found.file_type()
            && if found.is_dir() {
                has_same_files(&path, &entry.path())?
            } else {
                stamp(&original) == stamp(&found)
            };
        if !is_same {
            return Ok(false);
        }
        missing = missing.saturating_sub(1);
    }
    Ok(missing == 0)
}

/// Neither call follows a symlink that a running container may have put there.
fn clear(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())
        } else {
            fs::remove_file(entry.path())
        }
    })
}

#[cfg(test)]
mod tests {
    use flate2::write::GzEncoder;
    use tar::{Builder, Header};

    use super::*;

    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(GzEncoder::new(Vec::new(), Default::default()));
        for (kind, name, text) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o644);
            header.set_size(if kind.is_file() { text.len() as u64 } else { 0 });
            match kind {
                EntryType::Regular => builder.append_data(&mut header, name, text.as_bytes()).unwrap(),
                _ => builder.append_link(&mut header, name, text).unwrap(),
            }
        }
        builder.into_inner().unwrap().finish().unwrap()
    }

    fn volume(root: &Path) -> Held {
        Held { name: "pages".into(), files: root.join("files"), state: root.into() }
    }

    fn put(volume: &Held, entries: &[(EntryType, &str, &str)]) -> io::Result<()> {
        fill(volume, &archive(entries), (nix::unistd::getuid().as_raw(), nix::unistd::getgid().as_raw()))
    }

    #[test]
    fn files_are_replaced_until_a_container_changes_one() {
        let root = tempfile::tempdir().unwrap();
        let volume = volume(root.path());
        let read = |name: &str| fs::read_to_string(volume.files.join(name)).ok();
        put(&volume, &[(EntryType::Regular, "a/old", "1")]).unwrap();
        put(&volume, &[(EntryType::Regular, "a/new", "2")]).unwrap();
        assert_eq!((read("a/old"), read("a/new")), (None, Some("2".into())));

        fs::write(volume.files.join("a/upload"), "mine").unwrap();
        put(&volume, &[(EntryType::Regular, "a/new", "3")]).unwrap();
        assert_eq!((read("a/upload"), read("a/new")), (Some("mine".into()), Some("2".into())));
    }

    #[test]
    fn nothing_is_written_outside_and_a_failed_attempt_is_repeated() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (volume, target) = (volume(root.path()), outside.path().to_str().unwrap());
        put(&volume, &[(EntryType::Symlink, "out", target), (EntryType::Regular, "out/file", "x")])
            .unwrap_err();
        put(&volume, &[(EntryType::Link, "passwd", "/etc/passwd")]).unwrap_err();
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);

        put(&volume, &[(EntryType::Regular, "file", "x")]).unwrap();
        assert_eq!(fs::read_dir(&volume.files).unwrap().count(), 1);
    }
}
