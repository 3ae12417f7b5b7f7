//! Lists the files of a build context, and hashes them or packs them as a tar archive.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::ignore::Ignored;
use crate::input::text_file;

/// The name of the Dockerfile in the archive. The real one may be outside the context, or in the Compose file.
pub const DOCKERFILE: &str = ".swarmd.dockerfile";
/// The archive has its own, which hides the added files from `COPY`.
const IGNORE_FILE: &str = ".dockerignore";
const PART_BYTES: usize = 256 << 10;

pub struct Context {
    folder: PathBuf,
    dockerfile: String,
    /// Paths within the folder, in order.
    entries: Vec<(PathBuf, Metadata)>,
}

impl Context {
    pub fn list(folder: &Path, dockerfile: &str, ignore_file: &Path) -> Result<Self> {
        let patterns = if ignore_file.exists() { text_file::read(ignore_file)? } else { String::new() };
        let ignored = Ignored::parse(&patterns).with_context(|| ignore_file.display().to_string())?;
        let mut context = Self { folder: folder.into(), dockerfile: dockerfile.into(), entries: Vec::new() };
        context.add_content(Path::new(""), &ignored)?;
        Ok(context)
    }

    fn add_content(&mut self, name: &Path, ignored: &Ignored) -> Result<()> {
        let path = self.folder.join(name);
        let listed = fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut listed = listed.with_context(|| unreadable(&path))?;
        listed.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in listed {
            let name = name.join(entry.file_name());
            let metadata = entry.metadata().with_context(|| unreadable(&entry.path()))?;
            let (text, is_folder) = (name.to_string_lossy(), metadata.is_dir());
            let is_wanted = !ignored.has(&text) && ![IGNORE_FILE, DOCKERFILE].contains(&&*text);
            let is_searched = is_folder && (is_wanted || ignored.may_except_within(&text));
            // As in Docker, sockets and the like are left out.
            if is_wanted && (is_folder || metadata.is_file() || metadata.is_symlink()) {
                self.entries.push((name.clone(), metadata));
            }
            if is_searched {
                self.add_content(&name, ignored)?;
            }
        }
        Ok(())
    }

    /// Times and owners are left out, and of a mode only the kind and the owner's part count.
    pub fn hash(&self, hash: &mut Sha256) -> Result<()> {
        let mut buffer = vec![0; PART_BYTES];
        hash.update(serde_json::to_vec(&self.dockerfile)?);
        for (name, metadata) in &self.entries {
            let (path, size) = (self.folder.join(name), if metadata.is_dir() { 0 } else { metadata.len() });
            hash.update(name.as_os_str().as_bytes());
            hash.update(format!("\0{} {size}\0", metadata.mode() & 0o170_700));
            let mut add_content = || {
                if metadata.is_symlink() {
                    hash.update(fs::read_link(&path)?.as_os_str().as_bytes());
                } else if metadata.is_file() {
                    let mut file = File::open(&path)?;
                    while let length @ 1.. = file.read(&mut buffer)? {
                        hash.update(&buffer[..length]);
                    }
                }
                io::Result::Ok(())
            };
            add_content().with_context(|| unreadable(&path))?;
        }
        Ok(())
    }

    /// It blocks. If the receiver has gone, the request has ended and has its own error.
    pub fn pack(&self, parts: mpsc::Sender<Vec<u8>>) -> Result<()> {
        let receiver = parts.clone();
        self.write(BufWriter::with_capacity(PART_BYTES, Parts(parts)))
            .or_else(|error| if receiver.is_closed() { Ok(()) } else { Err(error) })
    }

    fn write(&self, output: impl Write) -> Result<()> {
        let mut archive = tar::Builder::new(output);
        archive.follow_symlinks(false);
        let hidden = format!("{DOCKERFILE}\n{IGNORE_FILE}\n");
        for (name, text) in [(DOCKERFILE, &self.dockerfile), (IGNORE_FILE, &hidden)] {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o644);
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        for (name, _) in &self.entries {
            let path = self.folder.join(name);
            archive.append_path_with_name(&path, name).with_context(|| unreadable(&path))?;
        }
        Ok(archive.into_inner()?.flush()?)
    }
}

fn unreadable(path: &Path) -> String {
    format!("cannot read {}", path.display())
}

struct Parts(mpsc::Sender<Vec<u8>>);

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(data.to_vec()).map(|()| data.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
