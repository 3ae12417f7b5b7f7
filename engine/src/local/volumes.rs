//! The named volumes of this machine. See `docs/volumes.md`.
//!
//! The disk has the volumes; only their users are kept in memory. The runtime fills a volume and binds it into containers.
//!
//! Invariant: a volume with a user is not removed.

mod directory;
mod mount_table;
mod options;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use parking_lot::Mutex;
use proto::with_causes;

use super::events::{Events, Kind};
use super::{is_name, random_id};
use directory::Directory;
use options::Device;

/// The only driver.
pub const DRIVER: &str = "local";
/// Docker's label for a volume whose name was generated.
const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// The limit of file names.
const MAX_NAME_BYTES: usize = 255;

/// It has no `Debug`, since the options may have a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct VolumeSpec {
    /// `None`: the volume is anonymous, and gets 64 hexadecimal digits.
    pub name: Option<String>,
    /// Empty means `local`.
    pub driver: String,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

/// It has no `Debug`, since the options may have a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    pub mountpoint: PathBuf,
    pub driver: String,
    pub is_anonymous: bool,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub created: SystemTime,
}

/// No message has the option `o`, which may have a password.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("get {name}: no such volume")]
    NotFound { name: String },
    #[error(
        "invalid volume name {name:?}: up to 255 of the characters [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed; for a directory \
         of the host, use an absolute path"
    )]
    Name { name: String },
    #[error("volume driver {driver:?} is not supported by this version of swarmd: use \"local\"")]
    Driver { driver: String },
    #[error("invalid volume option {option:?}: {reason}")]
    Option { option: String, reason: &'static str },
    #[error("volume {name} exists already with other options: remove it first, or choose another name")]
    OtherOptions { name: String },
    #[error("remove {name}: volume is in use - [{}]", containers.join(", "))]
    InUse { name: String, containers: Vec<String> },
    #[error("remove {name}: a file system is mounted on {}: unmount it first", path.display())]
    Mounted { name: String, path: PathBuf },
    #[error("cannot mount volume {name} from {device}")]
    Mount { name: String, device: String, source: io::Error },
    #[error("cannot {action} {}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl Error {
    fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }
}

/// A handle; all clones share the same volumes.
#[derive(Clone)]
pub struct Volumes {
    root: Arc<Path>,
    events: Events,
    users: Arc<Mutex<Users>>,
    /// A lock for each volume that is being changed. A mount that waits for a server delays no other volume.
    locks: Arc<Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>>,
}

#[derive(Default)]
struct Users {
    by_volume: HashMap<String, BTreeSet<String>>,
    by_container: HashMap<String, BTreeSet<String>>,
}

impl Volumes {
    pub(super) async fn open(data_root: &Path, events: Events) -> Result<Self, Error> {
        let root = data_root.join("volumes");
        let root = blocking(move || directory::open_root(&root)).await?;
        Ok(Self { root: root.into(), events, users: Arc::default(), locks: Arc::default() })
    }

    /// Creates a volume, or returns the one with this name. `user` is the id of a container.
    ///
    /// # Errors
    /// A name, driver or option that is not valid, or options that differ from those of the existing volume.
    pub async fn create(&self, mut spec: VolumeSpec, user: Option<&str>) -> Result<Volume, Error> {
        if !["", DRIVER].contains(&spec.driver.as_str()) {
            return Err(Error::Driver { driver: spec.driver });
        }
        Device::parse(&spec.options)?;
        let name = spec.name.take().unwrap_or_else(|| {
            spec.labels.insert(ANONYMOUS.to_owned(), String::new());
            random_id()
        });
        if !is_name(&name, MAX_NAME_BYTES) {
            return Err(Error::Name { name });
        }
        let user = user.map(str::to_owned);
        self.change(&name, move |volumes, directory| {
            let volume = match directory.read() {
                Ok(volume) if spec.options.is_empty() || spec.options == volume.options => volume,
                Ok(volume) => return Err(Error::OtherOptions { name: volume.name }),
                Err(Error::NotFound { .. }) => {
                    let volume = directory.create(spec.options, spec.labels)?;
                    volumes.publish("create", &volume.name, None);
                    volume
                }
                Err(error) => return Err(error),
            };
            if let Some(user) = user {
                volumes.add_user(&volume.name, &user);
            }
            Ok(volume)
        })
        .await
    }

