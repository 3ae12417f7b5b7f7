//! The volumes of this machine, for the containers of all owners. See `docs/guides/volumes.md`.
//!
//! The disk has the volumes; only their users are kept in memory. The runtime fills a volume and binds it into containers.
//!
//! Invariant: a volume with a user is not removed, and one that a service needs only by [`Volumes::discard`].

mod backing;
mod blank;
mod containers;
mod directory;
mod drivers;
mod error;
mod hash;
pub(crate) mod mount_table;
mod mounting;
mod options;
mod plugin;
mod removal;
mod slots;
mod swapping;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use futures_util::future::join_all;
use lock_map::KeyedLocks;
use parking_lot::Mutex;
use proto::with_causes;
use tokio_util::sync::CancellationToken;

pub(crate) use backing::Backing;
pub(crate) use blank::Tree;
pub(crate) use containers::Held;
pub(crate) use directory::{measure, size_bytes};
pub use drivers::Drivers;
pub use error::Error;
pub(crate) use hash::digest;
pub use removal::Pruned;
pub(crate) use slots::Replica;

use super::events::{Events, Kind};
use crate::blocking::{block_on, blocking};
use crate::name::{is_name, random_id};
use crate::plugin::Plugins;
use crate::services::Services;
use directory::Directory;
use options::Device;
use plugin::VolumePlugin;

/// The built-in driver. All others are plugins.
pub const DRIVER: &str = "local";
/// Docker's label for a volume whose name was generated.
const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// The directory with the side copies. No name of a volume begins with a dot.
pub(crate) const COPIES: &str = ".copies";
/// The limit of file names.
const MAX_NAME_BYTES: usize = 255;

/// It has no `Debug`, since the options may have a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct VolumeSpec {
    /// `None`: the volume is anonymous, and gets 64 hexadecimal digits.
    pub name: Option<String>,
    /// If it is empty, an existing volume may have any driver, and a new one gets `local`.
    pub driver: String,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

/// It has no `Debug`, since the options may have a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    /// It is empty if a plugin has not told it.
    pub mountpoint: PathBuf,
    pub driver: String,
    pub is_anonymous: bool,
    /// The plugin has the same volume on all nodes.
    pub is_global: bool,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub created: SystemTime,
    /// The details that a plugin reports.
    pub status: serde_json::Value,
    /// The task with which the volume is removed.
    pub owner: Option<String>,
}

impl Volume {
    pub fn has_plugin(&self) -> bool {
        self.driver != DRIVER
    }

    /// Adds what the plugin knows to what this machine has recorded.
    fn with_details(self, of_plugin: Self) -> Self {
        let Self { mountpoint, is_global, status, .. } = of_plugin;
        Self { mountpoint, is_global, status, ..self }
    }

    /// A driver or options that `spec` leaves out may be any.
    fn check_fits(&self, spec: &VolumeSpec) -> Result<(), Error> {
        let name = self.name.clone();
        if !spec.driver.is_empty() && spec.driver != self.driver {
            return Err(Error::OtherDriver {
                name,
                driver: self.driver.clone(),
                wanted: spec.driver.clone(),
            });
        }
        let mut options = spec.options.keys().chain(self.options.keys());
        match options.find(|option| spec.options.get(*option) != self.options.get(*option)) {
            Some(option) if !spec.options.is_empty() => {
                Err(Error::OtherOptions { name, option: option.clone() })
            }
            _ => Ok(()),
        }
    }
}

/// A handle; all clones share the same volumes.
#[derive(Clone)]
pub struct Volumes {
    root: Arc<Path>,
    plugins: Arc<Plugins>,
    events: Arc<OnceLock<Events>>,
    services: Arc<OnceLock<Services>>,
    users: Arc<Mutex<Users>>,
    /// A lock for each volume that is being changed. A mount that waits for a server delays no other volume.
    locks: Arc<KeyedLocks>,
    /// Cancelled when the daemon stops.
    stop: CancellationToken,
}

#[derive(Default)]
struct Users {
    by_volume: HashMap<String, BTreeSet<String>>,
    by_container: HashMap<String, BTreeSet<String>>,
    /// The volumes that are removed with each container.
    owned: HashMap<String, BTreeSet<String>>,
}

/// The one for whom a volume is created if it is missing.
struct Requester {
    is_task: bool,
    /// The container that becomes a user of the volume.
    user: Option<String>,
    /// The container with which a new volume is removed.
    owner: Option<String>,
}

