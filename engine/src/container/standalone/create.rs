//! Creates a container with its name, volumes and endpoints, or nothing at all.

use std::sync::Arc;
use std::time::SystemTime;

use super::registry::Progress;
use super::{UserContainers, VolumeMount, names, warn_if_failed};
use crate::container::{Container, Error, RestartPolicy, Spec, State};
use crate::network::local::ContainerNetworking;
use crate::runtime::MountKind;

pub struct NewContainer {
    /// If it is empty, a name is generated.
    pub name: String,
    /// The id, the network namespace and the mounts of `volumes` are filled in.
    pub spec: Spec,
    /// It is not used if the container shares the sandbox of another. Name and host name are filled in.
    pub networking: ContainerNetworking,
    pub volumes: Vec<VolumeMount>,
}

impl UserContainers {
    /// Returns the id.
    pub async fn create(&self, new: NewContainer) -> Result<String, Error> {
        if new.spec.auto_remove && new.spec.restart != RestartPolicy::No {
            return Err(Error::RestartAndRemove);
        }
        let this = self.clone();
        self.supervisor.complete(async move { this.create_or_undo(new).await }).await
    }

    async fn create_or_undo(&self, new: NewContainer) -> Result<String, Error> {
        let id = names::new_id();
        let name = self.store.reserve_name(&new.name, &id)?;
        let (spec, state) = (Arc::new(new.spec), State::default());
        let mut container = Container { id: id.clone(), name, created: SystemTime::now(), spec, state };
        if let Err(error) = self.create_parts(&mut container, new.networking, new.volumes).await {
            warn_if_failed(
                &id,
                "undo the creation of a container",
                self.supervisor.remove_parts(&container, true).await,
            );
            self.store.registry.write().release_name(&container.name);
            return Err(error);
        }
        let entry = self
            .store
            .registry
            .write()
            .insert(container, Progress { is_unchanged: true, ..Progress::default() });
        self.store.publish(&entry, "create", &[]);
        Ok(id)
    }

    async fn create_parts(
        &self,
        container: &mut Container,
        networking: ContainerNetworking,
        volumes: Vec<VolumeMount>,
    ) -> Result<(), Error> {
        let (id, spec) = (&container.id, Arc::make_mut(&mut container.spec));
        spec.config.id.clone_from(id);
        self.images.add_user(&spec.image_id, id);
        self.sandboxes.create_network(&container.name, spec, networking).await?;
        for mount in volumes {
            self.mounts.create_volume(spec, mount).await?;
        }
        // The runtime fills empty volumes from the image, so they must be mounted.
        self.mounts.mount_volumes(container).await?;
        let created = self.runtime.create(&container.spec.config).await;
        self.mounts.unmount_volumes(container).await;
        created?;
        // A later start must not bring back the files of a volume that was emptied.
        for mount in &mut Arc::make_mut(&mut container.spec).config.mounts {
            if let MountKind::Volume { copy, .. } = &mut mount.kind {
                *copy = false;
            }
        }
        Ok(self.store.records.save(&container.id, container).await?)
    }
}
