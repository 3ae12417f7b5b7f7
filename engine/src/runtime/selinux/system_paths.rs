//! Lists the paths that must keep their labels, since the node's own services could not read them otherwise.

use std::path::{Path, PathBuf};

use crate::Error;

/// Nothing in these may be relabelled.
const TREES: &str = "/bin /boot /dev /lib /lib64 /proc /sbin /sys \
    /etc/pam.d /etc/security /etc/selinux /etc/ssh /etc/sudoers.d /etc/systemd \
    /run/dbus /run/systemd /run/udev /var/log/audit /var/log/journal \
    /usr/bin /usr/lib /usr/lib64 /usr/libexec /usr/sbin /usr/share/zoneinfo";
/// A directory of an application may be relabelled within these.
const SINGLE: &str = "/ /etc /home /media /mnt /opt /root /run /srv /tmp \
    /usr /usr/local /usr/local/bin /usr/share /var /var/cache /var/home /var/lib /var/log /var/tmp \
    /etc/group /etc/gshadow /etc/hosts /etc/localtime /etc/machine-id /etc/passwd /etc/pki \
    /etc/resolv.conf /etc/shadow /etc/ssl /etc/ssl/certs /etc/sudoers";
const HOME_PARENTS: &str = "/home /var/home";

/// Returns `source` without links, unless it is a system path or contains one of the daemon's directories.
pub(crate) fn resolve(source: &Path, daemon: &[&Path]) -> Result<PathBuf, Error> {
    let resolved = source.canonicalize().map_err(Error::io("find", source))?;
    let mut daemon = daemon.iter().filter_map(|directory| directory.canonicalize().ok());

    if is_listed(source) || is_listed(&resolved) || daemon.any(|own| own.starts_with(&resolved)) {
        let reason = format!(
            "relabelling {} would lock the node's own services out of it; leave out z or Z, and mount a \
             directory of its own or use the security option label=disable",
            source.display()
        );
        return Err(Error::config("mount", reason));
    }
    Ok(resolved)
}

pub(crate) fn is_listed(path: &Path) -> bool {
    let paths = |list: &'static str| list.split_whitespace().map(Path::new);

    paths(TREES).any(|tree| path.starts_with(tree))
        || paths(SINGLE).any(|single| path == single)
        || paths(HOME_PARENTS).any(|homes| path.parent() == Some(homes))
        || path.iter().any(|name| name == ".ssh")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_paths_of_applications_may_be_relabelled() {
        for path in ["/", "/etc/", "//usr", "/usr/lib/a", "/home/ann", "/root/.ssh/config", "/etc/passwd"] {
            assert!(is_listed(Path::new(path)), "{path}");
        }
        for path in ["/etc/nginx", "/home/ann/site", "/srv/db", "/var/lib/postgresql", "/library"] {
            assert!(!is_listed(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn a_link_does_not_hide_the_data_root() {
        let folder = tempfile::tempdir().unwrap();
        let data_root = folder.path().join("disk/swarmd");
        let link = folder.path().join("link");
        std::fs::create_dir_all(&data_root).unwrap();
        std::os::unix::fs::symlink("disk", &link).unwrap();

        assert!(resolve(&link, &[]).unwrap().ends_with("disk"));
        assert!(resolve(&link, &[&data_root]).is_err());
    }
}
