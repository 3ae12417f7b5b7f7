//! Opens the unix sockets for clients on this machine.

use std::fs::Permissions;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use tokio::net::{UnixListener, UnixStream};

use crate::config::Settings;

/// Root and the members of the socket's group may use it.
const SOCKET_MODE: u32 = 0o660;
/// The directory of Docker's own socket, which `/var/run` leads to.
const DOCKERS_DIRECTORY: &str = "/run";

/// Replaces a socket that was left by a daemon that was killed, but not one that is in use.
pub async fn listen(path: &Path) -> Result<UnixListener> {
    let shown = path.display();
    if UnixStream::connect(path).await.is_ok() {
        bail!("another daemon serves {shown}; give this one its own --host, --exec-root and --data-root");
    }
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot make directory {}", dir.display()))?;
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot remove the old socket {shown}"));
        }
        _ => {}
    }
    let socket = UnixListener::bind(path).with_context(|| format!("cannot listen on {shown}"))?;
    std::fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE))
        .with_context(|| format!("cannot set the mode of {shown}"))?;
    Ok(socket)
}

/// Opens the socket for Docker's clients. The daemon runs without it if the default place is not its own, since earlier
/// versions had no such socket.
pub async fn listen_for_docker(settings: &Settings) -> Result<Option<(UnixListener, PathBuf)>> {
    let path =
        settings.docker_socket.clone().unwrap_or_else(|| settings.socket.with_file_name("docker.sock"));
    let directory = path.parent().and_then(|directory| directory.canonicalize().ok());
    let is_chosen = settings.docker_socket.is_some();
    let obstacle =
        if !is_chosen && directory.is_some_and(|directory| directory == Path::new(DOCKERS_DIRECTORY)) {
            "that is the place of Docker's own socket"
        } else if path.symlink_metadata().is_ok_and(|file| !file.file_type().is_socket()) {
            "another file has this name"
        } else if UnixStream::connect(&path).await.is_ok() {
            "a daemon serves it already"
        } else {
            return Ok(Some((listen(&path).await?, path)));
        };
    let problem = format!(
        "cannot serve Docker's API on {}: {obstacle}; choose a place with --docker-host",
        path.display()
    );
    if is_chosen {
        bail!(problem);
    }
    tracing::warn!("{problem}");
    Ok(None)
}