    pub async fn inspect(&self, name: &str) -> Result<Volume, Error> {
        let directory = Directory::new(&self.root, name)?;
        blocking(move || directory.read()).await
    }

    /// All volumes by name, and a warning for each that cannot be read.
    pub async fn list(&self) -> Result<(Vec<Volume>, Vec<String>), Error> {
        let root = self.root.clone();
        blocking(move || {
            let (mut volumes, mut warnings) = (Vec::new(), Vec::new());
            for directory in directory::list(&root)? {
                match directory.read() {
                    Ok(volume) => volumes.push(volume),
                    Err(Error::NotFound { .. }) => {}
                    Err(error) => warnings.push(with_causes(&error)),
                }
            }
            Ok((volumes, warnings))
        })
        .await
    }

    /// The directory with the files of a volume that was created.
    pub fn mountpoint(&self, name: &str) -> PathBuf {
        self.root.join(name).join(directory::DATA)
    }

    /// The bytes of a volume's files. `None` if they are on another device.
    pub async fn size_bytes(&self, volume: &Volume) -> Option<u64> {
        let data = volume.options.is_empty().then(|| volume.mountpoint.clone())?;
        Some(blocking(move || directory::size_bytes(&data)).await)
    }

    /// Users are not saved: the owner of the containers adds them again after a restart.
    pub fn add_user(&self, name: &str, container_id: &str) {
        let mut users = self.users.lock();
        users.by_volume.entry(name.to_owned()).or_default().insert(container_id.to_owned());
        users.by_container.entry(container_id.to_owned()).or_default().insert(name.to_owned());
    }

    pub fn remove_user(&self, container_id: &str) {
        let mut users = self.users.lock();
        for name in users.by_container.remove(container_id).unwrap_or_default() {
            let Some(containers) = users.by_volume.get_mut(&name) else { continue };
            containers.remove(container_id);
            if containers.is_empty() {
                users.by_volume.remove(&name);
            }
        }
    }

    /// The ids of the containers that have this volume, running or not.
    pub fn users(&self, name: &str) -> Vec<String> {
        self.users.lock().by_volume.get(name).into_iter().flatten().cloned().collect()
    }

    /// Mounts the volume's device, if it has one, until all containers have called [`unmount`](Self::unmount). Idempotent.
    pub async fn mount(&self, name: &str, container_id: &str) -> Result<(), Error> {
        let container = container_id.to_owned();
        self.change(name, move |volumes, directory| {
            let volume = directory.read()?;
            if let Some(device) = Device::parse(&volume.options)?
                && !directory.is_mounted()?
            {
                // The holders are those from before a reboot.
                directory.clear_holders()?;
                device.mount(&volume)?;
            }
            if directory.add_holder(&container)? {
                volumes.publish("mount", &volume.name, Some(&container));
            }
            Ok(())
        })
        .await
    }

    /// Idempotent, also if the volume has gone.
    pub async fn unmount(&self, name: &str, container_id: &str) -> Result<(), Error> {
        let container = container_id.to_owned();
        self.change(name, move |volumes, directory| {
            if directory.remove_holder(&container)? {
                volumes.publish("unmount", directory.name(), Some(&container));
            }
            if directory.has_holders() { Ok(()) } else { directory.unmount_device() }
        })
        .await
    }

    /// Unmounts for the containers whose creation or removal a crash has interrupted.
    pub(super) async fn unmount_for_all_but(&self, containers: &BTreeSet<String>) {
        let root = self.root.clone();
        let unmounted = async {
            for (name, holders) in blocking(move || directory::holders(&root)).await? {
                for stray in holders.difference(containers) {
                    self.unmount(&name, stray).await?;
                }
            }
            Ok::<_, Error>(())
        };
        if let Err(error) = unmounted.await {
            tracing::warn!(error = with_causes(&error), "cannot unmount the volumes of removed containers");
        }
    }

