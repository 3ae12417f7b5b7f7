//! The properties of the readers of archives and indexes.

use std::io::Write as _;
use std::path::Component;

use flate2::Compression;
use flate2::write::GzEncoder;
use fuzz_target::Target;
use tar::{Builder, EntryType, Header};

use crate::Index;

pub const TARGETS: &[Target] = &[Target { name: "folder-archives", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name) in
        [(EntryType::Directory, "."), (EntryType::Directory, "d"), (EntryType::Regular, "d/file")]
    {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_uid(1000);
        header.set_gid(1000);
        header.set_size(0);
        builder.append_data(&mut header, name, std::io::empty()).expect("the name is valid");
    }
    vec![builder.into_inner().expect("writing to memory does not fail")]
}

/// The input is read both as an archive and as an index, each before its compression.
fn check(input: &[u8]) -> Option<()> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(input).ok()?;
    let compressed = encoder.finish().ok()?;

    let index = Index::of_archive(&compressed[..]).or_else(|_| Index::decode(&compressed)).ok()?;
    let mut parts = index.0.keys().flat_map(|path| path.components());
    assert!(parts.all(|part| matches!(part, Component::Normal(_))), "{index:?}");
    assert_eq!(Index::decode(&index.encode()).expect("an index is read back"), index);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
