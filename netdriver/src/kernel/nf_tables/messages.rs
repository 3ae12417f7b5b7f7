//! Writes and reads the chains and elements of one table.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL};
use nix::errno::Errno;

use super::builder::Rule;
use super::{
    LIST_ENTRY, chain, counter, data, element, element_list, expression, generation, hook, message, rule,
    set, table, verdict,
};
use crate::kernel::netlink::NetlinkError;
use crate::kernel::netlink::attributes::{Attributes, find, list, number};
use crate::kernel::nfnetlink::{BlockingSocket, Message};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableName<Name = &'static str> {
    pub family: u8,
    pub name: Name,
}

#[derive(Debug)]
pub struct Chain {
    pub name: String,
    pub hook: Option<Hook>,
    pub rules: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hook {
    pub kind: &'static str,
    pub number: u32,
    pub priority: i32,
    /// The device of a chain in the family `netdev`.
    pub device: Option<&'static str>,
}

impl Hook {
    pub const fn new(kind: &'static str, number: u32, priority: i32) -> Self {
        Self { kind, number, priority, device: None }
    }
}

/// The parts of a chain that are compared: type, hook and priority, and the comments of the rules.
#[derive(Debug, PartialEq, Eq)]
pub struct ChainSummary {
    pub hook: Option<(String, u32, i32)>,
    pub comments: Vec<Vec<u8>>,
}

impl From<&Chain> for ChainSummary {
    fn from(chain: &Chain) -> Self {
        let hook = chain.hook.as_ref().map(|hook| (hook.kind.to_owned(), hook.number, hook.priority));
        Self { hook, comments: chain.rules.iter().map(Rule::comment).collect() }
    }
}

/// The value that a key has in a set or a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// The keys of a set have no value.
    None,
    Data(Vec<u8>),
    GoTo(String),
}

/// The number of the last transaction in the namespace.
pub fn read_generation(socket: &mut BlockingSocket) -> Result<u32, NetlinkError> {
    let message =
        Message { kind: message::GET_GENERATION, flags: 0, family: 0, attributes: Attributes::default() };
    let replies = socket.request(&message)?;
    Ok(replies.iter().find_map(|reply| number(reply, &[generation::ID])).ok_or(Errno::EPROTO)?)
}

/// Returns whether a table whose name does not begin with `own` has a chain at the hook. A table does not count if it has
/// only empty base chains that accept all packets, like that of Debian's `/etc/nftables.conf`.
pub fn has_foreign_filter(socket: &mut BlockingSocket, at: u32, own: &str) -> Result<bool, NetlinkError> {
    let all =
        Message { kind: message::GET_CHAIN, flags: NLM_F_DUMP, family: 0, attributes: Attributes::default() };
    let (mut hooked, mut in_use) = (BTreeSet::new(), BTreeSet::new());
    for found in socket.request(&all)? {
        let table = text(&found, &[chain::TABLE]);
        if number(&found, &[chain::HOOK, hook::NUMBER]) == Some(at) {
            hooked.insert(table.clone());
        }
        let accepts = number(&found, &[chain::POLICY]) == Some(verdict::ACCEPT);
        let is_empty = number(&found, &[chain::USE]) == Some(0);
        if !(accepts && is_empty) {
            in_use.insert(table);
        }
    }
    Ok(hooked.intersection(&in_use).any(|table| !table.starts_with(own)))
}

pub fn table_names(socket: &mut BlockingSocket, family: u8) -> Result<Vec<String>, NetlinkError> {
    let all =
        Message { kind: message::GET_TABLE, flags: NLM_F_DUMP, family, attributes: Attributes::default() };
    Ok(socket.request(&all)?.iter().map(|found| text(found, &[table::NAME])).collect())
}

impl TableName<&str> {
    pub fn add(self) -> Message {
        self.add_object(message::NEW_TABLE, Attributes::default().text(table::NAME, self.name))
    }

    /// Deletes the table with all that is in it.
    pub fn delete(self) -> Message {
        self.message(message::DELETE_TABLE, 0, Attributes::default().text(table::NAME, self.name))
    }

