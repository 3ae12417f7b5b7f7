//! Tells where the files of a volume are, as far as that decides whether its task may run on another node.

use proto::volume::holding::Storage;

use super::directory::Directory;
use super::options::Device;
use super::plugin::VolumePlugin;
use super::{Tree, Volume, Volumes};
use crate::blocking::blocking;
use crate::disk::paths;

pub(crate) enum Backing {
    /// A folder on a disk of this node.
    Folder(Tree),
    Memory,
    /// A file server, a device, or a plugin with the scope `global`.
    Shared,
    /// A plugin with the scope `local`, or one that does not answer. Its files may be costly to list.
    LocalPlugin,
}

impl Volumes {
    /// Returns `None` if the volume cannot be read.
    pub(crate) async fn backing(&self, name: &str) -> Option<(Volume, Backing)> {
        let directory = Directory::new(&self.root, name).ok()?;
        let volume = blocking(move || directory.read()).await.ok()?;

        if volume.has_plugin() {
            let is_shared = VolumePlugin::has_global_scope(&self.plugins, &volume.driver).await;
            return Some((volume, if is_shared { Backing::Shared } else { Backing::LocalPlugin }));
        }
        let device = Device::parse(&volume.options).ok()?;
        let backing = match device.map(|device| device.host_path().map(std::path::PathBuf::from)) {
            None => Backing::Folder(Tree::of_volume(volume.mountpoint.clone())),
            Some(Some(path)) => {
                let tree = Tree::of_host_path(path.clone());
                match blocking(move || paths::storage(&path)).await {
                    Storage::Shared => Backing::Shared,
                    _ => Backing::Folder(tree),
                }
            }
            Some(None) if volume.options.get("type").is_some_and(|kind| kind == "tmpfs") => Backing::Memory,
            Some(None) => Backing::Shared,
        };
        Some((volume, backing))
    }
}
