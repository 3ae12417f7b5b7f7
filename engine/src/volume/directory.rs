//! A volume on disk: a directory with the files in `_data`, the options and labels in `volume.json`, and a file in `holders` for
//! each container that has mounted it. The files of a plugin's volume are elsewhere, and each holder's file says where.
//!
//! A directory is made and deleted under a temporary name, so a crash leaves a whole volume or none.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use nix::mount::{MntFlags, umount2};
use proto::volume::Size;
use proto::with_causes;
use serde::{Deserialize, Serialize};

use super::{ANONYMOUS, DRIVER, Error, MAX_NAME_BYTES, Volume, VolumeSpec, mount_table};
use crate::name::{is_name, random_id};
use crate::records::{self, Spare};

const FORMAT: u32 = 1;
/// A program that knows no plugins must not take their volumes for empty directories.
const PLUGIN_FORMAT: u32 = 2;
/// It changes with each start of the machine, which ends all mounts.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
pub(super) const DATA: &str = "_data";
const RECORD: &str = "volume.json";
const HOLDERS: &str = "holders";
/// An empty file in a volume that a user has created, until a task mounts it.
const USERS_ONLY: &str = "users-only";
/// No name of a volume begins like this.
const TEMPORARY: &str = ".tmp-";

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    created: SystemTime,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    plugin: Option<String>,
    owner: Option<String>,
}

/// The place of a volume, which may not exist.
pub(super) struct Directory {
    name: String,
    path: PathBuf,
}

/// Creates the directory of all volumes, deletes what a crash has left in it, and restores damaged records.
/// Returns its path as the mount table has it.
pub(super) fn open_root(root: &Path) -> Result<PathBuf, Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(root).map_err(Error::io("create", root))?;
    let root = root.canonicalize().map_err(Error::io("find", root))?;
    for name in entries(&root)?.into_iter().filter(|name| name.starts_with(TEMPORARY)) {
        if let Err(error) = (Directory { path: root.join(&name), name }).delete() {
            tracing::warn!(error = with_causes(&error), "cannot delete the rest of a volume");
        }
    }

    for directory in list(&root)? {
        directory.reconcile_spare();
    }
    Ok(root)
}

pub(super) fn list(root: &Path) -> Result<Vec<Directory>, Error> {
    Ok(entries(root)?.iter().filter_map(|name| Directory::new(root, name).ok()).collect())
}

/// The name of each volume, with the containers that have mounted it.
pub(super) fn holders(root: &Path) -> Result<Vec<(String, BTreeSet<String>)>, Error> {
    let of = |directory: Directory| (directory.name.clone(), directory.holders());
    Ok(list(root)?.into_iter().map(of).collect())
}

fn entries(root: &Path) -> Result<Vec<String>, Error> {
    let entries = fs::read_dir(root).map_err(Error::io("read", root))?.flatten();
    let mut names = Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    names.sort();
    Ok(names)
}

impl Directory {
    pub(super) fn new(root: &Path, name: &str) -> Result<Self, Error> {
        match is_name(name, MAX_NAME_BYTES) {
            true => Ok(Self { name: name.to_owned(), path: root.join(name) }),
            false => Err(Error::NotFound { name: name.to_owned() }),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// A directory without a record, such as one from a backup, is a volume without options and labels.
    pub(super) fn read(&self) -> Result<Volume, Error> {
        let (metadata, path) = (self.metadata()?, self.path.join(RECORD));
        let record = match Spare::within(&self.path).read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let created = metadata.created().or_else(|_| metadata.modified());
                let created = created.unwrap_or(SystemTime::UNIX_EPOCH);
                let (options, labels, plugin, owner) = Default::default();
                Record { format: FORMAT, created, options, labels, plugin, owner }
            }
            text => text.and_then(|text| Record::parse(&text)).map_err(Error::io("read", path))?,
        };
        Ok(self.volume(record))
    }

    pub(super) fn create(&self, spec: VolumeSpec, owner: Option<String>) -> Result<Volume, Error> {
        let VolumeSpec { driver, options, labels, .. } = spec;
        let plugin = Some(driver).filter(|driver| driver != DRIVER);
        let format = if plugin.is_some() { PLUGIN_FORMAT } else { FORMAT };
        let record = Record { format, created: SystemTime::now(), options, labels, plugin, owner };
        let temporary = self.temporary();
        let created = temporary.write(&record).and_then(|()| fs::rename(&temporary.path, &self.path));
        if let Err(error) = created {
            let _ = temporary.delete();
            return Err(Error::io("create", &self.path)(error));
        }
        failpoint::reached("volume: sync name");
        records::sync_name(&self.path).map_err(Error::io("create", &self.path))?;
        self.reconcile_spare();
        Ok(self.volume(record))
    }

