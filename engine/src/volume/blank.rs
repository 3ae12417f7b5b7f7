//! Tells whether anybody has written a file to a volume or a host path.
//!
//! Folders, sockets and pipes are no data, and neither are the files that a volume has got from its image.
//!
//! Invariant: whatever cannot be read, or has too many entries to check, counts as data.

use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::digest;

/// The file beside a volume's data with the digest of the files that the image has put there.
const FROM_IMAGE: &str = "from-image";
const MAX_ENTRIES: usize = 1000;

/// The files of a volume or a host path.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    top: PathBuf,
    from_image: Option<PathBuf>,
}

impl Tree {
    pub fn of_volume(files: PathBuf) -> Self {
        Self { from_image: Some(files.with_file_name(FROM_IMAGE)), top: files }
    }

    pub const fn of_host_path(path: PathBuf) -> Self {
        Self { top: path, from_image: None }
    }

    pub fn is_blank(&self) -> bool {
        self.is_blank_with(|_| Ok(()))
    }

    /// Calls `before_reading` for each folder, so that a watch that it sets misses no later write.
    pub fn is_blank_with(&self, before_reading: impl FnMut(&Path) -> io::Result<()>) -> bool {
        let from_image = self.from_image.as_ref().and_then(|file| fs::read_to_string(file).ok());
        // Without files from the image, the first file settles it.
        let max_files = if from_image.is_some() { MAX_ENTRIES } else { 0 };

        match self.files(max_files, before_reading) {
            Ok(Some(files)) => files.is_empty() || Some(digest_of(files)) == from_image,
            Ok(None) | Err(_) => false,
        }
    }

    /// Returns whether the image has put files into the volume.
    pub fn was_filled(&self) -> bool {
        self.from_image.as_ref().is_some_and(|file| file.exists())
    }

    /// Notes that the present files are the image's. If a crash loses the note, they count as data.
    pub fn note_filled(&self) -> io::Result<()> {
        let files = self.files(MAX_ENTRIES, |_| Ok(()))?.filter(|files| !files.is_empty());
        match self.from_image.as_ref().zip(files) {
            Some((note, files)) => fs::write(note, digest_of(files)),
            None => Ok(()),
        }
    }

    /// Removes all entries.
    pub fn clear(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.top)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Describes each file by its path, size and time. Returns `None` if there are too many.
    fn files(
        &self,
        max_files: usize,
        mut before_reading: impl FnMut(&Path) -> io::Result<()>,
    ) -> io::Result<Option<Vec<Vec<u8>>>> {
        if self.top.is_file() {
            before_reading(&self.top)?;
            return Ok((self.top.metadata()?.len() == 0).then(Vec::new));
        }

        let mut files = Vec::new();
        let mut folders = vec![self.top.clone()];
        let mut entries = 0;
        while let Some(folder) = folders.pop() {
            before_reading(&folder)?;
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let kind = entry.file_type()?;
                if kind.is_dir() {
                    folders.push(entry.path());
                } else if kind.is_file() || kind.is_symlink() {
                    files.push(self.describe(&entry)?);
                }

                entries += 1;
                if entries > MAX_ENTRIES || files.len() > max_files {
                    return Ok(None);
                }
            }
        }
        Ok(Some(files))
    }

    /// Leaves out the owner and the mode, which many images set at each start.
    fn describe(&self, entry: &fs::DirEntry) -> io::Result<Vec<u8>> {
        let metadata = entry.metadata()?;
        let facts = format!("\0{} {}.{}", metadata.len(), metadata.mtime(), metadata.mtime_nsec());
        let path = entry.path();
        let relative = path.strip_prefix(&self.top).unwrap_or(&path);
        Ok([relative.as_os_str().as_bytes(), facts.as_bytes()].concat())
    }
}

fn digest_of(mut files: Vec<Vec<u8>>) -> String {
    files.sort();
    digest(&Vec::from_iter(files.iter().map(Vec::as_slice)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn only_files_that_are_not_the_images_are_data() {
        type Change = fn(&Path) -> io::Result<()>;
        let cases: [(&str, bool, Change); 7] = [
            ("nothing", true, |_| Ok(())),
            ("a folder", true, |top| fs::create_dir_all(top.join("a/b"))),
            ("a socket", true, |top| UnixListener::bind(top.join("api.sock")).map(drop)),
            ("another owner", true, |top| std::os::unix::fs::chown(top.join("www"), Some(999), None)),
            ("a new file", false, |top| fs::write(top.join("www/new"), "")),
            ("a link", false, |top| std::os::unix::fs::symlink("www", top.join("link"))),
            ("other content", false, |top| fs::write(top.join("www/index"), "changed")),
        ];
        for is_filled in [false, true] {
            for (what, is_blank, change) in cases {
                let volume = tempfile::tempdir().unwrap();
                let top = volume.path().join("_data");
                let tree = Tree::of_volume(top.clone());
                fs::create_dir_all(top.join("www")).unwrap();
                if is_filled {
                    fs::write(top.join("www/index"), "hello").unwrap();
                }
                tree.note_filled().unwrap();

                change(&top).unwrap();
                assert_eq!((tree.is_blank(), tree.was_filled()), (is_blank, is_filled), "{what}");
            }
        }
    }

    #[test]
    fn what_cannot_be_checked_is_data() {
        let top = tempfile::tempdir().unwrap();
        assert!(!Tree::of_host_path(top.path().join("missing")).is_blank());

        (0..=MAX_ENTRIES).for_each(|name| fs::create_dir(top.path().join(name.to_string())).unwrap());
        assert!(!Tree::of_host_path(top.path().into()).is_blank());
    }
}
