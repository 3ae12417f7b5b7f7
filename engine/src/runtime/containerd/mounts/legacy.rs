//! Adopts the volumes of the containers that earlier releases have started.

use super::*;

impl Mounts {
    /// Up to 0.5, and in stacks up to 0.3, the unnamed volumes of a task were removed with its container.
    pub(super) async fn pass_volumes_to_slots(&self) -> Result<(), Error> {
        let listed = self
            .inventory
            .list_as(|this, container, task| (writable_mounts(&container), this.state(container, task)));
        let mut containers = listed.await?;
        // A task that is only prepared has no data yet, so it must not take the slot's name first.
        containers.sort_by_key(|(_, state)| match state.status {
            Status::Running { .. } => 0,
            Status::Exited(_) => 1,
            Status::Created => 2,
        });

        for (mounts, state) in &containers {
            let Some(replica) = Replica::of(&state.id, &state.labels) else { continue };
            for (source, target) in mounts {
                self.volumes.pass_to_slot(&state.id, &replica, source, target).await?;
            }
        }
        Ok(())
    }

    /// The tasks that version 0.1 has started use their volumes without holding them.
    pub(super) fn adopt_unheld_volumes(&self, id: &str, sources: &[PathBuf]) {
        let root = self.config.data_root.join("volumes");
        for source in sources.iter().filter(|_| Owner::SwarmTask.has(id)) {
            let name = source.strip_prefix(&root).ok().and_then(|path| path.to_str()?.strip_suffix("/_data"));
            if let Some(name) = name.filter(|name| !name.contains('/') && root.join(name).exists()) {
                self.volumes.add_user(name, id);
            }
        }
    }
}
