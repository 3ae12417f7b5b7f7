//! A network of the swarm, as the lease of a container stores it: an overlay, or one with a node-local driver.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use proto::model::Network;
use proto::wire;
use serde::{Deserialize, Serialize};

use crate::network_config::SwarmNetwork;

/// It is stored as the message of the managers, in base 64, so that it has no format of its own.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Overlay {
    pub network: Arc<Network>,
    pub(super) kernel: Arc<SwarmNetwork>,
}

impl TryFrom<Network> for Overlay {
    type Error = proto::convert::Error;

    fn try_from(network: Network) -> Result<Self, Self::Error> {
        Ok(Self { kernel: Arc::new(SwarmNetwork::from_model(network.clone())?), network: Arc::new(network) })
    }
}

impl TryFrom<String> for Overlay {
    type Error = Box<dyn std::error::Error>;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let message = wire::Network::decode(&*STANDARD.decode(text)?)?;
        Ok(Network::try_from(message)?.try_into()?)
    }
}

impl From<Overlay> for String {
    fn from(overlay: Overlay) -> Self {
        STANDARD.encode(wire::Network::from(&*overlay.network).encode_to_vec())
    }
}
