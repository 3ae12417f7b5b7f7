//! Serves the containers that mount the daemon's own files, such as proxies and monitors with `/var/run/docker.sock`.
//!
//! Their manuals name Docker's paths, for which this daemon's stand in. A container also outlives the daemon, whose next
//! process has new sockets.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use proto::with_causes;

use super::inventory::Inventory;
use super::record::SavedSpec;
use crate::Error;
use crate::runtime::{Config, ContainerConfig, MountKind, Status, rootfs};

const DOCKER_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];
const DOCKER_DATA_ROOT: &str = "/var/lib/docker";

/// Replaces the sources of bind mounts that are Docker's and that this node lacks.
pub(super) fn with_stand_ins<'a>(daemon: &Config, config: &'a ContainerConfig) -> Cow<'a, ContainerConfig> {
    let mut changed = Cow::Borrowed(config);
    for (index, mount) in config.mounts.iter().enumerate() {
        if let MountKind::Bind { source, .. } = &mount.kind
            && let Some(own) =
                counterpart(daemon, source, mount.read_only).filter(|own| !source.exists() && own.exists())
            && let MountKind::Bind { source, .. } = &mut changed.to_mut().mounts[index].kind
        {
            *source = own;
        }
    }
    changed
}

/// Gives the running containers the sockets of this process in place of those of the previous one.
pub(super) async fn renew_sockets(config: &Config, inventory: &Inventory) -> Result<(), Error> {
    let own = config.socket.iter().chain(&config.docker_socket);
    let own = Vec::from_iter(own.filter_map(|path| path.canonicalize().ok()));
    // Only the name is compared first, since another source may be on a file server that does not answer.
    let is_own = |source: &Path| {
        own.iter().any(|socket| socket.file_name() == source.file_name())
            && source.canonicalize().is_ok_and(|source| own.contains(&source))
    };
    let containers = inventory
        .list_as(|this, container, task| (SavedSpec::of(&container).binds(), this.state(container, task)));
    for (binds, state) in containers.await? {
        let Status::Running { pid } = state.status else { continue };
        for bind in binds.into_iter().filter(|bind| is_own(&bind.source)) {
            if let Err(error) = rootfs::view::mount_socket_again(pid, state.id.clone(), bind).await {
                tracing::warn!(
                    container = state.id,
                    error = with_causes(&error),
                    "a container cannot reach the daemon's new socket: restart the container"
                );
            }
        }
    }
    Ok(())
}

/// The path of this daemon that corresponds to one of Docker's.
fn counterpart(config: &Config, source: &Path, is_read_only: bool) -> Option<PathBuf> {
    match source.strip_prefix(DOCKER_DATA_ROOT) {
        // A Docker daemon in a container would write its own files among those of this one.
        Ok(below) => (is_read_only || below.starts_with("volumes")).then(|| config.data_root.join(below)),
        Err(_) => config.docker_socket.clone().filter(|_| DOCKER_SOCKETS.map(Path::new).contains(&source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dockers_socket_and_data_have_counterparts() {
        let config =
            Config { docker_socket: Some("/exec/api".into()), ..Config::new("/data", "/exec", "logger") };
        for (source, is_read_only, expected) in [
            ("//var/run/docker.sock", false, Some("/exec/api")),
            ("/run/docker.sock", true, Some("/exec/api")),
            ("//var/lib/docker/volumes", false, Some("/data/volumes")),
            ("/var/lib/docker/", true, Some("/data")),
            ("/var/lib/docker", false, None),
            ("/var/lib/docker2", true, None),
            ("/var/run", true, None),
        ] {
            let found = counterpart(&config, source.as_ref(), is_read_only);
            assert_eq!(found, expected.map(PathBuf::from), "{source}");
        }
    }
}
