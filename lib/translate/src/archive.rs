//! Packs a file or a folder as a tar archive with gzip.
//!
//! Invariant: the same content gives the same bytes. Times and owners are left out, and a mode keeps only whether a file is
//! executable and whether it is private.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use proto::model::{DataKind, MAX_UNPACKED_BYTES};
use tar::{Builder, EntryType, Header};

const MAX_BYTES: usize = DataKind::Config.max_bytes();
/// The most that an entry takes beside its content, unless its name is very long.
const ENTRY_BYTES: u64 = 2048;

/// The archive of a file has one entry with the file's name. Paths of `needed` that do not exist become empty folders, as in
/// Compose.
pub(super) fn pack(root: &Path, needed: &[&Path]) -> io::Result<Vec<u8>> {
    let mut packer =
        Packer { builder: Builder::new(GzEncoder::new(Vec::new(), Compression::default())), bytes: 0 };
    match root.metadata() {
        Ok(metadata) if metadata.is_dir() => packer.add_content(root, Path::new(""))?,
        Ok(metadata) => packer.add(root, Path::new(root.file_name().unwrap_or_default()), &metadata)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    for missing in needed.iter().filter(|path| **path != root && !path.exists()) {
        let name = missing.strip_prefix(root).map_err(io::Error::other)?;
        packer.builder.append_data(&mut header(EntryType::Directory, 0o755, 0), name, io::empty())?;
    }
    let archive = packer.builder.into_inner()?.finish()?;
    check_size(archive.len(), packer.bytes).map(|()| archive)
}

struct Packer {
    builder: Builder<GzEncoder<Vec<u8>>>,
    /// The size so far, without compression.
    bytes: u64,
}

impl Packer {
    fn add_content(&mut self, folder: &Path, name: &Path) -> io::Result<()> {
        let entries = fs::read_dir(folder).map_err(|error| unreadable(folder, &error))?;
        let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        entries
            .iter()
            .try_for_each(|entry| self.add(&entry.path(), &name.join(entry.file_name()), &entry.metadata()?))
    }

    fn add(&mut self, path: &Path, name: &Path, metadata: &Metadata) -> io::Result<()> {
        let size = if metadata.is_file() { metadata.len() } else { 0 };
        self.bytes += ENTRY_BYTES + size;
        check_size(self.builder.get_ref().get_ref().len(), self.bytes)?;
        let access = if metadata.mode() & 0o077 == 0 { 0o700 } else { 0o755 };
        if metadata.is_dir() {
            self.builder.append_data(&mut header(EntryType::Directory, access, 0), name, io::empty())?;
            self.add_content(path, name)
        } else if metadata.is_symlink() {
            self.builder.append_link(&mut header(EntryType::Symlink, 0o777, 0), name, fs::read_link(path)?)
        } else if metadata.is_file() {
            let mode = if metadata.mode() & 0o100 == 0 { access & 0o666 } else { access };
            let file = File::open(path).map_err(|error| unreadable(path, &error))?;
            self.builder.append_data(&mut header(EntryType::Regular, mode, size), name, file.take(size))
        } else {
            Err(io::Error::other(format!("{} is a socket, a pipe or a device", path.display())))
        }
    }
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

fn check_size(compressed: usize, plain: u64) -> io::Result<()> {
    if compressed <= MAX_BYTES && plain <= MAX_UNPACKED_BYTES {
        return Ok(());
    }
    let [compressed, plain] = [MAX_BYTES as u64, MAX_UNPACKED_BYTES].map(proto::units::bytes);
    Err(io::Error::other(format!("it is larger than {compressed} with compression, or {plain} without")))
}

fn unreadable(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))
}
