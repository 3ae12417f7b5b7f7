//! Writes files of this machine as a tar archive.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use tar::{Builder, Header, HeaderMode};

use crate::output::warning::warn;

/// Writes `root` and all below it, parents first, and follows no link. Without a `name` for `root`, the archive has only
/// its contents. The files belong to root unless `keeps_owners` is set.
pub fn pack(root: &Path, name: Option<&str>, keeps_owners: bool, output: impl Write) -> Result<()> {
    let mut archive = Builder::new(output);
    let mut pending = vec![(root.to_owned(), PathBuf::from(name.unwrap_or_default()))];
    while let Some((path, name)) = pending.pop() {
        let children = append(&mut archive, &path, &name, keeps_owners);
        let children = children.with_context(|| format!("cannot copy {}", path.display()))?;
        pending.extend(children.iter().rev().map(|child| (path.join(child), name.join(child))));
    }
    Ok(archive.into_inner()?.flush()?)
}

/// Returns the sorted names in a directory.
fn append(
    archive: &mut Builder<impl Write>,
    path: &Path,
    name: &Path,
    keeps_owners: bool,
) -> io::Result<Vec<PathBuf>> {
    let metadata = path.symlink_metadata()?;
    let (kind, mut header) = (metadata.file_type(), Header::new_gnu());
    header.set_metadata_in_mode(&metadata, HeaderMode::Complete);
    if !keeps_owners {
        header.set_uid(0);
        header.set_gid(0);
    }
    if kind.is_file() {
        // The file may change meanwhile, and must have the size that its header says.
        let content = File::open(path)?.chain(io::repeat(0)).take(metadata.len());
        archive.append_data(&mut header, name, content)?;
    } else if kind.is_symlink() {
        archive.append_link(&mut header, name, path.read_link()?)?;
    } else if !kind.is_dir() && !kind.is_fifo() {
        warn(format_args!("{} is left out, since it is a device or a socket", path.display()));
    } else if !name.as_os_str().is_empty() {
        archive.append_data(&mut header, name, io::empty())?;
    }
    let mut children = Vec::new();
    if kind.is_dir() {
        for entry in path.read_dir()? {
            children.push(entry?.file_name().into());
        }
    }
    children.sort_unstable();
    Ok(children)
}