    /// A message that fails if the object exists.
    pub fn add_object(self, kind: u16, attributes: Attributes) -> Message {
        self.message(kind, NLM_F_CREATE | NLM_F_EXCL, attributes)
    }

    pub fn add_chain(self, chain: &Chain) -> Vec<Message> {
        let mut attributes = self.chain_attributes(&chain.name);
        if let Some(hook) = &chain.hook {
            let mut place = Attributes::default()
                .be32(hook::NUMBER, hook.number)
                .be32(hook::PRIORITY, hook.priority.cast_unsigned());
            if let Some(device) = hook.device {
                place = place.text(hook::DEVICE, device);
            }
            attributes = attributes.nest(chain::HOOK, &place).text(chain::TYPE, hook.kind);
        }
        let rules = chain.rules.iter().map(|rule| self.add_rule(&chain.name, rule));
        std::iter::once(self.add_object(message::NEW_CHAIN, attributes)).chain(rules).collect()
    }

    /// Deletes a chain with its rules. Nothing may lead to it.
    pub fn delete_chain(self, name: &str) -> Message {
        self.message(message::DELETE_CHAIN, 0, self.chain_attributes(name))
    }

    /// Deletes the rules of a chain.
    pub fn flush_chain(self, name: &str) -> Message {
        self.message(
            message::DELETE_RULE,
            0,
            Attributes::default().text(rule::TABLE, self.name).text(rule::CHAIN, name),
        )
    }

    fn chain_attributes(self, name: &str) -> Attributes {
        Attributes::default().text(chain::TABLE, self.name).text(chain::NAME, name)
    }

    fn add_rule(self, chain: &str, rule: &Rule) -> Message {
        let attributes = Attributes::default()
            .text(rule::TABLE, self.name)
            .text(rule::CHAIN, chain)
            .nest(rule::EXPRESSIONS, rule.expressions())
            .bytes(rule::USERDATA, &rule.comment());
        self.message(message::NEW_RULE, NLM_F_CREATE | NLM_F_APPEND, attributes)
    }

    /// Deletes a set or a map with its elements. No rule may use it.
    pub fn delete_set(self, name: &str) -> Message {
        let attributes = Attributes::default().text(set::TABLE, self.name).text(set::NAME, name);
        self.message(message::DELETE_SET, 0, attributes)
    }

    pub fn add_element(self, set: &str, key: &[u8], value: &Value) -> Message {
        self.add_object(message::NEW_ELEMENT, self.element_attributes(set, key, value))
    }

    pub fn add_expiring_element(self, set: &str, key: &[u8], timeout: Duration) -> Message {
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let element = element_with_key(key).bytes(element::TIMEOUT, &millis.to_be_bytes());
        self.add_object(message::NEW_ELEMENT, self.list_attributes(set, &element))
    }

    pub fn delete_element(self, set: &str, key: &[u8]) -> Message {
        self.message(message::DELETE_ELEMENT, 0, self.element_attributes(set, key, &Value::None))
    }

    fn element_attributes(self, set: &str, key: &[u8], value: &Value) -> Attributes {
        let element = element_with_key(key);
        let element = match value {
            Value::None => element,
            Value::Data(bytes) => {
                element.nest(element::DATA, &Attributes::default().bytes(data::VALUE, bytes))
            }
            Value::GoTo(chain) => {
                let goto =
                    Attributes::default().be32(verdict::CODE, verdict::GOTO).text(verdict::CHAIN, chain);
                element.nest(element::DATA, &Attributes::default().nest(data::VERDICT, &goto))
            }
        };
        self.list_attributes(set, &element)
    }

    fn list_attributes(self, set: &str, element: &Attributes) -> Attributes {
        self.set_attributes(set)
            .nest(element_list::ELEMENTS, &Attributes::default().nest(LIST_ENTRY, element))
    }

    fn set_attributes(self, set: &str) -> Attributes {
        Attributes::default().text(element_list::TABLE, self.name).text(element_list::SET, set)
    }

    fn message(self, kind: u16, flags: u16, attributes: Attributes) -> Message {
        Message { kind, flags, family: self.family, attributes }
    }

