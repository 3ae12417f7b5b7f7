//! Saves a tar stream on disk, and reads its files by their names.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::sys::statvfs::statvfs;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::compression::Compression;
use super::unusable;
use crate::Error;
use crate::blocking::blocking;
use crate::image::manifest::digest_text;
use crate::image::store::content::CHUNK_BYTES;

const GZIP: [u8; 2] = [0x1f, 0x8b];
/// The largest document that is read into memory.
const DOCUMENT_BYTES: u64 = 8 << 20;
/// The most bytes of headers that are read, since the names of all files stay in memory.
const HEADER_BYTES: usize = 64 << 20;
/// The longest chain of links that is followed. A longer one is taken for a circle.
const MAX_LINKS: usize = 8;

#[derive(Debug)]
pub(super) struct Tarball {
    file: Arc<File>,
    entries: HashMap<String, Entry>,
}

#[derive(Debug)]
enum Entry {
    File(Extent),
    Link(String),
}

/// The position of a file's data in the archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    offset: u64,
    pub size: u64,
}

impl Tarball {
    pub(super) async fn receive(
        scratch: &Path,
        stream: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Self, Error> {
        let file = spool(scratch, stream).await?;
        blocking(move || {
            let entries = table(&file, HEADER_BYTES).map_err(|error| explain(&error))?;
            Ok(Self { file: Arc::new(file), entries })
        })
        .await
    }

    pub(super) fn find(&self, path: &str) -> Result<Extent, Error> {
        self.lookup(path).ok_or_else(|| unusable(format!("{path} is missing in it")))
    }

    fn lookup(&self, path: &str) -> Option<Extent> {
        let mut path = normal(Path::new(path));
        for _ in 0..MAX_LINKS {
            match self.entries.get(&path)? {
                Entry::File(extent) => return Some(*extent),
                Entry::Link(target) => path.clone_from(target),
            }
        }
        None
    }

    /// `None` if there is no such file.
    pub(super) async fn document(&self, path: &str) -> Result<Option<Vec<u8>>, Error> {
        match self.lookup(path) {
            None => Ok(None),
            Some(extent) if extent.size > DOCUMENT_BYTES => Err(unusable(format!(
                "{path} is over the limit of {} MiB for a document",
                DOCUMENT_BYTES >> 20
            ))),
            Some(extent) => self.chunk(extent, 0, extent.size as usize).await.map(Some),
        }
    }

    /// Reads at most `length` bytes of a file from `offset` on.
    pub(super) async fn chunk(&self, extent: Extent, offset: u64, length: usize) -> Result<Vec<u8>, Error> {
        let file = self.file.clone();
        blocking(move || extent.read(&file, offset, length)).await
    }

    /// Returns the digest of a file, and whether it is gzipped.
    pub(super) async fn digest(&self, extent: Extent) -> Result<(String, bool), Error> {
        let file = self.file.clone();
        blocking(move || {
            let (mut hash, mut offset) = (Sha256::new(), 0);
            let zipped = extent.read(&file, 0, GZIP.len())? == GZIP;
            while offset < extent.size {
                let chunk = extent.read(&file, offset, CHUNK_BYTES)?;
                offset += chunk.len() as u64;
                hash.update(chunk);
            }
            Ok((digest_text(&hash.finalize()), zipped))
        })
        .await
    }
}

impl Extent {
    fn read(self, file: &File, offset: u64, length: usize) -> Result<Vec<u8>, Error> {
        let left = self.size.saturating_sub(offset);
        let mut data = vec![0; length.min(usize::try_from(left).unwrap_or(usize::MAX))];
        let read = file.read_exact_at(&mut data, self.offset + offset);
        read.map_err(|error| unusable(format!("it is cut short: {error}")))?;
        Ok(data)
    }
}

/// Saves a stream, and decompresses it if needed. The file has no name, and is removed when it is closed.
pub(in crate::image) async fn spool(
    scratch: &Path,
    stream: Box<dyn AsyncRead + Send + Unpin>,
) -> Result<File, Error> {
    let mut file = tokio::fs::File::from_std(nameless(scratch)?);
    let room = room(scratch)?;
    let copied = async {
        let copied = tokio::io::copy(&mut stream.take(room.saturating_add(1)), &mut file).await?;
        file.flush().await?;
        Ok::<_, io::Error>(copied)
    };
    if copied.await.map_err(Error::io("write", scratch))? > room {
        return Err(too_large(scratch));
    }
    let (file, scratch) = (file.into_std().await, scratch.to_owned());
    blocking(move || decompress(file, &scratch)).await
}

pub(in crate::image) fn nameless(scratch: &Path) -> Result<File, Error> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    std::fs::create_dir_all(scratch).map_err(Error::io("create", scratch))?;
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let path = scratch.join(format!("load-{}-{count}", std::process::id()));
    let open = File::options().read(true).write(true).create(true).truncate(true).open(&path);
    let file = open.map_err(Error::io("create", &path))?;
    std::fs::remove_file(&path).map_err(Error::io("remove", &path))?;
    Ok(file)
}

