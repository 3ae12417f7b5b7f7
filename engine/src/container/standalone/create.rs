//! Creates a container with its name, volumes and endpoints, or nothing at all.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use super::registry::Turn;
use super::{Container, Error, RestartPolicy, Spec, State, UserContainers, names, warn_if_failed};
use crate::dns::SHORT_ID;
use crate::network::local::ContainerNetworking;
use crate::runtime::{Mount, MountKind, Runtime, VolumeOptions};
use crate::volume::VolumeSpec;

pub struct NewContainer {
    /// If it is empty, a name is generated.
    pub name: String,
    /// The id, the network namespace and the mounts of `volumes` are filled in.
    pub spec: Spec,
    /// It is not used if the container shares the sandbox of another. Name and host name are filled in.
    pub networking: ContainerNetworking,
    pub volumes: Vec<VolumeMount>,
}

/// A volume, which is created if it is missing.
pub struct VolumeMount {
    pub volume: VolumeSpec,
    pub target: PathBuf,
    pub read_only: bool,
    /// An empty volume gets the image's files at the target.
    pub copy: bool,
    /// A relative path within the volume; empty: all of it.
    pub subpath: PathBuf,
}

impl UserContainers {
    /// Returns the id.
    pub async fn create(&self, new: NewContainer) -> Result<String, Error> {
        if new.spec.auto_remove && new.spec.restart != RestartPolicy::No {
            return Err(Error::RestartAndRemove);
        }
        let this = self.clone();
        self.complete(async move { this.create_or_undo(new).await }).await
    }

    async fn create_or_undo(&self, new: NewContainer) -> Result<String, Error> {
        let id = names::new_id();
        let name = self.reserve_name(&new.name, &id)?;
        let (spec, state) = (Arc::new(new.spec), State::default());
        let mut container = Container { id: id.clone(), name, created: SystemTime::now(), spec, state };
        if let Err(error) = self.create_parts(&mut container, new.networking, new.volumes).await {
            warn_if_failed(
                &id,
                "undo the creation of a container",
                self.remove_parts(&container, true).await,
            );
            self.registry.write().release_name(&container.name);
            return Err(error);
        }
        let entry = self.registry.write().insert(container, Turn { is_unchanged: true, ..Turn::default() });
        self.publish(&entry, "create", &[]);
        Ok(id)
    }

    fn reserve_name(&self, given: &str, id: &str) -> Result<String, Error> {
        let mut registry = self.registry.write();
        if given.is_empty() {
            let free = (0..).map(names::generate).find(|name| registry.reserve_name(name, id).is_ok());
            return Ok(free.expect("the attempts do not end"));
        }
        let name = names::checked(given)?;
        registry.reserve_name(name, id).map(|()| name.to_owned())
    }

    async fn create_parts(
        &self,
        container: &mut Container,
        networking: ContainerNetworking,
        volumes: Vec<VolumeMount>,
    ) -> Result<(), Error> {
        let (id, spec) = (&container.id, Arc::make_mut(&mut container.spec));
        spec.config.id.clone_from(id);
        self.parts.images.add_user(&spec.image_id, id);
        self.create_network(&container.name, spec, networking).await?;
        for mount in volumes {
            self.create_volume(spec, mount).await?;
        }
        // The runtime fills empty volumes from the image, so they must be mounted.
        self.mount_volumes(container).await?;
        let created = self.parts.runtime.create(&container.spec.config).await;
        self.unmount_volumes(container).await;
        created?;
        // A later start must not bring back the files of a volume that was emptied.
        for mount in &mut Arc::make_mut(&mut container.spec).config.mounts {
            if let MountKind::Volume { copy, .. } = &mut mount.kind {
                *copy = false;
            }
        }
        Ok(self.records.save(&container.id, container).await?)
    }

    async fn create_network(
        &self,
        name: &str,
        spec: &mut Spec,
        networking: ContainerNetworking,
    ) -> Result<(), Error> {
        let config = &mut spec.config;
        if let Some(other) = &spec.network_of {
            let other = self.find_of_any_owner(other).await?;
            let shared = &other.spec.config;
            (config.hostname, config.netns) = (shared.hostname.clone(), shared.netns.clone());
            config.host_network = shared.host_network;
            spec.network_of = Some(other.sandbox_owner().to_owned());
        } else {
            let hostname = if config.hostname.is_empty() { &config.id[..SHORT_ID] } else { &config.hostname };
            let networking =
                ContainerNetworking { name: name.to_owned(), hostname: hostname.to_owned(), ..networking };
            self.parts.networks.add_container(&config.id, networking).await?;
            match self.parts.networks.sandbox_path(&config.id) {
                Some(path) => config.netns = path,
                None => config.host_network = true,
            }
        }
        if config.hostname.is_empty() {
            let of_host = (config.host_network || config.host_uts).then(nix::unistd::gethostname);
            let of_host = of_host.and_then(|name| name.ok()?.into_string().ok());
            config.hostname = of_host.unwrap_or_else(|| config.id[..SHORT_ID].to_owned());
        }
        Ok(())
    }

    async fn create_volume(&self, spec: &mut Spec, mount: VolumeMount) -> Result<(), Error> {
        let VolumeMount { volume, target, read_only, copy, subpath } = mount;
        let is_anonymous = volume.name.is_none();
        let volume = self.parts.volumes.create(volume, Some(&spec.config.id)).await?;
        let driver = if volume.has_plugin() { volume.driver } else { String::new() };
        let (name, options) = (volume.name, VolumeOptions { driver, subpath, ..VolumeOptions::default() });
        spec.anonymous_volumes.extend(is_anonymous.then(|| name.clone()));
        spec.config.mounts.push(Mount {
            target,
            read_only,
            kind: MountKind::Volume { name: Some(name), copy, options },
        });
        Ok(())
    }

    /// Makes the files of network volumes visible in a container that does not run, until it has run or is removed.
    pub async fn open_volumes(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _turn = entry.turn().await?;
            let container = entry.get();
            this.mount_volumes(&container).await?;
            if container.spec.has_movable_volumes() && !container.state.status.has_process() {
                this.parts.runtime.reset(&container.spec.config).await?;
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn mount_volumes(&self, container: &Container) -> Result<(), Error> {
        for name in container.spec.volumes() {
            self.parts.volumes.mount(name, &container.id).await?;
        }
        Ok(())
    }

    pub(super) async fn unmount_volumes(&self, container: &Container) {
        let id = &container.id;
        warn_if_failed(
            id,
            "unmount a part of a volume",
            self.parts.runtime.mounts.remove_host_mounts(id).await,
        );
        for name in container.spec.volumes() {
            self.parts.volumes.unmount_or_warn(name, id).await;
        }
    }
}