    /// Writes this directory to `path` instead, and leaves out `_data`.
    pub(super) fn stage(self, labels: BTreeMap<String, String>, path: &Path) -> io::Result<()> {
        let staged = Self { path: path.to_owned(), ..self };
        let created = SystemTime::now();
        let options = BTreeMap::new();
        staged.write(&Record { format: FORMAT, created, options, labels, plugin: None, owner: None })?;
        staged.reconcile_spare();
        fs::remove_dir(staged.data())?;
        records::sync_name(path)
    }

    fn reconcile_spare(&self) {
        Spare::within(&self.path).reconcile_record(&self.path.join(RECORD));
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(&self.path)?;
        fs::create_dir(self.data())?;
        // The users in a container must be able to read it, whatever the umask of this process is.
        fs::set_permissions(self.data(), Permissions::from_mode(0o755))?;
        let mut file =
            File::options().write(true).create_new(true).mode(0o600).open(self.path.join(RECORD))?;
        file.write_all(&serde_json::to_vec(record)?)?;
        file.sync_all()?;
        records::sync_name(&self.path.join(RECORD))
    }

    /// Turns a task's volume into one with these labels and no owner, and renames it unless `successor` exists.
    pub(super) fn pass_on(&self, successor: &Self, labels: BTreeMap<String, String>) -> Result<(), Error> {
        let Volume { created, options, .. } = self.read()?;
        let record = Record { format: FORMAT, created, options, labels, plugin: None, owner: None };
        let path = self.path.join(RECORD);
        let text = serde_json::to_vec(&record).map_err(io::Error::from);
        text.and_then(|text| records::write_atomically(&path, &text)).map_err(Error::io("write", path))?;
        self.reconcile_spare();

        if !successor.path.exists() {
            fs::rename(&self.path, &successor.path).map_err(Error::io("rename", &self.path))?;
            records::sync_name(&self.path).map_err(Error::io("rename", &self.path))?;
        }
        Ok(())
    }

    /// Returns whether the volume is missing, or the directory for its own files.
    pub(super) fn is_missing(&self) -> bool {
        match self.read() {
            Ok(volume) => volume.options.is_empty() && !volume.has_plugin() && !self.data().exists(),
            Err(error) => matches!(error, Error::NotFound { .. }),
        }
    }

    pub(super) fn is_users_only(&self) -> bool {
        self.path.join(USERS_ONLY).exists()
    }

    pub(super) fn set_users_only(&self, is_users_only: bool) -> Result<(), Error> {
        let mark = self.path.join(USERS_ONLY);
        let written = if is_users_only { File::create(&mark).map(drop) } else { fs::remove_file(&mark) };
        let written = written.and_then(|()| records::sync_name(&mark));
        is_done(written, ErrorKind::NotFound).map(drop).map_err(Error::io("write", mark))
    }

    /// Works also if the record is damaged.
    pub(super) fn remove(&self) -> Result<(), Error> {
        self.metadata()?;
        self.unmount_device()?;
        self.refuse_mounts()?;
        let temporary = self.temporary();
        fs::rename(&self.path, &temporary.path).map_err(Error::io("remove", &self.path))?;
        // Otherwise a power cut could bring the volume back with only some of its files.
        records::sync_name(&self.path).map_err(Error::io("remove", &self.path))?;
        temporary.delete()
    }

    fn delete(&self) -> Result<(), Error> {
        self.refuse_mounts()?;
        fs::remove_dir_all(&self.path).map_err(Error::io("remove", &self.path))
    }

    /// The files below a mount point are not the volume's own.
    fn refuse_mounts(&self) -> Result<(), Error> {
        match mount_table::read()?.into_iter().find(|point| point.starts_with(&self.path)) {
            Some(path) => Err(Error::Mounted { name: self.name.clone(), path }),
            None => Ok(()),
        }
    }

    /// It does not touch the mount, since that would wait for a server that is away.
    pub(super) fn is_mounted(&self) -> Result<bool, Error> {
        Ok(mount_table::read()?.contains(&self.data()))
    }

