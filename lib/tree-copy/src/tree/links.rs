//! Remembers the first name of each inode that has several. The paths stay on disk, since they may be long.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Statx};

use super::root::{Inode, file_type, inode};
use crate::error::{Context, Error, Result};
use crate::path::TreePath;

/// `T` is the caller's note about a first name.
pub struct Links<T> {
    first: BTreeMap<Inode, First<T>>,
    paths: File,
    end: u64,
    folder: PathBuf,
}

struct First<T> {
    offset: u64,
    length: u32,
    note: T,
}

impl<T: Copy> Links<T> {
    pub fn new(folder: &Path) -> Result<Self> {
        let paths = tempfile::tempfile_in(folder).context("create a file in", folder)?;
        Ok(Self { first: BTreeMap::new(), paths, end: 0, folder: folder.to_owned() })
    }

    pub fn first_name(&self, stat: &Statx) -> Result<Option<(TreePath, T)>> {
        let Some(first) = self.first.get(&inode(stat)).filter(|_| has_several_names(stat)) else {
            return Ok(None);
        };

        let mut bytes = vec![0; first.length as usize];
        self.paths.read_exact_at(&mut bytes, first.offset).context("read a file in", &self.folder)?;
        let path = bytes.try_into().map_err(|_| Error::Damaged { path: self.folder.clone() })?;
        Ok(Some((path, first.note)))
    }

    pub fn remember(&mut self, path: &TreePath, stat: &Statx, note: T) -> Result<()> {
        if has_several_names(stat) {
            let bytes = path.as_bytes();
            self.paths.write_all_at(bytes, self.end).context("write a file in", &self.folder)?;
            self.first.insert(inode(stat), First { offset: self.end, length: bytes.len() as u32, note });
            self.end += bytes.len() as u64;
        }
        Ok(())
    }
}

pub fn has_several_names(stat: &Statx) -> bool {
    stat.stx_nlink > 1 && file_type(stat) != FileType::Directory
}
