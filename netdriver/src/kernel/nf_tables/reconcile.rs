//! Brings an nftables table to its wanted contents. The load balancer, published ports and bridges each say only how their
//! table is read and planned.
//!
//! The kernel counts the nftables transactions of a namespace. While that count, the generation, is what the last call
//! left, the table is as that call left it, and it is not read.
//!
//! Invariant: the messages of a plan take effect together or not at all.

use std::collections::BTreeMap;

use nix::errno::Errno;

use super::messages::{TableName, Value, read_generation};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nfnetlink::{BlockingSocket, Message};

/// The generation of a namespace in which there was no transaction yet.
const FIRST_GENERATION: u32 = 1;
/// The number of plans that may be discarded because another program changed the ruleset. The next plan is committed
/// regardless, so that a busy firewall cannot keep the table from changing.
const RETRIES: u32 = 5;

/// Values by the name of their set and their key.
pub type Elements = BTreeMap<(&'static str, Vec<u8>), Value>;

pub trait Table {
    /// The table as it is. The default value means that it does not exist.
    type Found: Default;
    /// The summary of a committed transaction, which the caller receives.
    type Planned;
    type Error: From<NetlinkError>;

    fn read(&self, socket: &mut BlockingSocket) -> Result<Self::Found, NetlinkError>;

    /// Plans the change, and runs `nft` for the chains that must exist before the messages are committed.
    fn prepare(&self, found: Self::Found) -> Result<Prepared<Self::Planned>, Self::Error>;
}

/// A transaction that is ready to be committed.
pub struct Prepared<T> {
    /// The number of scripts that have already run. Each has advanced the generation.
    pub scripts: u32,
    pub messages: Vec<Message>,
    pub planned: T,
}

/// Tells whether a namespace has had a transaction since a call of [`reconcile`].
#[derive(Debug, Clone, Copy)]
pub struct Generation(Option<u32>);

/// Works in the namespace of the calling thread. `known` is the table as the last call left it.
pub fn reconcile<T: Table>(
    socket: &mut BlockingSocket,
    table: &T,
    mut known: Option<(Generation, T::Found)>,
) -> Result<(Generation, T::Planned), T::Error> {
    let mut retries = RETRIES;
    loop {
        let generation = read_generation(socket)?;
        let found = match known.take() {
            Some((Generation(left), found)) if left == Some(generation) => found,
            _ if generation == FIRST_GENERATION => T::Found::default(),
            _ => table.read(socket)?,
        };
        let Prepared { scripts, messages, planned } = table.prepare(found)?;
        let expected = (0..scripts).fold(generation, |generation, _| next(generation));
        if messages.is_empty() {
            return Ok((Generation(Some(expected)), planned));
        }
        let guard = (retries > 0).then_some(expected);
        match socket.commit(guard, &messages) {
            Ok(()) => return Ok((Generation(guard.map(next)), planned)),
            Err(error) if error.errno() == Some(Errno::ERESTART) && retries > 0 => retries -= 1,
            Err(error) => return Err(error.into()),
        }
    }
}

/// The kernel never uses generation 0.
fn next(generation: u32) -> u32 {
    generation.checked_add(1).unwrap_or(1)
}

impl TableName {
    pub fn read_elements(
        self,
        socket: &mut BlockingSocket,
        sets: impl IntoIterator<Item = &'static str>,
    ) -> Result<Elements, NetlinkError> {
        let mut elements = Elements::new();
        for set in sets {
            elements.extend(self.elements(socket, set)?.into_iter().map(|(key, value)| ((set, key), value)));
        }
        Ok(elements)
    }

    /// The messages that turn the elements that were found into the wanted ones.
    pub fn change_elements(self, found: &Elements, wanted: &Elements) -> Vec<Message> {
        let removed = found.iter().filter(|(key, value)| wanted.get(key) != Some(value));
        let added = wanted.iter().filter(|(key, value)| found.get(key) != Some(value));
        let removed = removed.map(|((set, key), _)| self.delete_element(set, key));
        removed.chain(added.map(|((set, key), value)| self.add_element(set, key, value))).collect()
    }
}
