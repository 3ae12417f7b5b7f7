//! Open network namespaces: each with a netlink socket and the indices of its devices.
//!
//! One unit of work opens the namespaces that it needs and closes them when it ends, since an open socket keeps a
//! namespace alive.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::path::PathBuf;

use netlink_packet_route::RouteNetlinkMessage;
use nix::errno::Errno;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::config::Config;
use crate::error::Error;
use crate::kernel::link::{self, ParsedLink};
use crate::kernel::netlink::{Netlink, NetlinkError};
use crate::kernel::netns;
use crate::key::Netns;

/// The number of units of work that may have namespaces open at the same time. Each takes up to about ten file
/// descriptors.
pub const MAX_CONCURRENT: usize = 32;

pub struct NetnsHandle {
    /// `None`: the process's own namespace.
    pub file: Option<File>,
    pub netlink: Netlink,
    /// Indices of devices by their name.
    indices: Mutex<HashMap<String, u32>>,
}

/// The namespaces that one unit of work has opened.
pub struct NetnsHandles<'a> {
    config: &'a Config,
    open: BTreeMap<Netns, NetnsHandle>,
    _permit: SemaphorePermit<'a>,
}

impl<'a> NetnsHandles<'a> {
    /// Waits for a permit. The holder of a permit must not wait for a lock of a network or sandbox, else all of them
    /// could wait for each other.
    pub async fn new(config: &'a Config, permits: &'a Semaphore) -> Self {
        let permit = permits.acquire().await.expect("the semaphore is never closed");
        Self { config, open: BTreeMap::new(), _permit: permit }
    }

    /// The file of a namespace.
    pub fn path(&self, netns: &Netns) -> PathBuf {
        self.config.netns_path(netns).unwrap_or_else(|| "/proc/self/ns/net".into())
    }

    /// Opens a namespace, unless it is open; `None` if it does not exist.
    pub async fn open(&mut self, netns: &Netns) -> Result<Option<&NetnsHandle>, Error> {
        if !self.open.contains_key(netns) {
            let Some(handle) = self.open_new(netns).await? else { return Ok(None) };
            self.open.insert(netns.clone(), handle);
        }
        Ok(self.open.get(netns))
    }

    async fn open_new(&self, netns: &Netns) -> Result<Option<NetnsHandle>, Error> {
        let failed = |cause| Error::file("open namespace", self.path(netns), cause);
        let file = match self.config.netns_path(netns) {
            None => None,
            Some(path) => match netns::open(&path).map_err(failed)? {
                None => return Ok(None),
                file => file,
            },
        };
        let netlink = Netlink::open(file.as_ref()).await.map_err(failed)?;
        Ok(Some(NetnsHandle { file, netlink, indices: Mutex::default() }))
    }

    /// Opens the host's namespace. `None` stands for the process's own.
    pub async fn host_file(&mut self) -> Result<Option<&File>, Error> {
        Ok(self.open(&Netns::Host).await?.and_then(|host| host.file.as_ref()))
    }

    /// A namespace that is open already.
    pub fn get(&self, netns: &Netns) -> Option<&NetnsHandle> {
        self.open.get(netns)
    }

    pub fn close(&mut self, netns: &Netns) {
        self.open.remove(netns);
    }
}

impl NetnsHandle {
    /// The index of a device; `None` if there is no such device.
    pub async fn index(&self, name: &str) -> Result<Option<u32>, NetlinkError> {
        if let Some(index) = self.indices.lock().get(name) {
            return Ok(Some(*index));
        }
        let link = self.link(name).await?;
        Ok(link.map(|link| link.index))
    }

    /// Reads one device.
    pub async fn link(&self, name: &str) -> Result<Option<ParsedLink>, NetlinkError> {
        let link = self.get(link::get(name)).await?;
        if let Some(link) = &link {
            self.remember_index(link);
        }
        Ok(link)
    }

    /// Reads the device with this index.
    pub async fn link_at(&self, index: u32) -> Result<Option<ParsedLink>, NetlinkError> {
        self.get(link::get_index(index)).await
    }

    /// The name of the device with this index.
    pub async fn name(&self, index: u32) -> Result<Option<String>, NetlinkError> {
        let known = self.indices.lock().iter().find(|(_, i)| **i == index).map(|(name, _)| name.clone());
        if known.is_some() {
            return Ok(known);
        }
        let link = self.link_at(index).await?;
        Ok(link.map(|link| {
            self.remember_index(&link);
            link.name
        }))
    }

    pub fn remember_index(&self, link: &ParsedLink) {
        self.indices.lock().insert(link.name.clone(), link.index);
    }

    pub fn forget_index(&self, name: &str) {
        self.indices.lock().remove(name);
    }

    async fn get(&self, request: RouteNetlinkMessage) -> Result<Option<ParsedLink>, NetlinkError> {
        match self.netlink.get(request).await {
            Ok(replies) => Ok(replies.iter().find_map(link::parse)),
            Err(error) if error.errno() == Some(Errno::ENODEV) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
