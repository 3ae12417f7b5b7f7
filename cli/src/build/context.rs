//! Lists the files of one folder that a build gets, and hashes them or adds them to a tar archive.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use folder_copy::names;
use sha2::{Digest as _, Sha256};

use super::ignore::Ignored;
use crate::digest;
use crate::input::text_file;

pub struct Context {
    folder: PathBuf,
    /// Paths within the folder, in order.
    entries: Vec<(PathBuf, Metadata)>,
}

impl Context {
    pub fn list(folder: &Path, ignore_file: &Path) -> Result<Self> {
        let patterns = if ignore_file.exists() { text_file::read(ignore_file)? } else { String::new() };
        let ignored = Ignored::parse(&patterns).with_context(|| ignore_file.display().to_string())?;

        let mut context = Self { folder: folder.into(), entries: Vec::new() };
        context.add_content(Path::new(""), &ignored)?;
        Ok(context)
    }

    /// Leaves out an entry of the folder, with all that it contains.
    pub fn leave_out(&mut self, name: &Path) {
        self.entries.retain(|(entry, _)| !entry.starts_with(name));
    }

    /// Leaves out a file, under whichever names the folder has it.
    pub fn leave_out_file(&mut self, path: &Path) {
        let Ok(file) = path.metadata() else { return };
        self.entries.retain(|(_, entry)| entry.dev() != file.dev() || entry.ino() != file.ino());
    }

    fn add_content(&mut self, name: &Path, ignored: &Ignored) -> Result<()> {
        let path = self.folder.join(name);
        let listed = fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let listed = listed.with_context(|| unreadable(&path))?;
        let mut listed = names::portable(listed.into_iter().map(|entry| (entry.path(), entry)).collect());
        listed.sort_by(|(one, _), (other, _)| one.cmp(other));

        for (path, entry) in listed {
            let name = name.join(path.file_name().unwrap_or_default());
            let metadata = entry.metadata().with_context(|| unreadable(&path))?;
            let text = name.to_string_lossy();
            let is_folder = metadata.is_dir();
            let is_wanted = !ignored.has(&text);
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
        for (name, metadata) in &self.entries {
            let path = self.folder.join(name);
            let size = if metadata.is_dir() { 0 } else { metadata.len() };
            hash.update(name.as_os_str().as_bytes());
            hash.update(format!("\0{} {size}\0", metadata.mode() & 0o170_700));

            if metadata.is_symlink() {
                hash.update(fs::read_link(&path).with_context(|| unreadable(&path))?.as_os_str().as_bytes());
            } else if metadata.is_file() {
                File::open(&path)
                    .and_then(|file| digest::add(hash, file))
                    .with_context(|| unreadable(&path))?;
            }
        }
        Ok(())
    }

    /// The entries get their names below `place`.
    pub fn append_to(&self, archive: &mut tar::Builder<impl Write>, place: &Path) -> Result<()> {
        for (name, _) in &self.entries {
            let path = self.folder.join(name);
            archive.append_path_with_name(&path, place.join(name)).with_context(|| unreadable(&path))?;
        }
        Ok(())
    }
}

fn unreadable(path: &Path) -> String {
    format!("cannot read {}", path.display())
}
