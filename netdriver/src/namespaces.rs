//! The network namespaces of this node, and the limit on how many are open at a time.

pub(crate) mod handle;
pub(crate) mod sockets;

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::config::Config;
use crate::error::Error;
use crate::kernel::netns;
use crate::key::{Netns, SandboxKey};
use crate::name;
use handle::{MAX_CONCURRENT, NetnsHandles};

/// Opens this node's namespaces, and sockets in them.
#[derive(Debug)]
pub struct Namespaces {
    pub(crate) config: Arc<Config>,
    /// Limits how many units of work have namespaces open.
    pub(crate) handle_permits: Semaphore,
}

impl Namespaces {
    /// The namespaces by themselves, for a process that only opens sockets in them.
    pub fn new(config: Arc<Config>) -> Self {
        Self { config, handle_permits: Semaphore::new(MAX_CONCURRENT) }
    }

    /// Removes the directory of namespaces, unless one is left in it.
    pub fn remove_netns_dir(&self) -> Result<(), Error> {
        let dir = &self.config.netns_dir;
        netns::remove_dir(dir).map_err(|cause| Error::file("remove", dir, cause))
    }

    /// The network namespace of a sandbox, for the OCI spec. It exists once [`ensure`](crate::Netdriver::ensure) has created the
    /// sandbox, unless that is on the host's network.
    pub fn sandbox_path(&self, key: &SandboxKey) -> PathBuf {
        self.config.netns_dir.join(name::sandbox_file(key))
    }

    /// The namespaces of networks and sandboxes that have a file, which may be a leftover.
    pub fn existing_netns(&self) -> Result<Vec<Netns>, Error> {
        let dir = &self.config.netns_dir;
        netns::list(dir).map_err(|cause| Error::file("read", dir, cause))
    }

    pub(crate) async fn handles(&self) -> NetnsHandles<'_> {
        NetnsHandles::new(&self.config, &self.handle_permits).await
    }
}
