//! Provides what a container mounts, and frees it when the container has ended.
//!
//! A user's container can run again, so its owner frees its volumes. For a task that is done here.
//!
//! Invariant: after the start of this process, a container that has ended or does not exist has no secrets on the node.

mod legacy;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use containerd_api::containers::Container;
use proto::with_causes;

use super::inventory::Inventory;
use super::mount_labels::MountLabels;
use super::record::SavedSpec;
use crate::blocking::blocking;
use crate::image::Store;
use crate::image::manifest::ImageConfig;
use crate::runtime::host_mounts::HostMounts;
use crate::runtime::rootfs::RootFs;
use crate::runtime::selinux::Labels;
use crate::runtime::spec::BindMount;
use crate::runtime::volumes::{self, Volume};
use crate::runtime::{Config, ContainerConfig, MountKind, Relabel, Status, files_only};
use crate::volume::{Replica, Volumes};
use crate::{Error, Owner};

/// The occasion on which a specification is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The container will start with this specification.
    Final,
    /// A user's container is created, and its start writes the specification again if necessary. A missing
    /// subpath is skipped, and `z` and `Z` wait: Compose creates a container before another one has prepared
    /// the volume, and before its predecessor has stopped.
    Draft,
}

pub struct Mounts {
    pub(super) config: Arc<Config>,
    pub(super) inventory: Arc<Inventory>,
    pub(super) rootfs: Arc<RootFs>,
    pub(super) images: Arc<Store>,
    pub(super) volumes: Volumes,
    pub(super) host: HostMounts,
    pub(super) labels: MountLabels,
}

impl Mounts {
    /// Creates, mounts and fills the volumes of a container. Files of its archives that have no owner get `owner`.
    pub(super) async fn provide_volumes(
        &self,
        config: &ContainerConfig,
        image: &ImageConfig,
        snapshot: &str,
        stage: Stage,
        owner: (u32, u32),
        labels: Option<&Labels>,
    ) -> Result<Vec<BindMount>, Error> {
        let declared: Vec<_> = image.volumes.iter().flat_map(|volumes| volumes.keys().cloned()).collect();
        let mut placed = Vec::new();
        let replica = Replica::of(&config.id, &config.labels);
        for (index, (spec, mount)) in volumes::wanted(&config.mounts, &declared)?.into_iter().enumerate() {
            let keeper = replica.as_ref().filter(|_| !mount.read_only);
            let held = self.volumes.acquire_for(keeper, spec, &config.id, &mount.target).await?;

            let mut relabel = mount.relabel;
            if let Some(archive) = config.archives.get(&mount.target) {
                volumes::archive::deliver(&held, archive, &self.images, owner).await?;
                // A delivery moves files into the volume, so they do not inherit its label.
                relabel.get_or_insert(Relabel::Shared);
            }
            if let Some(labels) = labels.filter(|_| stage == Stage::Final || relabel.is_none()) {
                self.labels.label_volume(&held, relabel, labels).await?;
            }

            if !mount.has_subpath() {
                placed.push(mount.of_whole(&held));
                continue;
            }
            let place = move |to: &Path| match stage == Stage::Draft && mount.lacks_subpath(&held) {
                true => Ok(None),
                false => mount.of_part(&held, to, index).map(Some),
            };
            placed.extend(self.host.add(&config.id, place).await?);
        }

        let mut provided = self.fill_volumes(snapshot, placed).await?;
        provided.extend(self.provide_files(config).await?);
        Ok(provided)
    }

    /// Mounts the paths of the node of which the container gets only the files.
    async fn provide_files(&self, config: &ContainerConfig) -> Result<Vec<BindMount>, Error> {
        let mut provided = Vec::new();
        for (index, mount) in config.mounts.iter().enumerate() {
            if let MountKind::Bind { source, options, .. } = &mount.kind
                && options.files_only
            {
                let source = source.clone();
                let target = mount.target.clone();
                let provide = move |mounts: &Path| files_only::provide(&source, &target, mounts, index);
                provided.extend(self.host.add(&config.id, provide).await?);
            }
        }
        Ok(provided)
    }