    pub fn exists(self, socket: &mut BlockingSocket) -> Result<bool, NetlinkError> {
        let attributes = Attributes::default().text(table::NAME, self.name);
        match socket.request(&self.message(message::GET_TABLE, 0, attributes)) {
            Err(error) if error.errno() == Some(Errno::ENOENT) => Ok(false),
            reply => reply.map(|_| true),
        }
    }

    pub fn chains(self, socket: &mut BlockingSocket) -> Result<BTreeMap<String, ChainSummary>, NetlinkError> {
        let mut chains = BTreeMap::new();
        for found in self.dump(socket, message::GET_CHAIN, chain::TABLE)? {
            let hook = number(&found, &[chain::HOOK, hook::NUMBER]);
            let hook = hook.zip(number(&found, &[chain::HOOK, hook::PRIORITY]));
            let hook =
                hook.map(|(hook, priority)| (text(&found, &[chain::TYPE]), hook, priority.cast_signed()));
            chains.insert(text(&found, &[chain::NAME]), ChainSummary { hook, comments: Vec::new() });
        }
        for found in self.dump(socket, message::GET_RULE, rule::TABLE)? {
            if let Some(chain) = chains.get_mut(&text(&found, &[rule::CHAIN])) {
                chain.comments.push(find(&found, &[rule::USERDATA]).unwrap_or_default().to_vec());
            }
        }
        Ok(chains)
    }

    /// The names of the table's maps and sets.
    pub fn sets(self, socket: &mut BlockingSocket) -> Result<BTreeSet<String>, NetlinkError> {
        let sets = self.dump(socket, message::GET_SET, set::TABLE)?;
        Ok(sets.iter().map(|found| text(found, &[set::NAME])).collect())
    }

    /// The keys of a set or a map, with their values.
    pub fn elements(
        self,
        socket: &mut BlockingSocket,
        set: &str,
    ) -> Result<Vec<(Vec<u8>, Value)>, NetlinkError> {
        self.read_set(socket, set, value)
    }

    /// The keys of a set with counters, each with its number of packets.
    pub fn counters(
        self,
        socket: &mut BlockingSocket,
        set: &str,
    ) -> Result<Vec<(Vec<u8>, u64)>, NetlinkError> {
        self.read_set(socket, set, |element| {
            let packets = find(element, &[element::EXPRESSION, expression::DATA, counter::PACKETS]);
            packets.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes)
        })
    }

    fn read_set<T>(
        self,
        socket: &mut BlockingSocket,
        set: &str,
        value: fn(&[u8]) -> T,
    ) -> Result<Vec<(Vec<u8>, T)>, NetlinkError> {
        let message = self.message(message::GET_ELEMENT, NLM_F_DUMP, self.set_attributes(set));
        // A long list comes in several replies.
        let replies = socket.request(&message)?;
        let elements = replies.iter().flat_map(|reply| list(reply, &[element_list::ELEMENTS]));
        let key = |element: &[u8]| find(element, &[element::KEY, data::VALUE]).unwrap_or_default().to_vec();
        Ok(elements.map(|element| (key(element), value(element))).collect())
    }

    /// Reads all objects of a kind in the table. `table` is the number of the attribute with the table's name.
    fn dump(self, socket: &mut BlockingSocket, kind: u16, table: u16) -> Result<Vec<Vec<u8>>, NetlinkError> {
        let attributes = Attributes::default().text(table, self.name);
        let found = socket.request(&self.message(kind, NLM_F_DUMP, attributes))?;
        // The kernel ignores the table's name in some requests.
        Ok(found.into_iter().filter(|object| text(object, &[table]) == self.name).collect())
    }
}

fn element_with_key(key: &[u8]) -> Attributes {
    Attributes::default().nest(element::KEY, &Attributes::default().bytes(data::VALUE, key))
}

fn value(element: &[u8]) -> Value {
    let Some(data) = find(element, &[element::DATA]) else { return Value::None };
    match find(data, &[data::VALUE]) {
        Some(bytes) => Value::Data(bytes.to_vec()),
        None => Value::GoTo(text(data, &[data::VERDICT, verdict::CHAIN])),
    }
}

fn text(bytes: &[u8], path: &[u16]) -> String {
    let value = find(bytes, path).unwrap_or_default();
    String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned()
}
