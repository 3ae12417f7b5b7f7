//! Extracts a tar archive, on a thread whose root directory is that of a container.

use std::cell::Cell;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use flate2::read::MultiGzDecoder;
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, makedev, mknod, utimensat};
use nix::sys::time::TimeSpec;
use tar::{Archive, Entry, EntryType, Header};

/// The most that is read for the names and attributes of one entry, which the library keeps in memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;
/// So many directories get their times back after their contents were written.
const MAX_DIRECTORY_TIMES: usize = 100_000;
const GZIP: &[u8] = &[0x1f, 0x8b];
const OTHER_COMPRESSIONS: [(&str, &[u8]); 3] =
    [("bzip2", b"BZh91AY&SY"), ("xz", b"\xfd7zXZ\0"), ("zstd", b"\x28\xb5\x2f\xfd")];

#[derive(Debug, Clone, Copy, Default)]
pub struct ExtractOptions {
    /// Refuses to replace a directory by a file, and the other way round.
    pub keep_kinds: bool,
    /// Gives the files to the container's user, unless that is root. Otherwise they have the owners of the archive.
    pub to_container_user: bool,
}

pub(super) fn extract(
    input: impl Read,
    directory: &Path,
    options: ExtractOptions,
    user: (u32, u32),
) -> io::Result<()> {
    if !directory.metadata()?.is_dir() {
        return Err(io::Error::new(ErrorKind::NotADirectory, "extraction point is not a directory"));
    }
    let owner = Some(user).filter(|user| options.to_container_user && *user != (0, 0));
    let (allowed, mut directories) = (Cell::new(MAX_HEADER_BYTES), Vec::new());
    let mut archive = Archive::new(Limited { input: decompress(input)?, allowed: &allowed });
    for entry in archive.entries()? {
        let mut entry = entry.map_err(damaged)?;
        allowed.set(entry.size().saturating_add(MAX_HEADER_BYTES));
        let name = entry.path()?.into_owned();
        let (kind, path) = (entry.header().entry_type(), below(directory, &name)?);
        if !kind.is_pax_global_extensions() && path != directory {
            let written = make_room(&path, kind.is_dir(), options.keep_kinds)
                .and_then(|()| create(&mut entry, &path, directory))
                .and_then(|()| set_attributes(&path, entry.header(), owner));
            // A missing file must not be taken for a missing destination.
            let kind_of = |error: &io::Error| {
                if error.kind() == ErrorKind::NotFound { ErrorKind::InvalidData } else { error.kind() }
            };
            written
                .map_err(|error| io::Error::new(kind_of(&error), format!("{}: {error}", name.display())))?;
            if kind.is_dir() && directories.len() < MAX_DIRECTORY_TIMES {
                directories.push((path, entry.header().mtime().unwrap_or(0)));
            }
        }
        io::copy(&mut entry, &mut io::sink())?;
        allowed.set(MAX_HEADER_BYTES);
    }
    for (path, time) in directories {
        // A later entry may have replaced the directory.
        let _ = set_time(&path, time);
    }
    Ok(())
}

fn decompress<'a>(mut input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    input.by_ref().take(16).read_to_end(&mut start)?;
    if let Some((name, _)) = OTHER_COMPRESSIONS.iter().find(|(_, magic)| start.starts_with(magic)) {
        return Err(invalid(format!(
            "{name} is not supported: send a plain archive, or compress it with gzip"
        )));
    }
    let is_gzip = start.starts_with(GZIP);
    let input = io::Cursor::new(start).chain(input);
    Ok(if is_gzip { Box::new(MultiGzDecoder::new(input)) } else { Box::new(input) })
}

fn below(directory: &Path, name: &Path) -> io::Result<PathBuf> {
    let mut path = PathBuf::new();
    for part in name.components() {
        match part {
            Component::Normal(part) => path.push(part),
            Component::ParentDir if !path.pop() => {
                return Err(invalid(format!("{} is outside of the destination", name.display())));
            }
            _ => {}
        }
    }
    Ok(directory.join(path))
}

