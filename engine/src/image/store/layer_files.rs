//! Notices and repairs damage to the files of an unpacked layer.
//!
//! Invariant: no link in a layer is followed.

use std::fs::{self, File, Metadata};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use crate::image::manifest::digest_text;

const BUFFER_BYTES: usize = 256 << 10;

/// A digest of the names, modes, sizes and modification times. It reads no file.
pub(super) fn fingerprint(layer: &Path) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut pending = vec![layer.to_owned()];
    while let Some(directory) = pending.pop() {
        let mut entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);

        for entry in entries {
            let metadata = entry.metadata()?;
            hash.update(entry.file_name().as_bytes());
            hash.update(metadata.mode().to_le_bytes());
            if metadata.is_dir() {
                pending.push(entry.path());
            } else {
                hash.update(metadata.len().to_le_bytes());
                hash.update(metadata.mtime().to_le_bytes());
            }
        }
    }
    Ok(digest_text(&hash.finalize()))
}

/// Moves each entry of `fresh` into `layer`, unless it is the same there, and returns their number. The other
/// files stay untouched, since containers may be using them.
pub(super) fn restore(layer: &Path, fresh: &Path) -> io::Result<usize> {
    let mut restored = 0;
    let mut pending = vec![PathBuf::new()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(fresh.join(&directory))?.collect::<io::Result<Vec<_>>>()? {
            let name = directory.join(entry.file_name());
            let target = layer.join(&name);
            let wanted = entry.metadata()?;

            match target.symlink_metadata() {
                Ok(found) if found.is_dir() && wanted.is_dir() => {
                    pending.push(name);
                    continue;
                }
                Ok(found) if found.is_dir() => fs::remove_dir_all(&target)?,
                Ok(_) if wanted.is_dir() => fs::remove_file(&target)?,
                // A file that cannot be read is damaged too.
                Ok(found) if is_same(&target, &found, &entry.path(), &wanted).unwrap_or(false) => continue,
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            fs::rename(entry.path(), target)?;
            restored += 1;
        }
    }
    Ok(restored)
}

fn is_same(path: &Path, found: &Metadata, fresh: &Path, wanted: &Metadata) -> io::Result<bool> {
    let facts = |it: &Metadata| (it.mode(), it.uid(), it.gid(), it.len(), it.rdev());
    if facts(found) != facts(wanted) {
        Ok(false)
    } else if found.is_symlink() {
        Ok(fs::read_link(path)? == fs::read_link(fresh)?)
    } else {
        Ok(!found.is_file() || has_content_of(File::open(path)?, File::open(fresh)?)?)
    }
}

fn has_content_of(mut file: File, fresh: File) -> io::Result<bool> {
    let mut fresh = BufReader::with_capacity(BUFFER_BYTES, fresh);
    let mut found = Vec::new();
    loop {
        let wanted = fresh.fill_buf()?;
        found.resize(wanted.len(), 0);
        file.read_exact(&mut found)?;
        if wanted.is_empty() || wanted != found {
            return Ok(wanted.is_empty());
        }
        fresh.consume(found.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_a_layer_leads_no_file_out_of_it() {
        let [layer, fresh, outside] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(outside.path(), layer.path().join("etc")).unwrap();
        fs::create_dir(fresh.path().join("etc")).unwrap();
        fs::write(fresh.path().join("etc/motd"), "hello").unwrap();

        assert_eq!(restore(layer.path(), fresh.path()).unwrap(), 1);
        assert!(layer.path().join("etc/motd").exists() && !outside.path().join("motd").exists());
    }
}
