//! Finds the volume plugins of this machine, and notices when they change. The managers place tasks by them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;

use super::Volumes;
use super::plugin::{INTERFACE, VolumePlugin};

/// The directories of plugins need not exist, so they are read again instead of being watched.
const POLL: Duration = Duration::from_secs(3);

/// The volume plugins at one time.
pub struct Drivers {
    pub names: BTreeSet<String>,
    /// The plugins of all kinds. They are called again only when this set changes.
    installed: BTreeSet<String>,
    volumes: Volumes,
}

impl Volumes {
    pub async fn drivers(&self) -> Drivers {
        let installed = self.plugins.names();
        let names = self.plugins.of_kind(&installed, INTERFACE).await;
        Drivers { names, installed, volumes: self.clone() }
    }
}

impl Drivers {
    /// The plugins whose volumes are this node's own, as far as anybody can tell.
    pub async fn local(&self) -> Vec<String> {
        let plugins = &self.volumes.plugins;
        let scopes =
            join_all(self.names.iter().map(|name| VolumePlugin::has_global_scope(plugins, name))).await;
        self.names
            .iter()
            .zip(scopes)
            .filter(|(_, is_global)| !is_global)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns when a volume plugin has appeared or disappeared.
    pub async fn changed(mut self) {
        loop {
            tokio::time::sleep(POLL).await;
            if self.volumes.plugins.names() == self.installed {
                continue;
            }

            let latest = self.volumes.drivers().await;
            if latest.names != self.names {
                return;
            }
            self = latest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_plugin_counts_as_soon_as_it_has_a_socket() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let root = tempfile::tempdir().unwrap();
        let plugins = root.path().join("plugins");
        let volumes = Volumes::open(root.path(), vec![plugins.clone()]).await.unwrap();
        let mut changed = Box::pin(volumes.drivers().await.changed());

        std::fs::create_dir(&plugins).unwrap();
        std::fs::write(plugins.join("notes.txt"), "").unwrap();
        assert!(tokio::time::timeout(4 * POLL, &mut changed).await.is_err());

        drop(std::os::unix::net::UnixListener::bind(plugins.join("shelf.sock")).unwrap());
        tokio::time::timeout(4 * POLL, changed).await.unwrap();
        assert_eq!(Vec::from_iter(volumes.drivers().await.names), ["shelf"]);
    }
}
