//! Reads and deletes what the policy tables have counted.

use std::net::IpAddr;

use super::contents::device_key;
use super::egress::Restricted;
use super::inbound::Inbound;
use super::transaction::PolicyTable;
use crate::error::Error;
use crate::family::Family;
use crate::kernel::address::{from_octets, octets};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, TableName};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::key::{Netns, SandboxKey};
use crate::name::{self, DEVICE_NAME_MAX};
use crate::namespaces::Namespaces;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlowKind {
    /// Counts TCP connections. A protected client needs the entry to get their replies.
    Connections,
    /// Counts the client sockets of UDP and SCTP.
    Datagrams,
    /// These two count packets.
    Dropped,
    Audited,
}

impl FlowKind {
    const ALL: [Self; 4] = [Self::Connections, Self::Datagrams, Self::Dropped, Self::Audited];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Datagrams => "datagram_flows",
            Self::Dropped => "dropped",
            Self::Audited => "audited",
        }
    }

    fn set(self, family: Family) -> String {
        format!("{}_{}", family.name(), self.name())
    }
}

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
    fn from_key(kind: FlowKind, key: &[u8], is_egress: bool) -> Option<Self> {
        let (ends, &[protocol, _, _, _, high, low, _, _]) = key.split_last_chunk()?;
        let (source, destination) =
            ends.split_at_checked(if is_egress { DEVICE_NAME_MAX + 1 } else { ends.len() / 2 })?;
        let source = match is_egress {
            true => FlowSource::Port(str::from_utf8(source).ok()?.trim_end_matches('\0').into()),
            false => FlowSource::Address(from_octets(source)?),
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
        let is_egress = *netns == Netns::Host;
        let read = move |socket: &mut BlockingSocket, table: TableName| {
            let (sets, mut flows) = (table.sets(socket)?, Vec::new());
            for kind in FlowKind::ALL {
                for set in Family::ALL.map(|family| kind.set(family)).iter().filter(|set| sets.contains(*set))
                {
                    let counters = table.counters(socket, set)?.into_iter();
                    flows
                        .extend(counters.filter_map(|(key, count)| {
                            Some((Flow::from_key(kind, &key, is_egress)?, count))
                        }));
                }
            }
            Ok(flows)
        };
        self.with_policy_table(netns, read).await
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