impl Volumes {
    pub(crate) async fn open(data_root: &Path, plugin_dirs: Vec<PathBuf>) -> Result<Self, Error> {
        let root = data_root.join("volumes");
        let root = blocking(move || directory::open_root(&root)).await?;
        let (events, services, users, locks) = Default::default();
        Ok(Self {
            root: root.into(),
            plugins: Arc::new(Plugins::new(plugin_dirs)),
            events,
            services,
            users,
            locks,
            stop: CancellationToken::new(),
        })
    }

    /// Interrupts the changes that wait for a plugin. The next process finds their volumes as it would after a crash.
    pub fn shutdown(&self) {
        self.stop.cancel();
    }

    /// The runtime opens the volumes before the engine has events.
    pub(super) fn publish_to(&self, events: Events) {
        self.events.get_or_init(|| events);
    }

    /// From now on, the volumes that these services need are kept.
    pub(super) fn keep_for(&self, services: Services) {
        self.services.get_or_init(|| services);
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    fn services(&self) -> Services {
        self.services.get().cloned().unwrap_or_default()
    }

    /// Creates a volume, or returns the one with this name. `user` is the id of a container.
    ///
    /// # Errors
    /// A name, driver or option that is not valid, or that differs from that of the existing volume.
    pub async fn create(&self, mut spec: VolumeSpec, user: Option<&str>) -> Result<Volume, Error> {
        let name = spec.name.take().unwrap_or_else(|| {
            spec.labels.insert(ANONYMOUS.to_owned(), String::new());
            random_id()
        });
        self.ensure(&name, spec, Requester { is_task: false, user: user.map(str::to_owned), owner: None })
            .await
    }

    async fn ensure(&self, name: &str, spec: VolumeSpec, requester: Requester) -> Result<Volume, Error> {
        let Requester { is_task, user, owner } = requester;
        if ["", DRIVER].contains(&spec.driver.as_str()) {
            Device::parse(&spec.options)?;
        }
        if !is_name(name, MAX_NAME_BYTES) {
            return Err(Error::Name { name: name.to_owned() });
        }
        self.change(name, move |volumes, directory| {
            let volume = match directory.read() {
                Ok(volume) => {
                    volume.check_fits(&spec)?;
                    // Another node may have removed a plugin's volume.
                    volumes.ensure_at_plugin(&volume.name, &spec.driver, &volume.options)?;
                    if is_task {
                        directory.set_users_only(false)?;
                    }
                    volume
                }
                Err(Error::NotFound { .. }) => {
                    let volume = volumes.create_missing(directory, spec, owner)?;
                    // The tasks of other nodes may use a plugin's volume.
                    directory.set_users_only(!is_task && !volume.has_plugin())?;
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

    fn create_missing(
        &self,
        directory: &Directory,
        mut spec: VolumeSpec,
        owner: Option<String>,
    ) -> Result<Volume, Error> {
        let name = directory.name();
        self.ensure_at_plugin(name, &spec.driver, &spec.options)?;
        if spec.driver.is_empty() {
            // A name alone may mean a volume that a plugin has from another node.
            let is_name_alone = spec.options.is_empty() && !spec.labels.contains_key(ANONYMOUS);
            let found =
                if is_name_alone { self.wait_for(VolumePlugin::search(&self.plugins, name))? } else { None };
            spec.driver = found.map_or_else(|| DRIVER.to_owned(), |volume| volume.driver);
        }
        let volume = directory.create(spec, owner)?;
        self.publish("create", name, &volume.driver, None);
        Ok(volume)
    }

    fn ensure_at_plugin(
        &self,
        name: &str,
        driver: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        if ["", DRIVER].contains(&driver) {
            return Ok(());
        }
        self.wait_for(self.started_plugin(name, driver)?.ensure(name, options))?.map_err(Error::plugin(name))
    }

    /// A volume whose plugin does not answer is shown as this machine has recorded it.
    pub async fn inspect(&self, name: &str) -> Result<Volume, Error> {
        let directory = Directory::new(&self.root, name)?;
        match blocking(move || directory.read()).await {
            Ok(volume) if volume.has_plugin() => {
                let details =
                    async { VolumePlugin::activate(&self.plugins, &volume.driver).await?.get(name).await };
                Ok(match details.await {
                    Ok(details) => volume.with_details(details),
                    Err(_) => volume,
                })
            }
            Err(error @ Error::NotFound { .. }) => {
                VolumePlugin::search(&self.plugins, name).await.ok_or(error)
            }
            read => read,
        }
    }

    /// Like [`inspect`](Self::inspect) for each name, but reads all directories in one step.
    pub(crate) async fn inspect_all(&self, names: &[String]) -> Vec<Result<Volume, Error>> {
        let directories = Vec::from_iter(names.iter().map(|name| Directory::new(&self.root, name)));
        let mut volumes = blocking(|| Vec::from_iter(directories.into_iter().map(|it| it?.read()))).await;

        let is_local = |volume: &Result<Volume, Error>| volume.as_ref().is_ok_and(|it| !it.has_plugin());
        if volumes.iter().all(is_local) || VolumePlugin::all(&self.plugins).await.is_empty() {
            return volumes;
        }
        for (name, volume) in names.iter().zip(&mut volumes) {
            if !is_local(volume) {
                *volume = self.inspect(name).await;
            }
        }
        volumes
    }

    /// All volumes by name, with those that only a plugin knows, and a warning for each that cannot be read.
    pub async fn list(&self) -> Result<(Vec<Volume>, Vec<String>), Error> {
        let (recorded, mut warnings) = self.recorded().await?;
        let mut volumes =
            BTreeMap::from_iter(recorded.into_iter().map(|volume| (volume.name.clone(), volume)));
        let plugins = VolumePlugin::all(&self.plugins).await;
        for listed in join_all(plugins.iter().map(VolumePlugin::list)).await {
            for listed in listed.inspect_err(|error| warnings.push(error.to_string())).unwrap_or_default() {
                let volume = match volumes.remove(&listed.name) {
                    Some(known) if known.driver == listed.driver => known.with_details(listed),
                    known => known.unwrap_or(listed),
                };
                volumes.insert(volume.name.clone(), volume);
            }
        }
        Ok((volumes.into_values().collect(), warnings))
    }

    /// Like [`list`](Self::list), without asking plugins.
    pub(crate) async fn recorded(&self) -> Result<(Vec<Volume>, Vec<String>), Error> {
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

    /// The directory with the files of a volume of the driver `local`.
    pub fn mountpoint(&self, name: &str) -> PathBuf {
        self.root.join(name).join(directory::DATA)
    }

    /// The bytes of a volume's files. `None` if they are on another device.
    pub async fn size_bytes(&self, volume: &Volume) -> Option<u64> {
        let data = (volume.options.is_empty() && !volume.has_plugin()).then(|| volume.mountpoint.clone())?;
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

    /// Runs `work` as the only change to this volume. Once begun, it is completed even if the caller stops waiting.
    async fn change<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Self, &Directory) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let directory = Directory::new(&self.root, name)?;
        let (volumes, guard) = (self.clone(), self.locks.lock(name).await);
        blocking(move || {
            let _guard = guard;
            work(&volumes, &directory)
        })
        .await
    }

    /// Waits for a call to plugins. It blocks, so it is only for the work of a [`change`](Self::change).
    fn wait_for<T>(&self, call: impl Future<Output = T>) -> Result<T, Error> {
        block_on(async {
            tokio::select! {
                // A change outlives the async runtime, whose timers panic if they are polled after its end.
                biased;
                () = self.stop.cancelled() => Err(Error::Interrupted),
                answer = call => Ok(answer),
            }
        })
    }

    /// Blocks like [`wait_for`](Self::wait_for).
    fn plugin(&self, name: &str, driver: &str) -> Result<VolumePlugin, Error> {
        self.wait_for(VolumePlugin::activate(&self.plugins, driver))?.map_err(Error::plugin(name))
    }

    /// Like [`plugin`](Self::plugin), but waits for one that has not started yet.
    fn started_plugin(&self, name: &str, driver: &str) -> Result<VolumePlugin, Error> {
        self.wait_for(VolumePlugin::activate_when_started(&self.plugins, driver))?
            .map_err(Error::plugin(name))
    }

    fn publish(&self, action: &str, name: &str, driver: &str, container: Option<&str>) {
        let attributes = [("driver", driver)].into_iter().chain(container.map(|id| ("container", id)));
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.publish_event(action, name, attributes.collect());
    }

    fn publish_event(&self, action: &str, name: &str, attributes: BTreeMap<String, String>) {
        if let Some(events) = self.events.get() {
            events.publish(Kind::Volume, action, name, attributes);
        }
    }
}

#[cfg(test)]
mod tests;
