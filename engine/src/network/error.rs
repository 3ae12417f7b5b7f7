//! Errors of changes to this node's networking.

use std::time::Duration;

use crate::network_config::PortForward;
use crate::owner::NotOwned;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("network: {0}")]
    Kernel(String),
    /// The node lacks something that the network's driver needs.
    #[error("network {network}: {reason}")]
    Driver { network: String, reason: String },
    #[error("network: cannot start the name server of the task: {0}")]
    Resolver(String),
    /// Clients of Docker look for "port is already allocated" and "address already in use".
    #[error("Bind for {port} failed: port is already allocated, address already in use by {holder}")]
    PortInUse { port: PortForward, holder: String },
    #[error("network: no network configuration received from a manager yet")]
    NoConfiguration,
    #[error("network: other changes did not finish within {0:?}")]
    Busy(Duration),
    #[error(transparent)]
    NotOwned(#[from] NotOwned),
    #[error("network: this node is stopping")]
    Stopped,
}
