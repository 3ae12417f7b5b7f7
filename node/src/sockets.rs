//! Opens the unix sockets for clients on this machine.

use std::fs::Permissions;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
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
    let chosen = settings.docker_socket.as_ref();
    let path = chosen.cloned().unwrap_or_else(|| settings.socket.with_file_name("docker.sock"));
    let advice =
        || format!("cannot serve Docker's API on {}; choose a place with --docker-host", path.display());
    match listen_if_free(&path, chosen.is_some()).await.with_context(advice) {
        Ok(listener) => Ok(Some((listener, path))),
        Err(error) if chosen.is_some() => Err(error),
        Err(error) => {
            tracing::warn!("{error:#}");
            Ok(None)
        }
    }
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
        let (first, path) = listen_for_docker(&settings).await.unwrap().unwrap();
        assert!(listen_for_docker(&settings).await.unwrap().is_none());

        settings.docker_socket = Some(path);
        let refused = listen_for_docker(&settings).await.unwrap_err();
        assert!(format!("{refused:#}").ends_with("a daemon serves it already"), "{refused:#}");
        drop(first);
        assert!(listen_for_docker(&settings).await.unwrap().is_some(), "a killed daemon leaves its socket");
    }
}
