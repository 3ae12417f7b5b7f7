//! Narrows a translation to one service, for a one-off task of a service that is not deployed.

use std::collections::BTreeSet;

use proto::model::FILES_IMAGE_LABEL;

use super::Translation;

impl Translation {
    /// Keeps the service with this full name, and the builds and large folders that it needs. The managers choose its networks,
    /// secrets and configs.
    pub fn retain_service(&mut self, name: &str) {
        let spec = self.request.spec.get_or_insert_default();
        spec.storage = None;

        let services = &mut spec.services;
        services.retain(|it| it.spec.iter().flat_map(|spec| &spec.annotations).any(|own| own.name == name));
        // The jobs of its `pre_start` steps are not deployed either.
        for spec in services.iter_mut().filter_map(|service| service.spec.as_mut()) {
            spec.dependencies.retain(|it| self.keys.get(&it.service) != self.keys.get(name));
        }

        let mut images = BTreeSet::new();
        let mut folders = BTreeSet::new();
        for task in services.iter_mut().filter_map(|service| service.spec.as_mut()?.task.as_mut()) {
            let container = task.container_mut();
            let volumes = container.mounts.iter().filter_map(|mount| mount.volume_options.as_ref());
            folders.extend(volumes.filter_map(|volume| volume.labels.get(FILES_IMAGE_LABEL)).cloned());
            images.insert(container.image.clone());
        }

        // Each build comes after its bases.
        for build in self.builds.iter().rev() {
            if images.contains(&build.image) {
                images.extend(build.bases.values().cloned());
            }
        }
        self.builds.retain(|build| images.contains(&build.image));
        self.large_folders.retain(|folder| folders.contains(&folder.name));
    }
}