    /// Deletes a volume with its files. The files on its device stay.
    ///
    /// # Errors
    /// The volume has users, or somebody else has mounted a file system in it.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        self.change(name, |volumes, directory| {
            let (name, containers) = (directory.name(), volumes.users(directory.name()));
            if !containers.is_empty() {
                return Err(Error::InUse { name: name.to_owned(), containers });
            }
            directory.remove()?;
            volumes.publish("destroy", name, None);
            Ok(())
        })
        .await
    }

    /// Removes the volumes without users that are `chosen`. Returns their names and the bytes that they had.
    pub async fn prune(&self, chosen: impl Fn(&Volume) -> bool) -> Result<(Vec<String>, u64), Error> {
        let (mut removed, mut reclaimed_bytes) = (Vec::new(), 0);
        for volume in self.list().await?.0 {
            // Docker's prune keeps volumes with a device as well.
            if !chosen(&volume) || !volume.options.is_empty() || !self.users(&volume.name).is_empty() {
                continue;
            }
            let size_bytes = self.size_bytes(&volume).await.unwrap_or(0);
            match self.remove(&volume.name).await {
                Ok(()) => {
                    reclaimed_bytes += size_bytes;
                    removed.push(volume.name);
                }
                Err(Error::NotFound { .. } | Error::InUse { .. }) => {}
                Err(error) => tracing::warn!(error = with_causes(&error), "cannot prune a volume"),
            }
        }
        let attributes = [("reclaimed".to_owned(), reclaimed_bytes.to_string())];
        self.events.publish(Kind::Volume, "prune", "", attributes.into());
        Ok((removed, reclaimed_bytes))
    }

    /// Runs `work` as the only change to this volume. Once begun, it is completed even if the caller stops waiting.
    async fn change<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Self, &Directory) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let directory = Directory::new(&self.root, name)?;
        let (volumes, guard) = (self.clone(), self.lock_of(name).lock_owned().await);
        blocking(move || {
            let _guard = guard;
            work(&volumes, &directory)
        })
        .await
    }

    fn lock_of(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.locks.lock();
        locks.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let lock = Arc::default();
            locks.retain(|_, lock| lock.strong_count() > 0);
            locks.insert(name.to_owned(), Arc::downgrade(&lock));
            lock
        })
    }

    fn publish(&self, action: &str, name: &str, container: Option<&str>) {
        let attributes = [("driver", DRIVER)].into_iter().chain(container.map(|id| ("container", id)));
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.events.publish(Kind::Volume, action, name, attributes.collect());
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("work on a volume does not panic")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> VolumeSpec {
        VolumeSpec { name: Some(name.to_owned()), ..VolumeSpec::default() }
    }

    #[tokio::test]
    async fn a_volume_stays_until_its_last_user_has_gone() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Events::default()).await.unwrap();
        for container in ["a", "b"] {
            volumes.create(named("db"), Some(container)).await.unwrap();
        }
        volumes.remove_user("a");
        let refused = volumes.remove("db").await.unwrap_err();
        assert_eq!(refused.to_string(), "remove db: volume is in use - [b]");
        assert!(volumes.prune(|_| true).await.unwrap().0.is_empty());
        volumes.remove_user("b");
        volumes.remove("db").await.unwrap();
        assert!(matches!(volumes.remove("db").await, Err(Error::NotFound { .. })));
        volumes.unmount("db", "b").await.unwrap();
    }

    #[tokio::test]
    async fn a_restart_finds_all_volumes_and_finishes_a_removal() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Events::default()).await.unwrap();
        let anonymous = volumes.create(VolumeSpec::default(), None).await.unwrap();
        for directory in ["volumes/restored/_data", "volumes/.tmp-1/_data"] {
            std::fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        let volumes = Volumes::open(root.path(), Events::default()).await.unwrap();
        let (listed, warnings) = volumes.list().await.unwrap();
        assert!(listed[0] == anonymous && anonymous.is_anonymous && warnings.is_empty());
        assert_eq!((listed.len(), listed[1].name.as_str(), listed[1].is_anonymous), (2, "restored", false));
        assert!(!root.path().join("volumes/.tmp-1").exists());
    }

    #[tokio::test]
    async fn a_name_does_not_lead_out_of_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(root.path(), Events::default()).await.unwrap();
        for name in ["", ".", "..", "../volumes", "a/b", &"a".repeat(256)] {
            assert!(matches!(volumes.create(named(name), None).await, Err(Error::Name { .. })), "{name}");
            assert!(matches!(volumes.remove(name).await, Err(Error::NotFound { .. })), "{name}");
        }
    }
}
