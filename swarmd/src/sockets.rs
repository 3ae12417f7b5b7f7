//! Opens a unix socket for clients on this machine.

use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use nix::unistd::Group;
use tokio::net::{UnixListener, UnixStream};

/// Root and the members of the socket's group may use it.
const SOCKET_MODE: u32 = 0o660;
/// Its members can already do everything through Docker's API.
const DEFAULT_GROUP: &str = "docker";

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

/// Lets the members of the `chosen` group use the socket. Without a choice it is the default group, if that exists.
pub fn share(path: &Path, chosen: Option<&str>) -> Result<()> {
    let name = chosen.unwrap_or(DEFAULT_GROUP);
    let by_name = Group::from_name(name).ok().flatten().map(|group| group.gid.as_raw());
    let shared = match by_name.or_else(|| name.parse().ok()) {
        Some(id) => chown(path, None, Some(id)),
        None if chosen.is_some() => {
            bail!("--group {name}: there is no such group; create it with \"groupadd {name}\"")
        }
        None => return Ok(()),
    };
    let shared = shared.with_context(|| format!("cannot give {} to the group {name}", path.display()));
    match shared {
        Err(error) if chosen.is_none() => tracing::warn!("{error:#}"),
        shared => shared?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[tokio::test]
    async fn a_socket_belongs_to_the_chosen_group() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("swarmd.sock");
        let _socket = listen(&path).await.unwrap();
        for (group, id) in [("4242", 4242), ("root", 0)] {
            share(&path, Some(group)).unwrap();
            assert_eq!(path.metadata().unwrap().gid(), id);
        }
        let refused = share(&path, Some("nobody-has-this")).unwrap_err().to_string();
        assert!(refused.starts_with("--group nobody-has-this: there is no such group"), "{refused}");
    }
}
