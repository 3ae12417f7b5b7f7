//! Merges two archives of a read-only folder, which has no lasting copy that could keep another checkout's files.

use std::io;
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use tar::{Archive, Builder, EntryType};

use crate::MAX_SMALL_BYTES;
use crate::index::{self, Index};
use crate::origin::Unknown;

/// Adds to the small archive `new` what its sender has never had of `earlier`. Returns `None` if that is nothing.
pub fn carry_over(new: &[u8], earlier: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let earlier_index = Index::of_small_archive(earlier)?;
    let carried = Index::of_small_archive(new)?.never_had(&earlier_index, Unknown::Goes);
    if carried.is_empty() {
        return Ok(None);
    }

    let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    copy_entries(new, &mut builder, |_| true)?;
    copy_entries(earlier, &mut builder, |path| carried.contains(path))?;
    builder.into_inner()?.finish().map(Some)
}

fn copy_entries(
    archive: &[u8],
    builder: &mut Builder<impl io::Write>,
    is_wanted: impl Fn(&Path) -> bool,
) -> io::Result<()> {
    let mut archive = Archive::new(io::Read::take(GzDecoder::new(archive), MAX_SMALL_BYTES));
    for entry in archive.entries()? {
        let entry = entry?;
        if !is_wanted(&index::path_of(&entry)?) {
            continue;
        }

        let mut header = entry.header().clone();
        let name = entry.path()?.into_owned();
        if header.entry_type() == EntryType::Symlink {
            builder.append_link(&mut header, name, entry.link_name()?.unwrap_or_default())?;
        } else {
            builder.append_data(&mut header, name, entry)?;
        }
    }
    Ok(())
}
