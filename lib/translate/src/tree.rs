//! The only way in which the translation reads files, so that its caller decides what a project can reach.

use std::path::Path;

/// The files around a project. All paths are absolute.
pub trait FileTree: compose::Files + folder_copy::Tree {
    /// Follows symlinks.
    fn exists(&self, path: &Path) -> bool {
        self.metadata(path).is_ok()
    }
}

impl<Files: compose::Files + folder_copy::Tree> FileTree for Files {}