/// The bytes that an archive may have: half of what is free, since its images are stored as well.
fn room(scratch: &Path) -> Result<u64, Error> {
    let free =
        statvfs(scratch).map_err(|errno| Error::io("read the free space of", scratch)(errno.into()))?;
    Ok(free.blocks_available().saturating_mul(free.fragment_size()) / 2)
}

fn too_large(scratch: &Path) -> Error {
    unusable(format!("it needs more than half of the space that is left in {}", scratch.display()))
}

fn decompress(archive: File, scratch: &Path) -> Result<File, Error> {
    let compression = Compression::of(&archive).map_err(Error::io("read", scratch))?;
    let Some(compression) = compression else { return Ok(archive) };
    let mut plain = nameless(scratch)?;
    match compression.decompress(archive, &mut plain, room(scratch)?)? {
        true => Ok(plain),
        false => Err(too_large(scratch)),
    }
}

/// Reads headers of a file, and seeks over the data between them.
struct Headers<'a> {
    file: &'a File,
    left: usize,
}

impl Read for Headers<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.len() > self.left {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        let length = self.file.read(buffer)?;
        self.left -= length;
        Ok(length)
    }
}

impl Seek for Headers<'_> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

/// The error of the library would quote the file.
fn explain(error: &io::Error) -> Error {
    unusable(match error.kind() {
        io::ErrorKind::QuotaExceeded => format!(
            "it is over the limit of {} entries, or {} MiB of headers; for the archive of a file system, use \"docker import\"",
            HEADER_BYTES / size_of::<tar::Header>(),
            HEADER_BYTES >> 20,
        ),
        _ => "it is no tar file, plain or compressed with gzip, zstd, xz, bzip2 or lz4, or it is damaged"
            .to_owned(),
    })
}

fn table(mut file: &File, most_header_bytes: usize) -> io::Result<HashMap<String, Entry>> {
    file.rewind()?;
    let mut entries = HashMap::new();
    let mut archive = tar::Archive::new(Headers { file, left: most_header_bytes });
    for entry in archive.entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        let kind = entry.header().entry_type();
        let found = match entry.link_name()? {
            Some(target) if kind.is_hard_link() => Entry::Link(normal(&target)),
            Some(target) if kind.is_symlink() => {
                Entry::Link(normal(&path.parent().unwrap_or(Path::new("")).join(target)))
            }
            _ if kind.is_file() => {
                Entry::File(Extent { offset: entry.raw_file_position(), size: entry.size() })
            }
            _ => continue,
        };
        entries.insert(normal(&path), found);
    }
    Ok(entries)
}

/// Removes `.` and `..` from a path. The result is only a key, and never used on the file system.
fn normal(path: &Path) -> String {
    use std::path::Component;
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => parts.push(name.to_string_lossy().into_owned()),
            Component::ParentDir => drop(parts.pop()),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn archive(zip: bool) -> Box<dyn AsyncRead + Send + Unpin> {
        let mut builder = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(5);
        header.set_mode(0o644);
        builder.append_data(&mut header, "./a/file", &b"hello"[..]).unwrap();
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        builder.append_link(&mut link, "b/link", "../a/file").unwrap();
        builder.append_link(&mut link, "b/circle", "circle").unwrap();
        let plain = builder.into_inner().unwrap();
        if !zip {
            return Box::new(io::Cursor::new(plain));
        }
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&plain).unwrap();
        Box::new(io::Cursor::new(encoder.finish().unwrap()))
    }

    #[tokio::test]
    async fn links_are_followed_in_plain_and_gzipped_archives() {
        let scratch = tempfile::tempdir().unwrap();
        for zip in [false, true] {
            let tarball = Tarball::receive(scratch.path(), archive(zip)).await.unwrap();
            assert_eq!(tarball.document("b/link").await.unwrap().unwrap(), b"hello");
            assert_eq!(tarball.document("b/circle").await.unwrap(), None);
            assert!(tarball.find("nope").unwrap_err().to_string().contains("nope is missing"));
            let extent = tarball.find("a/file").unwrap();
            let (digest, zipped) = tarball.digest(extent).await.unwrap();
            assert_eq!((digest, zipped), (super::super::manifest::digest(b"hello"), false));
        }
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn errors_name_the_limit_and_repeat_little_of_the_input() {
        let scratch = tempfile::tempdir().unwrap();
        let tarball = Tarball::receive(scratch.path(), archive(false)).await.unwrap();
        let error = explain(&table(&tarball.file, 2 * 512).unwrap_err()).to_string();
        assert!(error.contains("over the limit of 131072 entries"), "{error}");
        let error = tarball.find(&"ä".repeat(1 << 20)).unwrap_err().to_string();
        assert!(error.len() < 1000 && error.ends_with("is missing in it"), "{error}");
    }

    #[tokio::test]
    async fn invalid_archives_are_refused() {
        let scratch = tempfile::tempdir().unwrap();
        for garbage in [&b"\x1f\x8bgarbage"[..], &[b'x'; 2048][..]] {
            let received = Tarball::receive(scratch.path(), Box::new(io::Cursor::new(garbage))).await;
            let error = received.unwrap_err().to_string();
            assert!(error.starts_with("image archive is not usable"), "{error}");
        }
    }
}
