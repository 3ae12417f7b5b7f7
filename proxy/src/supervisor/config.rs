//! The supervisor's input from the daemon: the proxy's paths, and the services to route.

use std::path::PathBuf;
use std::sync::Arc;

use imbl::OrdMap;
use proto::model::ServiceId;
use proto::route::{ProxySettings, RoutedService};

/// Everything that the proxy gets from the managers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Routes {
    /// A persistent map, so that comparing two versions costs as much as their difference.
    pub services: OrdMap<ServiceId, Arc<RoutedService>>,
    pub settings: Arc<ProxySettings>,
}

impl Routes {
    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    pub socket: PathBuf,
    /// The directory of the logs.
    pub directory: PathBuf,
    /// The directory of a cgroup that outlives the daemon's own.
    pub cgroup: Option<PathBuf>,
}

impl Config {
    /// This is also the proxy's root.
    pub fn access_log_directory(&self) -> PathBuf {
        self.directory.join("logs")
    }
}
