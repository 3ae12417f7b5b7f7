//! Finds the processes of a container, the resources that it uses, and its files.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use containerd_api::containers::Container;
use containerd_api::snapshots::UsageRequest;
use containerd_api::tasks::ListPidsRequest;
use serde::Deserialize;

use super::Containerd;
use super::record::{Record, saved_spec};
use crate::containerd::{failed, or_absent};
use crate::runtime::rootfs::view::{Bind, Root, View};
use crate::runtime::{Error, Usage, usage};

/// The parts of a specification that concern files.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    root: RootSpec,
    mounts: Vec<MountSpec>,
    process: ProcessSpec,
}

#[derive(Default, Deserialize)]
struct RootSpec {
    readonly: bool,
}

#[derive(Deserialize)]
struct MountSpec {
    destination: PathBuf,
    source: PathBuf,
    r#type: String,
    options: Vec<String>,
}

#[derive(Default, Deserialize)]
struct ProcessSpec {
    user: UserSpec,
    cwd: PathBuf,
}

#[derive(Default, Deserialize)]
struct UserSpec {
    uid: u32,
    gid: u32,
}

/// The settings of a container that work on its files depends on.
pub struct FileSettings {
    /// The user and the group of the first process.
    pub owner: (u32, u32),
    pub mount_points: Vec<PathBuf>,
}

impl Containerd {
    /// The ids of a container's processes, in the node's process namespace.
    pub async fn pids(&self, id: &str) -> Result<Vec<u32>, Error> {
        let request = ListPidsRequest { container_id: id.to_owned() };
        let listed =
            or_absent(self.client.tasks().list_pids(request).await).map_err(failed("list the processes"))?;
        let listed = listed.ok_or_else(|| Error::NotRunning { id: id.to_owned() })?;
        Ok(listed.into_inner().processes.into_iter().map(|process| process.pid).collect())
    }

    /// `None` if the container does not run.
    pub async fn usage(&self, id: &str) -> Result<Option<Usage>, Error> {
        match self.running_pid(id).await {
            Ok(pid) => Ok(Some(usage::read(&self.cgroups, id, pid))),
            Err(Error::NotRunning { .. }) if self.container(id).await?.is_some() => Ok(None),
            Err(Error::NotRunning { id }) => Err(Error::NoSuchContainer { id }),
            Err(error) => Err(error),
        }
    }

    /// The size of the files that the container has written, without those in volumes.
    pub async fn written_bytes(&self, id: &str) -> Result<u64, Error> {
        let request = UsageRequest { snapshotter: self.snapshotter.clone(), key: id.to_owned() };
        let usage = or_absent(self.client.snapshots().usage(request).await)
            .map_err(failed("measure the container's files"))?;
        Ok(usage.map_or(0, |usage| usage.into_inner().size.try_into().unwrap_or(0)))
    }

    /// Calls `work` on a thread whose root directory is that of the container, whether that runs or not. So no path and no
    /// link leads to a file of the node. If the container does not run, its start and other such calls wait meanwhile.
    pub async fn with_files<T: Send + 'static>(
        &self,
        id: &str,
        view: View,
        work: impl FnOnce(FileSettings) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let container =
            self.container(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        let Spec { root, mounts, process } = saved_spec(&container);
        let mount_points = Vec::from_iter(mounts.iter().map(|mount| mount.destination.clone()));
        let settings =
            FileSettings { owner: (process.user.uid, process.user.gid), mount_points: mount_points.clone() };
        let lock = self.mount_locks.lock(id).await;
        let root = match self.running_pid(id).await {
            Ok(pid) => Root::Running { pid, container: id.to_owned() },
            Err(Error::NotRunning { .. }) => Root::Stopped {
                snapshot: self.snapshot(id, &Record::of(&container).snapshot).await?,
                read_only: root.readonly,
                binds: binds(&container),
            },
            Err(error) => return Err(error),
        };
        let lock = matches!(root, Root::Stopped { .. }).then_some(lock);
        let needs_working_directory = lock.is_some() && matches!(view, View::WithMounts);
        let work = move || {
            let _lock = lock;
            // The OCI runtime creates it only at the start, and scripts copy files into it before. If this fails, so does the copy.
            if needs_working_directory {
                let _ = DirBuilder::new().recursive(true).mode(0o755).create(process.cwd);
            }
            work(settings)
        };
        self.rootfs.enter(root, view, mount_points, work).await
    }

    /// Like [`with_files`](Self::with_files), for the image of the container. `None` if that has no layers.
    pub async fn with_image_files<T: Send + 'static>(
        &self,
        id: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let record = self.record(id).await?.ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })?;
        if record.snapshot.is_empty() {
            return Ok(None);
        }
        self.rootfs.enter_image(&record.snapshot, work).await.map(Some)
    }
}

pub(super) fn mount_sources(container: &Container) -> Vec<PathBuf> {
    saved_spec::<Spec>(container).mounts.into_iter().map(|mount| mount.source).collect()
}

pub(super) fn binds(container: &Container) -> Vec<Bind> {
    saved_spec::<Spec>(container)
        .mounts
        .into_iter()
        .filter(|mount| mount.r#type == "bind")
        .map(bind)
        .collect()
}

fn bind(mount: MountSpec) -> Bind {
    let has = |option: &str| mount.options.iter().any(|other| other == option);
    Bind { read_only: has("ro"), recursive: has("rbind"), source: mount.source, target: mount.destination }
}
