//! Extracts the archive of a path in a container onto this machine.
//!
//! Invariant: nothing outside of the destination is written or linked, whatever the archive has. Each entry must lie in a
//! directory that an earlier entry has named, and such a directory is never a link and is never replaced.

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use tar::{Archive, Entry, EntryType, Header};

use super::plan::Plan;
use crate::output::warning::warn;

/// The most that is read for the names and attributes of one entry, which the library keeps in memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// The first entry is the source itself, and its name gives way to that of the plan. The files belong to the user, and
/// lose their set-user-id bits, unless `keeps_owners` is set.
pub fn unpack(input: impl Read, plan: &Plan, keeps_owners: bool) -> Result<()> {
    let allowed = Cell::new(MAX_HEADER_BYTES);
    let mut archive = Archive::new(Limited { input, allowed: &allowed });
    archive.set_preserve_ownerships(keeps_owners);
    archive.set_preserve_permissions(keeps_owners);
    let directory = Path::new(&plan.directory);
    let mut tree = Tree {
        root: plan.name.as_ref().map_or_else(|| directory.to_owned(), |name| directory.join(name)),
        is_merged: plan.name.is_none(),
        source: None,
        directories: HashSet::new(),
        created: Vec::new(),
        written: HashSet::new(),
    };
    for entry in archive.entries()? {
        let mut entry = entry.context("the archive is damaged")?;
        allowed.set(entry.size().saturating_add(MAX_HEADER_BYTES));
        let name = entry.path()?.into_owned();
        tree.add(&mut entry, &name).with_context(|| format!("cannot copy {name:?}"))?;
        io::copy(&mut entry, &mut io::sink())?;
        allowed.set(MAX_HEADER_BYTES);
    }
    ensure!(tree.source.is_some(), "the path has nothing that can be copied");
    // A directory may be read-only, and its time changes while it is filled.
    for (path, header) in tree.created.iter().rev() {
        set_attributes(path, header, keeps_owners).with_context(|| format!("cannot change {path:?}"))?;
    }
    Ok(())
}

struct Tree {
    root: PathBuf,
    /// The root is a directory of the user, which gets the contents of the source.
    is_merged: bool,
    /// The name of the first entry.
    source: Option<PathBuf>,
    /// The directories that entries have named, relative to the root.
    directories: HashSet<PathBuf>,
    created: Vec<(PathBuf, Header)>,
    /// The device and the inode of each file.
    written: HashSet<(u64, u64)>,
}

impl Tree {
    fn add(&mut self, entry: &mut Entry<'_, impl Read>, name: &Path) -> Result<()> {
        let kind = entry.header().entry_type();
        if self.source.is_none() {
            self.source = Some(normalized(name)?);
        }
        let (relative, path) = self.locate(name)?;
        let existing = path.symlink_metadata().ok();
        ensure!(
            existing.as_ref().is_none_or(|file| !self.written.contains(&(file.dev(), file.ino()))),
            "it would replace another file of the copy, whose name differs only in letter case or Unicode form: \
             give - as the destination to get an archive"
        );

        let existing = existing.map(|metadata| metadata.is_dir());
        let is_users_directory = self.is_merged && relative.as_os_str().is_empty();
        match (kind, if is_users_directory { Some(true) } else { existing }) {
            (EntryType::Directory, Some(false)) => bail!("{path:?} exists and is not a directory"),
            (EntryType::Directory, existing) => {
                if existing.is_none() {
                    fs::create_dir(&path)?;
                    fs::set_permissions(&path, Permissions::from_mode(0o700))?;
                    self.created.push((path, entry.header().clone()));
                }
                self.directories.insert(relative);
            }
            (_, Some(true)) => bail!("{path:?} exists and is a directory"),
            (EntryType::Link, existing) => {
                let (_, target) = self.locate(&entry.link_name()?.context("the link has no target")?)?;
                if existing.is_some() {
                    fs::remove_file(&path)?;
                }
                fs::hard_link(target, path)?;
            }
            // The library removes what is there, and never writes through it.
            (EntryType::Regular | EntryType::Symlink, _) => {
                entry.unpack(&path)?;
                let file = path.symlink_metadata()?;
                self.written.insert((file.dev(), file.ino()));
            }
            _ => warn(format_args!("{name:?} is left out, since it is a device or a pipe")),
        }
        Ok(())
    }

    /// Returns the path of an entry relative to the root, and on this machine.
    fn locate(&self, name: &Path) -> Result<(PathBuf, PathBuf)> {
        let name = normalized(name)?;
        let relative = self.source.as_ref().and_then(|source| name.strip_prefix(source).ok());
        let is_inside = |path: &&Path| path.parent().is_none_or(|parent| self.directories.contains(parent));
        let relative = relative.filter(is_inside).context("it leads out of the destination")?;
        // A slash at the end of the root would follow a link.
        Ok((relative.to_owned(), relative.components().fold(self.root.clone(), |path, part| path.join(part))))
    }
}

