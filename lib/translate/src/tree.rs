//! The only way in which the translation reads files, so that its caller decides what a project can reach.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The files around a project. All paths are absolute.
pub trait FileTree: compose::Files {
    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>>;

    /// Follows symlinks.
    fn exists(&self, path: &Path) -> bool;
}

/// Files in memory, by their paths.
impl<Text: AsRef<str>> FileTree for BTreeMap<&str, Text> {
    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        let text = path.to_str().and_then(|path| self.get(path)).ok_or(ErrorKind::NotFound)?;
        Ok(Box::new(text.as_ref().as_bytes()))
    }

    fn exists(&self, path: &Path) -> bool {
        self.keys().any(|file| Path::new(file).starts_with(path))
    }
}
