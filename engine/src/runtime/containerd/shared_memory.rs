//! Provides the `/dev/shm` that several containers share.
//!
//! A mount cannot be copied out of another container, so the tmpfs is among the node's mounts of the container that offers it.

use std::path::Path;

use nix::mount::{MsFlags, mount};

use super::mounts::Mounts;
use crate::Error;
use crate::runtime::host_mounts::remove_mount_point;
use crate::runtime::spec::BindMount;
use crate::runtime::{ContainerConfig, SharedMemory};

const TARGET: &str = "/dev/shm";
const ENTRY: &str = "shm";

impl Mounts {
    /// `None` if the container has a private one, or none.
    pub(super) async fn provide_shared_memory(
        &self,
        config: &ContainerConfig,
    ) -> Result<Option<BindMount>, Error> {
        let owner = match &config.ipc_of {
            Some(other) => &other.id,
            None if config.shared_memory == SharedMemory::Shareable => {
                let options = format!("mode=1777,{}", config.shm_size_option());
                self.host.add(&config.id, move |mounts| mount_tmpfs(&mounts.join(ENTRY), &options)).await?;
                &config.id
            }
            None => return Ok(None),
        };
        let is_replaced = config.mounts.iter().any(|mount| mount.target == Path::new(TARGET));
        let source = self.host.directory(owner).join(ENTRY);
        Ok((!is_replaced).then(|| BindMount::new(source, TARGET.into(), false)))
    }
}

fn mount_tmpfs(directory: &Path, options: &str) -> Result<(), Error> {
    remove_mount_point(directory)?;
    std::fs::create_dir(directory).map_err(Error::io("create", directory))?;
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let mounted = mount(Some(ENTRY), directory, Some("tmpfs"), flags, Some(options));
    mounted.map_err(std::io::Error::from).map_err(Error::io("mount a tmpfs on", directory))
}
