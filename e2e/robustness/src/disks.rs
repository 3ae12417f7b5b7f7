//! Writes to the nodes' disks, and finds the writes again.
//!
//! Each write is a file of its own that never changes. Its name and its content both have its number.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::swarm::{Node, Swarm, WORKERS};

/// The numbers of writes.
pub type Writes = BTreeSet<u32>;

const MARK: &str = "robustness-write-";
const WRITE_BYTES: usize = 2048;

/// A volume's live data, or a side copy of it.
pub struct Tree {
    pub node: Node,
    /// The name of the volume, or the id of the side copy.
    pub name: String,
    pub path: PathBuf,
    pub writes: Writes,
}

pub fn path_of(directory: &Path, write: u32) -> PathBuf {
    directory.join(format!("w{write}"))
}

/// Returns false if the directory is gone.
pub fn write(directory: &Path, write: u32) -> bool {
    fs::write(path_of(directory, write), content(write)).is_ok()
}

fn content(write: u32) -> String {
    format!("{:<WRITE_BYTES$}", format!("{MARK}{write};"))
}

/// The writes that are whole in a directory.
pub fn read(directory: &Path) -> Writes {
    let whole = |path: PathBuf| {
        let write = path.file_name()?.to_str()?.strip_prefix('w')?.parse().ok()?;
        (fs::read_to_string(&path).ok()? == content(write)).then_some(write)
    };
    entries(directory).filter_map(whole).collect()
}

/// Takes the directory with a volume's files.
pub fn volume_name(files: &Path) -> String {
    files.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy().into_owned()
}

pub fn live(swarm: &dyn Swarm) -> Vec<Tree> {
    trees(swarm, "", "_data")
}

pub fn side_copies(swarm: &dyn Swarm) -> Vec<Tree> {
    let mut copies = trees(swarm, ".copies", "data");
    for copy in &mut copies {
        copy.name.truncate(copy.name.rfind('-').unwrap_or(copy.name.len()));
    }
    copies
}

/// The name of the volume to which a side copy belongs.
pub fn volume_of(copy: &Tree) -> Option<String> {
    let record = fs::read(copy.path.parent()?.with_extension("json")).ok()?;
    let record: serde_json::Value = serde_json::from_slice(&record).ok()?;
    Some(record["copy"]["volume"]["name"].as_str()?.into())
}

/// The writes in any file of any node, in whatever form it keeps them.
pub fn traces(swarm: &dyn Swarm) -> Writes {
    let mut found = Writes::new();
    let mut paths = Vec::from_iter(WORKERS.map(|node| swarm.volumes(node)));
    while let Some(path) = paths.pop() {
        match path.symlink_metadata() {
            Ok(metadata) if metadata.is_dir() => paths.extend(entries(&path)),
            Ok(metadata) if metadata.is_file() => found.extend(marks(&fs::read(path).unwrap_or_default())),
            _ => {}
        }
    }
    found
}

fn marks(bytes: &[u8]) -> Writes {
    let text = String::from_utf8_lossy(bytes);
    text.split(MARK).skip(1).filter_map(|rest| rest.split_once(';')?.0.parse().ok()).collect()
}

fn trees(swarm: &dyn Swarm, parent: &str, child: &str) -> Vec<Tree> {
    let mut trees = Vec::new();
    for node in WORKERS {
        for folder in entries(&swarm.volumes(node).join(parent)).filter(|it| it.join(child).is_dir()) {
            let path = folder.join(child);
            trees.push(Tree { node, name: volume_name(&path), writes: read(&path), path });
        }
    }
    trees
}

pub fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    BTreeSet::from_iter(entries.map(|entry| entry.path())).into_iter()
}

pub fn union<'a>(trees: impl IntoIterator<Item = &'a Tree>) -> Writes {
    trees.into_iter().flat_map(|tree| &tree.writes).copied().collect()
}

/// Such as `w1 w4`.
pub fn names<'a>(writes: impl IntoIterator<Item = &'a u32>) -> String {
    let names = Vec::from_iter(writes.into_iter().map(|write| format!("w{write}")));
    if names.is_empty() { "nothing".into() } else { names.join(" ") }
}
