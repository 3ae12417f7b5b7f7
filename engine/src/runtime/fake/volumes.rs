//! Gives the fake's containers real volumes, so that copies and surveys work on real folders.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use compile_once::async_trait;
use tokio_util::sync::CancellationToken;

use super::{Container, Fake};
use crate::copies::{Copies, Machine};
use crate::disk::Disk;
use crate::health::Probed;
use crate::network::Networks;
use crate::runtime::containerd::{Barrier, DataUser, Scope};
use crate::runtime::{ContainerConfig, ProcessId, Status, volumes};
use crate::services::Services;
use crate::volume::{Replica, Volumes};
use crate::{Error, Handles, Owner};

/// The exit code of a container that has ended with its machine.
const POWER_CUT: u32 = 255;

impl Fake {
    /// Returns a fake with the volumes in `data_root`, and the handles with which a worker runs tasks on it. It looks
    /// for plugins in `data_root/plugins`.
    pub async fn with_volumes(data_root: &Path, networks: &Networks) -> Result<(Arc<Self>, Handles), Error> {
        let services = Services::default();
        services.set_swarm_data(data_root.join("worker"));
        let volumes = Volumes::open(data_root, vec![data_root.join("plugins")]).await?;
        volumes.keep_for(services.clone());

        let fake = Arc::new(Self { volumes: Some(volumes.clone()), ..Self::default() });
        let copies = Some(Copies::open_on(fake.clone()).await);
        let disk = Some(Disk::new(volumes, None, None, services.clone()));
        let handles = Handles::new(Owner::SwarmTask, fake.clone(), networks, Default::default(), services);
        Ok((fake, Handles { disk, copies, ..handles }))
    }

    /// # Panics
    /// The fake does not come from [`with_volumes`](Self::with_volumes).
    pub fn volumes(&self) -> &Volumes {
        self.volumes.as_ref().expect("the fake has volumes")
    }

    /// From now on, the images whose reference begins with `image` have a `VOLUME` at `path`.
    pub fn declare_volume(&self, image: &str, path: &Path) {
        self.lock().image_volumes.push((image.to_owned(), path.to_owned()));
    }

    fn declared_volumes(&self, image: &str) -> Vec<PathBuf> {
        let state = self.lock();
        let own = state.image_volumes.iter().filter(|(beginning, _)| image.starts_with(beginning));
        own.map(|(_, path)| path.clone()).collect()
    }

    /// The settings of each running container, and the directories of its volumes.
    pub fn running(&self) -> Vec<(ContainerConfig, Vec<PathBuf>)> {
        let state = self.lock();
        let running = state.containers.values().filter(|container| container.is_running());
        running.map(|container| (container.config.clone(), container.mounted.clone())).collect()
    }

    /// Ends all containers at once.
    pub async fn power_off(&self) {
        for (config, _) in self.running() {
            self.exit(&config.id, POWER_CUT);
            self.release_volumes(&config.id).await;
        }
    }

    pub(super) async fn provide_volumes(&self, config: &ContainerConfig) -> Result<Vec<PathBuf>, Error> {
        let Some(all) = &self.volumes else { return Ok(Vec::new()) };
        let replica = Replica::of(&config.id, &config.labels);

        let mut mounted = Vec::new();
        for (spec, mount) in volumes::wanted(&config.mounts, &self.declared_volumes(&config.image))? {
            let keeper = replica.as_ref().filter(|_| !mount.read_only);
            let held = all.acquire_for(keeper, spec, &config.id, &mount.target).await?;

            mount.of_whole(&held).prepare(None)?;
            mounted.push(held.files);
        }
        Ok(mounted)
    }

    pub(super) async fn release_volumes(&self, id: &str) {
        if let Some(volumes) = &self.volumes {
            volumes.release(id).await;
        }
    }

    pub(super) async fn remove_volumes(&self, id: &str) {
        if let Some(volumes) = &self.volumes {
            volumes.release(id).await;
            volumes.remove_owned(id).await;
        }
    }
}

impl Container {
    fn is_running(&self) -> bool {
        matches!(self.status, Status::Running { .. })
    }
}

/// The containers have no processes, so nothing needs to be held back or frozen.
#[async_trait]
impl Machine for Fake {
    fn volumes(&self) -> &Volumes {
        Self::volumes(self)
    }

    async fn data_users(&self, scope: &Scope) -> Result<Vec<DataUser>, Error> {
        let is_user = |container: &&Container| scope.paths().any(|path| container.mounted.contains(path));
        let user = |container: &Container| DataUser {
            id: container.config.id.clone(),
            labels: container.config.labels.clone(),
            is_running: container.is_running(),
            has_bound_subpath: false,
        };
        Ok(self.lock().containers.values().filter(is_user).map(user).collect())
    }

    async fn raise_barrier(&self, scope: Scope) -> Result<Barrier, Error> {
        let mut users = self.data_users(&scope).await?;
        users.retain(DataUser::is_active);
        Ok(Barrier::open(scope, users))
    }

    fn while_frozen(
        &self,
        _containers: &[&str],
        _limit: Duration,
        work: &mut dyn FnMut(Instant),
    ) -> io::Result<Option<Duration>> {
        // The deadline is in real time, which must not decide the outcome of a simulation.
        work(Instant::now() + Duration::from_hours(1));
        Ok(Some(Duration::ZERO))
    }

    async fn run_hook(
        &self,
        _process: ProcessId<'_>,
        _command: &[String],
        _limit: Duration,
        _cancel: &CancellationToken,
    ) -> Result<Probed, Error> {
        Ok(Probed { exit_code: Some(0), output: String::new() })
    }
}
