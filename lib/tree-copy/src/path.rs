//! Paths inside a tree. No value, not even a decoded one, names anything outside the tree.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

const MAX_BYTES: usize = 32 << 10;
const MAX_DEPTH: usize = 512;

/// A list of names, each after a NUL. The order of the bytes is therefore the order of a depth-first walk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<u8>")]
pub struct TreePath(Vec<u8>);

impl TreePath {
    pub const ROOT: Self = Self(Vec::new());

    pub fn join(&self, name: &[u8]) -> Result<Self, &'static str> {
        [&self.0[..], &[0], name].concat().try_into()
    }

    pub fn names(&self) -> impl DoubleEndedIterator<Item = &OsStr> {
        let names = self.0.get(1..).into_iter().flat_map(|names| names.split(|byte| *byte == 0));
        names.map(OsStr::from_bytes)
    }

    /// The root is its own parent, in which its name is `.`.
    pub fn parent(&self) -> Self {
        let end = self.0.iter().rposition(|byte| *byte == 0).unwrap_or(0);
        Self(self.0[..end].to_vec())
    }

    pub fn name(&self) -> &OsStr {
        self.names().next_back().unwrap_or(OsStr::new("."))
    }

    pub fn is_below(&self, folder: &Self) -> bool {
        self.0.starts_with(&folder.0) && self.0.get(folder.0.len()) == Some(&0)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<Vec<u8>> for TreePath {
    type Error = &'static str;

    fn try_from(bytes: Vec<u8>) -> Result<Self, Self::Error> {
        let path = Self(bytes);
        if path.0.len() > MAX_BYTES || path.names().count() > MAX_DEPTH {
            return Err("a path may have at most 512 levels and 32 KiB");
        }

        let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/');
        let starts_at_root = path == Self::ROOT || path.is_below(&Self::ROOT);
        if !starts_at_root || !path.names().map(OsStr::as_bytes).all(is_name) {
            return Err("a path must consist of plain names");
        }
        Ok(path)
    }
}

/// Only for messages: the kernel would follow symlinks in the result.
impl From<&TreePath> for PathBuf {
    fn from(path: &TreePath) -> Self {
        std::iter::once(OsStr::new(".")).chain(path.names()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<TreePath, &'static str> {
        text.as_bytes().to_vec().try_into()
    }

    #[test]
    fn a_folders_entries_sort_before_its_siblings() {
        assert!(["", "\0a", "\0a\0z", "\0a b", "\0a.txt"].map(|text| parse(text).unwrap()).is_sorted());
    }

    #[test]
    fn paths_that_could_leave_the_tree_are_refused() {
        for text in ["a", "\0", "\0..", "\0a\0..", "\0.", "\0/a", "\0a/b", "\0a\0\0b", &"\0a".repeat(513)] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }
}