/// Removes the file that is in the way. Two directories are merged.
fn make_room(path: &Path, for_directory: bool, keep_kinds: bool) -> io::Result<()> {
    let Ok(existing) = path.symlink_metadata() else {
        return fs::create_dir_all(path.parent().unwrap_or(path));
    };
    match (existing.is_dir(), for_directory) {
        (true, true) => Ok(()),
        (true, false) if keep_kinds => Err(invalid("cannot overwrite directory with non-directory")),
        (false, true) if keep_kinds => Err(invalid("cannot overwrite non-directory with directory")),
        (true, false) => fs::remove_dir_all(path),
        (false, _) => fs::remove_file(path),
    }
}

fn create(entry: &mut Entry<'_, impl Read>, path: &Path, directory: &Path) -> io::Result<()> {
    let header = entry.header();
    let link = || entry.link_name()?.ok_or_else(|| invalid("the link has no target"));
    let device = || {
        io::Result::Ok(makedev(
            header.device_major()?.unwrap_or(0).into(),
            header.device_minor()?.unwrap_or(0).into(),
        ))
    };
    match header.entry_type() {
        EntryType::Directory => fs::create_dir_all(path),
        EntryType::Symlink => symlink(link()?, path),
        EntryType::Link => fs::hard_link(below(directory, &link()?)?, path),
        EntryType::Char => Ok(mknod(path, SFlag::S_IFCHR, Mode::empty(), device()?)?),
        EntryType::Block => Ok(mknod(path, SFlag::S_IFBLK, Mode::empty(), device()?)?),
        EntryType::Fifo => Ok(mknod(path, SFlag::S_IFIFO, Mode::empty(), 0)?),
        // An existing file is never opened: the container may have put a device of the node there.
        _ if io::copy(entry, &mut File::create_new(path)?)? == entry.size() => Ok(()),
        _ => Err(invalid("the archive ends within this file")),
    }
}

fn set_attributes(path: &Path, header: &Header, owner: Option<(u32, u32)>) -> io::Result<()> {
    let id = |id: io::Result<u64>| id.ok().and_then(|id| id.try_into().ok()).unwrap_or(0);
    let (uid, gid) = owner.unwrap_or_else(|| (id(header.uid()), id(header.gid())));
    // The owner comes first, since its change clears the set-user-id bit.
    lchown(path, Some(uid), Some(gid))?;
    if !path.is_symlink() {
        fs::set_permissions(path, Permissions::from_mode(header.mode()? & 0o7777))?;
    }
    set_time(path, header.mtime().unwrap_or(0))
}

fn set_time(path: &Path, seconds: u64) -> io::Result<()> {
    let time = TimeSpec::new(seconds.try_into().unwrap_or(0), 0);
    Ok(utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}

fn damaged(error: io::Error) -> io::Error {
    match error.kind() {
        // The messages of the library quote the bytes that it cannot read.
        ErrorKind::Other => invalid("the data is no tar archive, or a damaged one"),
        _ => invalid(format!("the archive is damaged: {error}")),
    }
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.into())
}

/// Fails after the allowed number of bytes.
struct Limited<'a, R> {
    input: R,
    allowed: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        let left = self.allowed.get().checked_sub(length as u64);
        self.allowed.set(left.ok_or_else(|| invalid("the header of an entry has more than 1 MiB"))?);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::exec::archive;

    #[test]
    fn a_tree_survives_its_archive() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let long = "n".repeat(150);
        fs::create_dir(from.path().join("sub")).unwrap();
        fs::write(from.path().join("sub").join(&long), [7; 513]).unwrap();
        fs::hard_link(from.path().join("sub").join(&long), from.path().join("twin")).unwrap();
        fs::set_permissions(from.path().join("twin"), Permissions::from_mode(0o4750)).unwrap();
        symlink(format!("sub/{long}"), from.path().join("link")).unwrap();
        let mut tar = Vec::new();
        archive::write(from.path(), ".", &mut tar).unwrap();
        extract(&tar[..], to.path(), ExtractOptions::default(), (0, 0)).unwrap();
        assert_eq!(fs::read(to.path().join("link")).unwrap(), [7; 513]);
        let twin = to.path().join("twin").metadata().unwrap();
        assert_eq!((twin.nlink(), twin.mode() & 0o7777), (2, 0o4750));

        let cut = extract(&tar[..tar.len() - 3500], to.path(), ExtractOptions::default(), (0, 0));
        assert_eq!(cut.unwrap_err().kind(), ErrorKind::InvalidData);
        assert!(below(to.path(), "a/../../b".as_ref()).is_err());
    }
}