fn normalized(name: &Path) -> Result<PathBuf> {
    ensure!(name.components().all(|part| part != Component::ParentDir), "it leads out of the destination");
    Ok(name.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

fn set_attributes(directory: &Path, header: &Header, keeps_owners: bool) -> Result<()> {
    if let Some(time) = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(header.mtime()?)) {
        File::open(directory)?.set_modified(time)?;
    }
    if keeps_owners {
        chown(directory, Some(header.uid()?.try_into()?), Some(header.gid()?.try_into()?))?;
    }
    let mode = header.mode()? & if keeps_owners { 0o7777 } else { 0o1777 };
    Ok(fs::set_permissions(directory, Permissions::from_mode(mode))?)
}

/// Fails after the allowed number of bytes.
struct Limited<'a, R> {
    input: R,
    allowed: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        let left = self.allowed.get().checked_sub(length as u64);
        self.allowed.set(left.ok_or_else(|| io::Error::other("the header of an entry has more than 1 MiB"))?);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use proptest::prelude::*;

    use super::super::pack::pack;
    use super::*;

    fn plan(directory: &Path, name: Option<&str>) -> Plan {
        Plan { directory: directory.to_str().unwrap().into(), name: name.map(str::to_owned) }
    }

    /// The names are written as they are, which the library would refuse. Each entry has a kind, a name and a target.
    fn archive<'a>(entries: impl IntoIterator<Item = (EntryType, &'a str, &'a str)>) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (kind, name, target) in entries {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
            header.set_entry_type(kind);
            header.set_mode(0o755);
            header.set_size(0);
            header.set_cksum();
            archive.append(&header, io::empty()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn a_tree_is_copied_under_a_new_name_or_into_a_directory() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let long = format!("sub/{}", "n".repeat(150));
        fs::create_dir(from.path().join("sub")).unwrap();
        fs::write(from.path().join(&long), [7; 513]).unwrap();
        fs::set_permissions(from.path().join(&long), Permissions::from_mode(0o4750)).unwrap();
        fs::set_permissions(from.path().join("sub"), Permissions::from_mode(0o751)).unwrap();
        symlink(&long, from.path().join("link")).unwrap();
        let mut tar = Vec::new();
        pack(from.path(), Some("source"), false, &mut tar).unwrap();
        for (name, copy) in
            [(Some("copy"), to.path().join("copy")), (None, to.path().into()), (None, to.path().into())]
        {
            unpack(&tar[..], &plan(to.path(), name), false).unwrap();
            assert!(copy.join("link").is_symlink());
            assert_eq!(fs::read(copy.join("link")).unwrap(), [7; 513]);
            assert_eq!(
                [&long, "sub"].map(|name| copy.join(name).metadata().unwrap().mode() & 0o7777),
                [0o750, 0o751]
            );
        }
        assert!(unpack(&tar[..tar.len() - 1600], &plan(to.path(), None), false).is_err());
    }

    #[test]
    fn the_source_may_be_the_root_or_end_with_a_dot() {
        for root in ["/", "./"] {
            let (to, file, twin) = (tempfile::tempdir().unwrap(), format!("{root}f"), format!("{root}g"));
            let tar = archive([
                (EntryType::Directory, root, ""),
                (EntryType::Regular, &file, ""),
                (EntryType::Link, &twin, &file),
            ]);
            unpack(&tar[..], &plan(to.path(), None), false).unwrap();
            assert_eq!(to.path().join("g").metadata().unwrap().nlink(), 2);
        }
    }

    #[test]
    fn a_file_of_the_copy_is_not_replaced_by_its_namesake() {
        let to = tempfile::tempdir().unwrap();
        // To this file system, only equal names are alike.
        let tar = archive([
            (EntryType::Directory, "d/", ""),
            (EntryType::Regular, "d/readme", ""),
            (EntryType::Regular, "d/readme", ""),
        ]);

        let error = unpack(&tar[..], &plan(to.path(), None), false).unwrap_err();
        assert!(format!("{error:#}").contains("differs only in letter case"), "{error:#}");
    }

    proptest! {
        #[test]
        fn nothing_is_written_outside(
            entries in prop::collection::vec((0..4_usize, r"d(/(a|a|kept|\.\.)){0,2}/?", r"\.\./outside|\.\./outside/kept|d/a/kept"), 0..5),
            is_merged: bool,
        ) {
            let folder = tempfile::tempdir().unwrap();
            let [inside, outside] = ["inside", "outside"].map(|name| folder.path().join(name));
            fs::create_dir(&outside).unwrap();
            fs::write(outside.join("kept"), "kept").unwrap();
            let kinds = [EntryType::Directory, EntryType::Regular, EntryType::Symlink, EntryType::Link];
            let entries = entries.iter().map(|(kind, name, target)| (kinds[*kind], name.as_str(), target.as_str()));
            let tar = archive([(EntryType::Directory, "d/", "")].into_iter().chain(entries));
            fs::create_dir(&inside).unwrap();
            let plan = if is_merged { plan(&inside, None) } else { plan(folder.path(), Some("inside")) };
            let _ = unpack(&tar[..], &plan, false);
            prop_assert_eq!([folder.path(), &outside].map(|path| path.read_dir().unwrap().count()), [2, 1]);
            let kept = outside.join("kept").metadata().unwrap();
            prop_assert_eq!((kept.len(), kept.nlink()), (4, 1));
        }
    }
}
