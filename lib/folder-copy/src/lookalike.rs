//! Finds a file whose name differs from a missing one only in letter case or Unicode form.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use unicode_normalization::UnicodeNormalization as _;

use crate::pack::Tree;

/// Returns the path that macOS would open for a missing one.
pub fn find_lookalike(tree: &dyn Tree, missing: &Path) -> Option<PathBuf> {
    let fold = |name: &OsStr| name.to_string_lossy().to_lowercase().nfc().collect::<String>();

    missing.iter().try_fold(PathBuf::new(), |folder, name| {
        let exact = folder.join(name);
        if tree.metadata(&exact).is_ok() {
            return Some(exact);
        }

        let wanted = Some(fold(name));
        let paths = tree.entries(&folder).ok()?.into_iter().map(|(path, _)| path);
        paths.filter(|path| *path != exact && path.file_name().map(fold) == wanted).min()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_lookalike_differs_in_case_or_form_at_any_level() {
        let file = "/shop/Site/cafe\u{301}";
        let tree = BTreeMap::from([(file, "")]);

        assert_eq!(find_lookalike(&tree, Path::new("/shop/site/caf\u{e9}")), Some(file.into()));
        assert_eq!(find_lookalike(&tree, Path::new("/shop/site/cafe")), None);
    }
}
