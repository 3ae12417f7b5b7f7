//! Decides what a new version of a folder does to its copy. It looks only at the paths that differ from the delivered version.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use crate::index::{Content, Entry, Index};
use crate::target::{Found, Target};

const ROOT_USER: u32 = 0;

#[derive(Default)]
pub(crate) struct Plan<'a> {
    /// Entries that leave the copy, the innermost first. A folder leaves only if it is empty by then.
    pub drop: Vec<&'a Path>,
    /// Entries that are created or replaced.
    pub write: BTreeSet<&'a Path>,
    /// Files whose content alone changes, so that they keep the owner and mode which a container has given them.
    pub rewrite: BTreeSet<&'a Path>,
    /// Entries that get the owner and mode of the new version.
    pub adjust: Vec<&'a Path>,
    pub conflicts: Vec<&'a Path>,
    /// Files that the new version lacks, and that stay because a container has changed them.
    pub keep: Vec<&'a Path>,
    /// Files whose content, once the plan is carried out, came from a container before it came from the folder.
    pub adopted: Index,
}

/// The effects of a delivery that its user should know beforehand.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// Both the folder and the copy have changed these, so nothing is delivered.
    pub conflicts: Vec<PathBuf>,
    /// The files that would be set aside.
    pub dropped: Vec<PathBuf>,
    /// The files that the folder has dropped, and that stay because a container has changed them.
    pub kept: Vec<PathBuf>,
    /// The files that stay because the sender of the new version has never had them.
    pub retained: Vec<PathBuf>,
}

/// `adopted` is that of the last plan. Such a file leaves the copy before it is replaced, since it may exist nowhere else.
pub(crate) fn plan<'a>(
    delivered: &'a Index,
    adopted: &Index,
    new: &'a Index,
    target: &Target,
) -> io::Result<Plan<'a>> {
    let mut plan = Plan::default();
    for (path, old) in delivered.0.iter().rev().filter(|(path, _)| *path != Path::new("")) {
        let stays = match new.0.get(path) {
            Some(new) if adopted.0.contains_key(path) => new.content == old.content,
            Some(new) => is_same_kind(&new.content, &old.content),
            None => false,
        };
        if stays {
            continue;
        }
        match target.find(path)? {
            Found::Entry(found) if found == old.content => plan.drop.push(path),
            Found::Entry(_) if !new.0.contains_key(path) => plan.keep.push(path),
            _ => {}
        }
    }
    let leaving = BTreeSet::from_iter(plan.drop.iter().copied());

    for (path, wanted) in &new.0 {
        let old = delivered.0.get(path);
        if old.is_some_and(|old| old.content == wanted.content) {
            if adopted.0.contains_key(path) {
                plan.adopted.0.insert(path.clone(), wanted.clone());
            }
            // A coarse version says nothing about owners, which its containers may rely on. An entry that a container has
            // given to another user stays as it is.
            let is_exact = !delivered.is_coarse() && !new.is_coarse();
            if let Some(old) =
                old.filter(|old| is_exact && (old.mode, old.owner) != (wanted.mode, wanted.owner))
                && target.owner_of(path)?.is_some_and(|owner| old.owner.is_none_or(|old| old == owner))
            {
                plan.adjust.push(path);
            }
            continue;
        }

        let is_free = match target.find(path)? {
            Found::Nothing => true,
            Found::Obstacle(parent) => leaving.contains(&*parent),
            Found::Entry(found) if found == wanted.content => {
                if delivered.0.is_empty() {
                    plan.adjust.push(path);
                }
                if matches!(found, Content::File(_)) {
                    plan.adopted.0.insert(path.clone(), wanted.clone());
                }
                continue;
            }
            Found::Entry(Content::Folder) => target.holds_only(path, &leaving)?,
            Found::Entry(found) => old.is_some_and(|old| old.content == found),
        };
        if is_free {
            plan.write.insert(path);
            if old.is_some_and(|old| has_same_access(old, wanted, delivered.is_coarse())) {
                plan.rewrite.insert(path);
            }
        } else {
            plan.conflicts.push(path);
        }
    }
    Ok(plan)
}

impl Plan<'_> {
    pub fn preview(&self, delivered: &Index) -> Preview {
        let files = self.drop.iter().rev().filter(|path| delivered.0[**path].content != Content::Folder);
        Preview {
            conflicts: self.conflicts.iter().map(PathBuf::from).collect(),
            dropped: files.map(PathBuf::from).collect(),
            kept: self.keep.iter().rev().map(PathBuf::from).collect(),
            retained: Vec::new(),
        }
    }

    /// Takes no entry from the unprivileged user who works with it: the `reader`, or the owner of a folder who has created
    /// files there. A checkout belongs to whoever has made it, and must not lock a database out of its data.
    pub fn spare_owners(&mut self, new: &Index, target: &Target, reader: u32) -> io::Result<()> {
        for path in std::mem::take(&mut self.adjust) {
            let wanted = new.0[path].owner.map_or(reader, |(user, _)| user);
            let is_spared = match target.owner_of(path)? {
                Some((user, _)) if user != ROOT_USER && user != wanted => {
                    user == reader || has_created_files(user, path, new, target)?
                }
                _ => false,
            };
            if !is_spared {
                self.adjust.push(path);
            }
        }
        Ok(())
    }
}

fn has_created_files(user: u32, folder: &Path, new: &Index, target: &Target) -> io::Result<bool> {
    if target.find(folder)? != Found::Entry(Content::Folder) {
        return Ok(false);
    }
    for entry in target.entries(folder)?.iter().filter(|entry| !new.0.contains_key(*entry)) {
        if target.owner_of(entry)?.is_some_and(|(owner, _)| owner == user) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A coarse version knows only whether a file is executable, and its containers rely on the owners that it has got.
fn has_same_access(old: &Entry, new: &Entry, is_coarse: bool) -> bool {
    if is_coarse {
        return (old.mode ^ new.mode) & 0o100 == 0;
    }
    (old.owner, old.mode) == (new.owner, new.mode)
}

fn is_same_kind(one: &Content, other: &Content) -> bool {
    std::mem::discriminant(one) == std::mem::discriminant(other)
}
