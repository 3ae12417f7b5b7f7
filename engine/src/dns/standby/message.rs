//! The messages of the feed. Both ends run the same binary, so the encoding may change.

use std::sync::Arc;

use proto::model::Network;
use proto::network::NetworkDifference;
use proto::wire;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::dns::local_names::Member;
use crate::dns::server::ServerConfig;
use crate::dns::upstream::Upstream;
use crate::network_config::SwarmNetwork;
use crate::resolv_conf::Dns;

/// A message with an id sets that entry, or removes it.
#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    /// It comes with the sandbox's two sockets.
    Sandbox(String, Option<ServerConfig>),
    Zone(String, Option<Box<Protobuf<NetworkDifference>>>),
    Container(String, Option<Vec<Member>>),
    /// The answer to a knock.
    Alive,
}

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        rmp_serde::to_vec(self).expect("a message is plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        rmp_serde::from_slice(bytes).ok()
    }
}

pub(super) struct Protobuf<M>(pub M);

impl<M: prost::Message> Serialize for Protobuf<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0.encode_to_vec())
    }
}

impl<'de, M: prost::Message + Default> Deserialize<'de> for Protobuf<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        M::decode(<&[u8]>::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}

/// A [`ServerConfig`] with the managers' objects in place of its networks.
#[derive(Serialize, Deserialize)]
struct EncodedConfig {
    networks: Vec<Protobuf<wire::Network>>,
    is_local: bool,
    upstream: Upstream,
    resolver: Dns,
}

impl Serialize for ServerConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { networks, is_local, upstream, resolver } = self.clone();
        let networks =
            networks.iter().filter_map(|network| Some(Protobuf(network.object.as_deref()?.into())));
        EncodedConfig { networks: networks.collect(), is_local, upstream, resolver }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ServerConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedConfig { networks, is_local, upstream, resolver } =
            EncodedConfig::deserialize(deserializer)?;
        let networks = networks.into_iter().map(|Protobuf(network)| {
            Network::try_from(network)
                .and_then(SwarmNetwork::from_model)
                .map(Arc::new)
                .map_err(D::Error::custom)
        });
        Ok(Self { networks: networks.collect::<Result<_, _>>()?, is_local, upstream, resolver })
    }
}
