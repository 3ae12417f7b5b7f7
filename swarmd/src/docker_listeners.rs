//! Opens the places at which the daemon serves Docker's API: for clients, and a part of it for the tunnels of managers.

use std::fs::Permissions;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use engine::Engine;
use futures_util::future::OptionFuture;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

use crate::config::Settings;
use crate::local_router::LocalRouter;
use crate::sockets::{listen, share};
use crate::{docker_clients, docker_tcp};

/// The directory of Docker's own socket, which `/var/run` leads to.
const DOCKERS_DIRECTORY: &str = "/run";
/// Only the daemon itself connects to the socket for tunnels.
const TUNNEL_SOCKET_MODE: u32 = 0o600;

pub struct DockerApi {
    listener: UnixListener,
    path: PathBuf,
    /// The daemon's own socket.
    daemon: PathBuf,
    tcp: Option<docker_tcp::Server>,
}

impl DockerApi {
    /// The daemon runs without the API if the default place is not its own, since earlier versions had no such socket.
    pub async fn listen(settings: &Settings) -> Result<Option<Self>> {
        let (chosen, link) = (settings.docker_socket.as_ref(), link(&settings.socket));
        let path = chosen.cloned().unwrap_or_else(|| settings.socket.with_file_name("docker.sock"));
        // A daemon that was killed has left its link.
        let _ = std::fs::remove_file(&link);
        let advice =
            || format!("cannot serve Docker's API on {}; choose a place with --docker-host", path.display());
        let listener = match listen_if_free(&path, chosen.is_some()).await.with_context(advice) {
            Ok(listener) => listener,
            Err(error) if chosen.is_some() || settings.docker_tcp.is_some() => return Err(error),
            Err(error) => {
                tracing::warn!("{error:#}");
                return Ok(None);
            }
        };
        share(&path, settings.group.as_deref())?;
        symlink(&path, &link).with_context(|| format!("cannot create the link {}", link.display()))?;
        let tcp = OptionFuture::from(settings.docker_tcp.as_ref().map(docker_tcp::Server::listen))
            .await
            .transpose()?;
        Ok(Some(Self { listener, path, daemon: settings.socket.clone(), tcp }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub async fn serve(self, router: LocalRouter, engine: Engine, stop: CancellationToken) {
        let Self { listener, path, daemon, tcp } = self;
        let (link, tcp) = (link(&daemon), tcp.map(|tcp| tcp.serve(path.clone(), stop.clone())));
        let daemon = docker_api::Daemon::new(daemon, router.clone().in_process(None));
        let daemon = Box::new(move |stream: &UnixStream| {
            daemon.with_manager(router.clone().in_process(docker_clients::identify(stream)))
        });
        tokio::join!(docker_api::serve(listener, daemon, engine, stop), OptionFuture::from(tcp));
        for file in [link, path] {
            let _ = std::fs::remove_file(file);
        }
    }
}

/// The socket to which the worker connects the tunnels of managers. It does not depend on the socket for clients.
pub struct TunnelApi {
    listener: UnixListener,
    path: PathBuf,
}

impl TunnelApi {
    pub async fn listen(settings: &Settings) -> Result<Self> {
        let path = settings.tunnel_socket();
        let listener = listen(&path).await?;
        std::fs::set_permissions(&path, Permissions::from_mode(TUNNEL_SOCKET_MODE))
            .with_context(|| format!("cannot set the mode of {}", path.display()))?;
        Ok(Self { listener, path })
    }

    pub async fn serve(self, engine: Engine, stop: CancellationToken) {
        docker_api::serve_tunnels(self.listener, engine, stop).await;
        let _ = std::fs::remove_file(self.path);
    }
}

/// The link by which `swarmctl` finds the API of the daemon with this socket, and never that of another.
fn link(socket: &Path) -> PathBuf {
    socket.with_added_extension("docker")
}

async fn listen_if_free(path: &Path, is_chosen: bool) -> Result<UnixListener> {
    let directory = path.parent().and_then(|directory| directory.canonicalize().ok());
    let is_dockers = directory.is_some_and(|directory| directory == Path::new(DOCKERS_DIRECTORY));
    ensure!(is_chosen || !is_dockers, "that is the place of Docker's own socket");
    let is_other_file = path.symlink_metadata().is_ok_and(|file| !file.file_type().is_socket());
    ensure!(!is_other_file, "another file has this name");
    ensure!(UnixStream::connect(path).await.is_err(), "a daemon serves it already");
    listen(path).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Options;

    #[tokio::test]
    async fn a_socket_in_use_stays_and_is_an_error_only_if_it_was_chosen() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("swarmd.sock");
        let mut settings = Settings { socket, ..Options::default().into_settings().unwrap() };
        let first = DockerApi::listen(&settings).await.unwrap().unwrap();
        assert!(DockerApi::listen(&settings).await.unwrap().is_none());

        settings.docker_socket = Some(first.path.clone());
        let refused = DockerApi::listen(&settings).await.err().unwrap();
        assert!(format!("{refused:#}").ends_with("a daemon serves it already"), "{refused:#}");
        drop(first);
        assert!(DockerApi::listen(&settings).await.unwrap().is_some(), "a killed daemon leaves its socket");
    }
}