    async fn fill_volumes(&self, snapshot: &str, volumes: Vec<Volume>) -> Result<Vec<BindMount>, Error> {
        let prepare = |volumes: Vec<Volume>, image: Option<&Path>| {
            volumes.iter().map(|volume| volume.prepare(image)).collect()
        };
        if volumes.is_empty() {
            return Ok(Vec::new());
        }
        // A volume may be on a file server that does not answer.
        let has_files = !snapshot.is_empty();
        let without_image = blocking(move || match has_files && volumes.iter().any(Volume::needs_image) {
            true => ControlFlow::Continue(volumes),
            false => ControlFlow::Break(prepare(volumes, None)),
        });
        match without_image.await {
            ControlFlow::Continue(volumes) => {
                self.rootfs.look(snapshot, move |image| prepare(volumes, Some(image))).await
            }
            ControlFlow::Break(prepared) => prepared,
        }
    }

    /// Unmounts the secrets of a container, and the parts of volumes that it sees.
    pub(crate) async fn remove_host_mounts(&self, id: &str) -> Result<(), Error> {
        self.host.remove(id).await
    }

    /// Frees the secrets and volumes of a task that has ended.
    pub(super) async fn release_task(&self, id: &str) -> Result<(), Error> {
        if Owner::SwarmTask.has(id) {
            self.host.remove(id).await?;
            self.volumes.release(id).await;
        }
        Ok(())
    }

    /// Takes over the mounts of the containers that have not ended, and frees all others.
    pub(super) async fn adopt_mounts(&self) -> Result<(), Error> {
        self.pass_volumes_to_slots().await?;
        let containers = self
            .inventory
            .list_as(|this, container, task| (mount_sources(&container), this.state(container, task)))
            .await?;
        let (mut existing, mut live) = (BTreeSet::new(), BTreeSet::new());
        let mounted = containers.iter().flat_map(|(sources, _)| sources.clone()).collect();
        for (sources, state) in containers {
            if !matches!(state.status, Status::Exited(_)) {
                self.adopt_unheld_volumes(&state.id, &sources);
                live.insert(state.id.clone());
            }
            existing.insert(state.id);
        }
        for id in self.host.containers().iter().filter(|id| !live.contains(*id)) {
            if let Err(error) = self.host.remove(id).await {
                tracing::warn!(
                    container = id,
                    error = with_causes(&error),
                    "cannot remove a container's mounts"
                );
            }
        }
        self.volumes.adopt_holders(Owner::SwarmTask, &live).await?;
        Ok(self.volumes.adopt_owned(&existing, &mounted).await?)
    }
}

pub(super) fn create_bind_sources(config: &ContainerConfig) -> Result<(), Error> {
    for mount in &config.mounts {
        if let MountKind::Bind { source, options, .. } = &mount.kind
            && options.create_source
            && source.is_absolute()
            && !source.exists()
        {
            let failed =
                |error| Error::config("bind source", format!("cannot create {}: {error}", source.display()));
            std::fs::create_dir_all(source).map_err(failed)?;
        }
    }
    Ok(())
}

fn mount_sources(container: &Container) -> Vec<PathBuf> {
    SavedSpec::of(container).mounts().iter().filter_map(|mount| mount.source().clone()).collect()
}

/// Each as its source and its target.
fn writable_mounts(container: &Container) -> Vec<(PathBuf, PathBuf)> {
    let spec = SavedSpec::of(container);
    let writable = spec
        .mounts()
        .iter()
        .filter(|mount| !mount.options().iter().flatten().any(|it| it == "ro" || it == "rro"));
    writable.filter_map(|mount| Some((mount.source().clone()?, mount.destination().clone()))).collect()
}
