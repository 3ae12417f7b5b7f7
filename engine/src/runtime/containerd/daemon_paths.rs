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
use crate::runtime::{Config, ContainerConfig, MountKind, Propagation, Status, rootfs};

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

/// Lets the bind mounts that overlap the data root follow the node's mounts. The protocol of tasks cannot tell `rprivate`
/// from no choice, so this applies to both.
pub(super) fn follow_node_mounts(daemon: &Config, config: &mut Cow<'_, ContainerConfig>) {
    for index in 0..config.mounts.len() {
        if let MountKind::Bind { source, propagation: Propagation::RPrivate, options, .. } =
            &config.mounts[index].kind
            && daemon.default_propagation(source, options) == Propagation::RSlave
            && let MountKind::Bind { propagation, .. } = &mut config.to_mut().mounts[index].kind
        {
            *propagation = Propagation::RSlave;
        }
    }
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
    use crate::runtime::{BindOptions, Mount};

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

    #[test]
    fn a_mount_that_overlaps_the_data_root_follows_the_node() {
        let daemon = Config::new("/var/data", "/exec", "logger");
        let plain = BindOptions::default();
        let always_read_only = BindOptions { read_only_recursive: Some(true), ..plain };
        let bind = |source: &str, propagation, options| Mount {
            target: "/host".into(),
            read_only: true,
            kind: MountKind::Bind { source: source.into(), propagation, recursive: true, options },
        };

        for (source, given, options, expected) in [
            ("/", Propagation::RPrivate, plain, Propagation::RSlave),
            ("/var/data/volumes", Propagation::RPrivate, plain, Propagation::RSlave),
            ("/var", Propagation::RShared, plain, Propagation::RShared),
            ("/var/database", Propagation::RPrivate, plain, Propagation::RPrivate),
            ("/", Propagation::RPrivate, always_read_only, Propagation::RPrivate),
        ] {
            let mounts = vec![bind(source, given, options)];
            let mut config = Cow::Owned(ContainerConfig { mounts, ..ContainerConfig::default() });

            follow_node_mounts(&daemon, &mut config);

            assert_eq!(config.mounts, [bind(source, expected, options)]);
        }
    }
}
