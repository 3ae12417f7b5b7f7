//! Makes a folder from a laptop look as its checkout does on Linux.
//!
//! macOS opens a file by any letter case and Unicode form of its name, and Finder writes "é" as an "e" and an accent.
//! Git and people's code use the composed form (NFC), which is the only one that opens the file in a container.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use unicode_normalization::{UnicodeNormalization as _, is_nfc};

/// Finder and Explorer write these whenever somebody looks at a folder, which would restart its services.
const VIEW_SETTINGS: [&str; 2] = [".DS_Store", "Thumbs.db"];

/// Takes all entries of one folder of this machine. Drops those that its desktop has added, and composes the others' names.
pub fn portable<T>(entries: Vec<(PathBuf, T)>) -> Vec<(PathBuf, T)> {
    portable_where(entries, is_same_file)
}

fn portable_where<T>(entries: Vec<(PathBuf, T)>, is_same: fn(&Path, &Path) -> bool) -> Vec<(PathBuf, T)> {
    let names: HashSet<OsString> =
        entries.iter().filter_map(|(path, _)| Some(path.file_name()?.into())).collect();
    let is_listed = |name: &str| names.contains(OsStr::new(name));

    let keep = |(path, details): (PathBuf, T)| {
        let Some(name) = path.file_name().and_then(OsStr::to_str) else { return Some((path, details)) };
        if is_view_setting(name) || described_file(name).is_some_and(is_listed) {
            return None;
        }

        let composed = compose(name).filter(|name| !is_listed(name)).map(|name| path.with_file_name(name));
        Some((composed.filter(|composed| is_same(composed, &path)).unwrap_or(path), details))
    };
    entries.into_iter().filter_map(keep).collect()
}

fn is_view_setting(name: &str) -> bool {
    VIEW_SETTINGS.iter().any(|setting| setting.eq_ignore_ascii_case(name))
}

/// Where a file system lacks extended attributes, macOS and Windows keep them in a second file.
fn described_file(name: &str) -> Option<&str> {
    name.strip_prefix("._").or_else(|| name.strip_suffix(":Zone.Identifier"))
}

/// Returns the composed form of an existing path, if that names the same file.
pub(crate) fn composed(path: PathBuf) -> PathBuf {
    let composed = path.to_str().and_then(compose).map(PathBuf::from);
    composed.filter(|composed| is_same_file(composed, &path)).unwrap_or(path)
}

/// Returns `None` if the text is composed already.
fn compose(text: &str) -> Option<String> {
    (!is_nfc(text)).then(|| text.nfc().collect())
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.symlink_metadata().ok().map(|file| (file.dev(), file.ino()));
    id(one).is_some_and(|one| id(other) == Some(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPOSED: &str = "caf\u{e9}";
    const DECOMPOSED: &str = "cafe\u{301}";

    fn listed(names: &[&str], is_same: fn(&Path, &Path) -> bool) -> Vec<String> {
        let entries = names.iter().map(|name| (PathBuf::from(name), ())).collect();
        portable_where(entries, is_same).iter().map(|(path, ())| path.display().to_string()).collect()
    }

    #[test]
    fn the_desktops_files_stay_behind() {
        let names = [".DS_Store", "._.DS_Store", "thumbs.db", "a", "._a", "a:Zone.Identifier", "._own"];

        assert_eq!(listed(&names, is_same_file), ["a", "._own"]);
    }

    #[test]
    fn a_name_is_composed_only_where_that_opens_the_same_file() {
        assert_eq!(listed(&[DECOMPOSED], |_, _| true), [COMPOSED]);
        assert_eq!(listed(&[DECOMPOSED], |_, _| false), [DECOMPOSED]);
        assert_eq!(listed(&[DECOMPOSED, COMPOSED], |_, _| true), [DECOMPOSED, COMPOSED]);
    }
}
