//! Reads and deletes what the policy tables have counted. A flow is the key of an element in one of the
//! sets that `recorder` declares.

use std::net::IpAddr;

use super::egress::Restricted;
use super::inbound::Inbound;
use super::recorder::{FlowKind, SourceKey};
use super::table::{DEVICE_KEY_BYTES, PolicyTable, device_key};
use crate::error::Error;
use crate::family::Family;
use crate::kernel::address::{from_octets, octets};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, TableName};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::key::{Netns, SandboxKey};
use crate::name;
use crate::namespaces::Namespaces;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlowSource {
    Address(IpAddr),
    /// The name of a port of the NAT bridge.
    Port(String),
}

impl FlowSource {
    /// The source of a sandbox's egress.
    pub fn of_sandbox(key: &SandboxKey) -> Self {
        Self::Port(name::gateway_port(key))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub kind: FlowKind,
    pub source: FlowSource,
    pub destination: IpAddr,
    /// IANA's number.
    pub protocol: u8,
    /// Meaningless if the protocol has no ports.
    pub port: u16,
}

impl Flow {
    /// Each part of a key is padded to four bytes.
    fn from_key(kind: FlowKind, source_key: SourceKey, key: &[u8]) -> Option<Self> {
        let (ends, &[protocol, _, _, _, high, low, _, _]) = key.split_last_chunk()?;
        let source_bytes = match source_key {
            SourceKey::Address => ends.len() / 2,
            SourceKey::BridgePort => DEVICE_KEY_BYTES,
        };
        let (source, destination) = ends.split_at_checked(source_bytes)?;

        let source = match source_key {
            SourceKey::Address => FlowSource::Address(from_octets(source)?),
            SourceKey::BridgePort => {
                FlowSource::Port(str::from_utf8(source).ok()?.trim_end_matches('\0').into())
            }
        };
        Some(Self {
            kind,
            source,
            destination: from_octets(destination)?,
            protocol,
            port: u16::from_be_bytes([high, low]),
        })
    }

    fn key(&self) -> Vec<u8> {
        let source = match &self.source {
            FlowSource::Address(address) => octets(address),
            FlowSource::Port(name) => device_key(name),
        };
        let [high, low] = self.port.to_be_bytes();
        [source, octets(&self.destination), vec![self.protocol, 0, 0, 0, high, low, 0, 0]].concat()
    }
}

impl Namespaces {
    /// The flows of a network with their counts. The host's namespace has the egress flows.
    pub async fn read_flows(&self, netns: &Netns) -> Result<Vec<(Flow, u64)>, Error> {
        let source_key = if *netns == Netns::Host { SourceKey::BridgePort } else { SourceKey::Address };
        self.with_policy_table(netns, move |socket, table| read(socket, table, source_key)).await
    }

    pub async fn delete_flows(&self, netns: &Netns, flows: Vec<Flow>) -> Result<(), Error> {
        let delete = move |socket: &mut BlockingSocket, table: TableName| {
            let message = |flow: &Flow| {
                table.delete_element(&flow.kind.set(Family::of(&flow.destination)), &flow.key())
            };
            socket.commit(None, &Vec::from_iter(flows.iter().map(message)))
        };
        self.with_policy_table(netns, delete).await
    }

    /// Returns the default value if the namespace or its table does not exist.
    async fn with_policy_table<T: Default + Send + 'static>(
        &self,
        netns: &Netns,
        work: impl FnOnce(&mut BlockingSocket, TableName) -> Result<T, NetlinkError> + Send + 'static,
    ) -> Result<T, Error> {
        let table = if *netns == Netns::Host { Restricted::TABLE } else { Inbound::TABLE }.for_netlink();
        let mut handles = self.handles().await;
        let Some(handle) = handles.open(netns).await? else { return Ok(T::default()) };

        let done = nf_tables::with_socket(handle.file.as_ref(), move |socket| {
            if table.exists(socket)? { work(socket, table) } else { Ok(T::default()) }
        });
        done.await.map_err(Error::read("the recorded flows"))
    }
}

fn read(
    socket: &mut BlockingSocket,
    table: TableName,
    source_key: SourceKey,
) -> Result<Vec<(Flow, u64)>, NetlinkError> {
    let existing_sets = table.sets(socket)?;
    let mut flows = Vec::new();

    for kind in FlowKind::ALL {
        let sets = Family::ALL.map(|family| kind.set(family));
        for set in sets.iter().filter(|set| existing_sets.contains(*set)) {
            for (key, count) in table.counters(socket, set)? {
                if let Some(flow) = Flow::from_key(kind, source_key, &key) {
                    flows.push((flow, count));
                }
            }
        }
    }
    Ok(flows)
}
