//! Tells a file that its sender has deleted from one that the sender never had.
//!
//! Each entry of an archive names its origin, in the field for the group's name, which earlier versions ignore.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use tar::{Archive, Builder, EntryType};

use crate::MAX_SMALL_BYTES;
use crate::index::{self, Content, Index};

const GIT: &str = "git";
const OVERWRITES: &str = "!";

/// The directory of a project on one machine.
#[derive(Clone, Debug, Default)]
pub struct Checkout {
    pub id: u64,
    /// The user wants these absolute paths as they are here, whatever the copy has.
    pub overwritten: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The sender was 0.4 or earlier.
    #[default]
    Unknown,
    /// Every checkout has the entry, so one that lacks it has deleted it.
    Git,
    /// Only this checkout has it. The root always names the sender.
    Checkout(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub origin: Origin,
    /// The entry and all below it replace whatever the copy has there.
    pub overwrites: bool,
}

impl Mark {
    pub fn parse(text: &str) -> Self {
        let plain = text.strip_suffix(OVERWRITES);
        let origin = match plain.unwrap_or(text) {
            GIT => Origin::Git,
            id if id.len() == 16 => u64::from_str_radix(id, 16).map_or(Origin::Unknown, Origin::Checkout),
            _ => Origin::Unknown,
        };
        Self { origin, overwrites: plain.is_some() }
    }

    pub fn text(self) -> String {
        let origin = match self.origin {
            Origin::Unknown => String::new(),
            Origin::Git => GIT.into(),
            Origin::Checkout(id) => format!("{id:016x}"),
        };
        if self.overwrites { origin + OVERWRITES } else { origin }
    }
}

impl Index {
    pub(crate) fn overwrites(&self, path: &Path) -> bool {
        path.ancestors().any(|above| self.0.get(above).is_some_and(|entry| entry.mark.overwrites))
    }

    /// Returns the entries of `earlier` that the sender of this version has never had, with the folders above them.
    pub(crate) fn never_had<'a>(&self, earlier: &'a Self, unknown: Unknown) -> BTreeSet<&'a Path> {
        let Some(Origin::Checkout(sender)) = self.0.get(Path::new("")).map(|root| root.mark.origin) else {
            return BTreeSet::new();
        };
        let is_foreign = |origin| match origin {
            Origin::Unknown => unknown == Unknown::Stays,
            Origin::Git => false,
            Origin::Checkout(other) => other != sender,
        };
        let has_room = |path: &Path| {
            path.ancestors()
                .all(|above| self.0.get(above).is_none_or(|entry| entry.content == Content::Folder))
        };

        let lacking = earlier.0.iter().filter(|(path, _)| !self.0.contains_key(*path));
        let foreign = lacking
            .filter(|(path, it)| is_foreign(it.mark.origin) && has_room(path) && !self.overwrites(path));
        let with_folders = foreign.flat_map(|(path, _)| path.ancestors());
        with_folders.filter(|path| !self.0.contains_key(*path) && earlier.0.contains_key(*path)).collect()
    }

    /// The files of a read-only folder that this version lacks only because it comes from another checkout.
    pub fn lacks_files_of(&self, earlier: &Self) -> Vec<PathBuf> {
        let paths = self.never_had(earlier, Unknown::Goes).into_iter();
        paths.filter(|path| earlier.0[*path].content != Content::Folder).map(PathBuf::from).collect()
    }
}

/// The fate of an entry of unknown origin that a new version lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// In a volume, which may have the only copy.
    Stays,
    Goes,
}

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
