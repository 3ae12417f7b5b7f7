//! Walks a tree of files, and writes it as a tar archive.
//!
//! The container may change its files meanwhile. A file that vanishes is left out, and one that changes keeps its first size.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::sys::stat::{major, minor};
use tar::{EntryType, Header, HeaderMode};

const BLOCK_BYTES: u64 = 512;
const CAPABILITIES: &str = "security.capability";
/// The size of the kernel's `vfs_ns_cap_data`.
const MAX_CAPABILITY_BYTES: usize = 24;

/// Visits `root` and all below it, sorted by name and parents first. It follows no link.
pub(super) fn walk(root: &Path, mut visit: impl FnMut(&Path, &Metadata) -> io::Result<()>) -> io::Result<()> {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let visited = path.symlink_metadata().and_then(|metadata| {
            visit(&path, &metadata)?;
            if metadata.is_dir() {
                let mut children =
                    path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
                children.sort_unstable_by(|a, b| b.cmp(a));
                pending.extend(children);
            }
            Ok(())
        });
        match visited {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// `name` is that of `root` in the archive. If it is empty, the archive has only the contents.
pub(super) fn write(root: &Path, name: &str, out: &mut impl Write) -> io::Result<()> {
    let mut writer = Writer::new(out);
    walk(root, |path, metadata| {
        let below = path.strip_prefix(root).unwrap_or(path);
        let name = if below.as_os_str().is_empty() { name.into() } else { Path::new(name).join(below) };
        if name.as_os_str().is_empty() { Ok(()) } else { writer.add(path, name, metadata) }
    })?;
    writer.finish()
}

pub(super) struct Writer<W> {
    out: W,
    /// The first name of each file that has several.
    linked: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(out: W) -> Self {
        Self { out, linked: HashMap::new() }
    }

    /// Adds the file at `path` as `name`. A directory is added without its contents.
    pub(super) fn add(&mut self, path: &Path, mut name: PathBuf, metadata: &Metadata) -> io::Result<()> {
        if metadata.file_type().is_socket() {
            return Ok(());
        }
        let mut header = header(metadata)?;
        let content = metadata.is_file().then(|| open_regular(path)).transpose()?;
        let mut link = metadata.is_symlink().then(|| path.read_link()).transpose()?;
        if metadata.is_dir() {
            name.push("");
        } else if metadata.is_file() && metadata.nlink() > 1 {
            match self.linked.entry((metadata.dev(), metadata.ino())) {
                Entry::Vacant(first) => drop(first.insert(name.clone())),
                Entry::Occupied(first) => {
                    header.set_entry_type(EntryType::Link);
                    header.set_size(0);
                    link = Some(first.get().clone());
                }
            }
        }
        let out = &mut self.out;
        if let Some(capabilities) = capabilities(path, metadata) {
            append_capabilities(&capabilities, out)?;
        }
        set_text(&mut header.as_old_mut().name, EntryType::GNULongName, &name, out)?;
        set_text(&mut header.as_old_mut().linkname, EntryType::GNULongLink, &link.unwrap_or_default(), out)?;
        match content {
            Some(file) => append(header, file, out),
            None => append(header, io::empty(), out),
        }
    }

    /// Adds the entry that deletes `name` from the layers below (OCI image specification, "Whiteouts").
    pub(super) fn add_whiteout(&mut self, name: &Path) -> io::Result<()> {
        let (mut header, mut whiteout) = (Header::new_gnu(), OsString::from(".wh."));
        whiteout.push(name.file_name().unwrap_or_default());
        header.set_entry_type(EntryType::Regular);
        header.set_size(0);
        set_text(
            &mut header.as_old_mut().name,
            EntryType::GNULongName,
            &name.with_file_name(whiteout),
            &mut self.out,
        )?;
        append(header, io::empty(), &mut self.out)
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.out.write_all(&[0; 2 * BLOCK_BYTES as usize])
    }
}

/// The capabilities of a program. As in Docker, archives have no other extended attribute.
pub(super) fn capabilities(path: &Path, metadata: &Metadata) -> Option<Vec<u8>> {
    let mut value = [0; MAX_CAPABILITY_BYTES];
    let length =
        metadata.is_file().then(|| rustix::fs::lgetxattr(path, CAPABILITIES, &mut value[..]))?.ok()?;
    Some(value[..length].to_vec())
}

/// Writes a PAX record for the next entry. It begins with its own length, which has two digits.
fn append_capabilities(value: &[u8], out: &mut impl Write) -> io::Result<()> {
    let rest = [format!(" SCHILY.xattr.{CAPABILITIES}=").as_bytes(), value, b"\n"].concat();
    let record = [(rest.len() + 2).to_string().as_bytes(), &rest].concat();
    let mut header = Header::new_ustar();
    header.set_path("PaxHeader")?;
    header.set_entry_type(EntryType::XHeader);
    header.set_size(record.len() as u64);
    append(header, &record[..], out)
}

fn header(metadata: &Metadata) -> io::Result<Header> {
    let mut header = Header::new_gnu();
    header.set_metadata_in_mode(metadata, HeaderMode::Complete);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_mtime(metadata.mtime().try_into().unwrap_or(0));
    header.set_device_major(major(metadata.rdev()).try_into().unwrap_or(0))?;
    header.set_device_minor(minor(metadata.rdev()).try_into().unwrap_or(0))?;
    Ok(header)
}

/// The container may have replaced the file by a device of the node, which only this thread could read.
fn open_regular(path: &Path) -> io::Result<File> {
    let file =
        File::options().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(ErrorKind::NotFound.into()) }
}

/// The library would normalise names, and Docker's clients depend on a leading `./` or `/`.
fn set_text(field: &mut [u8], long: EntryType, text: &Path, out: &mut impl Write) -> io::Result<()> {
    let text = text.as_os_str().as_bytes();
    let fitting = text.len().min(field.len());
    field[..fitting].copy_from_slice(&text[..fitting]);
    if fitting == text.len() {
        return Ok(());
    }
    let mut header = Header::new_gnu();
    header.set_path("@LongLink")?;
    header.set_entry_type(long);
    header.set_size(text.len() as u64 + 1);
    append(header, text, out)
}

/// Writes as many bytes as the header says, and fills up with zeros.
fn append(mut header: Header, content: impl Read, out: &mut impl Write) -> io::Result<()> {
    header.set_cksum();
    out.write_all(header.as_bytes())?;
    let size = header.entry_size()?;
    io::copy(&mut content.take(size).chain(io::repeat(0)).take(size.next_multiple_of(BLOCK_BYTES)), out)
        .map(drop)
}