    /// Leaves a mount alone that somebody else has put on a volume without a device.
    pub(super) fn unmount_device(&self) -> Result<(), Error> {
        let has_device = self.read().is_ok_and(|volume| !volume.options.is_empty() && !volume.has_plugin());
        if has_device && self.is_mounted()? {
            let unmounted = umount2(&self.data(), MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
            unmounted.map_err(|errno| Error::io("unmount", self.data())(errno.into()))?;
        }
        Ok(())
    }

    /// Returns false if the container is a holder already.
    pub(super) fn add_holder(&self, container: &str) -> Result<bool, Error> {
        let holders = self.path.join(HOLDERS);
        let added = fs::create_dir_all(&holders).and_then(|()| File::create_new(holders.join(container)));
        is_done(added, ErrorKind::AlreadyExists).map_err(Error::io("write to", holders))
    }

    /// Returns false if the container is no holder.
    pub(super) fn remove_holder(&self, container: &str) -> Result<bool, Error> {
        let holder = self.path.join(HOLDERS).join(container);
        is_done(fs::remove_file(&holder), ErrorKind::NotFound).map_err(Error::io("remove", holder))
    }

    pub(super) fn clear_holders(&self) -> Result<(), Error> {
        let holders = self.path.join(HOLDERS);
        is_done(fs::remove_dir_all(&holders), ErrorKind::NotFound)
            .map(drop)
            .map_err(Error::io("remove", holders))
    }

    pub(super) fn holders(&self) -> BTreeSet<String> {
        entries(&self.path.join(HOLDERS)).into_iter().flatten().collect()
    }

    /// The directory on which the plugin has mounted the volume for a holder since the last boot.
    pub(super) fn mountpoint_of(&self, container: &str) -> Result<Option<PathBuf>, Error> {
        let holder = self.path.join(HOLDERS).join(container);
        let text = match fs::read_to_string(&holder) {
            // A power cut can leave any bytes in the file.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
                return Ok(None);
            }
            text => text.map_err(Error::io("read", holder))?,
        };
        Ok(text.strip_prefix(&boot_id()).filter(|path| !path.is_empty()).map(PathBuf::from))
    }

    /// Returns once the holders' names would survive a power cut.
    pub(super) fn sync_holders(&self) -> Result<(), Error> {
        let holders = self.path.join(HOLDERS);
        let synced = File::open(&holders).and_then(|folder| folder.sync_all());
        synced.and_then(|()| records::sync_name(&holders)).map_err(Error::io("write to", holders))
    }

    pub(super) fn set_mountpoint_of(&self, container: &str, path: Option<&Path>) -> Result<(), Error> {
        let holder = self.path.join(HOLDERS).join(container);
        let text = path.map(|path| format!("{}{}", boot_id(), path.display())).unwrap_or_default();
        fs::write(&holder, text).map_err(Error::io("write", holder))
    }

    fn metadata(&self) -> Result<fs::Metadata, Error> {
        match self.path.metadata() {
            Ok(metadata) if metadata.is_dir() => Ok(metadata),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("read", &self.path)(error)),
            _ => Err(Error::NotFound { name: self.name.clone() }),
        }
    }

    fn temporary(&self) -> Self {
        Self {
            name: self.name.clone(),
            path: self.path.with_file_name(format!("{TEMPORARY}{}", random_id())),
        }
    }

    fn data(&self) -> PathBuf {
        self.path.join(DATA)
    }

    fn volume(&self, Record { created, options, labels, plugin, owner, .. }: Record) -> Volume {
        Volume {
            name: self.name.clone(),
            mountpoint: if plugin.is_some() { PathBuf::new() } else { self.data() },
            driver: plugin.unwrap_or_else(|| DRIVER.to_owned()),
            is_global: false,
            status: serde_json::Value::Null,
            owner,
            is_anonymous: labels.contains_key(ANONYMOUS),
            options,
            labels,
            created,
        }
    }
}

impl Record {
    fn parse(text: &[u8]) -> io::Result<Self> {
        // The error of the library could quote a password.
        match serde_json::from_slice::<Self>(text) {
            Ok(record) if [FORMAT, PLUGIN_FORMAT].contains(&record.format) => Ok(record),
            _ => Err(io::Error::other(
                "it is damaged and has no intact spare copy, or a newer version of swarmd has written it; \
                 restore the file from a backup, or delete it to use the volume's data without its driver, \
                 options and labels",
            )),
        }
    }
}

fn boot_id() -> String {
    fs::read_to_string(BOOT_ID).unwrap_or_default()
}

/// Returns false for the error that means that there was nothing to do.
fn is_done<T>(outcome: io::Result<T>, needless: ErrorKind) -> io::Result<bool> {
    match outcome {
        Err(error) if error.kind() == needless => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

/// The bytes of the files in a directory, on its own file system. A file with several names counts once.
pub(crate) fn size_bytes(directory: &Path) -> u64 {
    measure(directory, None).bytes
}

/// Like [`size_bytes`], for a file too. It stops counting at the `deadline`.
pub(crate) fn measure(path: &Path, deadline: Option<Instant>) -> Size {
    let mut size = Size::default();
    let Ok(top) = path.metadata() else { return size };
    if !top.is_dir() {
        return Size { bytes: top.len(), ..size };
    }

    let mut linked = HashSet::new();
    let mut pending = vec![path.to_owned()];
    while let Some(directory) = pending.pop() {
        // A container may remove files meanwhile.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if deadline.is_some_and(|deadline| deadline < Instant::now()) {
                return Size { is_lower_bound: true, ..size };
            }
            match entry.metadata() {
                Ok(metadata) if metadata.dev() != top.dev() => {}
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) if metadata.nlink() == 1 || linked.insert(metadata.ino()) => {
                    size.bytes = size.bytes.saturating_add(metadata.len());
                }
                _ => {}
            }
        }
    }
    size
}
