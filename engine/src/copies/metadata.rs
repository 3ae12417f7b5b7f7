//! The part of a volume that travels beside its files: its labels, its marks and the state of its merging.
//!
//! It is a small tree of its own, so that it shares the generation of the files.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use folder_copy::Delivery;
use serde::{Deserialize, Serialize};

use super::live::Live;
use crate::records;
use crate::runtime::FILLING_MARK;

const DESCRIPTION: &str = "description";
/// Other nodes and backups supply these files, and each is read at once.
const MAX_FILE_BYTES: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The data is one file, which a side copy keeps in a directory.
    pub is_file: bool,
}

/// Brings `tree` up to date. It touches nothing that is equal, since that would count as a change.
pub(super) fn export(live: &Live, tree: &Path) -> io::Result<()> {
    let description = Description {
        name: live.volume.local_name().to_owned(),
        labels: live.labels.clone(),
        is_file: live.files.is_file(),
    };
    let mut wanted = BTreeMap::from([(DESCRIPTION.to_owned(), serde_json::to_vec(&description)?)]);
    if live.state.exists() {
        let marks = file_names(&live.state)?.into_iter().filter(|name| is_mark(name));
        wanted.extend(marks.map(|name| (name, Vec::new())));
    }
    if !live.is_host_path() {
        wanted.extend(Delivery { files: &live.files, state: &live.state }.export_state()?);
    }

    fs::create_dir_all(tree)?;
    for stale in file_names(tree)?.iter().filter(|name| !wanted.contains_key(*name)) {
        fs::remove_file(tree.join(stale))?;
    }
    for (name, content) in &wanted {
        if fs::read(tree.join(name)).ok().as_ref() != Some(content) {
            records::write_atomically(&tree.join(name), content)?;
        }
    }
    Ok(())
}

/// `None` if a restore has brought only the files.
pub(super) fn describe(tree: &Path) -> io::Result<Option<Description>> {
    match read(&tree.join(DESCRIPTION)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(Some(serde_json::from_slice(&text?)?)),
    }
}

/// Writes the marks and the state of merging into the directory with a volume's state.
pub(super) fn import(tree: &Path, state: &Path) -> io::Result<()> {
    for name in file_names(tree)? {
        if is_mark(&name) || folder_copy::STATE_FILES.contains(&name.as_str()) {
            records::write_atomically(&state.join(&name), &read(&tree.join(&name))?)?;
        }
    }
    Ok(())
}

fn is_mark(name: &str) -> bool {
    name.starts_with(FILLING_MARK)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let metadata = path.symlink_metadata()?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("{} is not a file of at most 64 MiB", path.display())));
    }
    fs::read(path)
}

fn file_names(directory: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}
